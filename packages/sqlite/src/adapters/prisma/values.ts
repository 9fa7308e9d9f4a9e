/** Converts values between Prisma and SQLite, in the forms of Prisma's own adapters. */
import { isDate } from 'node:util/types'
import { isBytes } from 'kontiki/internal/base/realms.js'
import type { Params, SqlValue, Table } from '../../engine/values.ts'
import { type AdapterSettings, bind, columnNames } from '../../session/binding.ts'
import { typedResultMark } from '../../sql/sql-text.ts'

/** The last argument of `prismaAdapter`. */
export interface PrismaAdapterSettings extends AdapterSettings {
  /**
   * How dates are stored. A file from Prisma 6 or earlier needs `unixepoch-ms`. If the first
   * 10,000 rows of a table have dates of the other format, a filter that would miss them is
   * refused. Without this setting, so is any other date for that table. Default: `iso8601`.
   */
  readonly timestampFormat?: 'iso8601' | 'unixepoch-ms' | undefined
}

export interface PrismaQuery {
  readonly sql: string
  readonly args: readonly unknown[]
  readonly argTypes: readonly { readonly scalarType: string }[]
}

/** Values of Prisma's `ColumnTypeEnum`. */
const types = {
  int32: 0,
  int64: 1,
  float: 2,
  double: 3,
  decimal: 4,
  boolean: 5,
  text: 7,
  date: 8,
  time: 9,
  dateTime: 10,
  json: 11,
  bytes: 13,
  unknown: 128,
} as const

type ColumnType = (typeof types)[keyof typeof types]

export interface PrismaRows {
  columnNames: string[]
  columnTypes: ColumnType[]
  rows: unknown[][]
}

/** Maps declared column types to Prisma's. Text and blob types are inferred from the values. */
const declaredTypes: readonly (readonly [RegExp, ColumnType])[] = [
  [/^((tiny|small|medium)?int|integer|int2|serial)$/i, types.int32],
  [/^(bigint|int8|unsigned big int)$/i, types.int64],
  [/^float$/i, types.float],
  [/^(double( precision)?|numeric|real)$/i, types.double],
  [/^decimal$/i, types.decimal],
  [/^boolean$/i, types.boolean],
  [/^date$/i, types.date],
  [/^time$/i, types.time],
  [/^(datetime|timestamp)$/i, types.dateTime],
  [/^jsonb$/i, types.json],
]

export function bindForPrisma(
  { sql, args, argTypes }: PrismaQuery,
  { nativeValues, timestampFormat }: PrismaAdapterSettings,
): [sql: string, params: Params] {
  const params = args.map((value, i) => {
    const parsed = typeof value === 'string' ? parse(value, argTypes[i]?.scalarType) : value
    if (!isDate(parsed)) return parsed
    if (timestampFormat === 'unixepoch-ms') return BigInt(parsed.getTime())
    return parsed.toISOString().replace(/Z$/, '+00:00')
  })
  // In raw SQL, each plain number has the type `decimal` too. A Decimal arrives as a string.
  const isReal = argTypes.map(({ scalarType }, i) => {
    return scalarType === 'float' || (scalarType === 'decimal' && typeof args[i] === 'string')
  })
  const isTyped = nativeValues && !/^\s*pragma\b/i.test(sql)
  return bind(isTyped ? sql + typedResultMark : sql, params, nativeValues || isReal)
}

function parse(text: string, type: string | undefined): unknown {
  if (type === 'datetime') return new Date(text)
  if (type === 'int' || type === 'bigint') return BigInt(text)
  if (type === 'float' || type === 'decimal') return Number(text)
  return type === 'bytes' ? Buffer.from(text, 'base64') : text
}

/** Converts a result for Prisma. Only `$queryRaw` uses the column types; models have their own. */
export function rowsForPrisma(table: Table): PrismaRows {
  const columns = columnNames(table).map((column) => column.split('\0'))
  const columnTypes = columns.map(([, declared = ''], i) => {
    const type = declaredTypes.find(([pattern]) => pattern.test(declared))?.[1]
    return type ?? inferType(table.rows.map((row) => row[i] ?? null))
  })
  const convert = (value: SqlValue, i: number): unknown => {
    if (typeof value !== 'number' && typeof value !== 'bigint') return value
    if (columnTypes[i] === types.dateTime) return new Date(Number(value)).toISOString()
    if (typeof value === 'bigint')
      return Number.isSafeInteger(Number(value)) ? Number(value) : `${value}`
    return columnTypes[i] === types.int64 ? Math.trunc(value) : value
  }
  const rows = table.rows.map((row) => row.map(convert))
  return { columnNames: columns.map(([name = '']) => name), columnTypes, rows }
}

function inferType(values: readonly SqlValue[]): ColumnType {
  const first = values.find((value) => value !== null)
  if (isBytes(first)) {
    // In a column of bytes, Prisma would decode a text as base64.
    const areBytes = values.every((value) => value === null || isBytes(value))
    return areBytes ? types.bytes : types.unknown
  }
  if (typeof first === 'string') return types.text
  const hasFraction = values.some((value) => typeof value === 'number' && !Number.isInteger(value))
  return !hasFraction && values.some((one) => typeof one === 'bigint') ? types.int64 : types.unknown
}
