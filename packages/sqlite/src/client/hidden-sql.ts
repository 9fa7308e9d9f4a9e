/** Finds SQL that a comment hides, because SQLite ends a `--` comment only at a line feed. */
import { refusal } from '../sql/errors.ts'
import { firstWordOf, statementsOf, tokensOf } from '../sql/sql-text.ts'

const verbs = new Set([
  ...['alter', 'create', 'drop', 'reindex', 'analyze', 'pragma', 'begin', 'commit', 'end'],
  ...['delete', 'insert', 'replace', 'select', 'update', 'with'],
])

/**
 * Throws if a comment hides SQL of a migration. `later` has the migrations that follow it. They may
 * repeat that SQL, because a migration must keep its text once a database has run it.
 */
export function checkLineEnds(name: string, script: string, later: readonly string[]): void {
  if (!/\r[^\r\n]/.test(script)) return
  const meant = statementsOf(script.replaceAll('\r', '\n'))
  // Otherwise the text after the CR is a part of the comment.
  if (!meant.every((sql) => verbs.has(firstWordOf(sql)))) return
  const running = new Set([script, ...later].flatMap(statementsOf).map(withoutLayout))
  if (meant.every((sql) => running.has(withoutLayout(sql)))) return
  const problem = 'a -- comment hides SQL, because its line ends with CR alone'
  const remedy = 'use LF, or add a migration with that SQL if a database has already run this one'
  throw refusal(name, `${problem}; ${remedy}`)
}

/** Also ignores the kind of line end within a string or a name, where a CR hides nothing. */
function withoutLayout(sql: string): string {
  return tokensOf(sql)
    .map(({ text }) => text.replaceAll('\r', '\n'))
    .join(' ')
    .replace(/ ;$/, '')
}
