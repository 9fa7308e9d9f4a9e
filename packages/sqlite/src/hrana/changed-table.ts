/** Finds the table that a statement changes. */
import type { Token } from '../engine/sql-text.ts'

/** Finds the table in the tokens after a verb, such as `OR IGNORE INTO main.seats`. */
export function changedTable(tokens: readonly Token[]): Token | undefined {
  let at = tokens[0]?.text === 'or' ? 2 : 0
  if (/^(into|from|table)$/.test(tokens[at]?.text ?? '')) at += 1
  if (tokens[at]?.text === 'if' && tokens[at + 1]?.text === 'not') at += 3
  else if (tokens[at]?.text === 'if' && tokens[at + 1]?.text === 'exists') at += 2
  return tokens[at + 1]?.text === '.' ? tokens[at + 2] : tokens[at]
}
