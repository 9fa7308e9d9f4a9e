/** A driver adapter for Prisma 7. It has the interfaces of `@prisma/driver-adapter-utils`. */
import { KontikiError } from 'kontiki'
import type { Database } from '../client/database.ts'
import type { OpenTransaction, TransactionSettings } from '../client/transaction.ts'
import { quotedName } from '../engine/driver.ts'
import { SqlError } from '../engine/errors.ts'
import { statementsOf } from '../engine/sql-text.ts'
import type { Params, SqlValue, Table } from '../engine/values.ts'
import { checkDatabase, Session } from './session.ts'

/** Values of Prisma's `ColumnTypeEnum`. */
const columnTypes = { int64: 1, text: 7, bytes: 13, number: 128 } as const

interface PrismaQuery {
  readonly sql: string
  readonly args: readonly unknown[]
  readonly argTypes: readonly { readonly scalarType: string }[]
}

interface PrismaRows {
  columnNames: string[]
  columnTypes: (typeof columnTypes)[keyof typeof columnTypes][]
  rows: unknown[][]
}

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

const info: PrismaInfo = { provider: 'sqlite', adapterName: 'kontiki' }

/**
 * Returns a driver adapter for a schema with the provider `sqlite`. `settings` applies to each
 * transaction.
 *
 * @example
 * ```ts
 * const prisma = new PrismaClient({ adapter: prismaAdapter(db) })
 * ```
 */
export function prismaAdapter(db: Database, settings: TransactionSettings = {}): PrismaAdapter {
  checkDatabase('prismaAdapter', db)
  const session = new Session(db, settings)
  const startTransaction = async () => forPrisma(await session.begin().catch(throwForPrisma))
  const executeScript = async (script: string): Promise<void> => {
    await db.batch(statementsOf(script).map((sql) => ({ sql }))).catch(throwForPrisma)
  }
  const connect = async () => ({
    ...queryable(session),
    ...{ startTransaction, executeScript, dispose: async () => {} },
  })
  return { ...info, connect }
}

function forPrisma(transaction: OpenTransaction): PrismaTransaction {
  let hasEnded = false
  const end = (how: 'commit' | 'rollback') => {
    hasEnded = true
    return transaction[how]().catch(throwForPrisma)
  }
  // Prisma's timeout does not stop a nested write. P2028 is its code for an expired transaction.
  const table: Session['table'] = async (sql, params) => {
    if (!hasEnded) return transaction.table(sql, params)
    const problem = "the transaction has ended: await each of its calls, or raise Prisma's timeout"
    throw new KontikiError('P2028', 'notApplied', problem)
  }
  const onSavepoint = (verb: string) => (name: string) =>
    transaction.exec(`${verb} ${quotedName(name)}`).catch(throwForPrisma)
  return {
    ...queryable({ table }),
    // Prisma then calls `commit` and `rollback`, and sends no SQL for them.
    options: { usePhantomQuery: true },
    commit: () => end('commit'),
    rollback: () => end('rollback'),
    createSavepoint: onSavepoint('SAVEPOINT'),
    rollbackToSavepoint: onSavepoint('ROLLBACK TO'),
    releaseSavepoint: onSavepoint('RELEASE'),
  }
}

function queryable(session: Pick<Session, 'table'>): PrismaQueryable {
  const run = ({ sql, args, argTypes }: PrismaQuery): Promise<Table> => {
    const params = args.map((value, i) => parameter(value, argTypes[i]?.scalarType))
    return session.table(sql, params as Params).catch(throwForPrisma)
  }
  return {
    ...info,
    executeRaw: async (query) => (await run(query)).changes,
    async queryRaw(query) {
      const { columns, rows } = await run(query)
      return {
        columnNames: [...columns],
        columnTypes: columns.map((_, i) => columnType(rows.map((row) => row[i] ?? null))),
        rows: rows.map((row) => row.map((one) => (typeof one === 'bigint' ? String(one) : one))),
      }
    },
  }
}

/** Stores values in the forms of Prisma's own adapters for SQLite, so that their files fit. */
function parameter(value: unknown, type: string | undefined): unknown {
  if (value instanceof Date) return value.toISOString().replace(/Z$/, '+00:00')
  if (typeof value !== 'string') return value
  if (type === 'datetime') return parameter(new Date(value), type)
  if (type === 'int' || type === 'bigint') return BigInt(value)
  if (type === 'float' || type === 'decimal') return Number(value)
  return type === 'bytes' ? Buffer.from(value, 'base64') : value
}

/** Only `$queryRaw` uses this type. The fields of a model have their types from the schema. */
function columnType(values: readonly SqlValue[]): PrismaRows['columnTypes'][number] {
  if (values.some((value) => typeof value === 'bigint')) return columnTypes.int64
  const first = values.find((value) => value !== null)
  if (first instanceof Uint8Array) return columnTypes.bytes
  return typeof first === 'string' ? columnTypes.text : columnTypes.number
}

/**
 * Throws an error of SQL as Prisma's `DriverAdapterError`, from which Prisma derives codes such as
 * P2002. Any other error stays as it is, because the program needs its `outcome`.
 */
function throwForPrisma(error: unknown): never {
  if (!(error instanceof SqlError) || error.outcome !== 'notApplied') throw error
  const cause = { originalCode: error.code, originalMessage: error.message, ...classify(error) }
  // Prisma derives no code for the error of a commit.
  const code = error.code === 'CONFLICT' ? { code: 'P2034' } : {}
  throw Object.assign(new Error(error.message, { cause }), { name: 'DriverAdapterError' }, code)
}

function classify({ code, message }: SqlError): object {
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
