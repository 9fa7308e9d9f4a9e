/** The settings that all adapters have, and how they bind numbers. */
import { checkSwitch, knownOptions } from 'kontiki/internal/base/options.js'
import { type TransactionSettings, transactionOptions } from '../client/transaction-settings.ts'
import { objectOf, type Params, type Table } from '../engine/values.ts'
import { Scanner } from '../sql/scanner.ts'
import { withOriginalTables, withoutOwnTables } from './own-tables.ts'

/** The last argument of an adapter. The settings of `Database.begin` apply to each transaction. */
export interface AdapterSettings extends TransactionSettings {
  /**
   * Binds and returns values as the library does on better-sqlite3. Each number is bound as REAL,
   * so `5 / ?` with 2 is 2.5, and Prisma's `$queryRaw` returns the declared types. Default: false.
   */
  readonly nativeValues?: boolean | undefined
}

/** Checks the settings of an adapter. `own` has the names that only this adapter takes. */
export function adapterSettings<Settings extends AdapterSettings>(
  adapter: string,
  given: Settings,
  ...own: (keyof Settings & string)[]
): Settings {
  const settings = knownOptions(adapter, given, [...transactionOptions, 'nativeValues', ...own])
  checkSwitch('nativeValues', settings.nativeValues ?? false)
  return settings
}

const realCastPattern = /\(\+CAST\((\?\d*) AS REAL\)\)/g

/**
 * Wraps number parameters in `+CAST(? AS REAL)`: all, or those that `asReal` selects. Other
 * integers are bound as INTEGER. The `+` removes the CAST's affinity, as a plain `?` has none.
 * Also hides Kontiki's tables from a query of the schema.
 */
export function bind(
  given: string,
  values: readonly unknown[] = [],
  asReal: boolean | readonly boolean[] = false,
): [sql: string, params: Params] {
  const sql = withoutOwnTables(given, values)
  const isNull = (value: unknown) => asReal === true && (value === undefined || Number.isNaN(value))
  const params = values.map((value) => (isNull(value) ? null : value))
  if (asReal === false) return [sql, params as Params]
  const isReal = params.map((one, i) => typeof one === 'number' && (asReal === true || asReal[i]))
  if (!isReal.includes(true)) return [sql, params as Params]
  let [changed, from, count] = ['', 0, 0]
  for (const scanner = new Scanner(sql); scanner.next(); ) {
    if (scanner.first !== '?') continue
    const { text, start, end } = scanner.token()
    const number = Number(text.slice(1) || count + 1)
    count = Math.max(count, number)
    if (!isReal[number - 1]) continue
    changed += `${sql.slice(from, start)}(+CAST(${text} AS REAL))`
    from = end
  }
  return [changed + sql.slice(from), params as Params]
}

/** Returns the column names of a result, without the SQL that `bind` has added. */
export function columnNames({ columns }: Pick<Table, 'columns'>): string[] {
  return columns.map((name) => withOriginalTables(name).replace(realCastPattern, '$1'))
}

export function rowObjects(table: Pick<Table, 'columns' | 'rows'>): object[] {
  const names = columnNames(table)
  return table.rows.map((row) => objectOf(names, row))
}
