/**
 * Creates a gap between the queries in helpers. SQLite can empty its write-ahead log only while no
 * query reads it, and queries that overlap would let the log grow without limit.
 */

import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import { waitAtMost } from 'kontiki/internal/api/runtime/index.js'
import { assert } from 'kontiki/internal/base/assert.js'

/** The minimum time for which new queries are held back, so that running queries can finish. */
const gapWaitMsMin = 250

export class QueryGate {
  readonly #clock: CallClock
  #runningQueries = 0
  /** The duration of the longest query since the last gap between queries. */
  #longestQueryMs = 0
  /** Resolves when queries may begin again; null if they may. */
  #reopened: Promise<void> | null = null
  #onIdle: () => void = () => {}

  constructor(clock: CallClock) {
    this.#clock = clock
  }

  get isClosed(): boolean {
    return this.#reopened !== null
  }

  /** Runs a query when the gate is open, or after `waitMsMax`. */
  async pass<Result>(query: () => Promise<Result>, waitMsMax: number): Promise<Result> {
    if (this.#reopened !== null) await waitAtMost(this.#clock, waitMsMax, this.#reopened)
    const startMs = this.#clock.now()
    this.#runningQueries += 1
    try {
      return await query()
    } finally {
      this.#longestQueryMs = Math.max(this.#longestQueryMs, this.#clock.now() - startMs)
      if (--this.#runningQueries === 0) this.#onIdle()
    }
  }

  /**
   * Runs a job when no query runs. A query that takes much longer than the earlier ones is not
   * awaited, because all new queries would wait for it too.
   */
  inGap(job: () => Promise<void>): Promise<void> {
    assert(this.#reopened === null, 'one job at a time waits for a gap between the queries')
    const idle = new Promise<void>((resolve) => {
      this.#onIdle = resolve
      if (this.#runningQueries === 0) resolve()
    })
    const patienceMs = Math.max(gapWaitMsMin, 2 * this.#longestQueryMs)
    const ended = waitAtMost(this.#clock, patienceMs, idle).then(() => {
      if (this.#runningQueries === 0) this.#longestQueryMs = 0
      return job()
    })
    const open = (): void => {
      this.#reopened = null
    }
    this.#reopened = ended.then(open, open)
    return ended
  }
}
