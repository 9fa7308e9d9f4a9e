/**
 * Reads and writes histories as text. Kontiki's own format has one JSON object per event, in the
 * order of the events. The first line may name the model. The fields are in
 * docs/internals/linearizability.md.
 */
import { type History, HistoryBuilder, type OperationId } from './history.ts'
import type { OperationCodec } from './operation-codecs.ts'
import type { RegisterValue } from './register-models.ts'

const formatName = 'kontiki'
const formatVersion = 1

/**
 * Returns the name of the model in a history's header line, or null if there is no header.
 *
 * @example
 * ```ts
 * jsonLinesModel('{"history":"kontiki","version":1,"model":"register"}') // 'register'
 * ```
 */
export function jsonLinesModel(text: string): string | null {
  const [first] = jsonLinesOf(text)
  if (first === undefined || !isHeader(first)) return null
  const fields = new Fields(first.text, first.number)
  const format = fields.text('history')
  if (format !== formatName) fields.fail(`a history of ${quoted(format)}, not of "${formatName}"`)
  const version = fields.integer('version', 1)
  if (version !== formatVersion) fields.fail(`version ${version} of the format is not supported`)
  const model = fields.text('model')
  fields.assertAllTaken()
  return model
}

/**
 * Parses a history. Throws {@link HistoryFormatError} for the first line that does not match the
 * format.
 *
 * @example
 * ```ts
 * const history = parseJsonLines(readFileSync('history.jsonl', 'utf8'), keyValueCodec)
 * ```
 */
export function parseJsonLines<Input, Output>(
  text: string,
  codec: OperationCodec<Input, Output>,
): History<Input, Output> {
  const builder = new HistoryBuilder<Input, Output>()
  const recorder = new ProcessRecorder(builder)
  const hasHeader = jsonLinesModel(text) !== null
  for (const line of jsonLinesOf(text).slice(hasHeader ? 1 : 0)) {
    const fields = new Fields(line.text, line.number)
    const event = fields.text('event')
    const process = fields.name('process')
    const time = fields.has('time') ? `, ${fields.number('time')} ms` : ''
    const where = `line ${line.number}${time}`
    if (event === 'call') {
      const input = codec.readCall(fields)
      fields.assertAllTaken()
      recorder.call(process, input, line.number, where)
      continue
    }
    if (event !== 'return' && event !== 'fail' && event !== 'unknown') {
      fields.fail(`event ${quoted(event)} is not call, return, fail or unknown`)
    }
    const { id, input } = recorder.end(process, line.number)
    if (event === 'return') {
      builder.return(id, codec.readReturn(fields, input), where)
    } else if (event === 'fail') builder.fail(id)
    else builder.lose(id)
    fields.assertAllTaken()
  }
  recorder.assertCalls()
  return builder.build()
}

/** Returns the lines that are not comments. */
function jsonLinesOf(text: string): readonly Line[] {
  return linesOf(text).filter((line) => !/^(#|\/\/)/.test(line.text))
}

/** Whether the line is the header. Its fields may be in any order, as after `jq -S`. */
function isHeader(line: Line): boolean {
  return /^\{.*"history"\s*:/.test(line.text) && !/"event"\s*:/.test(line.text)
}

/**
 * Formats a history as JSON Lines. The format allows one open call per process, so a call that
 * follows an open or unanswered call of the same process gets a new process name, such as `c1~2`.
 *
 * @example
 * ```ts
 * writeFileSync('history.jsonl', formatJsonLines('kv', keyValueCodec, history))
 * ```
 */
export function formatJsonLines<Input, Output>(
  model: string,
  codec: OperationCodec<Input, Output>,
  history: History<Input, Output>,
): string {
  const lines = [jsonLinesHeader(model)]
  const freeFrom = new Map<string, number>()
  const events: { position: number; fields: object }[] = []
  for (const { process: name, input, output, callPosition, returnPosition } of history.operations) {
    let process = name
    for (let lane = 2; (freeFrom.get(process) ?? -1) > callPosition; lane++) {
      process = `${name}~${lane}`
    }
    freeFrom.set(process, returnPosition)
    const call = { event: 'call', process, ...codec.writeCall(input) }
    events.push({ position: callPosition, fields: call })
    if (output === undefined) continue
    const end = { event: 'return', process, ...codec.writeReturn(output, input) }
    events.push({ position: returnPosition, fields: end })
  }
  events.sort((a, b) => a.position - b.position)
  for (const { fields } of events) lines.push(JSON.stringify(fields))
  return `${lines.join('\n')}\n`
}

/**
 * Returns the first line of a history.
 *
 * @internal
 */
export function jsonLinesHeader(model: string): string {
  return JSON.stringify({ history: formatName, version: formatVersion, model })
}

/**
 * The fields of a line of JSON. Reading a field removes it, so that errors can name missing or
 * unknown fields.
 */
export class Fields {
  readonly line: number
  readonly #values: Map<string, unknown>

  /** Throws {@link HistoryFormatError} unless the text is one JSON object. */
  constructor(text: string, line: number) {
    this.line = line
    const value = parseJson(text, line)
    if (typeof value !== 'object' || value === null || Array.isArray(value)) {
      throw new HistoryFormatError(line, `not a JSON object: ${quoted(text)}`)
    }
    this.#values = new Map(Object.entries(value))
  }

  has(name: string): boolean {
    return this.#values.has(name)
  }

  text(name: string): string {
    const value = this.#takeField(name)
    return typeof value === 'string' ? value : this.#failWrongType(name, 'a text')
  }

  /** Reads a field whose value is a string or an integer, and returns the value as a string. */
  name(name: string): string {
    const value = this.#takeField(name)
    if (typeof value === 'string') return value
    return Number.isSafeInteger(value)
      ? String(value)
      : this.#failWrongType(name, 'a text or a number')
  }

  texts(name: string): readonly string[] {
    const value = this.#takeField(name)
    const isList = Array.isArray(value) && value.every((one) => typeof one === 'string')
    return isList ? (value as string[]) : this.#failWrongType(name, 'a list of texts')
  }

  /** Reads a field that must be an integer >= `least`. */
  integer(name: string, least: number): number {
    const value = this.#takeField(name)
    if (typeof value === 'number' && Number.isSafeInteger(value) && value >= least) return value
    return this.#failWrongType(name, `a whole number >= ${least}`)
  }

  number(name: string): number {
    const value = this.#takeField(name)
    return typeof value === 'number' ? value : this.#failWrongType(name, 'a number')
  }

  boolean(name: string): boolean {
    const value = this.#takeField(name)
    return typeof value === 'boolean' ? value : this.#failWrongType(name, 'true or false')
  }

  registerValue(name: string): RegisterValue {
    const value = this.#takeField(name)
    if (value === null || typeof value === 'string') return value
    if (typeof value === 'number' || typeof value === 'boolean') return value
    return this.#failWrongType(name, 'a text, a number, true, false or null')
  }

  /** Throws if a field was never read, so that a misspelt field is reported and not ignored. */
  assertAllTaken(): void {
    for (const name of this.#values.keys()) this.fail(`unknown field ${quoted(name)}`)
  }

  fail(problem: string): never {
    throw new HistoryFormatError(this.line, problem)
  }

  #takeField(name: string): unknown {
    if (!this.#values.has(name)) this.fail(`field ${quoted(name)} is missing`)
    const value = this.#values.get(name)
    this.#values.delete(name)
    return value
  }

  #failWrongType(name: string, wanted: string): never {
    return this.fail(`field ${quoted(name)} is not ${wanted}`)
  }
}

function parseJson(text: string, line: number): unknown {
  try {
    return JSON.parse(text)
  } catch {
    throw new HistoryFormatError(line, `not JSON: ${quoted(text)}`)
  }
}

/* Shared by all formats: the error class, line splitting, and matching of returns to calls. */

/** The history cannot be read. The message is one line and contains the line number. */
export class HistoryFormatError extends Error {
  override readonly name = 'HistoryFormatError'
  readonly code = 'MALFORMED_HISTORY'
  /** The line number, counted from 1; 0 if the problem is not in one line. */
  readonly line: number

  constructor(line: number, problem: string) {
    super(line === 0 ? problem : `line ${line}: ${problem}`)
    this.line = line
  }
}

/** A non-blank line of the input, without its line ending. */
export interface Line {
  readonly text: string
  /** The line number, counted from 1. */
  readonly number: number
}

export function linesOf(text: string): readonly Line[] {
  return text
    .split('\n')
    .map((line, i) => ({ text: line.trim(), number: i + 1 }))
    .filter((line) => line.text !== '')
}

/** Maximum number of quoted characters of an invalid line. */
const quotedCharsMax = 60

/** Quotes a part of the input for a one-line message. */
export function quoted(text: string): string {
  return JSON.stringify(text.length > quotedCharsMax ? `${text.slice(0, quotedCharsMax)}…` : text)
}

/** Matches each return to its call, for formats whose events name only the client process. */
export class ProcessRecorder<Input, Output> {
  readonly #builder: HistoryBuilder<Input, Output>
  readonly #openCalls = new Map<string, { id: OperationId; input: Input; line: number }>()
  #callCount = 0

  constructor(builder: HistoryBuilder<Input, Output>) {
    this.#builder = builder
  }

  call(process: string, input: Input, line: number, where: string): void {
    const open = this.#openCalls.get(process)
    if (open !== undefined) {
      const calls = `process ${quoted(process)} calls again`
      throw new HistoryFormatError(line, `${calls} before its call in line ${open.line} ended`)
    }
    const id = this.#builder.call(process, input, where)
    this.#openCalls.set(process, { id, input, line })
    this.#callCount++
  }

  /** Closes and returns the open call of a process. */
  end(process: string, line: number): { readonly id: OperationId; readonly input: Input } {
    const open = this.#openCalls.get(process)
    if (open === undefined) {
      throw new HistoryFormatError(
        line,
        `process ${quoted(process)} ends a call, but has no open call`,
      )
    }
    this.#openCalls.delete(process)
    return open
  }

  /** Throws if no call was recorded, which usually means that the text has another format. */
  assertCalls(): void {
    if (this.#callCount === 0) throw new HistoryFormatError(0, 'it contains no operations')
  }
}
