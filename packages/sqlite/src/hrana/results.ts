/** Binds a statement so that its result has types, and converts that result for the client. */

import { type Pace, type Steps, workOfBytes } from 'kontiki/internal/base/steps.js'
import type { Params, SqlValue, Table } from '../engine/values.ts'
import { bind, columnNames } from '../session/binding.ts'
import { typedResultMark } from '../sql/sql-text.ts'
import { withParameterNames } from './parameters.ts'
import { isRowChange, type Statement } from './statement.ts'
import { encodeValue, lengthOf, type WireValue } from './values.ts'

export interface Column {
  readonly name: string
  readonly decltype: string | null
}

export interface StatementResult {
  readonly cols: readonly Column[]
  readonly rows: readonly (readonly WireValue[])[]
  readonly affected_row_count: number
  readonly last_insert_rowid: string | null
  /** SQLite's drivers do not count the rows that a statement visits, so these are its results. */
  readonly rows_read: number
  readonly rows_written: number
  readonly query_duration_ms: number
}

export interface BoundStatement {
  readonly sql: string
  readonly params: Params
}

export function bindStatement(statement: Statement, values: readonly SqlValue[]): BoundStatement {
  const [sql, params] = bind(statement.sql, values, true)
  // A pragma has no declared types and returns no floats.
  const isTyped = statement.returnsRows && statement.verb !== 'pragma'
  return { sql: isTyped ? sql + typedResultMark : sql, params }
}

export function columnsOf(statement: Statement, table: Table): Column[] {
  return columnNames(table).map((column) => {
    const [name = '', decltype] = column.split('\0')
    return { name: withParameterNames(name, statement), decltype: decltype || null }
  })
}

export function* toResult(
  statement: Statement,
  table: Table,
  wantsRows: boolean,
  durationMs: number,
  pace: Pace,
): Steps<StatementResult> {
  const { verb } = statement
  const isTyped = table.columns[0]?.includes('\0') ?? false
  const rows: WireValue[][] = []
  for (const row of wantsRows ? table.rows : []) {
    rows.push(row.map((value) => encodeValue(value, isTyped)))
    const length = row.reduce<number>((sum, value) => sum + lengthOf(value), 0)
    if (pace.spend(1 + (row.length >> 2) + workOfBytes(length))) yield
  }
  // Read only the counters that are sent: in a transaction, each that is read can conflict.
  const changes = isRowChange(verb) ? table.changes : 0
  const isInsert = verb === 'insert' || verb === 'replace'
  return {
    cols: columnsOf(statement, table),
    rows,
    affected_row_count: changes,
    last_insert_rowid: isInsert ? String(table.lastInsertRowid) : null,
    rows_read: table.rows.length,
    rows_written: changes,
    query_duration_ms: durationMs,
  }
}
