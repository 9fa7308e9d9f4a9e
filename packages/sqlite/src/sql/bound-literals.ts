/**
 * Lets queries that differ only in integers share a prepared statement and its analysis. ORMs write
 * ids and offsets into the SQL. Only the integers whose values SQLite's planner ignores become
 * parameters: an offset, and an operand of a comparison in an outermost `WHERE` without `OR`.
 *
 * Log entries keep their literals, so that their plans are the same in all releases.
 */
import { type Token, tokensOf } from './sql-text.ts'

interface SharedQuery {
  readonly sql: string
  /** For each `?` of the shared SQL: the position of its value, or the literal that it replaces. */
  readonly slots: readonly (number | bigint)[]
  /** The number of parameters of the original SQL. */
  readonly positions: number
}

/** Longer queries seldom differ only in a few integers, and their tokens take much memory. */
const sqlLengthMax = 4096

/** The planner takes a comparison with 0 or 1 for one with a flag, which many rows pass. */
const integerPattern = /^([2-9]|[1-9]\d{1,14})$/
const conditionEnds = /^(select|values|group|window|order|limit|;)$/

/**
 * Returns null if no literal can be bound, or if the query has named or numbered parameters.
 * `keepsComparisons` is for a schema in which an index may apply only to certain numbers.
 */
export function bindLiterals(sql: string, keepsComparisons: boolean): SharedQuery | null {
  const tokens = sql.length > sqlLengthMax ? [] : tokensOf(sql)
  if (tokens[0]?.text !== 'select') return null
  // The planner turns `a > 5 OR (a = 5 AND …)` into one range only if it sees both values.
  const bindsComparisons = !keepsComparisons && !tokens.some(({ text }) => text === 'or')
  const slots: (number | bigint)[] = []
  let positions = 0
  let shared = ''
  let copiedUntil = 0
  let isInCondition = false
  for (const [at, { text, start, end, depth }] of tokens.entries()) {
    if (text === '?') slots.push(positions++)
    else if (/^[?:@$#]/.test(text)) return null
    else if (text === 'where' && depth === 0) isInCondition = bindsComparisons
    else if (conditionEnds.test(text)) isInCondition = false
    if (!integerPattern.test(text) || tokens[at + 1]?.text === '.') continue
    const isCompared = isInCondition && /^[=<>]$/.test(tokens[at - 1]?.text ?? '')
    if (!isCompared && !isOffset(tokens, at)) continue
    slots.push(BigInt(text))
    shared += `${sql.slice(copiedUntil, start)}?`
    copiedUntil = end
  }
  if (slots.length === positions) return null
  return { sql: shared + sql.slice(copiedUntil), slots, positions }
}

/** Whether a token is the 40 in the outermost `LIMIT 20 OFFSET 40` or `LIMIT 40, 20`. */
function isOffset(tokens: readonly Token[], at: number): boolean {
  const previous = tokens[at - 1]
  if (previous?.depth !== 0) return false
  return previous.text === 'offset' || (previous.text === 'limit' && tokens[at + 1]?.text === ',')
}
