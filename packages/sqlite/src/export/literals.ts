/** Writes values as SQL that SQLite reads back exactly. */
import { isUtf8 } from 'node:buffer'
import { isBytes } from 'kontiki/internal/base/realms.js'
import type { SqlValue } from '../engine/values.ts'

/**
 * Returns the expression that reads a column of a UTF-8 database for {@link plainLiteralsOf}. A
 * driver may cut a string at a NUL, so such text is returned like invalid UTF-8.
 */
export function plainColumn(column: string): string {
  const hasNul = `typeof(${column}) = 'text' AND instr(CAST(${column} AS BLOB), x'00')`
  return `CASE WHEN ${hasNul} THEN char(0xfffd) ELSE ${column} END`
}

/** Whether a value of {@link plainColumn} may differ from the stored one. */
export function mayBeInexact(value: SqlValue): boolean {
  return typeof value === 'string' && value.includes('\ufffd')
}

/** Returns the SQL for a row of {@link plainColumn}. Unlike `join`, this copies no text. */
export function plainLiteralsOf(row: readonly SqlValue[]): string {
  let list = ''
  for (const value of row) list += (list === '' ? '' : ',') + plainLiteralOf(value)
  return list
}

function plainLiteralOf(value: SqlValue): string {
  if (typeof value === 'string') return textLiteral(value)
  if (typeof value === 'bigint') return String(value)
  if (typeof value === 'number') return realLiteral(value)
  return value === null ? 'NULL' : `X'${bufferOf(value).toString('hex').toUpperCase()}'`
}

/**
 * Returns the expression that reads a column for {@link exactLiteralOf}. A driver would replace
 * invalid UTF-8 in a string, so text is read as bytes, and a blob as its hexadecimal digits.
 */
export function exactColumn(column: string): string {
  return `CASE typeof(${column}) WHEN 'text' THEN CAST(${column} AS BLOB)
    WHEN 'blob' THEN hex(${column}) ELSE ${column} END`
}

/** Returns the SQL for a value of {@link exactColumn}. `encoding` is that of the database. */
export function exactLiteralOf(value: SqlValue, encoding: string): string {
  if (typeof value === 'string') return `X'${value}'`
  if (!isBytes(value)) return plainLiteralOf(value)
  if (encoding === 'UTF-8' && !isUtf8(value)) return textAsBytes(bufferOf(value))
  const text =
    encoding === 'UTF-8'
      ? bufferOf(value).toString()
      : new TextDecoder(encoding, { ignoreBOM: true }).decode(value)
  return text.includes('\0') ? textAsBytes(Buffer.from(text)) : textLiteral(text)
}

function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
}

export function quotedText(text: string): string {
  // The search alone is much quicker, and most values have no quote.
  return `'${text.includes("'") ? text.replaceAll("'", "''") : text}'`
}

/** SQLite 3.40 misreads some numbers below 1e-288, so they are written as an exact quotient. */
const smallestPlainReal = 1e-280
const divisorOfTinyReals = 2 ** 200

function realLiteral(value: number): string {
  if (!Number.isFinite(value)) return value > 0 ? '9e999' : '-9e999'
  if (value === 0) return Object.is(value, -0) ? '-0.0' : '0.0'
  if (Math.abs(value) < smallestPlainReal) {
    return `${realLiteral(value * divisorOfTinyReals)}/${realLiteral(divisorOfTinyReals)}`
  }
  // These have at most 15 digits, so their shortest form is exact. `toPrecision` is slow for them.
  if (Math.abs(value) < 1e7 && Number.isInteger(value * 256)) {
    return Number.isInteger(value) ? `${value}.0` : String(value)
  }
  // That version also rounds some of JavaScript's shortest forms to a neighbouring number.
  const digits = value.toPrecision(17)
  return digits.includes('.') ? digits.replace(/(\.\d+?)0+(?=e|$)/, '$1') : `${digits}.0`
}

/**
 * Line breaks are replaced by marks, as in sqlite3's dumps, because shells and editors change the
 * ends of lines. The second mark is for text that contains the first.
 */
const lineBreaks = [
  { character: '\r', marks: ['\\r', '\\015'] },
  { character: '\n', marks: ['\\n', '\\012'] },
]

function textAsBytes(bytes: Buffer): string {
  return `CAST(X'${bytes.toString('hex')}' AS TEXT)`
}

function textLiteral(text: string): string {
  let literal = quotedText(text)
  for (const { character, marks } of lineBreaks) {
    if (!text.includes(character)) continue
    const mark = marks.find((one) => !text.includes(one))
    if (mark === undefined) return textAsBytes(Buffer.from(text))
    const code = character.charCodeAt(0)
    literal = `replace(${literal.replaceAll(character, mark)},'${mark}',char(${code}))`
  }
  return literal
}
