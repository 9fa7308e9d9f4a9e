/**
 * Refuses to use a date with a table whose dates have the other format. SQLite sorts every number
 * before every string, so a filter would match the wrong rows.
 */
import { quotedName } from '../../engine/driver.ts'
import { refusal } from '../../engine/errors.ts'
import { tokensOf } from '../../engine/sql-text.ts'
import type { Table } from '../../engine/values.ts'
import type { PrismaAdapterSettings, PrismaQuery } from './values.ts'

type Format = PrismaAdapterSettings['timestampFormat']

/** Only the first rows of a table are read, so that a large table does not delay the start. */
const sampledRowsMax = 10_000

/** Prisma gives a transaction two seconds to begin, which is too short for a request per table. */
const tablesPerRead = 25

const dateColumnsQuery = `SELECT t.name, c.name FROM sqlite_schema t, pragma_table_info(t.name) c
  WHERE t.type = 'table' AND t.rootpage > 0 AND upper(c.type) = 'DATETIME'`

export class StoredDates {
  readonly #read: (sql: string) => Promise<Table>
  readonly #format: Format
  /** The names of the tables with the other format, in lower case. */
  readonly #refusedTables = new Set<string>()
  #loading: Promise<void> | null = null

  constructor(read: (sql: string) => Promise<Table>, format: Format) {
    this.#read = read
    this.#format = format
  }

  /** Reads the formats once. It must have resolved before `check`. */
  load(): Promise<void> {
    this.#loading ??= this.#findRefusedTables().catch((error) => {
      this.#loading = null
      throw error
    })
    return this.#loading
  }

  check({ sql, argTypes }: PrismaQuery): void {
    if (this.#refusedTables.size === 0) return
    if (!argTypes.some(({ scalarType }) => scalarType === 'datetime')) return
    const table = tokensOf(sql).find(({ name }) => this.#refusedTables.has(name))?.name
    if (table === undefined) return
    const [found, format] =
      this.#format === 'unixepoch-ms' ? ['strings', 'iso8601'] : ['numbers', 'unixepoch-ms']
    const remedy = `pass timestampFormat: '${format}' to prismaAdapter, or convert them and restart`
    throw refusal(`a date for the table ${table}`, `its stored dates are ${found}; ${remedy}`)
  }

  async #findRefusedTables(): Promise<void> {
    const columnsByTable = new Map<string, string[]>()
    for (const [table, column] of (await this.#read(dateColumnsQuery)).rows) {
      const earlier = columnsByTable.get(String(table)) ?? []
      columnsByTable.set(String(table), [...earlier, quotedName(column)])
    }
    const tables = [...columnsByTable.keys()]
    const queries = [...columnsByTable].map(([table, columns], i) => typesQuery(i, table, columns))
    while (queries.length > 0) {
      const { rows } = await this.#read(queries.splice(0, tablesPerRead).join(' UNION ALL '))
      for (const [position, hasNumbers, hasStrings] of rows) {
        const [hasOwn, hasOther] =
          this.#format === 'unixepoch-ms' ? [hasNumbers, hasStrings] : [hasStrings, hasNumbers]
        // A table can have both formats, as after a default of SQL. Then the setting decides.
        if (hasOther && (!hasOwn || this.#format === undefined))
          this.#refusedTables.add(String(tables[Number(position)]).toLowerCase())
      }
    }
  }
}

/** Selects `position`, whether the columns have numbers, and whether they have strings. */
function typesQuery(position: number, table: string, columns: readonly string[]): string {
  const types = columns.map((one) => `typeof(${one})`)
  const flags = `'integer' IN (${types}) AS is_number, 'text' IN (${types}) AS is_string`
  const sample = `SELECT ${flags} FROM ${quotedName(table)} LIMIT ${sampledRowsMax}`
  return `SELECT ${position}, max(is_number), max(is_string) FROM (${sample})`
}
