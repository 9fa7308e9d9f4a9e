/**
 * Routes the commands of clients (C12; the rules are in course/src/conformance/rules.ts). The
 * leader appends a command to its log, and another server forwards it to the leader. If the leader
 * is unknown, the command waits in a buffer. The router determines the leader again for each
 * command.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import { Fifo } from 'kontiki/internal/base/fifo.js'
import type { Clock } from 'kontiki/internal/consensus/ports/index.js'
import type { ProposalAnswer, ProposalId, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { CourseCounters } from './console.ts'
import type { Warn } from './course-server.ts'

/**
 * Maximum number of servers that may forward a command. In a stable cluster there is only one.
 * During a change of leadership there may be a few, each with slightly newer information. With
 * more, the command would travel in circles.
 */
export const hopsMax = 8

/**
 * The buffer is emptied in steps, to avoid flooding the leader's socket: 16 commands per ms, and
 * one more for each new command. Without those the buffer would never become empty under load.
 */
const flushCommandsMax = 32
const flushIntervalMs = 2

/**
 * Commands from the buffer that are appended to this server's own log in one turn. No socket limits
 * them, but a full log would refuse them all, and they would return to the buffer.
 */
const flushOwnCommandsMax = 256

interface CommandRouterParts {
  readonly id: ServerId
  /** Returns the leader, if known. Returns this server only if it can append a command at once. */
  readonly leaderId: () => ServerId | null
  /** Returns a new number for a proposal. No number is used twice. */
  readonly nextId: () => ProposalId
  /**
   * Proposes a command. {@link CommandRouter.answered} must be called with the answer, unless
   * `recall` was called before.
   */
  readonly propose: (proposalId: ProposalId, command: Uint8Array) => void
  readonly send: (to: ServerId, command: TravellingCommand) => void
  /** The longest command that can be replicated. */
  readonly commandBytesMax: number
  /** A timer that only the router uses. */
  readonly pacer: Clock
  readonly counters: CourseCounters
  readonly warn: Warn
}

export class CommandRouter {
  readonly #parts: CommandRouterParts
  readonly #buffer = new CommandBuffer()
  /** Proposals of this turn that the core has not answered yet. */
  readonly #proposed = new Map<ProposalId, TravellingCommand>()
  #isFlushing = false
  /** True if this server's log is full until some of its entries are committed. */
  #isOverloaded = false

  constructor(parts: CommandRouterParts) {
    this.#parts = parts
  }

  /** Number of commands in the buffer. */
  get waiting(): number {
    return this.#buffer.length
  }

  /** Routes a command from the server `from`, or from a client if it is null. */
  route(command: TravellingCommand, from: ServerId | null): void {
    const { commandBytesMax, counters, warn } = this.#parts
    const problem = commandLengthProblem(command.command.length, commandBytesMax)
    if (problem !== null) {
      counters.commandsTooLong += 1
      warn('commandTooLong', `refused ${problem}`)
      return
    }
    if (this.#buffer.length === 0 && this.#place(command, from)) return
    this.#keep(command)
    // Commands that already wait are sent first.
    if (this.#isFlushing) this.#flushOne()
  }

  /** Handles the core's answer to a proposal. */
  answered(answer: ProposalAnswer): void {
    const command = this.#proposed.get(answer.proposalId)
    assert(command !== undefined, 'what is answered was proposed')
    this.#proposed.delete(answer.proposalId)
    const { counters } = this.#parts
    if (answer.kind === 'accepted') {
      counters.commandsAppended += 1
      return
    }
    assert(answer.refusal !== 'tooLarge', 'the length was checked before')
    const isFull = answer.refusal === 'overloaded' || answer.refusal === 'diskFull'
    if (isFull) this.#isOverloaded = true
    // The server stepped down in this turn, or its log is full.
    if (isFull || !this.#place(command, null)) this.#keep(command)
  }

  /**
   * Puts the unanswered commands of this turn back, because the server was suspended and its core
   * will not answer.
   */
  recall(): void {
    const commands = [...this.#proposed.values()]
    this.#proposed.clear()
    this.#countDropped(this.#buffer.unshift(commands))
    this.#parts.counters.commandsBuffered += commands.length
    this.flush()
  }

  /** Starts to empty the buffer. Called when there may be a new leader, or room in the log. */
  flush(): void {
    this.#isOverloaded = false
    if (this.#buffer.length === 0 || this.#isFlushing) return
    this.#isFlushing = true
    this.#flushSome()
  }

  close(): void {
    this.#parts.pacer.cancel()
  }

  #flushSome(): void {
    const { id, leaderId, pacer } = this.#parts
    const isOwn = leaderId() === id
    let count = isOwn ? flushOwnCommandsMax : flushCommandsMax
    while (count > 0 && this.#flushOne()) count -= 1
    // If the flush stopped because there is no leader or no room, a later event continues it.
    this.#isFlushing = count === 0 && this.#buffer.length > 0
    if (!this.#isFlushing) return
    pacer.wakeAt(pacer.now() + (isOwn ? 0 : flushIntervalMs), () => this.#flushSome())
  }

  /** Routes the oldest command. Returns false if there is none, or if all of them have to wait. */
  #flushOne(): boolean {
    if (this.#isOverloaded || this.#parts.leaderId() === null) return false
    const command = this.#buffer.shift()
    if (command === null) return false
    const isPlaced = this.#place(command, null)
    assert(isPlaced, 'where it is known who leads a command goes there')
    return true
  }

  /** Appends, forwards or drops a command. Returns false if it has to wait. */
  #place(command: TravellingCommand, from: ServerId | null): boolean {
    const { id, leaderId, nextId, propose, send, counters, warn } = this.#parts
    const leader = leaderId()
    // Each of the two servers takes the other one for the leader. One of them will soon be
    // corrected.
    if (leader === null || leader === from) return false
    if (leader === id) {
      const proposalId = nextId()
      this.#proposed.set(proposalId, command)
      propose(proposalId, command.command)
      return true
    }
    if (command.hops >= hopsMax) {
      counters.commandsDroppedByHops += 1
      warn('hops', `dropped a command that ${command.hops} servers had forwarded`)
      return true
    }
    counters.commandsForwarded += 1
    send(leader, { command: command.command, hops: command.hops + 1 })
    return true
  }

  #keep(command: TravellingCommand): void {
    this.#parts.counters.commandsBuffered += 1
    this.#countDropped(this.#buffer.push(command))
  }

  #countDropped(dropped: number): void {
    if (dropped === 0) return
    const { counters, warn } = this.#parts
    counters.commandsDroppedByBuffer += dropped
    const what = dropped === 1 ? 'the oldest command' : `the ${dropped} oldest commands`
    warn('bufferFull', `dropped ${what}: too many are waiting for a leader`)
  }
}

/*
 * The buffer for commands that wait until the leader is known (C12). It is limited in number and in
 * bytes. If it is full, the oldest commands are dropped: their clients do not wait for an answer,
 * and the newest ones are the most likely to matter.
 */

/** A client's command on its way to the leader. */
export interface TravellingCommand {
  readonly command: Uint8Array
  /** Number of servers that have forwarded it. */
  readonly hops: number
}

/**
 * The number of commands that four of our fastest clients send in one second, which is how long an
 * election may take.
 */
export const bufferedCommandsMax = 40_000

/** The same limit in bytes, for long commands. */
const bufferedBytesMax: number = 16 * 1024 * 1024

export class CommandBuffer {
  readonly #commands = new Fifo<TravellingCommand>()
  #bytes = 0
  readonly #commandsMax: number
  readonly #bytesMax: number

  constructor(commandsMax: number = bufferedCommandsMax, bytesMax: number = bufferedBytesMax) {
    assert(commandsMax > 0, 'a buffer has room for a command')
    this.#commandsMax = commandsMax
    this.#bytesMax = bytesMax
  }

  get length(): number {
    return this.#commands.length
  }

  /** Adds a command at the end. Returns how many of the oldest were dropped for it. */
  push(command: TravellingCommand): number {
    this.#commands.push(command)
    this.#bytes += command.command.length
    let dropped = 0
    while (this.length > this.#commandsMax || (this.#bytes > this.#bytesMax && this.length > 1)) {
      this.shift()
      dropped += 1
    }
    return dropped
  }

  /**
   * Puts commands that were taken back at the front. Returns how many of the oldest were dropped.
   */
  unshift(commands: readonly TravellingCommand[]): number {
    const rest = this.#commands.takeAll()
    this.#bytes = 0
    return [...commands, ...rest].reduce((dropped, command) => dropped + this.push(command), 0)
  }

  /** Takes the oldest command; null if there is none. */
  shift(): TravellingCommand | null {
    const command = this.#commands.shift()
    if (command === undefined) return null
    this.#bytes -= command.command.length
    assert(this.#bytes >= 0, 'no more is taken than was put in')
    return command
  }
}

/*
 * The format of a command: one or more letters, digits, dashes and underscores. Only the client
 * checks this. A server accepts any text that is not empty, because a leader of another
 * implementation may have accepted it. The length is limited on both sides by the size of a
 * datagram.
 */

/** With the headers of IPv4 and UDP this makes 1400 bytes, less than the MTU of all usual paths. */
export const defaultDatagramBytesMax = 1372

/** A smaller datagram may not have room for a command and the longest names of servers. */
export const datagramBytesLeast = 512

/** The largest payload of UDP over IPv4. */
export const datagramBytesMost = 65_507

/** Returns why `line` is not a valid command of at most `bytesMax` bytes; null if it is valid. */
export function commandNameProblem(line: string, bytesMax: number): string | null {
  if (line === '') return 'a command must not be empty'
  const bad = /[^A-Za-z0-9_-]/u.exec(line)
  if (bad !== null) {
    const what = describeCharacter(bad[0])
    return `${what} at character ${bad.index + 1}: a command may have only letters, digits, - and _`
  }
  return commandLengthProblem(line.length, bytesMax)
}

/** Returns why a command of this length does not fit into a datagram; null if it does. */
function commandLengthProblem(bytes: number, bytesMax: number): string | null {
  if (bytes <= bytesMax) return null
  return `a command of ${bytes} bytes is too long for one datagram; the limit is ${bytesMax}`
}

function describeCharacter(character: string): string {
  if (character === ' ') return 'a blank'
  if (character === '\t') return 'a tab'
  if (/[\p{L}\p{N}\p{P}\p{S}]/u.test(character)) return character
  const codePoint = character.codePointAt(0) as number
  return `U+${codePoint.toString(16).toUpperCase().padStart(4, '0')}`
}
