/**
 * SQLite names a column without an alias by its SQL, in which the engine has replaced each
 * parameter by `?`. So `sum(a = :x)` and `sum(a = :y)` get the same name. The caller restores the
 * names, and not the engine, because a log entry must have the same result in all releases.
 */

import type { PackedTable } from '../engine/values.ts'
import { outlineOf } from '../sql/outline.ts'
import { tokensOf, withPlainParameters } from '../sql/sql-text.ts'

const listEnd = /^(from|where|group|having|window|order|limit|union|intersect|except|;)$/

/** Renames the columns in place, since a transaction recognises its results by their identity. */
export function restoreColumnNames(sql: string, table: PackedTable): PackedTable {
  const [columns] = table
  if (!columns.some((name) => name.includes('?')) || !/[:@$#]|\?\d/.test(sql)) return table
  const unused = resultExpressions(sql).map((text) => ({
    text,
    plain: withPlainParameters(text, tokensOf(text)).sql,
  }))
  const restored = columns.map((column) => {
    // In a typed result, the declared type follows the name.
    const [name, ...type] = column.split('\0')
    const at = unused.findIndex(({ plain }) => plain === name)
    return at === -1 ? column : [unused.splice(at, 1)[0]?.text, ...type].join('\0')
  })
  return Object.assign(table, { 0: restored })
}

/** Returns the text of each item after RETURNING, or else after the outermost SELECT. */
function resultExpressions(sql: string): string[] {
  const tokens = outlineOf(sql).filter(({ depth }) => depth === 0)
  const words = tokens.map(({ text }) => text)
  let first = words.indexOf(words.includes('returning') ? 'returning' : 'select') + 1
  if (words[first] === 'distinct' || words[first] === 'all') first += 1
  const expressions: string[] = []
  for (let at = first; ; at++) {
    // The operator IS DISTINCT FROM does not end the list.
    const isEnd =
      at >= words.length || (listEnd.test(words[at] ?? '') && words[at - 1] !== 'distinct')
    if (!isEnd && words[at] !== ',') continue
    expressions.push(sql.slice(tokens[first]?.start, tokens[at]?.start).trimEnd())
    if (isEnd) return expressions
    first = at + 1
  }
}
