/** Finds the table that a statement changes. */
import type { Token } from '../sql/sql-text.ts'

/** The verbs that can follow the tables of a WITH clause. */
const verbPattern = /^(select|values|insert|replace|update|delete)$/

/** Finds the verb among the tokens outside parentheses. A WITH table can be named `replace`. */
export function indexOfVerb(tokens: readonly Token[]): number {
  if (tokens[0]?.text !== 'with') return 0
  return tokens.findIndex(({ text }, at) => verbPattern.test(text) && tokens[at - 1]?.text === ')')
}

/** Finds the table in the tokens after a verb, such as `OR IGNORE INTO main.seats`. */
export function changedTable(tokens: readonly Token[]): Token | undefined {
  let at = tokens[0]?.text === 'or' ? 2 : 0
  if (/^(into|from|table)$/.test(tokens[at]?.text ?? '')) at += 1
  if (tokens[at]?.text === 'if' && tokens[at + 1]?.text === 'not') at += 3
  else if (tokens[at]?.text === 'if' && tokens[at + 1]?.text === 'exists') at += 2
  return tokens[at + 1]?.text === '.' ? tokens[at + 2] : tokens[at]
}
