/**
 * The checksum of the content, in parts. Each part is the result of a command, and the servers
 * compare their results. So writes go on between the parts, and a server that differs stops.
 */
import { createHash } from 'node:crypto'
import type { Connection } from './connection.ts'
import { quotedName } from './driver.ts'
import { encode, malformed, type SqlValue } from './values.ts'

/** Where a part begins: in this table or the next, after the row with this key. */
export type Position = readonly [table: string, ...key: SqlValue[]]

/** The checksum of one part, and the position of the next; null after the last. */
export type Checksum = [sum: string, next: Position | null]

const partRowsMax = 2000
const partBytesMax = 4 * 1024 * 1024

/** Of a full-text index only the texts count: its other tables depend on SQLite's version. */
const nextTable = `SELECT name, wr FROM pragma_table_list
  WHERE schema = 'main' AND name >= ? AND name NOT IN ('_kontiki_results', '_kontiki_start')
    AND (type = 'table' OR (type = 'shadow' AND name GLOB '*_content')) ORDER BY name`

export function checksumPart(connection: Connection, from: Position): Checksum {
  const [start, ...after] = from
  const [name, withoutRowid] = connection.own(nextTable).get(start) ?? []
  if (typeof name !== 'string') return ['', null]
  const info = connection
    .own('SELECT name, pk FROM pragma_table_info(?) ORDER BY pk, cid')
    .all(name)
  const primary = info.filter(([, pk]) => pk !== 0n).map(([column]) => quotedName(column))
  const keys = withoutRowid === 1n ? primary : [connection.rowidOf(name)]
  // As bytes, because a string would hide invalid UTF-8.
  const values = info
    .filter(([column]) => name !== 'sqlite_schema' || column !== 'rootpage')
    .map(([column]) => quotedName(column))
    .map((one) => `iif(typeof(${one}) = 'text', 't' || hex(${one}), ${one})`)
  const continues = name === start && after.length === keys.length
  if (after.some((value) => typeof value === 'boolean' || !isValue(value))) throw malformed()
  const where = continues ? `WHERE (${keys}) > (${keys.map(() => '?')})` : ''
  const sql = `SELECT ${keys}, ${values} FROM ${quotedName(name)} ${where} ORDER BY ${keys}`
  const hash = createHash('sha256').update(name)
  let [rows, bytes] = [0, 0]
  for (const row of connection.own(sql).iterate(...(continues ? after : []))) {
    const encoded = encode(row)
    hash.update(encoded)
    bytes += encoded.length
    if (++rows === partRowsMax || bytes >= partBytesMax) {
      return [hash.digest('hex'), [name, ...row.slice(0, keys.length)]]
    }
  }
  return [hash.digest('hex'), [`${name}\x01`]]
}

function isValue(value: unknown): boolean {
  if (typeof value === 'bigint') return BigInt.asIntN(64, value) === value
  return typeof value !== 'object' || value === null || value instanceof Uint8Array
}

/** Returns the checksum of the whole content. */
export function checksumOf(connection: Connection): Buffer {
  const hash = createHash('sha256')
  for (let at: Position | null = ['']; at !== null; ) {
    const [part, next] = checksumPart(connection, at)
    hash.update(part)
    at = next
  }
  return hash.digest()
}
