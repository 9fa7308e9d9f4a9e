/**
 * Reads histories in Clojure's notation: Jepsen's logs of one register, and key-value stores with
 * one map per line.
 *
 * `:ok` is an answer. `:fail` means that the operation never took place, except for a
 * compare-and-set: there it is the answer that the register did not have the expected value. After
 * `:info`, or without an end, the outcome is unknown.
 */
import { type History, HistoryBuilder } from './history.ts'
import { HistoryFormatError, type Line, linesOf, ProcessRecorder, quoted } from './line-formats.ts'
import type {
  CasRegisterInput,
  CasRegisterOutput,
  KeyValueInput,
  KeyValueOutput,
  RegisterValue,
} from './register-models.ts'

interface Event {
  readonly process: string
  readonly type: string
  readonly operation: string
  /** The key of the operation; empty in Jepsen's logs, which have only one register. */
  readonly key: string
  readonly value: string | null
  readonly line: number
}

/** The parsing functions that differ between Jepsen's logs and the key-value format. */
interface FormatParsers<Input, Output> {
  /** Returns null for a line that is not about a client. */
  readonly parseLine: (line: Line) => Event | null
  readonly parseInput: (event: Event) => Input
  readonly parseOutput: (event: Event, input: Input) => Output
  /** Returns the answer that `:fail` means for this input; null if the operation never ran. */
  readonly refusalOf: (input: Input) => Output | null
}

function parseHistory<Input extends { readonly kind: string; readonly key: string }, Output>(
  text: string,
  { parseLine, parseInput, parseOutput, refusalOf }: FormatParsers<Input, Output>,
): History<Input, Output> {
  const builder = new HistoryBuilder<Input, Output>()
  const recorder = new ProcessRecorder(builder)
  for (const event of linesOf(text).map(parseLine)) {
    if (event === null) continue
    const { process, type, line } = event
    const where = `line ${line}`
    if (type === ':invoke') {
      recorder.call(process, parseInput(event), line, where)
      continue
    }
    if (type !== ':ok' && type !== ':fail' && type !== ':info') {
      throw new HistoryFormatError(line, `not :invoke, :ok, :fail or :info: ${quoted(type)}`)
    }
    const { id, input } = recorder.end(process, line)
    if (event.operation !== `:${input.kind}` || event.key !== input.key) {
      const problem = `process ${process} ends another operation than the one it has open`
      throw new HistoryFormatError(line, problem)
    }
    const refusal = type === ':fail' ? refusalOf(input) : null
    if (type === ':ok') builder.return(id, parseOutput(event, input), where)
    else if (refusal !== null) builder.return(id, refusal, where)
    else if (type === ':fail') builder.fail(id)
    else builder.lose(id)
  }
  recorder.assertCalls()
  return builder.build()
}

/*
 * Jepsen's logs have lines such as `INFO jepsen.util - 3 :invoke :cas [1 4]`, separated by tabs or
 * spaces. Lines of other loggers and of the nemesis are skipped.
 */

const clientLinePattern = /\bjepsen\.util\s+-\s+(\S+)\s+(\S+)\s+(\S+)\s+(.+)$/
const otherLoggerPattern = /^[A-Z]+\s+(?!jepsen\.util\s)\S+\s+-\s/

/**
 * Parses a log. Throws {@link HistoryFormatError} for the first line that does not match the
 * format.
 *
 * @example
 * ```ts
 * const history = parseJepsen(readFileSync('etcd_000.log', 'utf8'))
 * check(casRegisterModel, history).verdict
 * ```
 */
export function parseJepsen(text: string): History<CasRegisterInput, CasRegisterOutput> {
  return parseHistory<CasRegisterInput, CasRegisterOutput>(text, {
    parseLine: parseLogLine,
    parseInput: parseRegisterInput,
    parseOutput: (event, input) => {
      if (input.kind === 'read')
        return { kind: 'value', value: parseValue(event.value, event.line) }
      if (JSON.stringify(parseRegisterInput(event)) === JSON.stringify(input)) {
        return { kind: 'done' }
      }
      throw new HistoryFormatError(event.line, 'the answer has another value than the call')
    },
    refusalOf: ({ kind }) => (kind === 'cas' ? { kind: 'refused' } : null),
  })
}

function parseLogLine({ text, number: line }: Line): Event | null {
  if (otherLoggerPattern.test(text)) return null
  const parts = clientLinePattern.exec(text)
  if (parts === null) {
    throw new HistoryFormatError(line, `not a line of a Jepsen log: ${quoted(text)}`)
  }
  const [, process = '', type = '', operation = '', rest = ''] = parts
  if (process === ':nemesis') return null
  if (!/^\d+$/.test(process)) {
    throw new HistoryFormatError(line, `not the number of a process: ${quoted(process)}`)
  }
  const value = rest.trim()
  const isUnknown = type === ':fail' && value === ':timed-out'
  return { process, type: isUnknown ? ':info' : type, operation, key: '', value, line }
}

function parseRegisterInput({ operation, value, line }: Event): CasRegisterInput {
  const key = ''
  switch (operation) {
    case ':read':
      return { kind: 'read', key }
    case ':write':
      return { kind: 'write', key, value: parseValue(value, line) }
    case ':cas': {
      const [, from, to] = /^\[(\S+)\s+(\S+)\]$/.exec(value ?? '') ?? []
      if (from !== undefined && to !== undefined) {
        return { kind: 'cas', key, from: parseValue(from, line), to: parseValue(to, line) }
      }
      throw new HistoryFormatError(line, `not a pair such as [1 4]: ${quoted(value ?? '')}`)
    }
    default:
      throw new HistoryFormatError(line, `not :read, :write or :cas: ${quoted(operation)}`)
  }
}

function parseValue(text: string | null, line: number): RegisterValue {
  if (text === null || text === 'nil') return null
  const value = Number(text)
  if (!/^-?\d+$/.test(text) || !Number.isSafeInteger(value)) {
    throw new HistoryFormatError(line, `not a whole number or nil: ${quoted(text)}`)
  }
  return value
}

/*
 * The key-value format. The value is nil if there is none, as in the call of a get. A line is like
 * `{:process 9, :type :invoke, :f :append, :key "0", :value "x 9 0 y"}`.
 */

const text = String.raw`"(?:[^"\\]|\\.)*"`
const mapLinePattern = new RegExp(
  String.raw`^\{:process (\d+), :type (:\w+), :f (:\w+), :key (${text}), :value (nil|${text})\}$`,
)

/**
 * Parses a history. Throws {@link HistoryFormatError} for the first line that does not match the
 * format.
 *
 * @example
 * ```ts
 * const history = parseKvLines(readFileSync('c01-ok.txt', 'utf8'))
 * check(keyValueModel, history).verdict
 * ```
 */
export function parseKvLines(lines: string): History<KeyValueInput, KeyValueOutput> {
  return parseHistory<KeyValueInput, KeyValueOutput>(lines, {
    parseLine: parseMapLine,
    parseInput: parseKeyValueInput,
    parseOutput: ({ value, line }, input) => {
      if (input.kind === 'get' && value !== null) return { kind: 'value', value }
      if (input.kind !== 'get' && value === input.value) return { kind: 'done' }
      const problem =
        input.kind === 'get'
          ? 'the answer to a get needs a value'
          : 'the answer has another value than the call'
      throw new HistoryFormatError(line, problem)
    },
    refusalOf: () => null,
  })
}

function parseMapLine({ text, number: line }: Line): Event {
  const parts = mapLinePattern.exec(text)
  if (parts === null) {
    const problem = `not {:process N, :type :T, :f :F, :key "K", :value V}: ${quoted(text)}`
    throw new HistoryFormatError(line, problem)
  }
  const [, process = '', type = '', operation = '', key = '', value = ''] = parts
  return {
    process,
    type,
    operation,
    key: parseText(key, line),
    value: value === 'nil' ? null : parseText(value, line),
    line,
  }
}

/** Parses a text in Clojure's notation. The escapes in these files are the same as in JSON. */
function parseText(literal: string, line: number): string {
  try {
    return JSON.parse(literal) as string
  } catch {
    throw new HistoryFormatError(line, `not a text: ${quoted(literal)}`)
  }
}

function parseKeyValueInput({ operation, key, value, line }: Event): KeyValueInput {
  if (operation === ':get') return { kind: 'get', key }
  if (operation !== ':put' && operation !== ':append') {
    throw new HistoryFormatError(line, `not :get, :put or :append: ${quoted(operation)}`)
  }
  if (value === null) throw new HistoryFormatError(line, `${operation} needs a value`)
  return { kind: operation === ':put' ? 'put' : 'append', key, value }
}
