/**
 * Holds back the writes that have the async context of a transaction's callback, but are made on
 * the database or the ORM. No rollback would undo such a write, so it runs only after the commit.
 * It never joins the transaction: a shared queue gives that context to other requests' writes too.
 */
import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import { runningCallback } from 'kontiki/internal/api/runtime/index.js'
import { refusal, type SqlError } from '../sql/errors.ts'

interface CallbackRun {
  /** The run of the callback that has begun this transaction, if any. */
  readonly outer: CallbackRun | undefined
  readonly writes: OuterWrites
  /** Stands for the transaction. Its nested callbacks have the same owner. */
  readonly owner: object
  isOpen: () => boolean
}

interface WaitingWrite {
  readonly owner: object
  settle(hasCommitted: boolean | Promise<boolean>): void
}

/** A callback that awaits such a write keeps the write lock this long before it gets the error. */
const waitMaxMs = 1000

const hasEnded = (): boolean => false

const currentRun = () => runningCallback.getStore() as CallbackRun | undefined

/** Counts the callbacks of all databases. */
let runningCount = 0

function outerWriteError(): SqlError {
  const advice =
    "no rollback would undo it; run it on the callback's transaction (tx, trx or manager, or the " +
    'option transaction of Sequelize), or after the transaction. If a shared queue or limiter ' +
    'has started it for another request, wrap each of its tasks in AsyncResource.bind'
  return refusal('a write outside the transaction whose callback makes it', advice)
}

export class OuterWrites {
  readonly #waiting = new Set<WaitingWrite>()

  /**
   * Runs a transaction's callback. `isOpen` must be false once the callback has begun a commit or
   * rollback. Pass the same `owner` to `followEnd`.
   */
  async watch<Result>(
    owner: object,
    callback: () => Result | PromiseLike<Result>,
    isOpen: () => boolean = () => true,
  ): Promise<Result> {
    let outer = currentRun()
    while (outer?.isOpen === hasEnded) outer = outer.outer
    const run: CallbackRun = { outer, writes: this, owner, isOpen }
    runningCount += 1
    try {
      return await runningCallback.run(run, callback)
    } catch (error) {
      void this.followEnd(owner, 'rollback')
      throw error
    } finally {
      run.isOpen = hasEnded
      // Before Node 24, an enabled AsyncLocalStorage slows down every promise of the process.
      if (--runningCount === 0) runningCallback.disable()
    }
  }

  /** Decides on the writes that wait for a transaction. Returns `ending`. */
  followEnd(
    owner: object,
    how: 'commit' | 'rollback',
    ending?: Promise<void>,
  ): Promise<void> | undefined {
    for (const write of this.#waiting) {
      if (write.owner !== owner) continue
      const committed = how === 'commit' ? ending?.then(() => true) : undefined
      write.settle(committed?.catch(() => false) ?? false)
    }
    return ending
  }

  /** Whether the caller is part of the callback of an open transaction. */
  get isInCallback(): boolean {
    return this.#openRun !== undefined
  }

  /** Resolves when the caller's transactions have committed. Rejects if they do not do so soon. */
  async awaitCommit(clock: CallClock, timeoutMs: number = Infinity): Promise<void> {
    for (let run = this.#openRun; run !== undefined; run = this.#openRun) {
      const { owner } = run
      const hasCommitted = await new Promise<boolean>((resolve) => {
        const settle: WaitingWrite['settle'] = (outcome) => {
          cancelTimer()
          this.#waiting.delete(write)
          resolve(outcome)
        }
        const write = { owner, settle }
        const cancelTimer = clock.after(Math.min(waitMaxMs, timeoutMs / 2), () => settle(false))
        this.#waiting.add(write)
      })
      if (!hasCommitted) throw outerWriteError()
    }
  }

  /** Throws if the caller is part of a callback. For a commit, which cannot wait with its lock. */
  check(): void {
    if (this.isInCallback) throw outerWriteError()
  }

  get #openRun(): CallbackRun | undefined {
    let run = currentRun()
    while (run !== undefined && !(run.writes === this && run.isOpen())) run = run.outer
    return run
  }
}
