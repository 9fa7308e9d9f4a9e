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
import { drizzleCallbacks, drizzleResult } from './adapters/drizzle-callbacks.ts'
import {
  checkDatabase,
  migrationSettings,
  type Pragmas,
  Session,
  transactionControl,
} from './adapters/session.ts'
import type { Database } from './client/database.ts'
import type { TransactionSettings } from './client/transaction.ts'
import { quotedName } from './engine/driver.ts'
import { statementsOf } from './engine/sql-text.ts'
import { objectOf, type Params, type Table } from './engine/values.ts'

/** A database of Drizzle. `$client` is the database that `drizzle` has received. */
export type DrizzleDatabase<Schema extends Record<string, unknown> = Record<string, never>> =
  SqliteRemoteDatabase<Schema> & { readonly $client: Database }

type Builder = Pick<BaseSQLiteDatabase<'async', unknown>, 'all' | 'get'>
type Execute = (sql: string, params: Params) => Promise<Table>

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
 * Returns a database of Drizzle. `config` has Drizzle's own options, and `settings` applies to each
 * transaction.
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
  settings: TransactionSettings = {},
): DrizzleDatabase<Schema> {
  checkDatabase('drizzle', db)
  const proxy = proxyDriver()
  const [withoutTransaction, batch] = drizzleCallbacks(db)
  const pragmas: Pragmas = { foreignKeys: true }
  const open = (execute: Execute): SqliteRemoteDatabase<Schema> =>
    proxy(async (sql, params, how) => drizzleResult(await execute(sql, params), how), batch, config)
  const shared = new Session(db, settings, pragmas)
  const alone: Execute = async (sql, params) => {
    if (transactionControl(sql) !== null) await withoutTransaction(sql, params, 'run')
    return shared.table(sql, params)
  }
  const orm = withObjectRows(open(alone), alone, config)
  // A proxy sends all statements to one callback, so each transaction needs a proxy of its own.
  orm.transaction = (work, options) => {
    const session = new Session(db, settings, pragmas)
    const execute: Execute = (sql, params) => session.execute(sql, params)
    type Work = Parameters<typeof orm.transaction>[0]
    const adapted = (inner: Work): Work => {
      return (tx) => {
        const nest = tx.transaction.bind(tx)
        tx.transaction = ((nested: Work) => nest(adapted(nested))) as typeof nest
        return inner(withObjectRows(tx, execute, config))
      }
    }
    return open(execute).transaction(adapted(work) as typeof work, options)
  }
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
        const rows = table.rows.map((row) => objectOf(table.columns, row))
        return drizzleResult({ ...table, rows }, method)
      },
      { casing, logger } as DrizzleConfig,
    )
  orm.all = (query) => raw().all(query)
  orm.get = (query) => raw().get(query)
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
  await db.transaction(async (tx) => {
    for (const { sql, hash, folderMillis } of await pending(tx)) {
      for (const statement of sql.flatMap((script) => statementsOf(script))) {
        await tx.exec(statement)
      }
      await tx.exec(`INSERT INTO ${table} (hash, created_at) VALUES (?, ?)`, [hash, folderMillis])
    }
  }, migrationSettings)
}
