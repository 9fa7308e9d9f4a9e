/**
 * The server of the course project. It extends the library's replica by the Failed state (C13), by
 * the forwarding of commands (C12), and by counters for dropped messages (C10). The rules C3 to C20
 * are in course/src/conformance/rules.ts.
 */
import { assert, unreachable } from 'kontiki/internal/base/assert.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { Clock, Storage, Transport } from 'kontiki/internal/consensus/ports/index.js'
import {
  type AppendEntriesRequest,
  configuration,
  defaultOptions,
  describeNotice,
  type Entry,
  leaderIdOf,
  type Message,
  type Milliseconds,
  majorityOf,
  type Notice,
  type ProposalId,
  type RaftOptions,
  type RaftState,
  raftOptions,
  type ServerId,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'
import {
  hasPlausibleTerm,
  type Observation,
  Observer,
  Replica,
  type ServerStatus,
} from 'kontiki/internal/consensus/replica/index.js'
import {
  CommandLog,
  decodeSessionCommand,
  type LineSink,
} from 'kontiki/internal/consensus/state-machine/index.js'
import {
  appendEntriesOverheadMax,
  commandNameBytesMax,
  decodeDatagram,
  decodeEnvelope,
  encodeCommand,
  sizeOfEntry,
} from 'kontiki/internal/consensus/wire/index.js'
import { ClientDesk, deskOptions } from './client-desk.ts'
import { CommandRouter, defaultDatagramBytesMax } from './command-router.ts'
import { CourseCounters, roleLine, tooFewLine } from './console.ts'

/** The parts of a course server. */
interface CourseServerParts {
  readonly id: ServerId
  /** All listed servers, including this one. */
  readonly servers: readonly ServerId[]
  readonly options: CourseOptions
  readonly random: Random
  readonly clock: Clock
  /** A second timer, for commands that are forwarded in steps. */
  readonly pacer: Clock
  readonly storage: Storage
  readonly transport: Transport
  /** Sends a response to the address from which a client's request came. */
  readonly sendToClient: (client: string, bytes: Uint8Array) => void
  /** Receives the committed commands. */
  readonly logFile: LineSink
  /** Logs an event for the operator, such as a change of role. */
  readonly say: (text: string) => void
  readonly warn: Warn
  /** Called when the server has stopped for good. */
  readonly fatal: (error: Error) => void
}

export class CourseServer {
  readonly id: ServerId
  readonly servers: readonly ServerId[]
  readonly counters: CourseCounters = new CourseCounters()
  readonly #parts: CourseServerParts
  readonly #commands: CommandLog
  readonly #replica: Replica
  readonly #router: CommandRouter
  readonly #clients: ClientDesk
  #observer: Observer | null = null
  #lastId: ProposalId = 0
  /** The last leader that this server heard of, and its term. */
  #lastLeader: { readonly id: ServerId; readonly term: Term } | null = null
  /**
   * The servers that were heard since this one last became a candidate; null if it is not a
   * candidate.
   */
  #heardAsCandidate: Set<ServerId> | null = null
  /** The last message about a failed election. It is logged again only if it changes. */
  #lastTooFew = ''

  constructor(parts: CourseServerParts) {
    const { id, servers, options, random, clock, storage, transport, pacer, warn } = parts
    const { datagramBytesMax } = options
    this.id = id
    this.servers = servers
    this.#parts = parts
    this.#commands = new CommandLog(parts.logFile)
    this.#replica = new Replica({
      id,
      configuration: configuration(servers),
      machine: this.#commands,
      clock,
      storage,
      transport: { send: (to, bytes) => this.#send(to, bytes) },
      random,
      raft: raftOptionsFor(id, servers, options),
      service: deskOptions(datagramBytesMax),
      // Other implementations cannot compare their states with ours.
      digestEveryEntries: null,
      // The name of a course server is its address.
      addressOf: (server) => server,
      events: {
        applied: (entry) => {
          this.#clients.applied(entry)
          this.#router.flush()
          this.#observer?.scheduleReport()
        },
        answered: (answer) => {
          if ('proposalId' in answer) this.#router.answered(answer)
        },
        noticed: (notice) => this.#notice(notice),
        stopped: (error) => parts.fatal(error),
      },
    })
    this.#clients = new ClientDesk({
      replica: this.#replica,
      status: () => JSON.stringify(this.status()),
      send: parts.sendToClient,
      datagramBytesMax,
      counters: this.counters,
    })
    this.#router = new CommandRouter({
      id,
      leaderId: () => this.#leaderForCommands(),
      nextId: () => this.#nextId(),
      propose: (proposalId, command) => this.#replica.driver.propose(proposalId, command),
      send: (to, { command, hops }) => transport.send(to, encodeCommand(command, hops)),
      commandBytesMax: commandNameBytesMax(datagramBytesMax, servers),
      pacer,
      counters: this.counters,
      warn,
    })
  }

  start(): void {
    this.#replica.start()
  }

  /** The core's state. Read only. */
  get state(): RaftState {
    return this.#replica.state
  }

  /** Whether the server is in the Failed state of the course project. */
  get isFailed(): boolean {
    return this.#replica.isSuspended
  }

  /** The leader, if known. In the Failed state, the last leader that this server heard of. */
  get leaderId(): ServerId | null {
    if (this.isFailed) return this.#lastLeader?.id ?? null
    return leaderIdOf(this.state)
  }

  /** Number of commands that wait until the leader is known. */
  get waitingCommands(): number {
    return this.#router.waiting
  }

  /** Whether the entry is a request that was repeated, or whose session had expired. */
  hasSkipped({ kind, command, index }: Entry): boolean {
    if (kind !== 'session' || index > this.#replica.lastApplied) return false
    return decodeSessionCommand(command)?.kind === 'request' && !this.#commands.hasCommandAt(index)
  }

  /** Returns the server's status, which fits into a datagram without the recent events. */
  status(): ServerStatus {
    return { ...this.#replica.status(), leaderAddress: this.leaderId, recent: [] }
  }

  /**
   * Passes what the server does to `report` from now on: see {@link Observer}. Null ends that.
   */
  observe(report: ((observation: Observation) => boolean) | null): void {
    const { clock } = this.#parts
    const state = (): RaftState => this.state
    const isSuspended = (): boolean => this.isFailed
    this.#observer = report === null ? null : new Observer({ clock, state, isSuspended, report })
    this.#observer?.scheduleReport()
  }

  /**
   * Handles a datagram. `from` is the server that sent it. If its address does not belong to a
   * server, `from` is null and `client` is the address.
   */
  receive(bytes: Uint8Array, from: ServerId | null, client: string | null = null): void {
    const { counters } = this
    if (this.#replica.isStopped) return
    if (from === this.id) {
      counters.datagramsFromSelf += 1
      return
    }
    const decoded = decodeEnvelope(bytes, from, this.id)
    switch (decoded.kind) {
      case 'message':
        this.#receiveMessage(decoded.message)
        break
      case 'command':
        if (from === null) counters.commandsFromClients += 1
        else counters.commandsFromServers += 1
        this.#router.route({ command: decoded.command, hops: decoded.hops }, from)
        break
      case 'clientMessage':
        if (this.isFailed) counters.clientMessagesWhileFailed += 1
        else this.#clients.receive(decoded.message, from === null ? client : null)
        break
      case 'invalid':
        counters.invalid[decoded.reason] += 1
        break
      default:
        unreachable(decoded)
    }
  }

  /** Enters the Failed state. Returns false if the server was already in it. */
  suspend(): boolean {
    if (this.isFailed) return false
    this.#replica.suspend()
    this.#clients.forget()
    this.#router.recall()
    this.#observer?.scheduleReport()
    return true
  }

  /** Leaves the Failed state as a follower. Returns false if the server was not in it. */
  resume(): boolean {
    if (!this.isFailed) return false
    this.#replica.resume()
    this.#observer?.scheduleReport()
    return true
  }

  /** Stops the server for good. The caller then closes the storage. */
  close(): void {
    this.#clients.forget()
    this.#replica.close()
    this.#router.close()
  }

  #send(to: ServerId, bytes: Uint8Array): void {
    if (this.#observer !== null) {
      const decoded = decodeDatagram(bytes, this.id, to)
      if (decoded.kind === 'message') this.#observer.sent(decoded.message)
    }
    this.#parts.transport.send(to, bytes)
  }

  /** Returns a negative number, because those of the replica's own proposals are positive. */
  #nextId(): ProposalId {
    this.#lastId -= 1
    return this.#lastId
  }

  #receiveMessage(message: Message): void {
    if (!hasPlausibleTerm(message, this.#parts.clock.now())) {
      this.counters.termLeaps += 1
      this.#parts.warn(
        'termLeap',
        `ignored a message of ${message.from} with the impossible term ${message.term}`,
      )
    } else if (this.isFailed) {
      this.counters.messagesWhileFailed += 1
      if (message.kind === 'appendEntriesRequest') this.#overhear(message)
    } else {
      this.counters.messagesHandled += 1
      this.#heardAsCandidate?.add(message.from)
      this.#replica.receiveMessage(message)
      // The leader is running, so waiting commands may now be forwarded.
      if (message.kind === 'appendEntriesRequest') this.#router.flush()
    }
    this.#observer?.received(message)
  }

  /**
   * Records the sender of an AppendEntries as the leader while in the Failed state. The server then
   * ignores the message, but can forward commands to this leader.
   */
  #overhear(request: AppendEntriesRequest): void {
    const lastTerm = Math.max(this.state.currentTerm, this.#lastLeader?.term ?? 0)
    if (request.term < lastTerm) return
    this.#lastLeader = { id: request.from, term: request.term }
    this.#router.flush()
  }

  /** Returns the server to which commands are sent. This server is returned only while it leads. */
  #leaderForCommands(): ServerId | null {
    const lastLeader = this.#lastLeader
    const isBehind = lastLeader !== null && lastLeader.term > this.state.currentTerm
    if (!this.isFailed && !isBehind) return leaderIdOf(this.state)
    return lastLeader === null || lastLeader.id === this.id ? null : lastLeader.id
  }

  #notice(notice: Notice): void {
    const { say, warn } = this.#parts
    const text = describeNotice(notice)
    switch (notice.kind) {
      case 'roleChanged':
        if (notice.leaderId !== null) this.#lastLeader = { id: notice.leaderId, term: notice.term }
        this.#roleChanged(notice)
        this.#router.flush()
        break
      case 'voteRefused':
        break // Normal in a contested election, and the candidacies are already reported.
      case 'contradiction':
        this.counters.contradictions += 1
        warn('contradiction', text)
        break
      case 'machineStalled':
      case 'committedEntriesLost':
        break // The course's servers turn on neither of these checks.
      case 'forgetfulPeer':
        warn('forgetfulPeer', text)
        break
      case 'diskSpace':
      case 'configurationAdopted':
      case 'configurationCommitted':
      case 'learnerCaughtUp':
      case 'removed':
      case 'added':
        // Clusters of the course project never change. Only a Kontiki leader can send such a
        // change, on purpose.
        say(text)
        this.#router.flush()
        break
      default:
        unreachable(notice)
    }
  }

  #roleChanged(change: Notice & { readonly kind: 'roleChanged' }): void {
    const { say, warn } = this.#parts
    const heard = this.#heardAsCandidate
    this.#heardAsCandidate = change.role === 'candidate' ? new Set() : null
    if (change.role !== 'candidate') {
      this.#lastTooFew = ''
      say(roleLine(change))
      return
    }
    const { length } = this.servers
    const needed = majorityOf(length)
    if (heard === null || heard.size + 1 >= needed) {
      warn('candidacy', roleLine(change))
      return
    }
    const text = tooFewLine(heard.size + 1, length, needed)
    if (text !== this.#lastTooFew) say(text)
    this.#lastTooFew = text
  }
}

/*
 * Options of a course server, and the core's options that follow from them. The core's defaults
 * suit any network. These suit datagrams, and sockets with a receive buffer of the usual size.
 */

export interface CourseOptions {
  readonly electionTimeoutMinMs: number
  readonly electionTimeoutMaxMs: number
  readonly heartbeatIntervalMs: number
  /**
   * Maximum size of a datagram with entries. Only an entry from another implementation may exceed
   * it.
   */
  readonly datagramBytesMax: number
}

export const defaultCourseOptions: CourseOptions = {
  electionTimeoutMinMs: defaultOptions.electionTimeoutMinMs,
  electionTimeoutMaxMs: defaultOptions.electionTimeoutMaxMs,
  heartbeatIntervalMs: defaultOptions.heartbeatIntervalMs,
  datagramBytesMax: defaultDatagramBytesMax,
}

/**
 * Limits for the datagrams on their way to one peer, and for their bytes. They must fit into a
 * socket's receive buffer, which by default has 212,992 bytes on Linux. Each datagram uses about
 * twice its size there.
 */
const inflightMessagesMax = 32
const inflightBytesMax = 96 * 1024

/**
 * Limit for the uncommitted commands in a leader's log, in bytes. Further commands wait in the
 * buffer, which holds as many bytes again. Without a limit, a client that does not wait for answers
 * could fill the memory.
 */
const uncommittedBytesMax = 16 * 1024 * 1024

/** Returns the core's options. Throws the core's `OptionError` if the timings are invalid. */
export function raftOptionsFor(
  id: ServerId,
  servers: readonly ServerId[],
  options: CourseOptions,
): RaftOptions {
  const { datagramBytesMax, ...timings } = options
  return raftOptions({
    ...timings,
    appendEntriesBytesMax: Math.max(1, datagramBytesMax - appendEntriesOverheadMax(id)),
    inflightMessagesMax,
    inflightBytesMax,
    uncommittedBytesMax,
    commandBytesMax: commandNameBytesMax(datagramBytesMax, servers),
    sizeOfEntry,
  })
}

/*
 * Warnings for the operator, one line each. They are grouped by kind, because only a few of each
 * kind per second are useful. {@link filterWarnings} omits the others.
 */

export type WarningKind =
  | 'candidacy'
  | 'bufferFull'
  | 'commandTooLong'
  | 'hops'
  | 'contradiction'
  | 'forgetfulPeer'
  | 'termLeap'

export type Warn = (kind: WarningKind, text: string) => void

/**
 * Number of warnings of one kind per time window. The next one includes the number of omitted ones.
 */
const saidPerWindowMax = 3
const windowMs = 1000

/**
 * The window for candidacies. It is longer, because a server without a majority starts an election
 * several times per second for as long as that lasts.
 */
const candidacyWindowMs = 10_000

interface Window {
  since: Milliseconds
  said: number
  unsaid: number
}

/** Passes on only the first few warnings of each kind in each time window. */
export function filterWarnings(time: () => Milliseconds, say: (text: string) => void): Warn {
  const windows = new Map<WarningKind, Window>()
  return (kind, text) => {
    assert(!text.includes('\n'), 'a warning is one line')
    const now = time()
    const window = windows.get(kind) ?? { since: now, said: 0, unsaid: 0 }
    windows.set(kind, window)
    if (now - window.since >= (kind === 'candidacy' ? candidacyWindowMs : windowMs)) {
      window.since = now
      window.said = 0
    }
    if (window.said >= saidPerWindowMax) {
      window.unsaid += 1
      return
    }
    window.said += 1
    say(window.unsaid === 0 ? text : `${text} (and ${window.unsaid} similar warnings before)`)
    window.unsaid = 0
  }
}
