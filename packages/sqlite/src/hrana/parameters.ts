/** Numbers the parameters of a statement as SQLite does, and finds the argument for each. */

import type { SqlValue } from '../engine/values.ts'
import { type Token, tokensOf } from '../sql/sql-text.ts'
import { StatementError } from './errors.ts'
import { parametersMax } from './limits.ts'
import type { Step } from './requests.ts'

export interface Parameters {
  /** The statement, with a number such as `?2` in place of each named parameter. */
  readonly sql: string
  /** The highest number of a parameter. Lower numbers can be unused. */
  readonly count: number
  /** The names of the parameters with their prefixes, by number. A plain `?` has none. */
  readonly names: ReadonlyMap<number, string>
}

/** SQLite lets a name continue as in Tcl: `$a::b`. */
const qualifiers = /(::[\w$\x80-\uffff]*)*/y

const noNames: Parameters['names'] = new Map()

/** Numbers the parameters of the statement that begins at `start` in a script. */
export class ParameterNumbers {
  readonly #script: string
  readonly #names = new Map<number, string>()
  readonly #numbers = new Map<string, number>()
  #count = 0
  /** The statement up to `#from`, with numbers in place of names. */
  #numbered = ''
  #from: number

  constructor(script: string, start: number) {
    this.#script = script
    this.#from = start
  }

  add(token: Token): void {
    const { start } = token
    if (start < this.#from || this.#count > parametersMax) return
    if (!/^(\?|[:@$#].)/.test(token.text)) return
    const isNamed = token.text[0] !== '?'
    qualifiers.lastIndex = token.end
    const text = token.text + (isNamed ? qualifiers.exec(this.#script)?.[0] : '')
    const number = (isNamed ? this.#numbers.get(text) : Number(text.slice(1))) || this.#count + 1
    this.#count = Math.max(this.#count, number)
    if (text !== '?' && !this.#names.has(number)) this.#names.set(number, text)
    if (!isNamed) return
    this.#numbers.set(text, number)
    this.#numbered += `${this.#script.slice(this.#from, start)}?${number}`
    this.#from = start + text.length
  }

  finish(end: number): Parameters {
    if (this.#count > parametersMax) {
      throw invalidArguments(`a statement has at most ${parametersMax} parameters`)
    }
    const sql = this.#numbered + this.#script.slice(this.#from, end)
    return { sql, count: this.#count, names: this.#names.size > 0 ? this.#names : noNames }
  }
}

/** Returns the value of each parameter, in the order of their numbers. */
export function argumentsFor(statement: Parameters & { verb: string }, step: Step): SqlValue[] {
  const { count, names, verb } = statement
  const { args, namedArgs } = step
  if (args.length > 0 && namedArgs.size > 0) {
    const problem = 'Specifying both positional and named arguments is not supported'
    throw new StatementError('ARGS_BOTH_POSITIONAL_AND_NAMED', problem)
  }
  const given = args.length + namedArgs.size
  if (given > count) throw invalidArguments(`too many parameters, expected ${count} found ${given}`)
  const values: SqlValue[] = []
  for (let at = 0; at < count; at++) {
    const name = names.get(at + 1) ?? null
    // A client may leave out the prefix of a name.
    const key = name === null || namedArgs.has(name) ? name : name.slice(1)
    const value = key !== null && namedArgs.has(key) ? namedArgs.get(key) : args[at]
    if (value === undefined && verb !== 'explain') {
      throw invalidArguments(`value for parameter ${name ?? at + 1} not found`)
    }
    values.push(value ?? null)
  }
  return values
}

/** Restores the names of parameters in the name of a column, which is its SQL without an alias. */
export function withParameterNames(column: string, { names }: Parameters): string {
  if (names.size === 0 || !column.includes('?')) return column
  return tokensOf(column).reduceRight((restored, { text, start, end }) => {
    const name = text[0] === '?' ? names.get(Number(text.slice(1))) : null
    return name ? restored.slice(0, start) + name + restored.slice(end) : restored
  }, column)
}

function invalidArguments(problem: string): StatementError {
  return new StatementError('ARGS_INVALID', `Arguments do not match SQL parameters: ${problem}`)
}
