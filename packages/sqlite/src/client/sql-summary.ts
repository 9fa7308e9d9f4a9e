/** Describes a statement for a trace, without any of the values in its text. */
import { type Token, tokensOf, typedResultMark } from '../sql/sql-text.ts'

export interface SqlSummary {
  /** The main keyword in upper case, also after WITH; `SQL` if it is not one of SQLite's. */
  readonly operation: string
  /** The operation and its first table, such as `SELECT users`. */
  readonly summary: string
  /**
   * The statement without comments, and with `?` for each literal. Null for definitions and
   * pragmas, where a value can look like a name. That also applies to invalid SQL, so report this
   * text only if SQLite has accepted the statement.
   */
  readonly text: string | null
}

/** Only this many characters of a statement are read. */
export const sqlLengthMax = 10_000

/** OpenTelemetry limits a summary to 255 characters. */
const tableLengthMax = 200

const dataVerbs = new Set(['select', 'values', 'insert', 'replace', 'update', 'delete'])
const otherVerbs = new Set([
  ...['create', 'alter', 'drop', 'reindex', 'pragma', 'explain', 'analyze', 'vacuum'],
  ...['begin', 'commit', 'end', 'rollback', 'savepoint', 'release', 'attach', 'detach'],
])

const namePattern = /^([a-z_\x80-\uffff]|".*"$|`.*`$|\[.*\]$)/is
const literalPattern = /x?'|(?:true|false)\b(?![$\x80-\uffff])|\.?\d(?:e[+-]\d|[\w.])*/iy

export function summarizeSql(whole: string): SqlSummary {
  const sql = whole.slice(0, sqlLengthMax).replace(typedResultMark, '')
  const tokens = tokensOf(sql)
  const outer = tokens.filter(({ depth }) => depth === 0)
  const verbAt = outer[0]?.text === 'with' ? outer.findIndex(({ text }) => dataVerbs.has(text)) : 0
  const verb = outer[verbAt]?.text ?? ''
  const operation = dataVerbs.has(verb) || otherVerbs.has(verb) ? verb.toUpperCase() : 'SQL'
  if (!dataVerbs.has(verb)) return { operation, summary: operation, text: null }
  const table = firstTable(sql, outer.slice(verbAt))
  const summary = table === null ? operation : `${operation} ${table}`
  return { operation, summary, text: withoutLiterals(sql, tokens) }
}

/** Returns the name of the first table. `tokens` begin with the main keyword. */
function firstTable(sql: string, tokens: readonly Token[]): string | null {
  let at = tablePosition(tokens)
  if (at === null) return null
  // Skip the name of the schema.
  if (tokens[at + 1]?.text === '.') at += 2
  const token = tokens[at]
  if (!token || token.text.length > tableLengthMax || !namePattern.test(token.text)) return null
  return sql.slice(token.start, token.end).replace(/^["`[](.*).$/s, '$1')
}

function tablePosition(tokens: readonly Token[]): number | null {
  if (tokens[0]?.text === 'update') return tokens[1]?.text === 'or' ? 3 : 1
  for (const [at, { text, start }] of tokens.entries()) {
    const previous = tokens[at - 1]
    // After an unescaped quote, as in 'it's from Ada', the words belong to a value.
    if (previous?.text.startsWith("'") && previous.end === start && /^\w/.test(text)) return null
    if (text === 'into' || (text === 'from' && previous?.text !== 'distinct')) return at + 1
  }
  return null
}

function withoutLiterals(sql: string, tokens: readonly Token[]): string {
  let text = ''
  let copiedUntil = 0
  for (const { start, end } of tokens) {
    // A number such as 1.5e-3 has several tokens, and so has a blob.
    if (start < copiedUntil) {
      copiedUntil = Math.max(copiedUntil, end)
      continue
    }
    if (start > copiedUntil && text !== '') text += ' '
    literalPattern.lastIndex = start
    text += literalPattern.test(sql) ? '?' : sql.slice(start, end)
    copiedUntil = Math.max(end, literalPattern.lastIndex)
  }
  return text
}
