/**
 * Refuses to compare a date with stored dates of the other format. SQLite sorts every number before
 * every string, so the filter would match the wrong rows. Unless the program has chosen a format,
 * such a table accepts no date at all, because the default is then likely to be wrong.
 */
import { quotedName } from '../../engine/driver.ts'
import type { Table } from '../../engine/values.ts'
import { refusal } from '../../sql/errors.ts'
import { type Token, tokensOf } from '../../sql/sql-text.ts'
import type { PrismaAdapterSettings, PrismaQuery } from './values.ts'

type Format = PrismaAdapterSettings['timestampFormat']

/** Only the first rows of a table are read, so that a large table does not delay the start. */
const sampledRowsMax = 10_000

/** A request per table would delay the first call. */
const tablesPerRead = 25

const dateColumnsQuery = `SELECT t.name, c.name FROM sqlite_schema t, pragma_table_info(t.name) c
  WHERE t.type = 'table' AND t.rootpage > 0 AND upper(c.type) = 'DATETIME'`

/** Matches the table and the column of each range filter, as Prisma writes it. */
const rangeFilters = /`[^`]+`\.`[^`]+`(?= [<>]=? \?)/g

const comparison = /^([<>=!]+|between|in|not)$/

export class StoredDates {
  readonly #read: (sql: string) => Promise<Table>
  readonly #format: Format
  /** The tables with the other format, and their columns that have it, in lower case. */
  readonly #refusedTables = new Map<string, string[]>()
  /** The columns with the other format in tables with both, as `rangeFilters` matches them. */
  readonly #refusedColumns = new Set<string>()
  #hasDates = false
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

  /** Loads before Prisma starts to count the two seconds in which a transaction must begin. */
  async preload(): Promise<void> {
    // The first call repeats a failed read, and reports its error.
    await this.load().catch(() => {})
    // A program can connect before it imports its data.
    if (!this.#hasDates) this.#loading = null
  }

  check({ sql, argTypes }: PrismaQuery): void {
    if (this.#refusedTables.size + this.#refusedColumns.size === 0) return
    if (!argTypes.some(({ scalarType }) => scalarType === 'datetime')) return
    const [found, format] =
      this.#format === 'unixepoch-ms' ? ['strings', 'iso8601'] : ['numbers', 'unixepoch-ms']
    const column = sql
      .match(rangeFilters)
      ?.find((one) => this.#refusedColumns.has(one.toLowerCase()))
    if (column !== undefined) {
      const remedy = `convert them to the format ${this.#format}, and restart`
      throw refusal(`a range filter on ${column}`, `some stored dates are ${found}; ${remedy}`)
    }
    const tokens = tokensOf(sql)
    const table = tokens.find(({ name }) => {
      const columns = this.#refusedTables.get(name)
      return columns !== undefined && (this.#format === undefined || filtersBy(tokens, columns))
    })?.name
    if (table === undefined) return
    const remedy = `pass timestampFormat: '${format}' to prismaAdapter, or convert them and restart`
    throw refusal(`a date for the table ${table}`, `its stored dates are ${found}; ${remedy}`)
  }

  async #findRefusedTables(): Promise<void> {
    const columnsByTable = new Map<string, string[]>()
    for (const [table, column] of (await this.#read(dateColumnsQuery)).rows) {
      const earlier = columnsByTable.get(String(table)) ?? []
      columnsByTable.set(String(table), [...earlier, String(column)])
    }
    const tables = [...columnsByTable.keys()]
    const queries = [...columnsByTable].map(([table, columns], i) => typesQuery(i, table, columns))
    while (queries.length > 0) {
      const { rows } = await this.#read(queries.splice(0, tablesPerRead).join(' UNION ALL '))
      for (const [position, numbers, strings] of rows) {
        const table = String(tables[Number(position)])
        const flagged = (flags: unknown): string[] =>
          columnsByTable.get(table)?.filter((_, i) => String(flags)[i] === '1') ?? []
        const [own, other] =
          this.#format === 'unixepoch-ms' ? [numbers, strings] : [strings, numbers]
        this.#record(table, flagged(own), flagged(other))
      }
    }
  }

  /** Takes the columns that have dates of the adapter's format, and of the other one. */
  #record(table: string, withOwn: readonly string[], withOther: readonly string[]): void {
    this.#hasDates ||= withOwn.length + withOther.length > 0
    // A table can have both formats, as after a default of SQL. Then the setting decides.
    const isDecided = withOwn.length > 0 && this.#format !== undefined
    if (isDecided) {
      for (const column of withOther)
        this.#refusedColumns.add(`\`${table}\`.\`${column}\``.toLowerCase())
    } else if (withOther.length > 0) {
      const columns = withOther.map((column) => column.toLowerCase())
      this.#refusedTables.set(table.toLowerCase(), columns)
    }
  }
}

/** Whether a condition compares one of these columns. The `=` of an earlier SET assigns. */
function filtersBy(tokens: readonly Token[], columns: readonly string[]): boolean {
  const start = tokens.findIndex(({ text }) => /^(where|having|join)$/.test(text))
  if (start === -1) return false
  const comparesAt = (at: number): boolean => comparison.test(tokens[at]?.text ?? '')
  return tokens.some(({ name }, at) => at > start && columns.includes(name) && comparesAt(at + 1))
}

/** Selects `position`, and two texts with a 1 for each column that has numbers, or strings. */
function typesQuery(position: number, table: string, columns: readonly string[]): string {
  const names = columns.map((one) => quotedName(one))
  const flags = (type: string) => names.map((one) => `max(typeof(${one}) = '${type}')`).join(' || ')
  const sample = `SELECT ${names} FROM ${quotedName(table)} LIMIT ${sampledRowsMax}`
  return `SELECT ${position}, ${flags('integer')}, ${flags('text')} FROM (${sample})`
}
