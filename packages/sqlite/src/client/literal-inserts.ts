/**
 * Turns the literals of a script's INSERTs into parameters, so that they share one prepared
 * statement. Each member needs over ten times as long to prepare an INSERT as to run it, and all
 * later entries of the log wait meanwhile, including those of the store's keys.
 */

import type { Params, SqlValue } from '../engine/values.ts'
import { memoized } from '../sql/sql-text.ts'

interface BoundStatement {
  readonly sql: string
  readonly params: Params
}

/** A longer statement stays as it is, so that it has neither too many values nor too much work. */
const sqlLengthMax = 32 * 1024

const space = '[ \\t\\r\\n]*'
const name = '(?:\\w+|(?:"[^"]*")+|`[^`]*`|\\[[^\\]]*\\])'
const columns = `\\(${space}${name}${space}(?:,${space}${name}${space})*\\)`
const target = `(?:insert(?: or \\w+)?|replace) into ${name}${space}(?:${columns}${space})?`
const head = new RegExp(`^${target}values(?=${space}\\()`, 'i')

/** sqlite3's `.dump` writes line ends with these functions. */
const syntax = /(?<syntax>[(),]|(?:replace|char|unistr)\()/
const literals = [
  /(?<text>(?:'[^']*')+)/,
  /x'(?<hex>[\da-f]*)'/,
  /(?<integer>-?\d+)/,
  /(?<real>-?\d+(?:\.\d+)?(?:e[+-]?\d+)?)/,
  /null/,
]
const anyLiteral = literals.map(({ source }) => source).join('|')
/** A literal must be a whole value: in `(9)-5`, the sign is an operator. */
const literal = `(?<=[(,])${space}(?:${anyLiteral})(?=${space}[,)])`
const piece = new RegExp(`${space}${syntax.source}|${literal}`, 'iy')

type Groups = Partial<Record<'syntax' | 'text' | 'hex' | 'integer' | 'real', string>>

/**
 * Returns a function for the successive statements of one script. It binds literals only if a
 * recent statement has the same form, since a form that occurs once is slower with parameters.
 */
export function literalBinder(): (statement: BoundStatement) => BoundStatement {
  const recentForms = new Map<string, string>()
  return (statement) => {
    const bound = withLiteralsBound(statement)
    if (bound === statement) return statement
    const isRepeated = recentForms.has(bound.sql)
    const sql = memoized(recentForms, bound.sql, () => bound.sql)
    return isRepeated ? { sql, params: bound.params } : statement
  }
}

/** Returns the statement itself unless it is an INSERT that ends with rows of plain literals. */
export function withLiteralsBound(statement: BoundStatement): BoundStatement {
  const { sql } = statement
  // The engine refuses NUL in SQL, but not in a value.
  const start = sql.length > sqlLengthMax || sql.includes('\0') ? null : head.exec(sql)
  if (start === null) return statement
  const parts = [start[0]]
  const params: SqlValue[] = []
  piece.lastIndex = start[0].length
  while (piece.lastIndex < sql.length) {
    const groups: Groups | undefined = piece.exec(sql)?.groups
    if (groups === undefined) return statement
    if (groups.syntax !== undefined) {
      parts.push(groups.syntax)
      continue
    }
    const value = parameterOf(groups)
    if (value === undefined) return statement
    params.push(value)
    // SQLite must read the digits of a REAL itself, because JavaScript can round differently.
    parts.push(groups.real === undefined ? '?' : '+CAST(? AS REAL)')
  }
  return { sql: parts.join(''), params }
}

/** Returns undefined for a literal that no parameter can replace. */
function parameterOf({ text, hex, integer, real }: Groups): SqlValue | undefined {
  if (text !== undefined) return text.slice(1, -1).replaceAll("''", "'")
  if (hex !== undefined) return hex.length % 2 === 0 ? Buffer.from(hex, 'hex') : undefined
  if (integer === undefined) return real ?? null
  if (Number.isSafeInteger(Number(integer))) return Number(integer)
  // SQLite reads an integer beyond 64 bits as a REAL.
  const big = BigInt(integer)
  return BigInt.asIntN(64, big) === big ? big : undefined
}
