/** Reads the text of a pragma, as SQLite does (https://sqlite.org/pragma.html#syntax). */
import { Scanner, type Token } from './scanner.ts'

/** All parts are in lower case, and without quotes. */
export interface Pragma {
  readonly schema: string | null
  readonly name: string
  /** The argument after `=` or in parentheses; null if the pragma has none. */
  readonly value: string | null
  /** False if the text has a syntax error, or a second statement. */
  readonly isWellFormed: boolean
}

/** More than the longest pragma has: `main . name ( - 1 . 5e + 3 ) ;`. */
const tokensMax = 32

const wordOrString = /^[\w'"`[\u0080-\uffff]/
const signedNumber = /^[+-]?(0x[\da-f]+|(\d+\.?\d*|\.\d+)(e[+-]?\d+)?)$/

/** Returns null for other statements, of which it reads only the first word. */
export function parsePragma(sql: string): Pragma | null {
  const scanner = new Scanner(sql)
  if (!scanner.next() || !scanner.is('pragma')) return null
  const tokens: Token[] = []
  while (tokens.length < tokensMax && scanner.next()) tokens.push(scanner.token())
  const isComplete = tokens.length < tokensMax
  while (tokens.at(-1)?.text === ';') tokens.pop()
  const hasSchema = tokens[1]?.text === '.'
  const [name, opening, ...rest] = tokens.slice(hasSchema ? 2 : 0)
  const hasArgument = opening?.text === '=' || (opening?.text === '(' && rest.pop()?.text === ')')
  const value = rest.map((token) => token.name).join('')
  const isNumber = signedNumber.test(value) && areAdjacent(rest.slice(/^[+-]/.test(value) ? 1 : 0))
  const isValue = isNumber || (rest.length === 1 && wordOrString.test(rest[0]?.text ?? ''))
  return {
    schema: hasSchema ? (tokens[0]?.name ?? '') : null,
    name: name?.name ?? '',
    // SQLite drops the plus sign of a number, but not that of a string.
    value: opening === undefined ? null : value.slice(rest[0]?.text === '+' ? 1 : 0),
    isWellFormed: isComplete && (opening === undefined || (hasArgument && isValue)),
  }
}

/** SQLite reads `==` as `=`. In an entry, `parsePragma` must go on taking it for a syntax error. */
export function withSingleEquals(sql: string): string {
  if (parsePragma(sql)?.value?.startsWith('=') !== true) return sql
  const scanner = new Scanner(sql)
  while (scanner.next()) if (scanner.first === '=') break
  const { start } = scanner
  return sql.startsWith('==', start) ? sql.slice(0, start) + sql.slice(start + 1) : sql
}

/** The scanner splits a number such as `1.5` into several tokens. */
function areAdjacent(tokens: readonly Token[]): boolean {
  return tokens.every(({ start }, at) => at === 0 || start === tokens[at - 1]?.end)
}

/** Whether a pragma concerns a schema that exists. Kontiki has no attached databases. */
export function hasKnownSchema({ schema }: Pragma): boolean {
  return schema === null || schema === 'main' || schema === 'temp'
}

/** Reads a switch as SQLite does. An unknown word, and a negative or huge number, mean off. */
export function isOn(value: string): boolean {
  const digits = /^(0x[\da-f]+|\d+)/.exec(value)?.[0]
  if (digits === undefined) return value === 'on' || value === 'yes' || value === 'true'
  // SQLite keeps only the lowest byte.
  return Number(digits) % 256 > 0 && Number(digits) < 2 ** 31
}

export type KeySetting = 'on' | 'off'

export const foreignKeysOff = 'PRAGMA foreign_keys = OFF'
export const foreignKeysOn = 'PRAGMA foreign_keys = ON'

/** Returns the value of `PRAGMA foreign_keys = …`; null for other statements. */
export function parseForeignKeys(sql: string): KeySetting | null {
  const value = foreignKeysPragma(sql)?.value ?? null
  if (value === null) return null
  return isOn(value) ? 'on' : 'off'
}

export function readsForeignKeys(sql: string): boolean {
  return foreignKeysPragma(sql)?.value === null
}

function foreignKeysPragma(sql: string): Pragma | null {
  if (parsePragma(sql)?.name !== 'foreign_keys') return null
  const pragma = parsePragma(withSingleEquals(sql))
  const isMatch = pragma?.isWellFormed === true && hasKnownSchema(pragma)
  return isMatch ? pragma : null
}
