/** How the packages sqlite3 and better-sqlite3 take statements, and how they report errors. */
import { isDate } from 'node:util/types'
import { isPlainObject, type Params } from '../engine/values.ts'
import { bind } from '../session/binding.ts'
import { withoutOwnTables } from '../session/own-tables.ts'
import { refusal } from '../sql/errors.ts'
import { statementsOf, tokensOf, withPlainParameters } from '../sql/sql-text.ts'

export interface NativeDriver {
  /** Converts a statement and its parameters: an array, or an object with named values. */
  bind(sql: string, params: unknown, nativeValues: boolean): [sql: string, params: Params]
  /** Returns an error with the code and message that programs expect from this driver. */
  errorOf(cause: unknown): Error
}

interface Failure {
  readonly code?: unknown
  readonly message?: string
  readonly outcome?: unknown
}

export const betterSqlite3: NativeDriver = {
  bind(sql, params, nativeValues) {
    const [first] = Array.isArray(params) && params.length === 1 ? params : []
    const given = isPlainObject(first) ? first : params
    return bindValues(sql, given, nativeValues ? () => true : null)
  },
  errorOf(cause) {
    const { code, message, outcome } = cause as Failure
    const error = Object.assign(new Error(message, { cause }), { code, outcome })
    return Object.defineProperty(error, 'name', { value: 'SqliteError' })
  },
}

/** The numbers of the primary result codes that a statement can cause. */
const errorNumbers = new Map([
  ['SQLITE_ERROR', 1],
  ['SQLITE_TOOBIG', 18],
  ['SQLITE_CONSTRAINT', 19],
  ['SQLITE_MISMATCH', 20],
])

const foreignKeyMessage = 'FOREIGN KEY constraint failed'

export const sqlite3: NativeDriver = {
  bind(script, params, nativeValues) {
    const sql = onlyStatementOf(script)
    const isBeyondInt32 = (value: number) => value !== (value | 0)
    return bindValues(sql, byNames(sql, params), nativeValues ? isBeyondInt32 : null)
  },
  errorOf(cause) {
    const { code: extended, message = '', outcome } = cause as Failure
    const code = /^SQLITE_[A-Z]+/.exec(String(extended))?.[0] ?? extended
    // Sequelize recognizes this violation by SQLite's message, which Kontiki's own checks lack.
    const isOwnCheck = extended === 'SQLITE_CONSTRAINT_FOREIGNKEY' && message !== foreignKeyMessage
    const parts = [code, isOwnCheck && foreignKeyMessage, message].filter(Boolean)
    const errno = errorNumbers.get(String(code))
    return Object.assign(new Error(parts.join(': '), { cause }), { errno, code, outcome })
  },
}

/** Ends Sequelize's `truncate` with `restartIdentity`. It would fail without that table. */
const resetsSequence =
  /^DELETE FROM `[^`]+` ?; DELETE FROM `sqlite_sequence` WHERE `name` = '[^']+';$/

/** The package sqlite3 would run only the first statement, and report success. */
function onlyStatementOf(script: string): string {
  const [sql = script, second] = /;\s*\S/.test(script) ? statementsOf(script) : []
  if (second === undefined || resetsSequence.test(script)) return sql
  throw refusal('a query with several statements', 'send each statement in a query of its own')
}

/** The package sqlite3 binds an array to parameters such as `$1`, in order of their first use. */
function byNames(sql: string, params: unknown): unknown {
  if (!Array.isArray(params) || params.length === 0 || !/[:@$]\w/.test(sql)) return params
  const names = [...new Set(withPlainParameters(sql, tokensOf(sql)).slots)]
  const fits = names.length === params.length && names.every((name) => typeof name === 'string')
  if (!fits || params.some(isPlainObject)) return params
  return Object.fromEntries(names.map((name, i) => [name, params[i]]))
}

/** `isReal` selects the numbers that are bound as REAL, even if they are integers. */
function bindValues(
  sql: string,
  params: unknown,
  isReal: ((value: number) => boolean) | null,
): [sql: string, params: Params] {
  const needsCast = (value: unknown) => Number.isInteger(value) && !!isReal?.(value as number)
  if (!isPlainObject(params)) {
    const values = [params ?? []].flat(2).map(toSqlValue)
    return bind(sql, values, isReal !== null && values.map(needsCast))
  }
  const entries = Object.entries(params).map(([name, value]) => [name, toSqlValue(value)] as const)
  if (entries.length === 0) return bind(sql)
  if (!entries.some(([, value]) => needsCast(value)))
    return [withoutOwnTables(sql, params), Object.fromEntries(entries) as Params]
  const byBareName = new Map(entries.map(([name, value]) => [name.replace(/^[:@$]/, ''), value]))
  const plain = withPlainParameters(sql, tokensOf(sql))
  const values = plain.slots.map((name) => byBareName.get(String(name)))
  return bind(plain.sql, values, values.map(needsCast))
}

function toSqlValue(given: unknown): unknown {
  const value = isDate(given) ? given.getTime() : given
  return value === undefined || Number.isNaN(value) ? null : value
}
