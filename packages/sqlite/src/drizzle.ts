/**
 * The package entry `kontiki/drizzle`: a driver and a migrator for Drizzle. It needs `drizzle-orm`.
 *
 * @module kontiki/drizzle
 */
import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import type { DrizzleConfig } from 'drizzle-orm'
import type { MigrationConfig, readMigrationFiles } from 'drizzle-orm/migrator'
import type { BaseSQLiteDatabase } from 'drizzle-orm/sqlite-core'
import type { drizzle as openProxy, SqliteRemoteDatabase } from 'drizzle-orm/sqlite-proxy'
import { type AdapterSettings, adapterSettings, bind, rowObjects } from './adapters/binding.ts'
import {
  type DrizzleResult,
  drizzleResult,
  sharedConnection,
} from './adapters/drizzle-callbacks.ts'
import { DrizzleTransaction } from './adapters/drizzle-transactions.ts'
import {
  checkDatabase,
  foreignKeysOn,
  migrationSettings,
  Session,
  transactionControl,
} from './adapters/session.ts'
import type { Database } from './client/database.ts'
import { isLostCascade } from './client/foreign-keys.ts'
import { quotedName } from './engine/driver.ts'
import { statementsOf } from './engine/sql-text.ts'
import type { SqlValue, Table } from './engine/values.ts'

/** A database of Drizzle. `$client` is the database that `drizzle` has received. */
export type DrizzleDatabase<Schema extends Record<string, unknown> = Record<string, never>> =
  SqliteRemoteDatabase<Schema> & { readonly $client: Database }

type Builder = Pick<BaseSQLiteDatabase<'async', unknown>, 'all' | 'get'>
type Raw = Parameters<Builder['all']>[0]
type Execute = (sql: string, params: unknown[]) => Promise<Table>

/**
 * Loads a module of Drizzle at its first use, so that this entry also loads without the optional
 * peer. It prefers the ES module, whose error classes are those that the program has imported.
 */
function load<Module>(name: string): Module {
  const url: string | undefined = import.meta.resolve?.(name)
  return createRequire(import.meta.url)(url === undefined ? name : fileURLToPath(url))
}

let proxyModule: { readonly drizzle: typeof openProxy } | undefined

function proxyDriver(): typeof openProxy {
  proxyModule ??= load<NonNullable<typeof proxyModule>>('drizzle-orm/sqlite-proxy')
  return proxyModule.drizzle
}

/**
 * Returns a database of Drizzle. `config` has Drizzle's own options.
 *
 * @example
 * ```ts
 * const orm = drizzle(await openDatabase({ dataDir: 'data' }), { schema })
 * await orm.transaction(async (tx) => tx.insert(schema.users).values({ name: 'Ada' }))
 * ```
 */
export function drizzle<Schema extends Record<string, unknown> = Record<string, never>>(
  db: Database,
  config: DrizzleConfig<Schema> = {},
  settings: AdapterSettings = {},
): DrizzleDatabase<Schema> {
  checkDatabase('drizzle', db)
  const { nativeValues = false, ...ofTransactions } = adapterSettings('drizzle', settings)
  const session = new Session(db, ofTransactions)
  const open = (execute: Execute): SqliteRemoteDatabase<Schema> =>
    proxyDriver()(
      async (sql, params, method) => drizzleResult(await execute(sql, params), method),
      async (batch) => {
        const bound = batch.map(({ sql, params }) => bind(sql, params, nativeValues))
        const tables = await session.tables(bound.map(([sql, params]) => ({ sql, params })))
        return tables.map((table, i) => drizzleResult(table, batch[i]?.method))
      },
      config,
    )
  const alone: Execute = async (sql, params) => {
    if (transactionControl(sql) !== null) throw sharedConnection(sql)
    return session.table(...bind(sql, params, nativeValues))
  }
  const orm = withObjectRows(open(alone), alone, config)
  // A proxy sends all statements to one callback, so each transaction needs a proxy of its own.
  const runIn = (transaction: DrizzleTransaction): typeof orm.transaction => {
    const execute: Execute = (sql, params) => transaction.table(...bind(sql, params, nativeValues))
    return (work, options) =>
      open(execute).transaction((tx) => {
        tx.transaction = (inner) => transaction.nest((nested) => runIn(nested)(inner))
        return work(withObjectRows(tx, execute, config))
      }, options)
  }
  orm.transaction = (...all) => runIn(new DrizzleTransaction(() => session.begin()))(...all)
  return Object.assign(orm, { $client: db })
}

/** For raw SQL, a proxy returns each row as an array. Drizzle's other drivers return objects. */
function withObjectRows<Orm extends Builder>(
  orm: Orm,
  execute: Execute,
  { casing, logger }: Pick<DrizzleConfig, 'casing' | 'logger'>,
): Orm {
  const raw = (): Builder =>
    proxyDriver()(
      async (sql, params, method) => {
        const table = await execute(sql, params)
        return drizzleResult(table, method, rowObjects(table))
      },
      { casing, logger } as DrizzleConfig,
    )
  // In a batch, the query receives the result of the ORM's own proxy.
  const mapFirst = ({ columns, rows: row }: DrizzleResult) =>
    row && rowObjects({ columns, rows: [row as SqlValue[]] })[0]
  orm.all = <Row>(query: Raw) => Object.assign(raw().all<Row>(query), { mapResult: rowObjects })
  orm.get = <Row>(query: Raw) => Object.assign(raw().get<Row>(query), { mapResult: mapFirst })
  return orm
}

/**
 * Runs the new migrations of `drizzle-kit generate` in one transaction. They run once, also if
 * several instances call this together. The record is the table that Drizzle's migrators use.
 */
export async function migrate(
  orm: { readonly $client: Database },
  config: MigrationConfig,
): Promise<void> {
  const db = orm.$client
  checkDatabase('migrate', db)
  const migrator = load<{ readMigrationFiles: typeof readMigrationFiles }>('drizzle-orm/migrator')
  const migrations = migrator.readMigrationFiles(config)
  const table = quotedName(config.migrationsTable ?? '__drizzle_migrations')
  const pending = async (reader: Pick<Database, 'get'>): Promise<typeof migrations> => {
    const { last = null } = (await reader.get(`SELECT max(created_at) AS last FROM ${table}`)) ?? {}
    return migrations.filter(({ folderMillis }) => last === null || folderMillis > Number(last))
  }
  const columns = 'id SERIAL PRIMARY KEY, hash text NOT NULL, created_at numeric'
  await db.run(`CREATE TABLE IF NOT EXISTS ${table} (${columns})`)
  if ((await pending(db)).length === 0) return
  const runNext = (count: number): Promise<void> =>
    db.transaction(async (tx) => {
      for (const { sql, hash, folderMillis } of (await pending(tx)).slice(0, count)) {
        for (const statement of [foreignKeysOn, ...sql.flatMap((script) => statementsOf(script))]) {
          await tx.exec(statement)
        }
        await tx.exec(`INSERT INTO ${table} (hash, created_at) VALUES (?, ?)`, [hash, folderMillis])
      }
    }, migrationSettings)
  try {
    await runNext(Infinity)
  } catch (error) {
    if (!isLostCascade(error)) throw error
    // One migration turns foreign keys off, and another needs them. The record keeps only the
    // latest time, so single transactions would skip a migration that is out of order.
    const times = (await pending(db)).map((one) => one.folderMillis)
    if (times.some((time, i) => time <= (times[i - 1] ?? -1))) throw error
    for (const _ of times) await runNext(1)
  }
}
