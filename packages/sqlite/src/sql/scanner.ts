/**
 * Finds the tokens of SQL, as in https://sqlite.org/src/file/src/tokenize.c. The results of log
 * entries depend on these tokens, so they must be the same in all releases.
 */

export interface Token {
  /** The token as written, except that a word is in lower case. */
  readonly text: string
  /** The word, or what is inside the quotes, in lower case. */
  readonly name: string
  readonly start: number
  readonly end: number
  /** The number of open parentheses around it. */
  readonly depth: number
}

const space = 1
const digit = 2
const letter = 4
const otherWordPart = 8
const quote = 16
const namePrefix = 32
const wordPart = digit | letter | otherWordPart

const asciiClasses = Uint8Array.from({ length: 128 }, (_, code) => {
  const character = String.fromCharCode(code)
  if (/[ \t\n\f\r]/.test(character)) return space
  if (/\d/.test(character)) return digit
  if (/\w/.test(character)) return letter
  if (/['"`[]/.test(character)) return quote
  if (/[:@#]/.test(character)) return namePrefix
  return character === '$' ? otherWordPart : 0
})

/** A gap between tokens, but also a valid part of a word. */
const byteOrderMark = 0xfeff

function classAt(sql: string, at: number): number {
  const code = sql.charCodeAt(at)
  return code < 128 ? (asciiClasses[code] as number) : otherWordPart
}

/** A cursor over tokens. Moving it allocates nothing, so it passes a megabyte in milliseconds. */
export class Scanner {
  start = 0
  end = 0
  depth = 0
  /** The first character of the token. */
  first = ''
  readonly #sql: string

  constructor(sql: string) {
    this.#sql = sql
  }

  /** Moves to the next token. Returns false if there is none. */
  next(): boolean {
    const sql = this.#sql
    const start = endOfGap(sql, this.end)
    if (start === sql.length) return false
    if (this.first === '(') this.depth += 1
    this.first = sql[start] as string
    if (this.first === ')') this.depth -= 1
    this.start = start
    this.end = endOfToken(sql, start)
    return true
  }

  /** Whether the token is this word, which must be in lower case. */
  is(word: string): boolean {
    const { start, end } = this
    if (end - start !== word.length || classAt(this.#sql, start) !== letter) return false
    return this.#sql.slice(start, end).toLowerCase() === word
  }

  token(): Token {
    const { start, end, depth } = this
    const written = this.#sql.slice(start, end)
    const kind = classAt(written, 0)
    if (kind === 0) return { text: written, name: written, start, end, depth }
    const name = (kind === quote ? written.slice(1, -1) : written).toLowerCase()
    return { text: kind & (digit | letter) ? name : written, name, start, end, depth }
  }
}

function endOfGap(sql: string, from: number): number {
  let at = from
  while (at < sql.length) {
    if (classAt(sql, at) === space || sql.charCodeAt(at) === byteOrderMark) at += 1
    else if (sql[at] === '-' && sql[at + 1] === '-') at = after(sql, '\n', at)
    else if (sql[at] === '/' && sql[at + 1] === '*') at = after(sql, '*/', at + 2)
    else break
  }
  return at
}

function endOfToken(sql: string, start: number): number {
  const kind = classAt(sql, start)
  if (kind & (wordPart | namePrefix)) return endOfRun(sql, start + 1, wordPart)
  if (kind === quote) return endOfQuoted(sql, start)
  return sql[start] === '?' ? endOfRun(sql, start + 1, digit) : start + 1
}

function endOfRun(sql: string, from: number, classes: number): number {
  let at = from
  while (at < sql.length && classAt(sql, at) & classes) at += 1
  return at
}

function endOfQuoted(sql: string, start: number): number {
  const mark = sql[start] as string
  if (mark === '[') return after(sql, ']', start)
  let end = after(sql, mark, start + 1)
  // A doubled mark continues the token, but only if another mark closes it.
  while (sql[end] === mark) {
    const closing = sql.indexOf(mark, end + 1)
    if (closing === -1) break
    end = closing + 1
  }
  return end
}

/** Returns the position after the next `ending`, or else the end of the SQL. */
function after(sql: string, ending: string, from: number): number {
  const at = sql.indexOf(ending, from)
  return at === -1 ? sql.length : at + ending.length
}
