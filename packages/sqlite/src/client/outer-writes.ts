/**
 * Refuses the writes that the callback of a transaction makes on the database or the ORM, instead
 * of on the transaction. No rollback would undo such a write.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { refusal, type SqlError } from '../engine/errors.ts'

interface CallbackRun {
  /** The run of the callback that has begun this transaction, if any. */
  readonly outer: CallbackRun | undefined
  isOpen: () => boolean
  refused: SqlError | null
}

const hasEnded = (): boolean => false

const advice =
  "no rollback would undo it; run it on the callback's transaction (tx, trx or manager, or the " +
  'option transaction of Sequelize), or after the transaction'

export class OuterWrites {
  readonly #currentRun = new AsyncLocalStorage<CallbackRun>()
  #runningCallbacks = 0

  /**
   * Runs a transaction's callback. If a write is refused, this fails too, because the callback may
   * not await that write. `isOpen` must be false once the callback has begun a commit or rollback.
   */
  async watch<Result>(
    callback: () => Result | PromiseLike<Result>,
    isOpen: () => boolean = () => true,
  ): Promise<Result> {
    const run: CallbackRun = { outer: this.#openRun, isOpen, refused: null }
    this.#runningCallbacks += 1
    try {
      const result = await this.#currentRun.run(run, callback)
      if (run.refused !== null && isOpen()) throw run.refused
      return result
    } finally {
      run.isOpen = hasEnded
      // Before Node 24, an enabled AsyncLocalStorage slows down every promise of the process.
      if (--this.#runningCallbacks === 0) this.#currentRun.disable()
    }
  }

  /** Whether the caller is part of the callback of an open transaction. */
  get isInCallback(): boolean {
    return this.#openRun !== undefined
  }

  /** Throws if the caller, which is about to write, is part of a transaction's callback. */
  check(): void {
    const run = this.#openRun
    if (run === undefined) return
    run.refused = refusal('a write outside the transaction whose callback makes it', advice)
    throw run.refused
  }

  get #openRun(): CallbackRun | undefined {
    let run = this.#currentRun.getStore()
    while (run !== undefined && !run.isOpen()) run = run.outer
    return run
  }
}
