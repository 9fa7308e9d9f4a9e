/**
 * Gives the instances of an insert their own ids, or none. Sequelize counts back from the last
 * inserted rowid, which is wrong if a row is ignored, updated, or has an id of its own. Such an
 * insert gets a RETURNING clause.
 */
import type { Table } from '../../engine/values.ts'

interface Options {
  readonly ignoreDuplicates?: boolean
  readonly updateOnDuplicate?: unknown
  readonly model?: unknown
  /** Set here for a bulk insert. Sequelize passes the same options on to the query. */
  insertedRows?: { readonly count: number; readonly idField: string }
}

type Attributes = Record<string, { readonly autoIncrement?: boolean; readonly field: string }>
type Row = Record<string, unknown>

interface QueryGenerator {
  quoteIdentifier(name: string): string
  insertQuery(table: unknown, row: Row, columns?: Attributes, options?: Options): { query: string }
  bulkInsertQuery(table: unknown, rows: Row[], options?: Options, columns?: Attributes): string
}

interface Query {
  readonly options: Options
  run(sql: string, params: unknown): Promise<unknown>
  _handleQueryResponse(statement: Counters, ...rest: unknown[]): unknown
}

export interface Dialect {
  readonly queryGenerator: QueryGenerator
  Query: new () => Query
}

/** What the package sqlite3 reports of a write, and the ids that this adapter has asked for. */
interface Counters {
  readonly lastID: number | null
  readonly changes: number
  readonly ids?: readonly number[]
}

const returnedId = 'kontiki_id'

export function countersOf({ columns, rows, changes, lastInsertRowid }: Table): Counters {
  if (columns[0] !== returnedId) return { lastID: Number(lastInsertRowid), changes }
  const ids = rows.flat().map(Number)
  return { lastID: ids.at(-1) ?? null, changes, ids }
}

export function reportOwnIds(dialect: Dialect): void {
  const generator = dialect.queryGenerator
  const original = (): QueryGenerator => Object.getPrototypeOf(generator)
  const returning = (sql: string, field: string): string =>
    `${sql.replace(/;$/, '')} RETURNING ${generator.quoteIdentifier(field)} AS ${returnedId};`
  generator.insertQuery = (table, row, columns, options) => {
    const insert = original().insertQuery.call(generator, table, row, columns, options)
    const idField = mayConflict(options) ? idFieldOf(columns) : undefined
    return idField === undefined ? insert : { ...insert, query: returning(insert.query, idField) }
  }
  generator.bulkInsertQuery = (table, rows, options, columns) => {
    const sql = original().bulkInsertQuery.call(generator, table, rows, options, columns)
    const idField = idFieldOf(columns)
    if (idField === undefined || !options?.model) return sql
    options.insertedRows = { count: rows.length, idField }
    const ownIds = rows.filter((row) => (row[idField] ?? null) !== null).length
    const canCount = ownIds === rows.length || (ownIds === 0 && !mayConflict(options))
    return canCount ? sql : returning(sql, idField)
  }
  dialect.Query = class extends dialect.Query {
    override _handleQueryResponse(statement: Counters, ...rest: unknown[]): unknown {
      const response = super._handleQueryResponse(statement, ...rest)
      const { changes, ids } = statement
      const { insertedRows } = this.options
      if (insertedRows === undefined) return response
      if (changes !== insertedRows.count) return [[], changes]
      return ids ? [ids.map((id) => ({ [insertedRows.idField]: id })), changes] : response
    }
  }
}

function mayConflict(options?: Options): boolean {
  return Boolean(options?.ignoreDuplicates || options?.updateOnDuplicate)
}

/** The query interface passes null for an insert without an instance. */
function idFieldOf(columns?: Attributes | null): string | undefined {
  return Object.values(columns ?? {}).find((column) => column.autoIncrement)?.field
}
