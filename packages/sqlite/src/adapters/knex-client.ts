/** A client for Knex. It extends the client for SQLite of the version that a program has. */
import type { Database } from '../client/database.ts'
import type { TransactionSettings } from '../client/transaction.ts'
import { refusal } from '../engine/errors.ts'
import { objectOf, type Params, type Table } from '../engine/values.ts'
import {
  checkDatabase,
  foreignKeysOff,
  migrationSettings,
  noResult,
  type Pragmas,
  Session,
  transactionControl,
} from './session.ts'

/** The part of Knex's configuration that connects it to a database. */
export interface KnexConfig {
  /** A subclass of Knex's `Client`. Its type fits the `client` of each version of Knex. */
  readonly client: never
  readonly connection: { readonly filename: string }
  readonly useNullAsDefault: true
  readonly pool: { readonly min: number; readonly max: number }
}

interface KnexQuery {
  readonly sql: string
  readonly bindings?: readonly unknown[]
}

/**
 * Returns a configuration for Knex. The second argument is the function `knex`, and `settings`
 * applies to each transaction.
 *
 * @example
 * ```ts
 * const builder = knex({ ...knexConfig(db, knex), migrations: { directory: 'migrations' } })
 * ```
 */
export function knexConfig(
  db: Database,
  knex: (config: { client: string; useNullAsDefault: true }) => { client: object },
  settings: TransactionSettings = {},
): KnexConfig {
  checkDatabase('knexConfig', db)
  // Without a connection, Knex loads no driver and opens no pool.
  const { client } = knex({ client: 'sqlite3', useNullAsDefault: true })
  const pragmas: Pragmas = { foreignKeys: true }
  class KontikiClient extends (client.constructor as new () => object) {
    _driver(): object {
      return {}
    }

    async acquireRawConnection(): Promise<Connection> {
      return new Connection(new Session(db, settings, pragmas))
    }

    destroyRawConnection({ session }: Connection): Promise<void> {
      return session.rollback()
    }

    async _query(connection: Connection, query: KnexQuery): Promise<KnexQuery> {
      // Knex binds undefined for a column that one of several inserted rows lacks.
      const params = query.bindings?.map((one) => (one instanceof Date ? +one : (one ?? null)))
      const table = await connection.execute(query.sql, params as Params)
      return Object.assign(query, {
        response: table.rows.map((row) => objectOf(table.columns, row)),
        context: { lastID: table.lastInsertRowid, changes: table.changes },
      })
    }
  }
  return {
    client: KontikiClient as never,
    connection: { filename: 'kontiki' },
    useNullAsDefault: true,
    // A connection is only an object. The pool limits the queries that are in progress.
    pool: { min: 0, max: 256 },
  }
}

/** The first statement in a transaction of the migrator. */
const takesMigrationLock = /^update `.*_lock` set `is_locked` = \? where `is_locked` = \?$/

/** Knex changes a column by copying its table into a table with this name. */
const rebuildsTable = /^(CREATE TABLE|INSERT INTO) [`"]?_knex_temp_alter\d+/

/**
 * The migrator creates its tables and the row of its lock before it has the lock. Instances that
 * start together would fail, or insert several rows, which locks the migrations for ever.
 */
const racingStatements: readonly (readonly [RegExp, string])[] = [
  [
    /^create table (.* `batch` integer, `migration_time` datetime\))$/,
    'create table if not exists $1',
  ],
  [
    /^create table (`.*_lock` \(`index` .* `is_locked` integer\))$/,
    'create table if not exists $1',
  ],
  [
    /^insert into (`.*_lock`) \(`is_locked`\) values \(\?\)$/,
    'insert into $1 (`is_locked`) select ? where not exists (select 1 from $1)',
  ],
]

class Connection {
  readonly session: Session
  /** Knex sets this property while one of its transactions has the connection. */
  declare readonly __knexTxId?: string
  /** BEGIN waits for the first statement, which shows whether a migration begins. */
  #state: 'idle' | 'announced' | Promise<void> = 'idle'

  constructor(session: Session) {
    this.session = session
  }

  async execute(given: string, params?: Params): Promise<Table> {
    const { session } = this
    // A raw BEGIN is refused, because its connection would return to the pool.
    const isKnexs = this.__knexTxId !== undefined || this.#state !== 'idle'
    const control = isKnexs ? transactionControl(given) : null
    if (control !== null) return this.#control(control)
    const sql = racingStatements.reduce((text, [old, safe]) => text.replace(old, safe), given)
    if (this.#state === 'announced') {
      this.#state = session.begin(takesMigrationLock.test(sql) ? migrationSettings : {})
    }
    await this.#state
    if (!rebuildsTable.test(sql)) return session.table(sql, params)
    // In a transaction, Knex leaves foreign keys on, and dropping the old table would cascade.
    await session.exec(foreignKeysOff)
    await session.exec(sql, params)
    return noResult
  }

  async #control(control: 'begin' | 'commit' | 'rollback'): Promise<Table> {
    const state = this.#state
    if (control === 'begin') {
      if (state !== 'idle') throw refusal('BEGIN in a transaction', 'nest one with transaction()')
      this.#state = 'announced'
      return noResult
    }
    this.#state = 'idle'
    if (typeof state === 'string') return noResult
    // The first statement has already reported a failure to begin.
    await (control === 'commit' ? state : state.catch(() => {}))
    await this.session[control]()
    return noResult
  }
}
