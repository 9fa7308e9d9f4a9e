/**
 * The model of a log of unique commands, as Raft provides it to the state machine. An append
 * returns the index of its command. A read returns all commands, the first ones, or a digest. A log
 * is one partition.
 *
 * All states of a check form a tree: a log is its last command and the log before it. So an append
 * costs the same for any length. The positions of commands that the answers reveal are collected in
 * advance, and keep the search small.
 */
import { assert, unreachable } from 'kontiki/internal/base/assert.js'
import { HistoryError, type RecordedOperation } from './history.ts'
import type { Model } from './model.ts'
import { noAnswer } from './register-models.ts'

export type CommandLogInput =
  /** Each command may be appended only once in a history. */
  { readonly kind: 'append'; readonly command: string } | { readonly kind: 'read' }

export type CommandLogOutput =
  /** The answer to an append: the index of the command, an integer >= 1. */
  | { readonly kind: 'index'; readonly index: number }
  /** The answer to a read: all commands. */
  | { readonly kind: 'all'; readonly commands: readonly string[] }
  /** The answer to a read: the first commands. There may be more. */
  | { readonly kind: 'prefix'; readonly commands: readonly string[] }
  /** The answer to a read: the number of commands, and their `commandsDigest`. */
  | { readonly kind: 'digest'; readonly length: number; readonly digest: string }

/** The state of a log. {@link logCommands} returns its commands. */
export interface CommandLog {
  readonly before: CommandLog | null
  /** The last command; null in the empty log, and for a command that no client read. */
  readonly command: string | null
  readonly length: number
  /** The index of the last command. If it is unknown, the lowest possible one. */
  readonly lastIndex: number
  readonly digest: string
  /** Caches the logs that extend this one by one command, keyed by index and command. */
  readonly longer: Map<string, CommandLog>
}

/** How the indexes in the answers to appends relate to the positions of the commands in the log. */
export type CommandIndexes =
  /** The first command has index 1, and there are no gaps: index n is the n-th command. */
  | 'dense'
  /** Indexes only increase, as in a Raft log, which also has entries that are not commands. */
  | 'growing'

/**
 * Creates the model of a command log. `indexes` is `dense` by default.
 *
 * @example
 * ```ts
 * // In a Raft log, entries without commands lie between the commands.
 * const result = check(commandLogModel('growing'), history)
 * ```
 */
export function commandLogModel(
  indexes: CommandIndexes = 'dense',
): Model<CommandLog, CommandLogInput, CommandLogOutput> {
  return logModel(indexes, null)
}

function logModel(
  indexes: CommandIndexes,
  places: CommandPositions | null,
): Model<CommandLog, CommandLogInput, CommandLogOutput> {
  const root = emptyLog()
  return {
    name: indexes === 'dense' ? 'command-log' : 'growing-command-log',
    partition: () => '',
    init: () => root,
    step: (log, input, output) =>
      input.kind === 'append'
        ? stepAppend(log, input.command, output, indexes, places)
        : stepRead(log, output),
    key: (log) => log,
    readOnly: (input) => input.kind === 'read',
    ...(places === null ? {} : { alike: (input) => equivalenceClassOf(input, places) }),
    narrow: (operations) => logModel(indexes, new CommandPositions(operations, indexes)),
    describe: logDescribe,
    label: logLabel,
    describeState,
  }
}

function emptyLog(): CommandLog {
  return {
    before: null,
    command: null,
    length: 0,
    lastIndex: 0,
    digest: emptyDigest,
    longer: new Map(),
  }
}

function equivalenceClassOf(input: CommandLogInput, places: CommandPositions): unknown {
  if (input.kind === 'read') return undefined
  return places.isUnseen(input.command) ? 'unseen' : undefined
}

function stepAppend(
  log: CommandLog,
  command: string,
  output: CommandLogOutput | undefined,
  indexes: CommandIndexes,
  places: CommandPositions | null,
): CommandLog | undefined {
  if (output !== undefined && output.kind !== 'index') return undefined
  if (places !== null) {
    // With dense indexes, even a command that no client read may be needed to fill a gap.
    if (output === undefined && indexes === 'growing' && places.isUnseen(command)) return log
    if (!places.allows(command, log.length + 1)) return undefined
  }
  const index = output?.index ?? log.lastIndex + 1
  const isNext = indexes === 'dense' ? index === log.length + 1 : index > log.lastIndex
  if (!isNext) return undefined
  // Store null for a command that no client read, so that all such logs share one state.
  return extendLog(log, places?.isUnseen(command) === true ? null : command, index)
}

function extendLog(log: CommandLog, command: string | null, index: number): CommandLog {
  const key = JSON.stringify([index, command])
  const known = log.longer.get(key)
  if (known !== undefined) return known
  const longer: CommandLog = {
    before: log,
    command,
    length: log.length + 1,
    lastIndex: index,
    digest: extendDigest(log.digest, command ?? ''),
    longer: new Map(),
  }
  log.longer.set(key, longer)
  return longer
}

function stepRead(log: CommandLog, output: CommandLogOutput | undefined): CommandLog | undefined {
  if (output === undefined) return log
  switch (output.kind) {
    case 'index':
      return undefined
    case 'all':
      return output.commands.length === log.length && startsWith(log, output.commands)
        ? log
        : undefined
    case 'prefix':
      return startsWith(log, output.commands) ? log : undefined
    case 'digest':
      return output.length === log.length && output.digest === log.digest ? log : undefined
    default:
      return unreachable(output)
  }
}

function startsWith(log: CommandLog, commands: readonly string[]): boolean {
  if (log.length < commands.length) return false
  let at = log
  while (at.length > commands.length) at = withoutLastCommand(at)
  // Compares from the end, where logs of unique commands are most likely to differ.
  for (; at.length > 0; at = withoutLastCommand(at)) {
    if (at.command !== commands[at.length - 1]) return false
  }
  return true
}

function withoutLastCommand(log: CommandLog): CommandLog {
  assert(log.before !== null, 'only the empty log has none before it')
  return log.before
}

/**
 * Returns the commands of a log, the oldest first.
 *
 * @example
 * ```ts
 * const model = commandLogModel()
 * const log = model.step(model.init(), { kind: 'append', command: 'a' }, undefined)
 * if (log !== undefined) logCommands(log) // ['a']
 * ```
 */
export function logCommands(log: CommandLog): readonly string[] {
  const commands: string[] = []
  for (let at = log; at.before !== null; at = at.before) commands.push(at.command ?? '')
  return commands.reverse()
}

function logDescribe(input: CommandLogInput, output: CommandLogOutput | undefined): string {
  if (input.kind === 'append') {
    const command = JSON.stringify(input.command)
    if (output === undefined) return `asked to append ${command}${noAnswer}`
    return `appended ${command} ${output.kind === 'index' ? `at index ${output.index}` : ''}`.trim()
  }
  if (output === undefined) return `asked to read the log${noAnswer}`
  switch (output.kind) {
    case 'index':
      return `read the log and got index ${output.index}`
    case 'all':
      return `read ${commandsText(output.commands)}`
    case 'prefix':
      return `read that the log begins with ${commandsText(output.commands)}`
    case 'digest':
      return `read ${output.length} commands with digest ${output.digest}`
    default:
      return unreachable(output)
  }
}

function logLabel(input: CommandLogInput, output: CommandLogOutput | undefined): string {
  if (input.kind === 'append') {
    return `${output?.kind === 'index' ? `${output.index}: ` : 'append '}${input.command}`
  }
  if (output === undefined) return 'read'
  if (output.kind === 'digest') return `read ${output.length} commands`
  return output.kind === 'index' ? 'read' : `read [${output.commands.join(' ')}]`
}

function describeState(log: CommandLog): string {
  return commandsText(logCommands(log))
}

/** How many of a log's last commands a description shows. */
const commandsShownMax = 8

function commandsText(commands: readonly string[]): string {
  const named = commands.slice(-commandsShownMax).map((command) => JSON.stringify(command))
  const left = commands.length - named.length
  if (left > 0) named.unshift(`${left} commands`)
  return `[${named.join(', ')}]`
}

/**
 * The positions of commands that the answers reveal. The answer to an append contains its index,
 * and a read contains the first commands. An order that puts another command at such a position, or
 * the command elsewhere, cannot succeed. Without these positions, a dozen unanswered appends would
 * have to be tried in every order before a contradiction is found.
 */
class CommandPositions {
  /** The position of each command that an answer reveals, from 1. */
  readonly #positionOf = new Map<string, number>()
  readonly #commandAt = new Map<number, string>()
  /** Commands of unanswered appends that are in no read. */
  readonly #unseenCommands: Set<string>

  /** Throws {@link HistoryError} `COMMAND_NOT_UNIQUE` if two appends have the same command. */
  constructor(
    operations: readonly RecordedOperation<CommandLogInput, CommandLogOutput>[],
    indexes: CommandIndexes,
  ) {
    this.#unseenCommands = unansweredCommands(operations)
    let hasDigest = false
    for (const { input, output } of operations) {
      if (output === undefined) continue
      if (input.kind === 'append') {
        if (output.kind === 'index' && indexes === 'dense')
          this.#recordPosition(input.command, output.index)
      } else if (output.kind === 'all' || output.kind === 'prefix') {
        for (const [i, command] of output.commands.entries()) {
          this.#unseenCommands.delete(command)
          this.#recordPosition(command, i + 1)
        }
      } else if (output.kind === 'digest') hasDigest = true
    }
    // A digest does not reveal its commands, so it may include any unanswered one.
    if (hasDigest) this.#unseenCommands.clear()
  }

  /** Whether this command's append was unanswered, and no read contains the command. */
  isUnseen(command: string): boolean {
    return this.#unseenCommands.has(command)
  }

  /**
   * Returns false if the answers put this command elsewhere, or another command at this position.
   */
  allows(command: string, place: number): boolean {
    const knownPlace = this.#positionOf.get(command)
    if (knownPlace !== undefined) return knownPlace === place
    return !this.#commandAt.has(place)
  }

  #recordPosition(command: string, place: number): void {
    // If two answers contradict each other, keeping either is fine: no order satisfies both.
    this.#positionOf.set(command, place)
    this.#commandAt.set(place, command)
  }
}

function unansweredCommands(
  operations: readonly RecordedOperation<CommandLogInput, CommandLogOutput>[],
): Set<string> {
  const all = new Set<string>()
  const unansweredOnes = new Set<string>()
  for (const { input, output } of operations) {
    if (input.kind !== 'append') continue
    if (all.has(input.command)) {
      const message = `two appends have the command ${JSON.stringify(input.command)}`
      throw new HistoryError('COMMAND_NOT_UNIQUE', message)
    }
    all.add(input.command)
    if (output === undefined) unansweredOnes.add(input.command)
  }
  return unansweredOnes
}

/*
 * A short digest of a list of commands, for reads of logs that are too long to record. It can be
 * extended command by command. It has 64 bits, from two FNV-1a hashes, and does not protect against
 * forgery.
 */

/** The digest of an empty list. */
const emptyDigest = '811c9dc59e3779b9'

/** Returns the digest of the list with one more command. */
function extendDigest(digest: string, command: string): string {
  let left = Number.parseInt(digest.slice(0, 8), 16) | 0
  let right = Number.parseInt(digest.slice(8), 16) | 0
  // The length comes first, so that moving a character to the next command changes the digest.
  left = Math.imul(left ^ command.length, 0x01000193)
  right = Math.imul(right ^ ~command.length, 0x01000193)
  for (let i = 0; i < command.length; i++) {
    const unit = command.charCodeAt(i)
    left = Math.imul(left ^ unit, 0x01000193)
    right = Math.imul(right ^ unit, 0x01000193)
    right ^= right >>> 15
  }
  return hex(left) + hex(right)
}

/**
 * Returns the digest of commands, the oldest first, as 16 hexadecimal digits.
 *
 * @example
 * ```ts
 * commandsDigest(['a', 'b']) === commandsDigest(logCommands(log)) // the same commands
 * ```
 */
export function commandsDigest(commands: readonly string[]): string {
  return commands.reduce(extendDigest, emptyDigest)
}

function hex(word: number): string {
  return (word >>> 0).toString(16).padStart(8, '0')
}
