/** A driver adapter for Prisma 7. It has the interfaces of `@prisma/driver-adapter-utils`. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { KontikiError } from 'kontiki'
import { OptionError } from 'kontiki/internal/base/options.js'
import type { Database } from '../../client/database.ts'
import type { OpenTransaction } from '../../client/transaction.ts'
import { quotedName } from '../../engine/driver.ts'
import type { Table } from '../../engine/values.ts'
import { adapterSettings } from '../../session/binding.ts'
import { checkDatabase, drainStatements, openSession } from '../../session/session.ts'
import { SqlError } from '../../sql/errors.ts'
import { statementsOf } from '../../sql/sql-text.ts'
import { StoredDates } from './stored-dates.ts'
import {
  bindForPrisma,
  type PrismaAdapterSettings,
  type PrismaQuery,
  type PrismaRows,
  rowsForPrisma,
} from './values.ts'

interface PrismaInfo {
  readonly provider: 'sqlite'
  readonly adapterName: string
}

interface PrismaQueryable extends PrismaInfo {
  queryRaw(query: PrismaQuery): Promise<PrismaRows>
  executeRaw(query: PrismaQuery): Promise<number>
}

interface PrismaTransaction extends PrismaQueryable {
  readonly options: { usePhantomQuery: boolean }
  commit(): Promise<void>
  rollback(): Promise<void>
  createSavepoint(name: string): Promise<void>
  rollbackToSavepoint(name: string): Promise<void>
  releaseSavepoint(name: string): Promise<void>
}

/** The `adapter` of a `PrismaClient`. */
export interface PrismaAdapter extends PrismaInfo {
  connect(): Promise<
    PrismaQueryable & {
      executeScript(script: string): Promise<void>
      startTransaction(): Promise<PrismaTransaction>
      dispose(): Promise<void>
    }
  >
}

const commitErrorCodes: Record<string, string> = {
  CONFLICT: 'P2034',
  SQLITE_CONSTRAINT_FOREIGNKEY: 'P2003',
}

const adapterInfo: PrismaInfo = { provider: 'sqlite', adapterName: 'kontiki' }

/**
 * Returns a driver adapter for a schema with the provider `sqlite`. Inside the callback of
 * `$transaction`, write only on `tx`: a write on the outer client is not rolled back.
 *
 * @example
 * ```ts
 * const prisma = new PrismaClient({ adapter: prismaAdapter(db) })
 * ```
 */
export function prismaAdapter(db: Database, settings: PrismaAdapterSettings = {}): PrismaAdapter {
  checkDatabase('prismaAdapter', db)
  const all = adapterSettings('prismaAdapter', settings, 'timestampFormat')
  const { nativeValues: _, timestampFormat = 'iso8601', ...ofTransactions } = all
  if (timestampFormat !== 'iso8601' && timestampFormat !== 'unixepoch-ms') {
    throw new OptionError('timestampFormat', "must be 'iso8601' or 'unixepoch-ms'")
  }
  const session = openSession(db, ofTransactions)
  const dates = new StoredDates((sql) => db.table(sql), all.timestampFormat)
  const bind: Bind = (query) => {
    dates.check(query)
    return bindForPrisma(query, all)
  }
  const startTransaction = async () => {
    const begun = dates.load().then(() => session.begin())
    return toPrismaTransaction(await begun.catch(throwForPrisma), bind)
  }
  const runAlone = (query: PrismaQuery) => dates.load().then(() => session.table(...bind(query)))
  const executeScript = async (script: string): Promise<void> => {
    await session.tables(statementsOf(script).map((sql) => ({ sql }))).catch(throwForPrisma)
  }
  const connect = async () => {
    await dates.preload()
    return { ...queryable(runAlone), startTransaction, executeScript, dispose: async () => {} }
  }
  return { ...adapterInfo, connect }
}

type Bind = (query: PrismaQuery) => ReturnType<typeof bindForPrisma>

function toPrismaTransaction(transaction: OpenTransaction, bind: Bind): PrismaTransaction {
  let hasEnded = false
  let isUndoingNested = false
  const end = (how: 'commit' | 'rollback') => {
    hasEnded = true
    return transaction[how]().catch(throwForPrisma)
  }
  // Prisma's timeout does not stop a nested write, so refuse it here with Prisma's code P2028.
  const run = async (query: PrismaQuery): Promise<Table> => {
    if (!hasEnded && !isUndoingNested) return transaction.table(...bind(query))
    const problem = hasEnded
      ? "the transaction has ended: await each of its calls, or raise Prisma's timeout"
      : 'a nested transaction has failed, and its rollback refuses the calls that run beside it'
    throw new KontikiError('P2028', 'notApplied', problem)
  }
  const onSavepoint = (verb: string) => (name: string) =>
    transaction.exec(`${verb} ${quotedName(name)}`).catch(throwForPrisma)
  // Prisma does not pass the nesting level of a statement. But the outer callback waits for this
  // rollback, so the statements that arrive meanwhile come from branches of the failed callback.
  const rollbackToSavepoint = async (name: string): Promise<void> => {
    isUndoingNested = true
    await onSavepoint('ROLLBACK TO')(name).finally(async () => {
      await nextTurn()
      isUndoingNested = false
    })
  }
  return {
    ...queryable(run),
    // With this option, Prisma calls `commit` and `rollback` instead of sending their SQL.
    options: { usePhantomQuery: true },
    commit: () => drainStatements(transaction).then(() => end('commit')),
    rollback: () => end('rollback'),
    createSavepoint: onSavepoint('SAVEPOINT'),
    rollbackToSavepoint,
    // Prisma answers a failed RELEASE with a rollback of the outer transaction, and then reports
    // only that it is closed. So keep the error for the next call, which has its code and outcome.
    releaseSavepoint: (name) => onSavepoint('RELEASE')(name).catch(() => transaction.rollback()),
  }
}

function queryable(execute: (query: PrismaQuery) => Promise<Table>): PrismaQueryable {
  const run = (query: PrismaQuery) => execute(query).catch(throwForPrisma)
  return {
    ...adapterInfo,
    executeRaw: async (query) => (await run(query)).changes,
    queryRaw: async (query) => rowsForPrisma(await run(query)),
  }
}

/**
 * Throws an error of SQL as Prisma's `DriverAdapterError`, from which Prisma derives codes such as
 * P2002. Any other error stays as it is, because the program needs its `outcome`.
 */
function throwForPrisma(error: unknown): never {
  // Put the outcome into `meta`, because Prisma keeps only an error's `meta`, code and message.
  if (error instanceof KontikiError) Object.assign(error, { meta: { outcome: error.outcome } })
  if (!(error instanceof SqlError) || error.outcome !== 'notApplied') throw error
  const cause = {
    originalCode: error.code,
    originalMessage: error.message,
    ...classifyError(error),
  }
  // Set the code here, because Prisma derives none for the error of a commit.
  const code = commitErrorCodes[error.code]
  const known = { ...(code && { code }), outcome: error.outcome }
  // `parent` lets the transaction recognize this error if the program leaves it unhandled.
  const wrapper = Object.defineProperty(new Error(error.message), 'parent', { value: error })
  // Assign `cause`, so that it is enumerable and appears in JSON, as with Prisma's own adapters.
  throw Object.assign(wrapper, { name: 'DriverAdapterError', cause }, known)
}

function classifyError({ code, message }: SqlError): object {
  const after = (words: string): string | undefined => message.split(words)[1]
  const columns = after('constraint failed: ')?.split(', ') ?? []
  const constraint = { fields: columns.map((name) => name.slice(name.lastIndexOf('.') + 1)) }
  switch (code) {
    case 'SQLITE_CONSTRAINT_UNIQUE':
    case 'SQLITE_CONSTRAINT_PRIMARYKEY':
      return {
        kind: 'UniqueConstraintViolation',
        constraint,
        table: columns[0]?.match(/.*(?=\.)/)?.[0],
      }
    case 'SQLITE_CONSTRAINT_NOTNULL':
      return { kind: 'NullConstraintViolation', constraint }
    // ON DELETE RESTRICT fails with the code of a trigger.
    case 'SQLITE_CONSTRAINT_TRIGGER':
    case 'SQLITE_CONSTRAINT_FOREIGNKEY':
      return { kind: 'ForeignKeyConstraintViolation', constraint: { foreignKey: {} } }
    case 'CONFLICT':
      return { kind: 'TransactionWriteConflict' }
  }
  const table = after('no such table: ')
  if (table !== undefined) return { kind: 'TableDoesNotExist', table }
  const column = after('no such column: ') ?? after('has no column named ')
  if (column !== undefined) return { kind: 'ColumnNotFound', column }
  return { kind: 'sqlite', extendedCode: 1, message }
}
