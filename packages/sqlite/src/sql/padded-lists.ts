/**
 * Lets queries that differ only in the length of a list `IN (?, ?, …)` share a prepared statement.
 * The list is padded with repeats of its last value, which do not change the result.
 *
 * Log entries are never padded: the length of a list can influence the plan, and so the order of
 * rows, which must be the same in all releases.
 */

interface PaddedQuery {
  readonly sql: string
  /** For each `?` of the padded SQL: the position of its value. */
  readonly slots: readonly number[]
  /** The number of parameters of the original SQL. */
  readonly positions: number
}

/** Matches a comment, a quoted token, a list after IN (group 1), or a parameter (group 2). */
const partPattern = new RegExp(
  [
    /--[^\n]*|\/\*[\s\S]*?(?:\*\/|$)/.source,
    /'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?/.source,
    /(?<![\w\x80-\uffff])in\s*\((\s*\?(?:\s*,\s*\?)*\s*)(?=\))/.source,
    /(\?\d*|[:@$#])/.source,
  ].join('|'),
  'gi',
)

/** Returns null if no list needs padding, or if the query has named or numbered parameters. */
export function padLists(sql: string): PaddedQuery | null {
  const slots: number[] = []
  let positions = 0
  let padded = ''
  let copiedUntil = 0
  for (const { 0: part, 1: list, 2: parameter, index } of sql.matchAll(partPattern)) {
    if (parameter === '?') slots.push(positions++)
    else if (parameter !== undefined) return null
    if (list === undefined) continue
    const length = countParameters(list)
    const paddedLength = roundUp(length)
    for (let i = 0; i < paddedLength; i++) slots.push(positions + Math.min(i, length - 1))
    positions += length
    const end = index + part.length
    padded += `${sql.slice(copiedUntil, end - list.length)}?${', ?'.repeat(paddedLength - 1)}`
    copiedUntil = end
  }
  if (slots.length === positions) return null
  return { sql: padded + sql.slice(copiedUntil), slots, positions }
}

function countParameters(list: string): number {
  let count = 0
  for (let i = 0; i < list.length; i++) if (list[i] === '?') count += 1
  return count
}

/** Rounds up to four significant bits. That adds under an eighth, and nothing up to 16. */
function roundUp(length: number): number {
  const bits = 32 - Math.clz32(length)
  const step = 2 ** Math.max(0, bits - 4)
  return Math.ceil(length / step) * step
}
