/**
 * Keeps TypeORM's count of nested transactions right after a failure. With too few levels, the next
 * rollback would end the outer transaction, whose later statements would commit on their own.
 */
import type { OrmConnection } from '../orm-connection.ts'

interface Levels {
  transactionDepth: number
  isTransactionActive: boolean
}

interface CallbackRunner {
  runTransaction(run: () => Promise<unknown>): Promise<unknown>
  runCallback(callback: () => unknown): unknown
}

export interface TransactionStarter {
  readonly queryRunner?: CallbackRunner
  transaction(...all: unknown[]): Promise<unknown>
}

/** True only during the synchronous part of `EntityManager.transaction`, which calls the start. */
let isStartOfCallback = false

/** Lets a runner recognize the starts that a manager makes for a callback, and run the callback. */
export function watchCallbacks(manager: TransactionStarter): void {
  const transaction = manager.transaction.bind(manager)
  const throughRunner = (given: unknown): unknown =>
    typeof given === 'function'
      ? (own: Required<TransactionStarter>) => own.queryRunner.runCallback(() => given(own))
      : given
  const start = (all: unknown[]): Promise<unknown> => {
    isStartOfCallback = true
    try {
      return transaction(...all.map(throughRunner))
    } finally {
      isStartOfCallback = false
    }
  }
  manager.transaction = (...all) =>
    manager.queryRunner?.runTransaction(() => start(all)) ?? start(all)
}

export class TransactionLevels {
  readonly #runner: Levels
  readonly #connection: OrmConnection
  /** TypeORM's `QueryFailedError`. Any other error comes from a subscriber, or from a check. */
  readonly #QueryError: new (
    ...all: never[]
  ) => Error

  constructor(
    runner: Levels,
    connection: OrmConnection,
    QueryError: new (...all: never[]) => Error,
  ) {
    this.#runner = runner
    this.#connection = connection
    this.#QueryError = QueryError
  }

  async start(start: () => Promise<void>): Promise<void> {
    const depth = this.#runner.transactionDepth
    const isForCallback = isStartOfCallback
    try {
      await start()
    } catch (error) {
      // TypeORM does not expect BEGIN to fail, and would report an active transaction.
      this.#runner.isTransactionActive = this.#connection.inTransaction
      const isNested = depth > 0 && this.#connection.inTransaction
      if (!isNested || !this.#hasKeptLevel(error, depth)) throw error
      if (isForCallback) {
        // The manager rolls back a failed start too.
        await this.#abort(+1)
        throw error
      }
      // A start that TypeORM or a subscriber has refused changes nothing, as with its own drivers.
      if (!(error instanceof this.#QueryError)) throw error
      // Some programs roll back a failed start, and others do not. So a failed SAVEPOINT counts as
      // a start, and the next statement or the commit reports the error, after which all roll back.
      await this.#abort(+1)
    }
  }

  async commit(commit: () => Promise<void>): Promise<void> {
    if (this.#runner.transactionDepth === 1) await this.#connection.drain()
    const depth = this.#runner.transactionDepth
    try {
      await commit()
    } catch (error) {
      // A subscriber has thrown after the RELEASE.
      if (depth > 1 && this.#runner.transactionDepth < depth) await this.#abort(+1)
      throw error
    }
  }

  async rollback(rollback: () => Promise<void>): Promise<void> {
    const depth = this.#runner.transactionDepth
    try {
      await rollback()
    } catch (error) {
      if (depth > 1 && this.#hasKeptLevel(error, depth)) await this.#abort(-1)
      throw error
    }
  }

  /** Whether a call has failed before it changed the count. Concurrent calls change it too. */
  #hasKeptLevel(error: unknown, depth: number): boolean {
    return error instanceof this.#QueryError || this.#runner.transactionDepth === depth
  }

  /** Fails the whole transaction, and corrects the count. */
  async #abort(levels: number): Promise<void> {
    if (!this.#connection.inTransaction) return
    this.#runner.transactionDepth = Math.max(1, this.#runner.transactionDepth + levels)
    await this.#connection.abort()
  }
}
