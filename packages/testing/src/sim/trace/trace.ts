/**
 * The events of a run in order. The last few thousand are kept as objects, without formatting them.
 * An optional sink receives every event. The fingerprint is a hash over all events: runs with equal
 * fingerprints had the same events.
 */
import { unreachable } from 'kontiki/internal/base/assert.js'
import type { SaveBatch } from 'kontiki/internal/consensus/ports/index.js'
import {
  type Answer,
  describeEntry,
  describeNotice,
  type Entry,
  type Message,
  type Milliseconds,
  type Notice,
  type ServerId,
} from 'kontiki/internal/consensus/raft/index.js'

const traceKinds = [
  'send',
  'arrive',
  'notice',
  'boot',
  'end',
  'fault',
  'propose',
  'answer',
  'apply',
  'save',
  'saved',
  'client',
] as const

/** The kind of an event. It determines the types of `what` and `detail`. */
type TraceKind = (typeof traceKinds)[number]

export interface TraceEvent {
  readonly time: Milliseconds
  readonly kind: TraceKind
  /** Index of the server; -1 for events that concern all of them. */
  readonly server: number
  readonly what: unknown
  readonly detail: unknown
}

const keptEventsMax = 8192

export class Trace {
  readonly #now: () => Milliseconds
  readonly #sink: ((event: TraceEvent) => void) | null
  /** A ring buffer of the last events. */
  readonly #recentEvents: TraceEvent[] = []
  readonly #floatBits = new DataView(new ArrayBuffer(8))
  #eventCount = 0
  #hash = 0

  constructor(now: () => Milliseconds, sink: ((event: TraceEvent) => void) | null) {
    this.#now = now
    this.#sink = sink
  }

  get fingerprint(): string {
    return `${this.#eventCount}-${(this.#hash >>> 0).toString(16).padStart(8, '0')}`
  }

  add(kind: TraceKind, server: number, what: unknown, detail: unknown = null): void {
    const time = this.#now()
    const event = { time, kind, server, what, detail }
    this.#recentEvents[this.#eventCount % keptEventsMax] = event
    this.#eventCount += 1
    this.#floatBits.setFloat64(0, time)
    this.#mixIntoHash(this.#floatBits.getInt32(0))
    this.#mixIntoHash(this.#floatBits.getInt32(4))
    this.#mixIntoHash(traceKinds.indexOf(kind) * 64 + server)
    if (kind === 'send' || kind === 'arrive') this.#mixIntoHash((what as Message).term)
    this.#sink?.(event)
  }

  /** Returns up to `count` of the last events, oldest first. */
  last(count: number): TraceEvent[] {
    const oldest = this.#eventCount % keptEventsMax
    return [...this.#recentEvents.slice(oldest), ...this.#recentEvents.slice(0, oldest)].slice(
      -count,
    )
  }

  #mixIntoHash(value: number): void {
    const mixed = Math.imul(this.#hash ^ value, 0x9e3779b1)
    this.#hash = mixed ^ (mixed >>> 15)
  }
}

// The trace as text. Each line is one event, in the column of its server. `→s2` means sent to s2,
// `←s2` received from s2, and `7@3` is the entry at index 7 of term 3.

const timeWidth = 11
const columnWidth = 16

/** Formats the heading of the columns. */
export function traceHeading(servers: readonly ServerId[]): string {
  const columns = servers.map((server) => server.padEnd(columnWidth)).join('')
  return `${'ms'.padStart(timeWidth)}  ${columns}`.trimEnd()
}

export function traceLine(event: TraceEvent): string {
  const time = event.time.toFixed(3).padStart(timeWidth)
  if (event.server === -1) return `${time}  ** ${traceText(event)}`
  return `${time}  ${' '.repeat(event.server * columnWidth)}${traceText(event)}`
}

/** Describes an event without its time and server. */
function traceText({ kind, what, detail }: TraceEvent): string {
  switch (kind) {
    case 'send': {
      const message = what as Message
      const fate = detail === 'sent' ? '' : ` [${String(detail)}]`
      return `→${message.to} ${messageText(message)}${fate}`
    }
    case 'arrive': {
      const message = what as Message
      return `←${message.from} ${messageText(message)}${detail === null ? '' : ` [${detail}]`}`
    }
    case 'notice':
      return describeNotice(what as Notice)
    case 'propose':
      return `proposal ${String(what)}${detail === null ? '' : `: ${String(detail)}`}`
    case 'answer':
      return answerText(what as Answer)
    case 'apply':
      return `applies ${shortEntry(what as Entry)}`
    case 'save':
      return `saves ${batchesText(what as readonly SaveBatch[])}`
    case 'saved':
      return `has saved ${batchesText(what as readonly SaveBatch[])}`
    case 'client':
      return `${String(detail)} ${String(what)}`
    case 'boot':
    case 'end':
    case 'fault':
      return String(what)
    default:
      return unreachable(kind)
  }
}

/** Describes a message in a few characters. */
function messageText(message: Message): string {
  const { kind, term } = message
  const vote = kind.startsWith('preVote') ? 'pre-vote' : 'vote'
  const transfer = kind === 'requestVoteRequest' && message.isTransfer ? ' transfer' : ''
  switch (message.kind) {
    case 'requestVoteRequest':
    case 'preVoteRequest':
      return `${vote}? t${term} last ${message.lastLogIndex}@${message.lastLogTerm}${transfer}`
    case 'requestVoteResponse':
    case 'preVoteResponse':
      return `${vote} ${message.voteGranted ? 'yes' : 'no'} t${term}`
    case 'readIndexRequest':
      return `read index? t${term}`
    case 'readIndexResponse':
      return `read index ${message.success ? message.index : 'no'} t${term}`
    case 'timeoutNowRequest':
      return `timeout now t${term}`
    case 'appendEntriesRequest': {
      const { prevLogIndex, prevLogTerm, entries, leaderCommit } = message
      const range = rangeText(entries)
      return `append t${term} ${prevLogIndex}@${prevLogTerm}${range} commit ${leaderCommit}`
    }
    case 'appendEntriesResponse':
      // A response without a request id is from another implementation, and has no matchIndex.
      if (message.requestId === 0) return `append ${message.success ? 'ok' : 'no'} t${term}`
      if (message.success) return `append ok t${term} match ${message.matchIndex}`
      return `append no t${term} hint ${message.hintIndex}@${message.hintTerm}`
    case 'installSnapshotRequest': {
      const { snapshot, offset, data } = message
      const place = `${snapshot.lastIndex}@${snapshot.lastTerm}`
      return `install t${term} ${place} ${offset}+${data.length}/${snapshot.size}`
    }
    case 'installSnapshotResponse': {
      const { bytesStored, matchIndex } = message
      return `install t${term} has ${bytesStored}${matchIndex > 0 ? `, match ${matchIndex}` : ''}`
    }
    default:
      return unreachable(message)
  }
}

function answerText(answer: Answer): string {
  switch (answer.kind) {
    case 'accepted':
      return `proposal ${answer.proposalId} accepted at ${answer.index}@${answer.term}`
    case 'refused':
      return `proposal ${answer.proposalId} refused: ${answer.refusal}`
    case 'readGranted':
      return `read ${answer.readId} readable at ${answer.index}`
    case 'readRefused':
      return `read ${answer.readId} unreadable: ${answer.refusal}`
    case 'changeAccepted':
      return `change ${answer.changeId} begun at ${answer.index}@${answer.term}`
    case 'changeRefused':
      return `change ${answer.changeId} refused: ${answer.refusal}`
    case 'transferred':
      return `transfer ${answer.transferId}: ${answer.leaderId} leads term ${answer.term}`
    case 'transferRefused':
      return `transfer ${answer.transferId} refused: ${answer.refusal}`
    default:
      return unreachable(answer)
  }
}

function batchesText(batches: readonly SaveBatch[]): string {
  return batches.map(batchText).join('; ')
}

function batchText({ currentTerm, votedFor, truncateFrom, entries }: SaveBatch): string {
  const cut = truncateFrom === null ? '' : ` cut from ${truncateFrom}`
  return `t${currentTerm} vote ${votedFor ?? '-'}${cut} ${rangeText(entries)}`.trimEnd()
}

/** Formats a range of entries by its first and last, each as index@term: `+4@1..7@2`. */
function rangeText(entries: readonly Entry[]): string {
  const ends = entries.filter((_, i) => i === 0 || i === entries.length - 1)
  return ends.map(({ index, term }, i) => `${i === 0 ? '+' : '..'}${index}@${term}`).join('')
}

const entryWidthMax = 28

function shortEntry(entry: Entry): string {
  const text = describeEntry(entry)
  return text.length > entryWidthMax ? `${text.slice(0, entryWidthMax)}…` : text
}

// Idle events, which a report leaves out: heartbeats that equal the previous one on their link, the
// responses to them, and all but the first and the last of the entries applied together.

/** Returns the events without the idle ones. */
export function withoutIdleEvents(events: readonly TraceEvent[]): TraceEvent[] {
  const said = new Map<string, string>()
  return events.filter((event, i) => {
    if (event.kind === 'apply') {
      return !(isSameApply(event, events[i - 1]) && isSameApply(event, events[i + 1]))
    }
    if (event.kind !== 'send' && event.kind !== 'arrive') return true
    const message = event.what as Message
    if (!mayBeHeartbeat(message)) return true
    const link = `${event.kind} ${message.from} ${message.to}`
    const text = `${messageText(message)} ${event.detail}`
    const isIdle = said.get(link) === text
    said.set(link, text)
    return !isIdle
  })
}

function mayBeHeartbeat(message: Message): boolean {
  if (message.kind === 'appendEntriesRequest') return message.entries.length === 0
  return message.kind === 'appendEntriesResponse' && message.success
}

function isSameApply(event: TraceEvent, other: TraceEvent | undefined): boolean {
  return other?.kind === 'apply' && other.server === event.server && other.time === event.time
}
