/**
 * Checksums the database in ranges of rows, so that writes continue in between. Each checksum is
 * the result of a command. Servers compare their results, and a server that differs stops.
 */

import { createHash } from 'node:crypto'
import { defineLimit } from 'kontiki/internal/base/limits.js'
import { isBytes } from 'kontiki/internal/base/realms.js'
import type { Connection } from './connection.ts'
import { quotedName } from './driver.ts'
import { readMetadata, writeMetadata } from './notes.ts'
import { decode, encode, malformed, type SqlValue } from './values.ts'

/** Where a checksum range starts: at the first table from this name on, after this row key. */
export type Position = readonly [table: string, ...key: SqlValue[]]

/** The checksum of one range of rows, and the position of the next range; null after the last. */
export type Checksum = [sum: string, next: Position | null]

/** A value that sorts after the name of every table. */
export const noTable = '\u{10ffff}'

const rangeRowsMax = defineLimit('sql.rangeRowsMax', 2000, 3)
const rangeBytesMax = 4 * 1024 * 1024

/** Finds the next table to checksum. Full-text index data is not portable, so it is skipped. */
const nextTableQuery = `SELECT name, wr FROM pragma_table_list
  WHERE schema = 'main' AND name >= ? AND name NOT IN ('_kontiki_results', '_kontiki_start')
    AND (type = 'table' OR (type = 'shadow' AND name GLOB '*_content')) ORDER BY name`

/** A column of the key by which a table is read. */
interface KeyColumn {
  /** The SQL for the column: its quoted name, and the key's COLLATE clause if it has one. */
  readonly term: string
  readonly isDescending: boolean
}

export function checksumRange(connection: Connection, from: Position): Checksum {
  const [start, ...after] = from
  const [name, withoutRowid] = connection.own(nextTableQuery).get(start) ?? []
  if (typeof name !== 'string') return ['', null]
  const info = connection
    .own('SELECT name, pk FROM pragma_table_info(?) ORDER BY pk, cid')
    .all(name)
  const keys = keysOf(connection, name, withoutRowid === 1n)
  // Values are read as bytes, because a string would hide invalid UTF-8.
  const values = info
    .filter(([column]) => name !== 'sqlite_schema' || column !== 'rootpage')
    .map(([column]) => quotedName(column))
    .map((one) => `iif(typeof(${one}) = 'text', 't' || hex(${one}), ${one})`)
  const continues = name === start && after.length === keys.length
  if (after.some((value) => typeof value === 'boolean' || !isSqlValue(value))) throw malformed()
  const rowsAfter = rowsFrom(connection, name, keys, values, continues ? after : [])
  const hash = createHash('sha256').update(name)
  let [rows, bytes] = [0, 0]
  for (const row of rowsAfter) {
    const encoded = encode(row)
    hash.update(encoded)
    bytes += encoded.length
    if (++rows === rangeRowsMax() || bytes >= rangeBytesMax) {
      return [hash.digest('hex'), [name, ...row.slice(0, keys.length)]]
    }
  }
  return [hash.digest('hex'), [`${name}\x01`]]
}

/** Checksums a range of the periodic comparison, and stores where the next one begins. */
export function checksumPeriodicRange(connection: Connection, from: Position): Checksum {
  const [sum, next] = checksumRange(connection, from)
  const text = next === null ? '' : Buffer.from(encode(next)).toString('base64')
  writeMetadata(connection, 'comparedUntil', text)
  return [sum, next]
}

/** Returns where the periodic comparison continues, also after a restart or with a new leader. */
export function nextPeriodicPosition(connection: Connection): Position {
  const text = readMetadata(connection, 'comparedUntil')
  return text === '' ? [''] : (decode(Buffer.from(text, 'base64')) as Position)
}

function keysOf(connection: Connection, table: string, isWithoutRowid: boolean): KeyColumn[] {
  if (!isWithoutRowid) return [{ term: connection.rowidOf(table), isDescending: false }]
  // Read in the table's own key order, or SQLite would sort all rows for each range.
  const inOwnOrder = 'SELECT name, "desc", coll FROM pragma_index_xinfo(?) WHERE key ORDER BY seqno'
  const ascending = 'SELECT name, 0, NULL FROM pragma_table_info(?) WHERE pk ORDER BY pk'
  const columns = connection.own(connection.isRevision2 ? inOwnOrder : ascending).all(table)
  return columns.map(([column, desc, collation]) => ({
    term: quotedName(column) + (collation === null ? '' : ` COLLATE ${quotedName(collation)}`),
    isDescending: desc === 1n,
  }))
}

/** Reads the rows after the row with the key `after`, or all rows. Each begins with its key. */
function* rowsFrom(
  connection: Connection,
  table: string,
  keys: readonly KeyColumn[],
  values: readonly string[],
  after: readonly SqlValue[],
): Generator<SqlValue[]> {
  const select = `SELECT ${keys.map(({ term }) => term)}, ${values} FROM ${quotedName(table)}`
  const orderFrom = (first: number): string =>
    `ORDER BY ${keys.slice(first).map((key) => `${key.term} ${key.isDescending ? 'DESC' : ''}`)}`
  if (after.length === 0) yield* connection.own(`${select} ${orderFrom(0)}`).iterate()
  // A row-value comparison cannot mix ASC and DESC, so query one range for each key column.
  for (let last = after.length - 1; last >= 0; last--) {
    const terms = keys.slice(0, last + 1).map(({ term, isDescending }, i) => {
      return `${term} ${i < last ? '=' : isDescending ? '<' : '>'} ?`
    })
    const range = connection.own(`${select} WHERE ${terms.join(' AND ')} ${orderFrom(last)}`)
    yield* range.iterate(...after.slice(0, last + 1))
  }
}

function isSqlValue(value: unknown): boolean {
  if (typeof value === 'bigint') return BigInt.asIntN(64, value) === value
  return typeof value !== 'object' || value === null || isBytes(value)
}

/** Returns the checksum of the whole content. */
export function checksumOf(connection: Connection): Buffer {
  const hash = createHash('sha256')
  for (let at: Position | null = ['']; at !== null; ) {
    const [part, next] = checksumRange(connection, at)
    hash.update(part)
    at = next
  }
  return hash.digest()
}
