/**
 * Describes what a server does as plain data, for a page that shows it: the messages that it sends
 * and receives, and the changes of its state. A server has an observer only while a page is open.
 */
import { utf8Decode } from '../../base/bytes.ts'
import type { Clock } from '../ports/index.ts'
import {
  describeEntry,
  describeMessage,
  type Entry,
  type LogIndex,
  leaderIdOf,
  type Message,
  type Milliseconds,
  type RaftState,
  type ServerId,
  serversOf,
  type Term,
} from '../raft/index.ts'
import { type ByteMachine, decodeSessionCommand } from '../state-machine/index.ts'
import type { ObservedAnswer } from '../wire/index.ts'

/** What a server did in one turn. All of it can be written as JSON. */
export interface Observation {
  /** The time of the server's clock when the turn began. */
  readonly at: Milliseconds
  /** True for the first observation, whose `changed` and `log` contain everything. */
  readonly isFirst: boolean
  readonly received: readonly ObservedMessage[]
  readonly sent: readonly ObservedMessage[]
  readonly changed: Partial<ObservedState>
  /** The new entries; null if there are none. */
  readonly log: ObservedLog | null
  /** What is left of the election timeout; null if the timer does not run. */
  readonly timeLeft: Milliseconds | null
}

export interface ObservedMessage {
  /** The message without its payload of entries or snapshot data. */
  readonly message: Message
  /** The whole message as text, truncated if it is long. */
  readonly text: string
  /** Whether the message carries entries or a part of a snapshot. */
  readonly isLoaded: boolean
}

/** The state of Figure 3.1, except for the log. */
interface ObservedState {
  /** The server's run state. `waiting`: it belongs to no cluster yet. */
  readonly status: 'running' | 'waiting' | 'paused' | 'stopped'
  readonly role: RaftState['role']['kind']
  readonly currentTerm: Term
  readonly votedFor: ServerId | null
  readonly leaderId: ServerId | null
  readonly commitIndex: LogIndex
  readonly lastApplied: LogIndex
  readonly durableIndex: LogIndex
  /** On a candidate: the servers that have voted for it. */
  readonly votes: readonly ServerId[]
  /** On a leader: the replication progress of each follower. */
  readonly peers: readonly {
    readonly id: ServerId
    readonly nextIndex: LogIndex
    readonly matchIndex: LogIndex
  }[]
  readonly electionTimeoutMaxMs: Milliseconds
}

/** The end of a log. It replaces all entries after `after`. */
interface ObservedLog {
  readonly after: LogIndex
  readonly entries: readonly ObservedEntry[]
}

interface ObservedEntry {
  readonly index: LogIndex
  readonly term: Term
  readonly kind: 'command' | 'noop' | 'configuration'
  readonly text: string
}

/** An observation contains at most this many entries: the last ones. */
export const observedEntriesMax = 60

const textLengthMax = 400

/** The description of a message contains at most this many entries. */
const entriesShownMax = 4

interface ObserverParts {
  readonly clock: Pick<Clock, 'now' | 'soon'>
  readonly state: () => RaftState
  readonly isSuspended: () => boolean
  readonly describeCommand?: ByteMachine['describeCommand']
  /**
   * Receives each observation. Returns false if it was dropped, so that the next one repeats what
   * has changed.
   */
  readonly report: (observation: Observation) => boolean
}

export class Observer {
  readonly #parts: ObserverParts
  #received: ObservedMessage[] = []
  #sent: ObservedMessage[] = []
  /** When the turn began; null if nothing has happened since the last report. */
  #turnStartedAt: Milliseconds | null = null
  /** The reported state, each value as JSON. */
  #reportedState: Readonly<Record<string, string>> = {}
  #reportedLogEnd = { epoch: -1, lastIndex: 0 }

  constructor(parts: ObserverParts) {
    this.#parts = parts
  }

  /** Called after a message was passed to the server. */
  received(message: Message): void {
    this.#received.push(observedMessage(message))
    this.scheduleReport()
  }

  sent(message: Message): void {
    this.#sent.push(observedMessage(message))
    this.scheduleReport()
  }

  /** Reports the changes at the end of the turn. */
  scheduleReport(): void {
    if (this.#turnStartedAt !== null) return
    const { clock } = this.#parts
    this.#turnStartedAt = clock.now()
    clock.soon(() => this.#report(this.#turnStartedAt ?? clock.now()))
  }

  #report(at: Milliseconds): void {
    const { report, isSuspended, clock } = this.#parts
    const state = this.#parts.state()
    const observed = observedState(state, isSuspended())
    const values = Object.entries(observed)
    const changed = values.filter(
      ([name, value]) => this.#reportedState[name] !== JSON.stringify(value),
    )
    const [received, sent, log] = [this.#received, this.#sent, this.#newEntries(state)]
    this.#turnStartedAt = null
    this.#received = []
    this.#sent = []
    if (received.length + sent.length + changed.length === 0 && log === null) return
    const hasTimer = observed.role !== 'leader' && observed.status === 'running'
    const isReported = report({
      at,
      isFirst: this.#reportedLogEnd.epoch === -1,
      received,
      sent,
      changed: Object.fromEntries(changed),
      log,
      timeLeft: hasTimer ? Math.max(0, state.electionDeadline - clock.now()) : null,
    })
    if (!isReported) return
    this.#reportedState = Object.fromEntries(
      values.map(([name, value]) => [name, JSON.stringify(value)]),
    )
    this.#reportedLogEnd = { epoch: state.log.epoch, lastIndex: state.log.lastIndex }
  }

  #newEntries({ log }: RaftState): ObservedLog | null {
    const { epoch, tailIndex, lastIndex } = log
    const isSame = epoch === this.#reportedLogEnd.epoch
    if (isSame && lastIndex === this.#reportedLogEnd.lastIndex) return null
    const known = isSame ? this.#reportedLogEnd.lastIndex : 0
    const after = Math.max(known, tailIndex - 1, lastIndex - observedEntriesMax)
    const entries = log.slice(after + 1, lastIndex + 1)
    return { after, entries: entries.map((one) => observedEntry(one, this.#parts.describeCommand)) }
  }
}

function observedState(state: RaftState, isSuspended: boolean): ObservedState {
  const { role, currentTerm, votedFor, commitIndex, lastApplied, log, options } = state
  const isMember = serversOf(state.configuration).length > 0
  const peers = role.kind === 'leader' ? [...role.peers.values()] : []
  return {
    status: isSuspended ? 'paused' : isMember ? 'running' : 'waiting',
    role: role.kind,
    currentTerm,
    votedFor,
    leaderId: leaderIdOf(state),
    commitIndex,
    lastApplied,
    durableIndex: Math.min(state.durableIndex, log.lastIndex),
    votes: 'votesGranted' in role ? [...role.votesGranted].sort() : [],
    peers: peers.map(({ id, nextIndex, matchIndex }) => ({ id, nextIndex, matchIndex })),
    electionTimeoutMaxMs: options.electionTimeoutMaxMs,
  }
}

export function observedEntry(
  entry: Entry,
  describe?: ByteMachine['describeCommand'],
): ObservedEntry {
  const { index, term, kind, command } = entry
  if (kind === 'noop') return { index, term, kind, text: '' }
  if (kind === 'configuration') {
    return { index, term, kind, text: describeEntry(entry).replace(/^\S+ /, '') }
  }
  const session = kind === 'session' ? decodeSessionCommand(command) : null
  // Entries that manage a session or activate features have no command, and are shown as no-ops.
  if (session !== null && session.kind !== 'request') return { index, term, kind: 'noop', text: '' }
  const bytes = session?.command ?? command
  const text = describe?.(bytes) ?? commandSummary(bytes)
  return { index, term, kind: 'command', text: text.slice(0, textLengthMax) }
}

/** Returns the command as text, or its size if it is binary. */
function commandSummary(command: Uint8Array): string {
  const text = command.some((byte) => byte < 9) ? null : utf8Decode(command)
  return text ?? `${command.length} bytes`
}

function observedMessage(message: Message): ObservedMessage {
  if (message.kind === 'appendEntriesRequest') {
    const { entries } = message
    const some = describeMessage({ ...message, entries: entries.slice(0, entriesShownMax) })
    const others =
      entries.length > entriesShownMax ? ` and ${entries.length - entriesShownMax} more` : ''
    const text = some.slice(0, textLengthMax) + others
    return { message: { ...message, entries: [] }, text, isLoaded: entries.length > 0 }
  }
  const text = describeMessage(message).slice(0, textLengthMax)
  switch (message.kind) {
    case 'installSnapshotRequest':
      return { message: { ...message, data: new Uint8Array(0) }, text, isLoaded: true }
    default:
      return { message, text, isLoaded: false }
  }
}

/* Observations for a page in another process, which polls several times a second. */

/** How long a server is observed after the last request. */
const observationTimeoutMs = 10_000

/** The maximum JSON length of all stored observations, which must fit into one response. */
const storedLengthMax = 256 * 1024

/**
 * The maximum JSON length of the observations between two polls. Further ones are dropped. The next
 * observation contains all state changes since, so that only messages are missing.
 */
const unreadLengthMax = 24 * 1024

export class Observations {
  readonly #parts: Omit<ObserverParts, 'report'>
  /** The current observer; null while no page polls this server. */
  observer: Observer | null = null
  #observations: string[] = []
  #storedLength = 0
  /** The JSON length of the observations that were stored since the last request. */
  #unreadLength = 0
  /** The number of the last observation. Numbering starts at the clock's time, to avoid reuse. */
  #lastNumber: number
  #lastPolledAt = 0

  constructor(parts: Omit<ObserverParts, 'report'>) {
    this.#parts = parts
    this.#lastNumber = Math.max(1, Math.floor(parts.clock.now()))
  }

  /**
   * Returns what has happened after the observation with this number, and observes the server from
   * now on. If something is missing in between, the next observation contains the whole state.
   */
  take(after: number): ObservedAnswer {
    const now = this.#parts.clock.now()
    this.#lastPolledAt = now
    this.#unreadLength = 0
    const last = this.#lastNumber
    const missing = last - after
    const isContinued = missing >= 0 && missing <= this.#observations.length
    if (this.observer === null || !isContinued) {
      this.observer = new Observer({ ...this.#parts, report: (one) => this.#store(one) })
      this.observer.scheduleReport()
    }
    const observations = isContinued
      ? this.#observations.slice(this.#observations.length - missing)
      : []
    return { kind: 'observed', now, last, observations }
  }

  #store(observation: Observation): boolean {
    if (this.#parts.clock.now() - this.#lastPolledAt > observationTimeoutMs) {
      this.observer = null
      this.#observations = []
      this.#storedLength = 0
      return false
    }
    if (this.#unreadLength > unreadLengthMax) return false
    const text = JSON.stringify(observation)
    this.#unreadLength += text.length
    this.#lastNumber += 1
    this.#observations.push(text)
    this.#storedLength += text.length
    while (this.#storedLength > storedLengthMax)
      this.#storedLength -= this.#observations.shift()?.length ?? 0
    return true
  }
}
