/**
 * Keeps the plain writes of one client in the order of their calls, while some of them are being
 * estimated or tried. Only a write whose time has no bound is overtaken, because it may never end.
 */
import { Fifo } from 'kontiki/internal/base/fifo.js'
import type { WriteLockClient } from '../write-lock/client/client.ts'
import type { WaitingWrite } from '../write-lock/client/waiting-writes.ts'

/** How long a write waits behind an unbounded write before it overtakes that write. */
const overtakeAfterMs = 2000

interface QueueEntry {
  state: 'kept' | 'mayBeOvertaken' | 'left'
  readonly wake: () => void
}

export class WriteOrder {
  readonly #lockClient: WriteLockClient
  readonly #entries = new Fifo<QueueEntry>()
  /** The writes that have waited long enough to overtake an unbounded write. */
  readonly #overdueWrites = new Set<QueueEntry>()

  constructor(lockClient: WriteLockClient) {
    this.#lockClient = lockClient
  }

  get isEmpty(): boolean {
    return this.#entries.length === 0
  }

  /** Queues a write. `reached` resolves at its turn. Call `mark('left')` once it has been sent. */
  join(write: WaitingWrite): { reached: Promise<void>; mark(state: QueueEntry['state']): void } {
    let wake = (): void => {}
    const first = new Promise<void>((resolve) => {
      wake = resolve
    })
    const place: QueueEntry = { state: 'kept', wake }
    const reached = this.isEmpty ? Promise.resolve() : this.#wait(write, place, first)
    this.#entries.push(place)
    const mark = (state: QueueEntry['state']): void => {
      place.state = state
      if (state === 'left') wake()
      this.#advance()
    }
    return { reached, mark }
  }

  async #wait(write: WaitingWrite, place: QueueEntry, first: Promise<void>): Promise<void> {
    const { deadline, patienceMs } = write
    const overtake = (): void => {
      this.#overdueWrites.add(place)
      this.#advance()
    }
    const after = (ms: number, action: () => void) =>
      ms < Infinity ? deadline.clock.after(ms, action) : null
    const timers = [
      // While the earlier write waits for a transaction, overtaking it would gain nothing.
      after(overtakeAfterMs, () => this.#lockClient.hasWaitingWrites || overtake()),
      after(patienceMs, () => {
        this.#lockClient.letWritesGoAhead()
        overtake()
      }),
    ]
    try {
      await deadline.within(first, '')
    } catch {
      const what = this.#lockClient.blockerName || 'an earlier write of this program'
      const { holderText } = this.#lockClient
      throw deadline.error(`the write has waited for ${what}, and was not applied${holderText}`)
    } finally {
      for (const cancel of timers) cancel?.()
      this.#overdueWrites.delete(place)
    }
  }

  #advance(): void {
    const isPassed = (place: QueueEntry | undefined): boolean =>
      place?.state === 'left' || (place?.state === 'mayBeOvertaken' && this.#overdueWrites.size > 0)
    while (isPassed(this.#entries.first)) this.#entries.shift()
    this.#entries.first?.wake()
  }
}
