/** Describes the parameters and the columns of a statement, through queries that return no rows. */

import { Pace } from 'kontiki/internal/base/steps.js'
import { runPaced } from '../engine/paced.ts'
import { SqlError } from '../sql/errors.ts'
import { outlineOf } from '../sql/outline.ts'
import { parsePragma } from '../sql/pragma.ts'
import { changedTable, indexOfVerb } from './changed-table.ts'
import type { Connection } from './connection.ts'
import { bindStatement, type Column, columnsOf } from './results.ts'
import { onlyStatement, readScript, type Script, unlessRefused } from './script.ts'
import type { Statement } from './statement.ts'

export interface Description {
  readonly params: readonly { readonly name: string | null }[]
  readonly cols: readonly Column[]
  readonly is_explain: boolean
  readonly is_readonly: boolean
}

export async function describe(connection: Connection, sql: Script): Promise<Description> {
  const statement = unlessRefused(onlyStatement(sql))
  const { kind, verb, count, names } = statement
  // EXPLAIN finds the errors of a write without running it, but a transaction refuses EXPLAIN.
  if (kind === 'write' && verb !== 'pragma' && connection.isAutocommit) {
    await columnsOfQuery(connection, `EXPLAIN QUERY PLAN ${statement.sql}`)
  }
  const columns = await columnsOfStatement(connection, statement)
  return {
    params: Array.from({ length: count }, (_, at) => ({ name: names.get(at + 1) ?? null })),
    cols: withoutSuffixes(columns),
    is_explain: verb === 'explain',
    is_readonly: kind !== 'write',
  }
}

async function columnsOfStatement(connection: Connection, statement: Statement): Promise<Column[]> {
  const query = queryWithSameColumns(statement)
  if (query === null) return []
  if (statement.kind !== 'write') return await columnsOfQuery(connection, query)
  try {
    // Despite LIMIT 0, a scan would wait for a helper process. A search for one rowid does not.
    return await columnsOfQuery(connection, `${query} WHERE _rowid_ = 0 LIMIT 0`)
  } catch (error) {
    if (!(error instanceof SqlError && error.message.includes('_rowid_'))) throw error
    return await columnsOfQuery(connection, `${query} LIMIT 0`)
  }
}

async function columnsOfQuery(connection: Connection, sql: string): Promise<Column[]> {
  const script = await runPaced(connection.clock, readScript(sql, new Pace()))
  const query = unlessRefused(onlyStatement(script))
  const nulls = Array<null>(query.count).fill(null)
  return columnsOf(query, await connection.run(query, bindStatement(query, nulls)))
}

function queryWithSameColumns({ sql, kind, verb, returnsRows }: Statement): string | null {
  if (kind === 'foreignKeys' || kind === 'tuning')
    return parsePragma(sql)?.value === null ? sql : null
  if (!returnsRows) return null
  if (verb === 'pragma' || verb === 'explain') return sql
  if (kind === 'query') return `SELECT * FROM (${sql}) LIMIT 0`
  const tokens = outlineOf(sql).filter(({ depth }) => depth === 0)
  const verbAt = indexOfVerb(tokens)
  const returning = tokens.findLast(({ text }) => text === 'returning')
  const table = changedTable(tokens.slice(verbAt + 1))
  const source = sql.slice(table?.start, table?.end)
  const commonTables = sql.slice(0, tokens[verbAt]?.start)
  return `${commonTables} SELECT ${sql.slice(returning?.end)} FROM ${source}`
}

/** Removes the suffixes, as in `id:1`, with which a subquery makes the names of columns unique. */
function withoutSuffixes(columns: readonly Column[]): Column[] {
  const names = new Set(columns.map(({ name }) => name.toLowerCase()))
  return columns.map((column) => {
    const name = column.name.replace(/:\d+$/, '')
    return names.has(name.toLowerCase()) ? { ...column, name } : column
  })
}
