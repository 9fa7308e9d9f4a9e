/**
 * Keeps the plain writes of one client in the order of their calls, while some of them are being
 * estimated or tried. Only a write whose time has no bound is overtaken, because it may never end.
 */
import { Fifo } from 'kontiki/internal/base/fifo.js'
import type { WaitingWrite, WriteLockClient } from './write-lock-client.ts'

/** A write waits this long for the trial of a write that may be overtaken. */
const orderMsMax = 2000

interface Place {
  state: 'kept' | 'mayBeOvertaken' | 'left'
  readonly reach: () => void
}

export class WriteOrder {
  readonly #lockClient: WriteLockClient
  readonly #places = new Fifo<Place>()
  /** The waiting writes that would now overtake an earlier write. */
  readonly #overdue = new Set<Place>()

  constructor(lockClient: WriteLockClient) {
    this.#lockClient = lockClient
  }

  get isEmpty(): boolean {
    return this.#places.length === 0
  }

  /** Adds a write. `reached` resolves when it is the first. It must leave when it has been sent. */
  join(write: WaitingWrite): { reached: Promise<void>; mark(state: Place['state']): void } {
    let reach = (): void => {}
    const first = new Promise<void>((resolve) => {
      reach = resolve
    })
    const place: Place = { state: 'kept', reach }
    const reached = this.isEmpty ? Promise.resolve() : this.#wait(write, place, first)
    this.#places.push(place)
    const mark = (state: Place['state']): void => {
      place.state = state
      if (state === 'left') reach()
      this.#advance()
    }
    return { reached, mark }
  }

  async #wait(write: WaitingWrite, place: Place, first: Promise<void>): Promise<void> {
    const { deadline, patienceMs } = write
    const overtake = (): void => {
      this.#overdue.add(place)
      this.#advance()
    }
    const after = (ms: number, action: () => void) =>
      ms < Infinity ? deadline.clock.after(ms, action) : null
    const timers = [
      // While the earlier write waits for a transaction, overtaking it would gain nothing.
      after(orderMsMax, () => this.#lockClient.hasWaitingWrites || overtake()),
      after(patienceMs, () => {
        this.#lockClient.letWritesGoAhead()
        overtake()
      }),
    ]
    try {
      await deadline.within(first, '')
    } catch {
      const what = this.#lockClient.behind || 'an earlier write of this program'
      throw deadline.error(`the write has waited for ${what}, and was not applied`)
    } finally {
      for (const cancel of timers) cancel?.()
      this.#overdue.delete(place)
    }
  }

  #advance(): void {
    const isPassed = (place: Place | undefined): boolean =>
      place?.state === 'left' || (place?.state === 'mayBeOvertaken' && this.#overdue.size > 0)
    while (isPassed(this.#places.first)) this.#places.shift()
    this.#places.first?.reach()
  }
}
