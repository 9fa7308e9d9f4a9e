/**
 * Limits how many requests of one kind are pending. A burst of subscriptions must not fill the
 * client's queue, which the requests of keys, locks and jobs use too.
 */

import { onAbort } from '../../api/calls/index.ts'
import { assert } from '../../base/assert.ts'

export class RequestSlots {
  /** The functions that start the waiting requests, in their order. */
  readonly #waiting = new Set<() => void>()
  /** One iterator for all, because a new one would pass over every deleted entry again. */
  #queue: Iterator<() => void> | null = null
  readonly #count: number
  #free: number

  constructor(count: number) {
    this.#count = count
    this.#free = count
  }

  /** The number of requests that run or wait. */
  get pendingCount(): number {
    return this.#count - this.#free + this.#waiting.size
  }

  /** Runs `request` when a slot is free. Rejects with the signal's reason if it aborts before. */
  async run<Result>(signal: AbortSignal, request: () => Promise<Result>): Promise<Result> {
    signal.throwIfAborted()
    if (this.#free > 0) this.#free -= 1
    else await this.#waitForSlot(signal)
    try {
      return await request()
    } finally {
      this.#passOnSlot()
    }
  }

  #waitForSlot(signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const start = (): void => {
        forgetSignal()
        resolve()
      }
      const forgetSignal = onAbort(signal, () => {
        this.#waiting.delete(start)
        reject(signal.reason)
      })
      this.#waiting.add(start)
    })
  }

  #passOnSlot(): void {
    this.#queue ??= this.#waiting.values()
    const next = this.#queue.next()
    if (next.done === true) {
      this.#queue = null
      this.#free += 1
    } else {
      this.#waiting.delete(next.value)
      next.value()
    }
    assert(this.#free <= this.#count, 'a slot is returned only after it was taken')
    assert(this.#free === 0 || this.#waiting.size === 0, 'no request waits beside a free slot')
  }
}
