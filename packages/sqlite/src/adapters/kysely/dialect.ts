/** A dialect for Kysely. It does not import Kysely, so it fits the version that a program has. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { OperationSettings } from 'kontiki'
import { paceMethods } from 'kontiki/internal/api/runtime/index.js'
import type { Database } from '../../client/database.ts'
import type { OpenTransaction } from '../../client/transaction.ts'
import { quotedName } from '../../engine/driver.ts'
import type { Params, Table } from '../../engine/values.ts'
import { type AdapterSettings, adapterSettings, bind } from '../../session/binding.ts'
import {
  alreadyOpenError,
  checkDatabase,
  checkReadOnly,
  drainStatements,
  migrationSettings,
  migratorTimeout,
  noResult,
  openSession,
  type Session,
  transactionControl,
} from '../../session/session.ts'
import { parseForeignKeys } from '../../sql/pragma.ts'
import { withDrainedCallbacks } from './callbacks.ts'
import {
  deferredResult,
  type KyselyNode,
  type KyselyResult,
  plainResult,
  withCopiedRootNodes,
} from './counters.ts'
import { MigrationRecord, precedesLock } from './migrator.ts'

interface KyselyQuery {
  sql: string
  parameters: readonly unknown[]
  query?: KyselyNode
}

interface KyselyConnection {
  executeQuery<Shape>(
    query: KyselyQuery,
  ): Promise<{ rows: Shape[]; numAffectedRows: bigint; insertId: bigint }>
  streamQuery<Shape>(query: KyselyQuery): AsyncIterableIterator<{ rows: Shape[] }>
}

type Savepoints = Record<
  'savepoint' | 'rollbackToSavepoint' | 'releaseSavepoint',
  (connection: object, name: string) => Promise<void>
>

/** A `Dialect` of Kysely. */
export interface KyselyDialect<Adapter, Introspector, Compiler, Kysely> {
  createAdapter(): Adapter
  createIntrospector(kysely: Kysely): Introspector
  createQueryCompiler(): Compiler
  createDriver(): Record<'init' | 'releaseConnection' | 'destroy', () => Promise<void>> &
    Record<`${'begin' | 'commit' | 'rollback'}Transaction`, (connection: object) => Promise<void>> &
    Savepoints & { acquireConnection(): Promise<KyselyConnection> }
}

/** The instance that the Migrator passes to its lock. It is bound to one connection. */
interface MigratorKysely {
  getExecutor(): { provideConnection(use: (own: Connection) => Promise<void>): Promise<void> }
}

/**
 * Returns a dialect for Kysely. The second argument is the module `kysely`.
 *
 * @example
 * ```ts
 * const builder = new kysely.Kysely<Tables>({ dialect: kyselyDialect(db, kysely) })
 * ```
 */
export function kyselyDialect<Adapter, Introspector, Compiler, Kysely>(
  db: Database,
  kysely: {
    SqliteAdapter: new () => Adapter
    SqliteIntrospector: new (kysely: Kysely) => Introspector
    SqliteQueryCompiler: new () => Compiler
  },
  settings: AdapterSettings = {},
): KyselyDialect<Adapter, Introspector, Compiler, Kysely> {
  checkDatabase('kyselyDialect', db)
  const { nativeValues = false, ...ofTransactions } = adapterSettings('kyselyDialect', settings)
  const session = openSession(db, ofTransactions)
  const nothing = async (): Promise<void> => {}
  const onSavepoint = (verb: string) => (connection: object, name: string) =>
    (connection as Connection).exec(`${verb} ${quotedName(name)}`)
  const onLock = (method: 'lock' | 'unlock') => ({
    value: (migrator: MigratorKysely) =>
      migrator.getExecutor().provideConnection((connection) => connection[method]()),
  })
  return {
    createAdapter: () =>
      Object.defineProperties(withDrainedCallbacks(kysely, new kysely.SqliteAdapter()), {
        // Otherwise Kysely 0.29 would run one query at a time.
        supportsMultipleConnections: { value: true },
        // Claim OUTPUT support, so that row counts can be read lazily (see counters.ts).
        supportsOutput: { value: true },
        acquireMigrationLock: onLock('lock'),
        releaseMigrationLock: onLock('unlock'),
      }),
    createIntrospector: (instance) => new kysely.SqliteIntrospector(instance),
    createQueryCompiler: () => withCopiedRootNodes(new kysely.SqliteQueryCompiler()),
    createDriver: () => ({
      ...{ init: nothing, destroy: nothing },
      acquireConnection: async () => new Connection(kysely, session, nativeValues),
      releaseConnection: async (connection?: object) => (connection as Connection)?.release(),
      beginTransaction: (connection, mode?: { readonly accessMode?: string }) =>
        (connection as Connection).begin(mode?.accessMode === 'read only'),
      commitTransaction: (connection) => (connection as Connection).commit(),
      rollbackTransaction: (connection) => (connection as Connection).rollback(),
      savepoint: onSavepoint('SAVEPOINT'),
      rollbackToSavepoint: onSavepoint('ROLLBACK TO'),
      releaseSavepoint: onSavepoint('RELEASE'),
    }),
  }
}

/**
 * A Kysely connection. The Migrator's lock is a transaction, so a killed instance leaves neither a
 * lock nor half of a migration. A transaction that a migration opens itself becomes a savepoint.
 */
class Connection implements KyselyConnection {
  readonly #kysely: object
  readonly #nativeValues: boolean
  readonly #session: Session
  #transaction: OpenTransaction | null = null
  /** The most recent transaction that has ended on this connection. */
  #endedTransaction: OpenTransaction | null = null
  /** Null unless the Migrator holds its lock on this connection. */
  #migrationRecord: MigrationRecord | null = null
  /** The number of open transactions that a migration has begun itself. */
  #innerDepth = 0
  #isReadOnly = false
  /** Whether foreign keys were off when the Migrator took its lock. */
  #hadKeysOff = false

  static {
    paceMethods(Connection.prototype, (self) => self.#session.clock)
  }

  constructor(kysely: object, shared: Session, nativeValues: boolean) {
    this.#kysely = kysely
    this.#nativeValues = nativeValues
    this.#session = shared.acquire()
  }

  async executeQuery<Shape>(query: KyselyQuery) {
    const [sql, params] = bind(query.sql, query.parameters, this.#nativeValues)
    if (this.#isReadOnly) checkReadOnly(sql)
    const limits = precedesLock(query.sql, query.parameters) ? migratorTimeout : undefined
    const table = await (this.#migrationRecord === null
      ? this.#table(sql, params, limits)
      : this.#migrate(this.#migrationRecord, sql, params, query.query))
    if (this.#transaction === null) return plainResult(table) as KyselyResult<Shape>
    return deferredResult(table, this.#kysely, query.query) as KyselyResult<Shape>
  }

  /** Reads all rows at once, so that they belong to one state of the database. */
  async *streamQuery<Shape>(query: KyselyQuery): AsyncIterableIterator<{ rows: Shape[] }> {
    yield await this.executeQuery<Shape>(query)
  }

  async exec(sql: string): Promise<void> {
    await (this.#transaction?.exec(sql) ?? this.#table(sql))
  }

  async begin(isReadOnly = false): Promise<void> {
    if (this.#migrationRecord !== null) {
      this.#innerDepth += 1
      this.#isReadOnly = isReadOnly
      return this.exec('SAVEPOINT kontiki_inner')
    }
    if (this.#transaction !== null) throw alreadyOpenError()
    this.#transaction = await this.#session.begin()
    this.#isReadOnly = isReadOnly
  }

  /** Runs the callback of its transaction, and waits for the statements that it has started. */
  runCallback(callback: () => unknown): Promise<unknown> {
    return this.#session.outerWrites.watch(this, async () => {
      const result = await callback()
      await drainStatements(this.#transaction)
      return result
    })
  }

  async commit(): Promise<void> {
    await drainStatements(this.#transaction)
    await (this.#migrationRecord === null ? this.#end('commit') : this.#releaseInner())
  }

  async rollback(): Promise<void> {
    if (this.#migrationRecord === null) return this.#end('rollback')
    await this.exec('ROLLBACK TO kontiki_inner')
    await this.#releaseInner()
  }

  async #releaseInner(): Promise<void> {
    await this.exec('RELEASE kontiki_inner')
    this.#innerDepth -= 1
    this.#isReadOnly = false
  }

  /** Releases the connection. Later statements go to the ended transaction, which refuses them. */
  release(): void {
    this.#transaction ??= this.#endedTransaction
    this.#session.foreignKeys.release()
  }

  async lock(): Promise<void> {
    if (this.#transaction !== null) throw alreadyOpenError()
    this.#hadKeysOff = this.#session.foreignKeys.setting === 'off'
    this.#transaction = await this.#session.begin(migrationSettings)
    this.#migrationRecord = new MigrationRecord(this.#transaction)
  }

  /** Commits the recorded migrations. Anything after the last record is a failed migration. */
  async unlock(): Promise<void> {
    if (this.#migrationRecord === null) return
    try {
      await this.#migrationRecord.undoUnrecorded()
      await this.#end('commit')
    } finally {
      this.#migrationRecord = null
      await this.#end('rollback')
    }
  }

  /** Commits or rolls back. After a failed commit, the transaction stays until its rollback. */
  async #end(how: 'commit' | 'rollback'): Promise<void> {
    this.#endedTransaction = this.#transaction ?? this.#endedTransaction
    await this.#session.outerWrites.followEnd(this, this.#endedTransaction?.[how]())
    this.#transaction = null
    this.#isReadOnly = false
  }

  async #table(sql: string, params?: Params, limits?: OperationSettings): Promise<Table> {
    // Let Kysely's pending `release` run first, so a statement after the transaction's end fails.
    if (this.#transaction === null && this.#endedTransaction !== null) await nextTurn()
    return this.#transaction?.table(sql, params) ?? this.#session.table(sql, params, limits)
  }

  #migrate(
    record: MigrationRecord,
    sql: string,
    params: Params,
    node?: KyselyNode,
  ): Promise<Table> {
    // Kysely's own Migrator has no transaction around a migration, so it can end an earlier OFF.
    const setting = this.#hadKeysOff && this.#innerDepth === 0 ? parseForeignKeys(sql) : null
    if (setting !== null) this.#session.foreignKeys.set(setting)
    const control = transactionControl(sql)
    return control === null ? record.run(sql, params, node) : this[control]().then(() => noResult)
  }
}
