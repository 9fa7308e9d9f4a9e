/**
 * Reads and writes scenario files. A file has paragraphs of commands, each followed by `----` and
 * its recorded output. Lines that begin with `#` are comments. parse.ts parses the commands.
 *
 * A file for several protocols (`protocol alpo raft`) has an output for each, under `---- alpo` and
 * `---- raft`, and may have commands for one of them only (`on raft timeout 3`).
 */
import type { ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { type Command, Words } from './commands.ts'
import { parseCommand } from './parse.ts'

/** One command, or several joined by `and`, whose inputs the servers then handle together. */
export interface Step {
  /** Line number, from 1. */
  readonly line: number
  readonly commands: readonly Command[]
  /** The only protocol that runs this step; null for all. */
  readonly only: Protocol | null
}

/** The recorded output of a paragraph for each protocol. */
type OutputsByProtocol = ReadonlyMap<Protocol, readonly string[]>

/** A paragraph: commands up to a `----`, and the output recorded below it. */
export interface Block {
  readonly steps: readonly Step[]
  /** Comments, commands and blank lines, as written in the file. */
  readonly source: readonly string[]
  /** The recorded output; null for a last paragraph that has no `----` line. */
  readonly expected: OutputsByProtocol | null
}

export interface Scenario {
  /** File name for error messages. */
  readonly file: string
  readonly text: string
  /** The protocols in which the scenario runs, in this order. */
  readonly protocols: readonly Protocol[]
  readonly blocks: readonly Block[]
}

/** The servers and protocols that the lines parsed so far have declared. */
interface Declarations {
  readonly servers: Set<ServerId>
  protocols: readonly Protocol[]
}

/** The line between commands and output. In a file for several protocols it names one of them. */
const outputSeparator = /^----(?: (\w+))?$/

/**
 * Parses a scenario file. Throws a {@link ScenarioError} if the text is not valid.
 *
 * @example
 * ```ts
 * const scenario = parseScenario('servers 1 2 3\ntimeout 1\ndeliver\nexpect leader 1\n')
 * ```
 */
export function parseScenario(text: string, file = 'scenario'): Scenario {
  const lines = text
    .replace(/^\ufeff/, '')
    .split(/\r\n?|\n/)
    .map((line) => line.trimEnd())
  const normalized = lines.join('\n')
  if (lines[lines.length - 1] === '') lines.pop()
  const blocks: Block[] = []
  const known: Declarations = { servers: new Set(), protocols: ['raft'] }
  let at = 0
  while (at < lines.length) {
    const rulerAt = lines.findIndex((line, i) => i >= at && outputSeparator.test(line))
    const end = rulerAt === -1 ? lines.length : rulerAt
    const source = lines.slice(at, end)
    const first = at + 1
    const steps = source.flatMap((line, i) => parseLine(line, file, first + i, known))
    if (rulerAt === -1) {
      blocks.push({ steps, source, expected: null })
      break
    }
    const blankAt = lines.indexOf('', rulerAt)
    at = blankAt === -1 ? lines.length : blankAt
    const expected = parseOutputs(lines.slice(rulerAt, at), file, rulerAt + 1, known.protocols)
    blocks.push({ steps, source, expected })
  }
  return { file, text: normalized, protocols: known.protocols, blocks }
}

/** Splits the recorded outputs by the `----` line above each. */
function parseOutputs(
  lines: readonly string[],
  file: string,
  firstLine: number,
  protocols: readonly Protocol[],
): OutputsByProtocol {
  const outputs = new Map<Protocol, string[]>()
  const separators = protocols.length === 1 ? ['----'] : protocols.map((one) => `---- ${one}`)
  let output: string[] = []
  for (const [i, line] of lines.entries()) {
    if (!outputSeparator.test(line)) {
      output.push(line)
      continue
    }
    const protocol = protocols[separators.indexOf(line)]
    if (protocol === undefined) {
      const problem = `the output must follow a line ${separators.join(', ')}`
      throw new ScenarioError('SYNTAX', file, firstLine + i, problem)
    }
    output = []
    outputs.set(protocol, output)
  }
  return outputs
}

/** Parses the steps of one line, and adds its declarations to `known`. */
function parseLine(written: string, file: string, line: number, known: Declarations): Step[] {
  if (/^\s*#/u.test(written)) return []
  // Strip a trailing comment. A `#` needs spaces around it, as `#2` selects a message.
  const [text = ''] = splitOutsideQuotes(written, ' # ')
  try {
    if (/^\s*protocol\s/u.test(text)) {
      known.protocols = parseProtocols(text, known)
      return []
    }
    // `servers 1 2 3, leader 1` is two commands.
    const turns = /^\s*servers\s/u.test(text) ? text.replaceAll(',', ';') : text
    return splitOutsideQuotes(turns, ';').map((turn) => {
      const [, word = null, phrases = turn] = /^\s*on\s+(\w+)\s+(.*)$/su.exec(turn) ?? []
      const commands = splitOutsideQuotes(phrases, ' and ').map((phrase) => {
        const command = parseCommand(phrase, known.servers)
        if (command.kind === 'servers') declareServers(command.ids, known.servers)
        return command
      })
      return { line, commands, only: word === null ? null : protocolOf(word, known) }
    })
  } catch (error) {
    if (error instanceof Problem) throw new ScenarioError(error.code, file, line, error.message)
    throw error
  }
}

/** Parses `protocol alpo raft`, which must come before the servers. */
function parseProtocols(text: string, { servers }: Declarations): Protocol[] {
  if (servers.size > 0) throw new Problem('SYNTAX', 'the protocols must come before the servers')
  const words = new Words(text, servers)
  words.require('protocol')
  const protocols: Protocol[] = []
  while (!words.isAtEnd) {
    const word = words.word('a protocol')
    if (word !== 'raft' && word !== 'alpo') {
      throw new Problem('SYNTAX', `there is no protocol "${word}"`)
    }
    if (protocols.includes(word)) throw new Problem('SYNTAX', `${word} is listed twice`)
    protocols.push(word)
  }
  if (protocols.length === 0) throw new Problem('SYNTAX', 'a protocol is missing')
  return protocols
}

function protocolOf(word: string, { protocols }: Declarations): Protocol {
  const protocol = protocols.find((known) => known === word)
  if (protocol !== undefined) return protocol
  throw new Problem('SYNTAX', `this scenario runs on ${protocols.join(' and ')}, not on "${word}"`)
}

function declareServers(ids: readonly ServerId[], servers: Set<ServerId>): void {
  if (servers.size > 0) throw new Problem('SYNTAX', 'the servers can be listed only once')
  for (const id of ids) servers.add(id)
}

/** Splits a text at separators outside of quotes, and omits blank pieces. */
function splitOutsideQuotes(text: string, separator: ';' | ' and ' | ' # '): string[] {
  const pieces: string[] = []
  let start = 0
  // Quoted texts match too, so that the search skips the separators in them.
  for (const match of text.matchAll(new RegExp(`"(?:[^"\\\\]|\\\\.)*"?|${separator}`, 'gs'))) {
    if (match[0] !== separator) continue
    pieces.push(text.slice(start, match.index))
    start = match.index + separator.length
  }
  return [...pieces, text.slice(start)].filter((piece) => piece.trim() !== '')
}

/** The new output of each paragraph, by protocol; undefined if the paragraph did not run. */
type NewOutputs = ReadonlyMap<Protocol, readonly (readonly string[] | undefined)[]>

/** Returns the file's text with the outputs in `played` instead of the recorded ones. */
export function rewrite({ blocks, protocols }: Scenario, played: NewOutputs): string {
  const lines: string[] = []
  for (const [i, { source, expected }] of blocks.entries()) {
    lines.push(...source)
    for (const protocol of protocols) {
      const output = played.get(protocol)?.[i] ?? expected?.get(protocol) ?? []
      const isOnly = protocols.length === 1
      if (output.length === 0 && !(isOnly && expected !== null)) continue
      lines.push(isOnly ? '----' : `---- ${protocol}`, ...output)
    }
  }
  return lines.length === 0 ? '' : `${lines.join('\n')}\n`
}

// Errors, which have the file and line of the command that caused them.

/**
 * Kinds of errors.
 *
 * - `SYNTAX`: the text is not a valid scenario.
 * - `IMPOSSIBLE`: a command cannot be carried out now, such as the delivery of a message that was
 *   not sent.
 * - `EXPECTATION`: an `expect` does not hold.
 * - `INVARIANT`: a server violated one of Raft's rules or one of its own assertions.
 */
export type ScenarioErrorCode = 'SYNTAX' | 'IMPOSSIBLE' | 'EXPECTATION' | 'INVARIANT'

export class ScenarioError extends Error {
  override readonly name = 'ScenarioError'
  readonly code: ScenarioErrorCode
  readonly file: string
  /** Line number, from 1. */
  readonly line: number
  /** The message without file and line. */
  readonly problem: string

  constructor(
    code: ScenarioErrorCode,
    file: string,
    line: number,
    problem: string,
    cause: unknown = null,
  ) {
    super(`${file}:${line}: ${problem}`, cause === null ? {} : { cause })
    this.code = code
    this.file = file
    this.line = line
    this.problem = problem
  }
}

/** A scenario error without file and line. The caller converts it to a {@link ScenarioError}. */
export class Problem extends Error {
  override readonly name = 'Problem'
  readonly code: ScenarioErrorCode

  constructor(code: ScenarioErrorCode, problem: string, cause: unknown = null) {
    super(problem, cause === null ? {} : { cause })
    this.code = code
  }
}

/** Creates the error for a valid command that cannot be carried out now. */
export function impossible(problem: string): Problem {
  return new Problem('IMPOSSIBLE', problem)
}

/** The protocols in which a scenario can run. */
export type Protocol = 'raft' | 'alpo'
