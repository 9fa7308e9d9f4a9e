/**
 * Runs the schema changes of TypeORM and Sequelize in one exclusive transaction. Their migrators
 * take no lock, and use several connections, so the asynchronous context selects the statements.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Database } from '../client/database.ts'
import { foreignKeysOf, type OpenTransaction } from '../client/transaction.ts'
import { parseSavepoint } from '../engine/transaction-commands.ts'
import type { Params, Table } from '../engine/values.ts'
import { drainStatements, migrationSettings, type Session } from '../session/session.ts'
import { refusal } from '../sql/errors.ts'
import type { KeySetting } from '../sql/pragma.ts'

/** A transaction of the ORM: a transaction of the database, or a savepoint of a migration. */
export interface OrmTransaction {
  table(sql: string, params?: Params): Promise<Table>
  commit(): Promise<void>
  rollback(): Promise<void>
}

interface RunningMigrations {
  readonly context: AsyncLocalStorage<Migration>
  readonly running: Set<Migration>
}

/** Shared by the adapters of a database, or a migration that uses a second one would block it. */
const migrationsByDatabase = new WeakMap<Database, RunningMigrations>()

export class MigrationScope {
  readonly #context: AsyncLocalStorage<Migration>
  readonly #running: Set<Migration>
  readonly #session: Session
  readonly #toOrmError: (error: unknown, sql: string) => Error

  constructor(db: Database, session: Session, toOrmError: (error: unknown, sql: string) => Error) {
    const shared = migrationsByDatabase.get(db) ?? {
      context: new AsyncLocalStorage<Migration>(),
      running: new Set<Migration>(),
    }
    migrationsByDatabase.set(db, shared)
    this.#context = shared.context
    this.#running = shared.running
    this.#session = session
    this.#toOrmError = toOrmError
  }

  /** The migration whose callback the caller is part of. */
  get current(): Migration | undefined {
    const migration = this.#context.getStore()
    return migration !== undefined && this.#running.has(migration) ? migration : undefined
  }

  /**
   * Runs `work` in a new migration, or as part of the current one. If `work` throws, its changes
   * are rolled back, or committed as far as the ORM has not rolled them back itself.
   */
  async run<Result>(
    work: () => Result | PromiseLike<Result>,
    onFailure: 'rollback' | 'commit' = 'rollback',
  ): Promise<Result> {
    if (this.current !== undefined) return await work()
    const transaction = await this.#session.begin(migrationSettings).catch((error) => {
      throw this.#toOrmError(error, 'BEGIN')
    })
    const migration = new Migration(transaction)
    this.#running.add(migration)
    try {
      let result: Result
      try {
        result = await this.#context.run(migration, work)
        await drainStatements(transaction)
      } catch (error) {
        // The error of the migration explains more than a failed commit would.
        await (onFailure === 'commit' ? migration.finish() : migration.rollback()).catch(() => {})
        throw error
      }
      await migration.finish().catch((error) => {
        throw this.#toOrmError(error, 'COMMIT')
      })
      return result
    } finally {
      this.#running.delete(migration)
      // Before Node 24, an enabled AsyncLocalStorage slows down every promise of the process.
      if (this.#running.size === 0) this.#context.disable()
    }
  }
}

/** A transaction of the ORM in a migration. */
class Savepoint {
  readonly name: string
  /** The writes of other callers since this savepoint, which its rollback would undo. */
  foreignWrites = 0
  /** The value of `foreignWrites` at each savepoint that the ORM has set in this transaction. */
  readonly #nested = new Map<string, number>()

  constructor(name: string) {
    this.name = name
  }

  /** Follows a statement of this transaction. Returns whether it undoes a foreign write. */
  follow(sql: string): boolean {
    const [, verb, name = ''] = /^(\w+).*? (".*)$/s.exec(parseSavepoint(sql) ?? '') ?? []
    const before = this.#nested.get(name)
    if (verb === 'savepoint') this.#nested.set(name, before ?? this.foreignWrites)
    else this.#nested.delete(name)
    return verb === 'rollback' && this.foreignWrites > (before ?? 0)
  }
}

export class Migration implements OrmTransaction {
  readonly #transaction: OpenTransaction
  /** The ORM's open transactions, oldest first. */
  #savepoints: Savepoint[] = []
  #savepointCount = 0
  /** Whether a rollback of one transaction has undone the writes of another caller. */
  #hasLostWrites = false

  constructor(transaction: OpenTransaction) {
    this.#transaction = transaction
  }

  table(sql: string, params?: Params): Promise<Table> {
    return this.#run(null, sql, params)
  }

  /** Follows a pragma that the ORM has sent outside of its own transactions. */
  setForeignKeys(setting: KeySetting): void {
    foreignKeysOf(this.#transaction)?.follow(() => setting)
  }

  /** Runs a statement of the transaction with this savepoint, or of none. */
  #run(savepoint: Savepoint | null, sql: string, params?: Params): Promise<Table> {
    if (savepoint?.follow(sql)) this.#hasLostWrites = true
    if (!/^\s*(select|pragma)\b/i.test(sql)) {
      for (const other of this.#savepoints) {
        if (other !== savepoint) other.foreignWrites += 1
      }
    }
    return this.#transaction.table(sql, params)
  }

  /** Commits the migration, unless it lacks writes that were reported as done. */
  async finish(): Promise<void> {
    if (!this.#hasLostWrites) return await this.commit()
    await this.rollback()
    const problem = 'the rollback of one of its transactions has undone concurrent writes'
    const remedy = 'await each transaction, such as a save, before the next write'
    throw refusal('this migration', `${problem}, so nothing was changed: ${remedy}`)
  }

  async commit(): Promise<void> {
    if (this.#savepoints.length === 0) return await this.#transaction.commit()
    await this.rollback()
    throw refusal('this migration', 'it has left a transaction open, so nothing was changed')
  }

  rollback(): Promise<void> {
    return this.#transaction.rollback()
  }

  /** Begins a transaction of the ORM, as a savepoint. */
  async begin(): Promise<OrmTransaction> {
    const savepoint = new Savepoint(`kontiki_${++this.#savepointCount}`)
    this.#savepoints.push(savepoint)
    await this.#transaction.exec(`SAVEPOINT ${savepoint.name}`)
    const checkOpen = (): void => {
      if (!this.#savepoints.includes(savepoint)) throw transactionEndedError()
    }
    return {
      table: async (sql, params) => {
        checkOpen()
        return await this.#run(savepoint, sql, params)
      },
      commit: async () => {
        checkOpen()
        await this.#release(savepoint)
      },
      rollback: () => this.#rollBackTo(savepoint),
    }
  }

  async #release(savepoint: Savepoint): Promise<void> {
    const isNewest = this.#savepoints.at(-1) === savepoint
    this.#savepoints = this.#savepoints.filter((other) => other !== savepoint)
    // RELEASE would also end the savepoints of concurrent transactions that have begun later.
    if (isNewest) await this.#transaction.exec(`RELEASE ${savepoint.name}`)
  }

  async #rollBackTo(savepoint: Savepoint): Promise<void> {
    const position = this.#savepoints.indexOf(savepoint)
    if (position === -1) return
    if (savepoint.foreignWrites > 0) this.#hasLostWrites = true
    // The rollback also undoes the transactions that have begun later, so these must not commit.
    this.#savepoints.length = position
    const steps = [`ROLLBACK TO ${savepoint.name}`, `RELEASE ${savepoint.name}`]
    await Promise.all(steps.map((sql) => this.#transaction.exec(sql))).catch(() => this.rollback())
  }
}

export function transactionEndedError(): Error {
  return refusal('this call', 'its transaction has ended')
}
