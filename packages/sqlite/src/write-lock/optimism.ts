/** Decides whether an optimistic transaction of one client begins without the write lock. */
import type { Deadline } from 'kontiki/internal/library'
import type { StartAnswer } from './answers.ts'
import type { LockLink } from './link.ts'

/** After a conflict, at most this many transactions take the lock before the next try. */
const lockedRunMax = 64

/**
 * A copy runs one trial at a time, so transactions that alternate repeat their statements. Each
 * therefore waits for the one before it, but only this long, since its callback may be slow.
 */
const aloneMsMax = 5

export interface OptimisticStart {
  /** The log index that a copy must have applied before it runs the statements. */
  readonly index: number
  /** The leader's wall-clock time, for SQL that reads the time only at the commit. */
  readonly dateMs: number
  /** Lets the client's next optimistic transaction run its statements. */
  endStatements(): void
}

export class Optimism {
  readonly #link: LockLink
  /** How many transactions take the lock after the next conflict, and how many still do now. */
  #lockedRun = 0
  #lockedLeft = 0
  #lastStatements: Promise<void> = Promise.resolve()

  constructor(link: LockLink) {
    this.#link = link
  }

  /** Whether the next transaction should try. If not, it counts as one that takes the lock. */
  shouldTry(): boolean {
    if (this.#lockedLeft === 0) return this.#link.ownCopy() !== null
    this.#lockedLeft -= 1
    return false
  }

  /** While most attempts conflict, as on one row, they only add work. */
  recordAttempt(hasConflict: boolean): void {
    if (hasConflict) this.#lockedLeft = this.#lockedRun
    const next = hasConflict ? 2 * this.#lockedRun + 1 : Math.floor(this.#lockedRun / 2)
    this.#lockedRun = Math.min(next, lockedRunMax)
  }

  /** Resolves with null if the leader advises the lock. */
  async start(deadline: Deadline): Promise<OptimisticStart | null> {
    const answer = (await this.#link.ask({ kind: 'start' }, deadline.settings)) as StartAnswer
    if (answer === null) return null
    const [index, dateMs] = answer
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
    return { index, dateMs, endStatements }
  }
}
