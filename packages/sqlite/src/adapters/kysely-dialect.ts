/** A dialect for Kysely. It does not import Kysely, so it fits the version that a program has. */
import type { Database } from '../client/database.ts'
import type { TransactionSettings } from '../client/transaction.ts'
import { quotedName } from '../engine/driver.ts'
import { refusal, SqlError } from '../engine/errors.ts'
import { isRead } from '../engine/sql-text.ts'
import { objectOf, type Params, type Table } from '../engine/values.ts'
import {
  checkDatabase,
  migrationSettings,
  noResult,
  type Pragmas,
  Session,
  transactionControl,
} from './session.ts'

interface KyselyConnection {
  executeQuery<Shape>(query: {
    sql: string
    parameters: readonly unknown[]
  }): Promise<{ rows: Shape[]; numAffectedRows: bigint; insertId: bigint }>
  streamQuery(): never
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
 * Returns a dialect for Kysely. The second argument is the module `kysely`, and `settings` applies
 * to each transaction.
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
  settings: TransactionSettings = {},
): KyselyDialect<Adapter, Introspector, Compiler, Kysely> {
  checkDatabase('kyselyDialect', db)
  const pragmas: Pragmas = { foreignKeys: true }
  const nothing = async (): Promise<void> => {}
  const onSavepoint = (verb: string) => (connection: object, name: string) =>
    (connection as Connection).session.exec(`${verb} ${quotedName(name)}`)
  const onLock = (method: 'lock' | 'unlock') => ({
    value: (migrator: MigratorKysely) =>
      migrator.getExecutor().provideConnection((connection) => connection[method]()),
  })
  return {
    createAdapter: () =>
      Object.defineProperties(new kysely.SqliteAdapter(), {
        // Otherwise Kysely 0.29 would run one query at a time.
        supportsMultipleConnections: { value: true },
        acquireMigrationLock: onLock('lock'),
        releaseMigrationLock: onLock('unlock'),
      }),
    createIntrospector: (instance) => new kysely.SqliteIntrospector(instance),
    createQueryCompiler: () => new kysely.SqliteQueryCompiler(),
    createDriver: () => ({
      ...{ init: nothing, releaseConnection: nothing, destroy: nothing },
      acquireConnection: async () => new Connection(new Session(db, settings, pragmas)),
      beginTransaction: (connection) => (connection as Connection).begin(),
      commitTransaction: (connection) => (connection as Connection).commit(),
      rollbackTransaction: (connection) => (connection as Connection).rollback(),
      savepoint: onSavepoint('SAVEPOINT'),
      rollbackToSavepoint: onSavepoint('ROLLBACK TO'),
      releaseSavepoint: onSavepoint('RELEASE'),
    }),
  }
}

/** The Migrator's first query under its lock. It shows the name of the table of migrations. */
const recordQuery = /^select "name", "timestamp" from ("(?:[^"]|"")+")/

/** The copy of a table's rows in a rebuild. Running instances can change the number of rows. */
const tableCopy = /^\s*insert\s+into\s(?![\s\S]*\b(values|returning)\b)/i

/**
 * The Migrator's lock is a transaction, so a killed instance leaves neither a lock nor half of a
 * migration. A transaction that a migration opens itself becomes a savepoint.
 */
class Connection implements KyselyConnection {
  readonly session: Session
  #isLocked = false
  #recordTable: string | undefined
  /** The error of a lock that the cluster does not offer yet; null otherwise. */
  #notActive: SqlError | null = null

  constructor(session: Session) {
    this.session = session
  }

  async executeQuery<Shape>(query: { sql: string; parameters: readonly unknown[] }) {
    const { sql } = query
    const params = query.parameters as Params
    if (this.#notActive !== null && !isRead(sql)) throw this.#notActive
    const table = await (this.#isLocked
      ? this.#migrate(sql, params)
      : this.session.table(sql, params))
    return {
      rows: table.rows.map((row) => objectOf(table.columns, row) as Shape),
      numAffectedRows: BigInt(table.changes),
      insertId: BigInt(table.lastInsertRowid),
    }
  }

  streamQuery(): never {
    throw refusal('a stream', 'read pages with LIMIT')
  }

  begin(): Promise<void> {
    return this.#isLocked ? this.session.exec('SAVEPOINT kontiki_inner') : this.session.begin()
  }

  commit(): Promise<void> {
    return this.#isLocked ? this.session.exec('RELEASE kontiki_inner') : this.session.commit()
  }

  async rollback(): Promise<void> {
    if (!this.#isLocked) return this.session.rollback()
    await this.session.exec('ROLLBACK TO kontiki_inner')
    await this.session.exec('RELEASE kontiki_inner')
  }

  async lock(): Promise<void> {
    try {
      await this.session.begin(migrationSettings)
      this.#isLocked = true
    } catch (error) {
      if (!(error instanceof SqlError) || error.code !== 'NOT_ACTIVE') throw error
      // Members of an older release remain. An instance without new migrations must still start.
      this.#notActive = error
    }
  }

  /** Commits the recorded migrations. Anything after the last record is a failed migration. */
  async unlock(): Promise<void> {
    this.#notActive = null
    if (!this.#isLocked) return
    try {
      if (this.#recordTable !== undefined) await this.session.exec('ROLLBACK TO kontiki_recorded')
      await this.session.commit()
    } finally {
      this.#isLocked = false
      this.#recordTable = undefined
      await this.session.rollback()
    }
  }

  async #migrate(sql: string, params: Params): Promise<Table> {
    const control = transactionControl(sql)
    if (control !== null || tableCopy.test(sql)) {
      await (control === null ? this.session.exec(sql, params) : this[control]())
      return noResult
    }
    const table = await this.session.table(sql, params)
    const record = this.#recordTable
    this.#recordTable ??= recordQuery.exec(sql)?.[1]
    const isRecord = [`insert into ${record} `, `delete from ${record} `].some((start) =>
      sql.startsWith(start),
    )
    if (isRecord || record !== this.#recordTable)
      await this.session.exec('SAVEPOINT kontiki_recorded')
    return table
  }
}
