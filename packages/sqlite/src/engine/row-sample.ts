/** Decides by their rows whether a table is a rebuild of an earlier one, or has other content. */
import { isBytes } from 'kontiki/internal/base/realms.js'
import { type Driver, quotedName } from './driver.ts'
import type { SqlValue } from './values.ts'

/** The values of rows by their key and their column. */
export type RowSample = ReadonlyMap<string, ReadonlyMap<string, string | null>>

/** A sample has this many rows from each end. Rows that were numbered anew differ at the end. */
const rowsPerEnd = 1000
const valueLengthMax = 100

const columnsQuery = `SELECT lower(info.name)
  FROM sqlite_schema one, pragma_table_xinfo(one.name) info
  WHERE one.type = 'table' AND one.rootpage > 0 AND one.name = ? COLLATE NOCASE`

/** Returns no columns for a view or a virtual table, whose rows can take any time to read. */
export function columnsOf(driver: Driver, table: string): string[] {
  return driver.prepare(columnsQuery).all(table).flat().map(String)
}

/** Returns an empty sample if the table or a column of the key does not exist. */
export function readSample(driver: Driver, table: string, key: readonly string[]): RowSample {
  const all = columnsOf(driver, table)
  const sample = new Map<string, Map<string, string | null>>()
  if (!key.every((name) => all.includes(name))) return sample
  const columns = all.filter((name) => !key.includes(name))
  const selected = [...key.map(quotedName), ...columns.map(beginningOf)].join(', ')
  for (const direction of ['ASC', 'DESC']) {
    const order = key.map((name) => `${quotedName(name)} ${direction}`).join(', ')
    const query = `SELECT ${selected} FROM ${quotedName(table)} ORDER BY ${order} LIMIT ?`
    for (const row of driver.prepare(query).all(BigInt(rowsPerEnd))) {
      const values = row.map(comparableValue)
      const ofKey = values.splice(0, key.length)
      if (ofKey.includes(null)) continue
      const named = columns.map((name, at) => [name, values[at] ?? null] as const)
      sample.set(JSON.stringify(ofKey), new Map(named))
    }
  }
  return sample
}

/**
 * Compares the rows that have the same key in both samples. A rebuild can add and remove columns,
 * and replace NULL. It can also convert values, if a column that tells the rows apart is unchanged.
 */
export function compareSamples(before: RowSample, after: RowSample): 'same' | 'other' | 'disjoint' {
  const keys = [...before.keys()].filter((key) => after.has(key))
  const [first] = keys
  if (first === undefined) return 'disjoint'
  let hasChangedColumn = false
  for (const column of before.get(first)?.keys() ?? []) {
    if (!after.get(first)?.has(column)) continue
    const valueIn = (sample: RowSample, key: string) => sample.get(key)?.get(column) ?? null
    const filled = keys.filter((key) => valueIn(before, key) !== null)
    const isChanged = filled.some((key) => valueIn(before, key) !== valueIn(after, key))
    const { size } = new Set(filled.map((key) => valueIn(before, key)))
    if (!isChanged && size > Math.max(1, keys.length / 2)) return 'same'
    hasChangedColumn ||= isChanged
  }
  return hasChangedColumn ? 'other' : 'same'
}

function beginningOf(column: string): string {
  const name = quotedName(column)
  return `iif(typeof(${name}) IN ('text', 'blob'), substr(${name}, 1, ${valueLengthMax}), ${name})`
}

/** Ignores the type of a value, which changes with the type of its column. */
function comparableValue(value: SqlValue): string | null {
  if (value === null) return null
  const text = isBytes(value) ? Buffer.from(value).toString('latin1') : String(value)
  if (/^-?\d{1,19}$/.test(text)) return String(BigInt(text))
  return /^-?\d*\.\d+$/.test(text) ? String(Number(text)) : text
}
