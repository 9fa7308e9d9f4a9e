/** The driver for Drizzle, on top of its driver `sqlite-proxy`. */
import type { DrizzleConfig } from 'drizzle-orm'
import type { BaseSQLiteDatabase } from 'drizzle-orm/sqlite-core'
import type { drizzle as openProxy, SqliteRemoteDatabase } from 'drizzle-orm/sqlite-proxy'
import { createPacer } from 'kontiki/internal/api/runtime/index.js'
import type { Database } from '../../client/database.ts'
import { hasWritten } from '../../client/transaction.ts'
import type { SqlValue, Table } from '../../engine/values.ts'
import { type AdapterSettings, adapterSettings, bind, rowObjects } from '../../session/binding.ts'
import {
  checkDatabase,
  openSession,
  type Session,
  transactionControl,
} from '../../session/session.ts'
import { SqlError } from '../../sql/errors.ts'
import {
  type DrizzleResult,
  drizzleResult,
  drizzleResults,
  sharedConnectionError,
} from './callbacks.ts'
import { DrizzleTransaction } from './transactions.ts'
import { DrizzleCallback } from './unawaited.ts'

/** Loads a module of Drizzle on first use, so that importing the adapter needs no Drizzle. */
export type ModuleLoader = <Module>(name: string) => Module

type Builder = Pick<BaseSQLiteDatabase<'async', unknown>, 'all' | 'get'>
type RawQuery = Parameters<Builder['all']>[0]
type Execute = (sql: string, params: unknown[]) => Promise<Table>

/** Lets the migrator follow a `PRAGMA foreign_keys` that the program has sent to the ORM. */
export const sessionsByOrm: WeakMap<object, Session> = new WeakMap()

export function openDrizzle<Schema extends Record<string, unknown>>(
  load: ModuleLoader,
  db: Database,
  config: DrizzleConfig<Schema> = {},
  settings: AdapterSettings = {},
): SqliteRemoteDatabase<Schema> & { readonly $client: Database } {
  checkDatabase('drizzle', db)
  checkDrizzleVersion(load)
  const { nativeValues = false, ...ofTransactions } = adapterSettings('drizzle', settings)
  const session = openSession(db, ofTransactions)
  const proxy = load<{ drizzle: typeof openProxy }>('drizzle-orm/sqlite-proxy').drizzle
  const open = (execute: Execute): SqliteRemoteDatabase<Schema> =>
    proxy(
      async (sql, params, method) => drizzleResult(await execute(sql, params), method),
      async (batch) => {
        const bound = batch.map(({ sql, params }) => bind(sql, params, nativeValues))
        const tables = await session.tables(bound.map(([sql, params]) => ({ sql, params })))
        return drizzleResults(tables, batch)
      },
      config,
    )
  const pacer = createPacer()
  const paced =
    (execute: Execute): Execute =>
    (sql, params) =>
      pacer(session.clock, execute(sql, params))
  const alone = paced(async (sql, params) => {
    if (transactionControl(sql) !== null) throw sharedConnectionError(sql)
    return session.table(...bind(sql, params, nativeValues))
  })
  const orm = withObjectRows(proxy, open(alone), alone, config)
  // A proxy sends all statements to one callback, so each transaction needs a proxy of its own.
  const runIn = (
    transaction: DrizzleTransaction,
    outer?: DrizzleCallback,
  ): typeof orm.transaction => {
    const callback = new DrizzleCallback(session.clock, transaction.hasWritten, outer)
    const execute = paced(async (sql, params) =>
      callback.inOrder(async () => transaction.table(...bind(sql, params, nativeValues))),
    )
    return (work, options) =>
      open(execute).transaction((tx) => {
        tx.transaction = (inner) =>
          callback.nest(inner, () => transaction.nest((nested) => runIn(nested, callback)(inner)))
        const run = () => callback.run(work, withObjectRows(proxy, tx, execute, config))
        return session.outerWrites.watch(transaction.outermost, run, transaction.isOpen)
      }, options)
  }
  orm.transaction = (...all) => runIn(newTransaction(session))(...all)
  sessionsByOrm.set(orm, session)
  return Object.assign(orm, { $client: db })
}

/** The driver `sqlite-proxy` has another interface in Drizzle 1, and before 0.30. */
function checkDrizzleVersion(load: ModuleLoader): void {
  const { npmVersion } = load<{ npmVersion: string }>('drizzle-orm/version')
  const [major, minor = 0] = npmVersion.split('.').map(Number)
  if (major === 0 && minor >= 30) return
  const problem = `the adapter needs Drizzle 0.30 to 0.45, and this is version ${npmVersion}`
  throw new SqlError('BAD_INPUT', `${problem}: run npm install drizzle-orm@0.45`)
}

/** Makes `all` and `get` return raw SQL rows as objects, as Drizzle's other drivers do. */
function withObjectRows<Orm extends Builder>(
  proxy: typeof openProxy,
  orm: Orm,
  execute: Execute,
  { casing, logger }: Pick<DrizzleConfig, 'casing' | 'logger'>,
): Orm {
  const raw = (): Builder =>
    proxy(
      async (sql, params, method) => {
        const table = await execute(sql, params)
        return drizzleResult(table, method, rowObjects(table))
      },
      { casing, logger } as DrizzleConfig,
    )
  // In a batch, rows arrive as arrays from the ORM's own proxy, so convert them to objects too.
  const mapFirst = ({ columns, rows: row }: DrizzleResult) =>
    row && rowObjects({ columns, rows: [row as SqlValue[]] })[0]
  orm.all = <Row>(query: RawQuery) =>
    Object.assign(raw().all<Row>(query), { mapResult: rowObjects })
  orm.get = <Row>(query: RawQuery) => Object.assign(raw().get<Row>(query), { mapResult: mapFirst })
  return orm
}

function newTransaction(session: Session): DrizzleTransaction {
  const transaction: DrizzleTransaction = new DrizzleTransaction(async () => {
    const tx = await session.begin()
    const end = async (how: 'commit' | 'rollback'): Promise<void> =>
      await session.outerWrites.followEnd(transaction, tx[how]())
    return {
      table: (sql, params) => tx.table(sql, params),
      hasWritten: () => hasWritten(tx),
      commit: () => end('commit'),
      rollback: () => end('rollback'),
    }
  })
  return transaction
}
