/** Hides Kontiki's own tables from schema tools, which would try to parse, compare or drop them. */
import { hasKnownSchema, parsePragma } from '../sql/pragma.ts'
import { firstWordOf, type Token, tokensOf } from '../sql/sql-text.ts'
import { findTableNames } from '../sql/table-names.ts'

const listsTables = /\b(sqlite_master|sqlite_schema|(pragma_)?table_list)\b/i

/** SQLite's lists of tables, each with the column that names the table. */
const nameColumns = new Map([
  ['sqlite_master', 'tbl_name'],
  ['sqlite_schema', 'tbl_name'],
  ['pragma_table_list', 'name'],
])

/** Matches the tokens that can follow a table, and are not its alias. */
const followsTable = new RegExp(
  `^([,);]|${[
    'where|group|having|window|order|limit|union|except|intersect',
    'join|natural|left|right|full|inner|cross|on|using',
  ].join('|')})$`,
)

/** Unlike GLOB, a comparison lets the query stay on the event loop. */
const isNotOwn = "NOT BETWEEN '_kontiki_' AND '_kontiki_~'"

/** Matches a subquery of `withoutOwnTables`. Group 1 is the text that it has replaced. */
const subqueryPattern = new RegExp(
  String.raw`\(SELECT \*[\w ,]* FROM (\S+) WHERE \w+ ${isNotOwn}\)(\[\w+\])?`,
  'g',
)

/**
 * Replaces each list of tables in a query by a subquery without Kontiki's tables, unless the query
 * asks for them by name. A WITH clause would collide with the one that a transaction adds.
 */
export function withoutOwnTables(sql: string, params: object = []): string {
  if (!listsTables.test(sql)) return sql
  const namesOwnTable = (value: unknown) => typeof value === 'string' && /_kontiki\\?_/.test(value)
  if ([sql, ...Object.values(params)].some(namesOwnTable)) return sql
  const pragma = parsePragma(sql)
  if (pragma?.name === 'table_list' && pragma.value === null && hasKnownSchema(pragma)) {
    const condition = pragma.schema === null ? '' : ` WHERE schema = '${pragma.schema}'`
    return withoutOwnTables(`SELECT * FROM pragma_table_list${condition}`)
  }
  if (!/^(select|with|values)$/.test(firstWordOf(sql))) return sql
  const tokens = tokensOf(sql)
  const selectsAll = tokens.some(({ text }, at) => text === '*' && tokens[at - 1]?.text !== '(')
  const rowid = tokens.find(({ name }) => /^(rowid|oid|_rowid_)$/.test(name))?.name
  const tables = findTableNames(tokens.map(({ text }) => text))
  const tableCount = tables.filter((at) => tokens[at + 1]?.text !== '.').length
  // A subquery has a rowid only as a column, which `*` would show, and another table could have.
  if (rowid !== undefined && (selectsAll || tableCount > 1)) return sql
  // The alias of a subquery cannot follow the name of a schema, as in `main.sqlite_master.name`.
  const isBetweenDots = (at: number) => tokens[at - 1]?.text === '.' && tokens[at + 1]?.text === '.'
  if (tokens.some(({ name }, at) => nameColumns.has(name) && isBetweenDots(at))) return sql
  const columns = rowid === undefined ? '*' : `*, ${rowid} AS ${rowid}`
  let [changed, from] = ['', 0]
  for (const at of tables) {
    const { name } = tokens[at] as Token
    const column = nameColumns.get(name)
    const last = tokens[at + 1]?.text === '(' && tokens[at + 2]?.text === ')' ? at + 2 : at
    const next = tokens[last + 1]?.text ?? ';'
    if (column === undefined || /^(\(|not|indexed)$/.test(next)) continue
    const { start } = tokens[tokens[at - 1]?.text === '.' ? at - 2 : at] as Token
    const { end } = tokens[last] as Token
    const source = `FROM ${sql.slice(start, end)} WHERE ${column} ${isNotOwn}`
    const alias = followsTable.test(next) ? `[${name}]` : ''
    changed += `${sql.slice(from, start)}(SELECT ${columns} ${source})${alias}`
    from = end
  }
  return changed + sql.slice(from)
}

/** Restores the name of a column without an alias, which is its SQL. */
export function withOriginalTables(column: string): string {
  return column.replace(subqueryPattern, '$1')
}
