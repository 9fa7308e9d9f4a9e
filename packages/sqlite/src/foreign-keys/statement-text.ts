/** What the text of a statement shows about the rows that it can remove. */
import { outlineOf } from '../sql/outline.ts'
import type { Token } from '../sql/sql-text.ts'

/** Ignores case, and the quotes that SQL doubles within a name. */
export function comparableName(name: unknown): string {
  return String(name).toLowerCase().replace(/['"`]/g, '')
}

/** Whether SQL has the keyword REPLACE, as opposed to the function of that name. */
export function replacesRows(sql: string): boolean {
  if (!/\breplace\b/i.test(sql)) return false
  return outlineOf(sql).some(({ text }, at, all) => text === 'replace' && all[at + 1]?.text !== '(')
}

export function tablesOfDeletes(tokens: readonly Token[]): string[] {
  return tokens.flatMap(({ text }, at) => {
    if (text !== 'delete' || tokens[at + 1]?.text !== 'from') return []
    const hasSchema = tokens[at + 3]?.text === '.'
    return [comparableName(tokens[at + (hasSchema ? 4 : 2)]?.name)]
  })
}

/** Returns words of the SET clauses, which include all columns that they can change. */
export function assignedNames(tokens: readonly Token[]): Set<string> {
  const names = new Set<string>()
  let isInClause = false
  let isTarget = false
  let conflictColumn: string | undefined
  for (const [at, { text, name, depth }] of tokens.entries()) {
    if (text === 'conflict')
      conflictColumn = tokens[at + 3]?.text === ')' ? tokens[at + 2]?.name : undefined
    if (depth === 0 && /^(set|where|returning|;)$/.test(text)) isInClause = text === 'set'
    if (!isInClause) continue
    if (depth === 0 && /^(set|,|=)$/.test(text)) isTarget = text !== '='
    else if (isTarget && !(name === conflictColumn && assignsExcluded(tokens, at)))
      names.add(comparableName(name))
  }
  return names
}

/** Matches `id = excluded.id`, which ORMs write in an upsert even if the conflict is on `id`. */
function assignsExcluded(tokens: readonly Token[], at: number): boolean {
  const [column, ...rest] = tokens.slice(at, at + 5).map(({ name }) => name)
  const isComplete = /^(,|where|returning|;)$/.test(tokens[at + 5]?.text ?? ';')
  return isComplete && rest.join(' ') === `= excluded . ${column}`
}
