/**
 * Adds calls of a meter to a query, without parsing it. Each table is hidden by a common table
 * expression of the same name, whose condition passes the size of each row to the meter:
 *
 *     WITH items AS NOT MATERIALIZED (SELECT * FROM main.items WHERE meter(…)) SELECT …
 *
 * SQLite merges that condition into the query, ahead of the query's own conditions.
 */
import { type ControlFlow, unknownCode } from '../bytecode/control-flow.ts'
import { quotedName } from './driver.ts'
import type { SchemaFacts } from './schema-facts.ts'
import { type Token, tokensOf } from './sql-text.ts'

export interface MeteredSql {
  readonly sql: string
  /** Whether it returns the rows of the original. Otherwise it only does the same work. */
  readonly hasSameRows: boolean
}

const rowidNames = ['rowid', 'oid', '_rowid_']

/** `flow` is the bytecode of `sql`. Throws `unknownCode` if a table cannot be hidden. */
export function withMeter(
  sql: string,
  flow: ControlFlow,
  schema: SchemaFacts,
  meter: string,
): MeteredSql {
  const tokens = tokensOf(sql)
  const names = new Set(tokens.map(({ name }) => name))
  // The definition of a view would refer to the real tables.
  if (schema.views().some((view) => names.has(view.toLowerCase()))) throw unknownCode
  const tables = [...new Set(flow.program.flatMap(({ table }) => table ?? []))]
  if (tables.length === 0) return { sql, hasSameRows: true }
  // A common table expression has no rowid. The added column also appears in `*`.
  const rowids = rowidNames.filter((name) => names.has(name))
  const definitions = tables.map((table) => {
    const columns = ['*', ...(schema.table(table).rowid === null ? [] : rowids)]
    const calls = sizesOf(table, flow, schema).map((size) => `likelihood(${meter}(${size}), 1.0)`)
    const rows = `SELECT ${columns} FROM main.${quotedName(table)} WHERE ${calls.join(' AND ')}`
    return `${quotedName(table)} AS NOT MATERIALIZED (${rows})`
  })
  const query = withoutSchemaNames(sql, tokens, tables)
  return {
    sql: withDefinitions(query, definitions),
    hasSameRows: rowids.length === 0 && (query === sql || !names.has('with')),
  }
}

/**
 * Returns an expression for the size of an entry of each index that the query reads, and one for
 * the table's own row. SQLite checks the conditions on an index before it reads that row.
 */
function sizesOf(table: string, flow: ControlFlow, schema: SchemaFacts): string[] {
  if (table.startsWith('sqlite_')) throw unknownCode
  const { rowid, fields, fieldBytesSql } = schema.table(table)
  const opens = flow.program.filter((step) => step.table === table)
  const columnsOf = (rootPage: number): readonly (string | null)[] => {
    const index = schema.index(rootPage)
    if (index !== null) return index.fields.map(({ name }) => name)
    if (rowid === null) return fields
    // To reach a field, SQLite passes all earlier ones.
    const positions = flow.program
      .filter((step) => step.opcode === 'Column' && flow.openOf(step).p2 === rootPage)
      .map(({ p2 }) => p2)
    return fields.slice(0, Math.max(-1, ...positions) + 1)
  }
  return [...new Set(opens.map(({ p2 }) => p2))].map((rootPage) => {
    const columns = columnsOf(rootPage)
    const sizes = fieldBytesSql.filter((_, i) => columns.includes(fields[i] as string))
    // A call without any column would belong to the outermost loop.
    return [`0.0 * ${rowid ?? 1}`, ...sizes].join(' + ')
  })
}

/** Removes `main.` before the names of tables, as Prisma writes them. */
function withoutSchemaNames(sql: string, tokens: readonly Token[], tables: string[]): string {
  let query = ''
  let end = 0
  for (const [at, { name, start }] of tokens.entries()) {
    if (name !== 'main' || tokens[at + 1]?.text !== '.') continue
    const next = tokens[at + 2]
    // An alias can have the name `main` too.
    if (!tables.some((table) => table.toLowerCase() === next?.name)) continue
    query += `${sql.slice(end, start)} `
    end = (next as Token).start
  }
  return query + sql.slice(end)
}

function withDefinitions(sql: string, definitions: readonly string[]): string {
  const [first, second] = tokensOf(sql, 2)
  if (first?.text !== 'with') return `WITH ${definitions} ${sql}`
  const { end } = second?.text === 'recursive' ? second : first
  return `${sql.slice(0, end)} ${definitions}, ${sql.slice(end)}`
}
