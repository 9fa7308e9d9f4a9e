/**
 * Begins the optimistic transactions of one client, which run without the write lock. Each asks the
 * leader only for its index, and runs on a copy that has applied that index. So a transaction that
 * only reads has still seen one state from the time of its call. Reading SQL's time in the trial is
 * a conflict, because the transaction could otherwise see rows that are newer than its own time.
 */
import type { Deadline } from 'kontiki/internal/api/calls/index.js'
import type { LockLink } from './link.ts'

/**
 * A copy runs one trial at a time, so transactions that alternate repeat their statements. Each
 * therefore waits for the one before it, but only this long, since its callback may be slow.
 */
const aloneMsMax = 5

export interface OptimisticStart {
  /** The log index that a copy must have applied before it runs the statements. */
  readonly index: number
  /** Lets the client's next optimistic transaction run its statements. */
  endStatements(): void
}

export class Optimism {
  readonly #link: LockLink
  #lastStatements: Promise<void> = Promise.resolve()

  constructor(link: LockLink) {
    this.#link = link
  }

  async start(deadline: Deadline): Promise<OptimisticStart> {
    const index = await this.#link.latestIndex(deadline.settings)
    const earlier = this.#lastStatements
    let endStatements = (): void => {}
    const ended = new Promise<void>((resolve) => {
      endStatements = resolve
    })
    this.#lastStatements = earlier.then(() => {
      const cancelTimer = this.#link.runtime.after(aloneMsMax, endStatements)
      return ended.then(cancelTimer)
    })
    try {
      await deadline.within(earlier, 'the transaction has waited for earlier transactions')
    } catch (error) {
      endStatements()
      throw error
    }
    return { index, endStatements }
  }
}
