/**
 * The messages between servers: the three requests (A5) and their answers. Every request contains
 * the sender's term, and whether the sender is a candidate or a leader (A3). Passive servers send
 * no requests.
 *
 * The text describes calls that return a result. On an unreliable network a call is two messages.
 * Each answer repeats the request's senderTerm, so that it is never counted in another term.
 */
import { unreachable } from 'kontiki/internal/base/assert.js'
import { utf8Decode } from 'kontiki/internal/base/bytes.js'
import type { Entry, LogIndex, ServerId, Term } from 'kontiki/internal/consensus/raft/index.js'
import type { Notice } from './alpo.ts'
import { type AlpoState, adoptTerm, passivate } from './state.ts'

/** The fields of every message. */
interface Envelope {
  readonly from: ServerId
  readonly to: ServerId
  /** The term of the server that sent the request. Its answer has the same. */
  readonly senderTerm: Term
}

/** The last entry in the sender's log; 0 and 0 if the log is empty. */
interface LastEntry {
  readonly lastLogId: LogIndex
  readonly lastTerm: Term
}

/** "Add entry to the local log, assuming that it properly follows the last one there." */
export interface AppendEntry extends Envelope {
  readonly kind: 'appendEntry'
  readonly senderIs: 'leader'
  readonly entry: Entry
  /** Of the leader's entry before this one; 0 where there is none. */
  readonly prevTerm: Term
}

/** Shows that the leader is alive. The text's currentTerm argument is the senderTerm. */
export interface Heartbeat extends Envelope, LastEntry {
  readonly kind: 'heartbeat'
  readonly senderIs: 'leader'
}

/** Asks for a vote in a term. The text's term argument is the senderTerm. */
export interface RequestVote extends Envelope, LastEntry {
  readonly kind: 'requestVote'
  readonly senderIs: 'candidate'
}

export type Request = AppendEntry | Heartbeat | RequestVote

/** Refuses any request, because the sender's term is out of date (A3). */
interface Rejection extends Envelope {
  readonly kind: 'rejection'
  readonly currentTerm: Term
}

export interface AppendEntryAnswer extends Envelope, LastEntry {
  readonly kind: 'appendEntryAnswer'
  /** The id of the entry in the request. */
  readonly id: LogIndex
  /** Whether the entry is in the log and durable, and so are all entries before it (A7). */
  readonly accepted: boolean
}

/** The last entry shows the leader what to replay. */
export interface HeartbeatAnswer extends Envelope, LastEntry {
  readonly kind: 'heartbeatAnswer'
}

export interface RequestVoteAnswer extends Envelope {
  readonly kind: 'requestVoteAnswer'
  readonly granted: boolean
}

export type Answer = Rejection | AppendEntryAnswer | HeartbeatAnswer | RequestVoteAnswer

export type Message = Request | Answer

/** A message without its envelope. */
type Content<M> = M extends Message ? Omit<M, keyof Envelope> : never

export function isRequest(message: Message): message is Request {
  return 'senderIs' in message
}

export function sendRequest(alpo: AlpoState, to: ServerId, content: Content<Request>): void {
  const { serverId: from, currentTerm: senderTerm, outbox } = alpo
  outbox.send.push({ from, to, senderTerm, ...content })
}

export function sendAnswer(alpo: AlpoState, request: Request, content: Content<Answer>): void {
  const { from: to, to: from, senderTerm } = request
  alpo.outbox.send.push({ from, to, senderTerm, ...content })
}

export function lastEntryOf({ log }: AlpoState): LastEntry {
  return { lastLogId: log.lastIndex, lastTerm: log.lastTerm }
}

/* Descriptions of messages and notices in one line of text each, for scenarios and traces. */

/** Returns, for example, `requestVote term=2 last=3@1`. */
export function describeMessage(message: Message): string {
  const head = `${message.kind} term=${message.senderTerm}`
  switch (message.kind) {
    case 'appendEntry':
      return `${head} ${describeEntry(message.entry)} prevTerm=${message.prevTerm}`
    case 'heartbeat':
    case 'requestVote':
    case 'heartbeatAnswer':
      return `${head} last=${message.lastLogId}@${message.lastTerm}`
    case 'rejection':
      return `rejection of term=${message.senderTerm}: currentTerm=${message.currentTerm}`
    case 'appendEntryAnswer':
      return message.accepted
        ? `${head} accepted ${message.id}`
        : `${head} refused: last=${message.lastLogId}@${message.lastTerm}`
    case 'requestVoteAnswer':
      return `${head} ${message.granted ? 'granted' : 'refused'}`
    default:
      return unreachable(message)
  }
}

/** Returns `2@1 "x"`, or only `2@1` if the command is that text itself. */
export function describeEntry({ index, term, command }: Entry): string {
  const place = `${index}@${term}`
  const text = utf8Decode(command)
  return text === place ? place : `${place} "${text ?? `${command.length} bytes`}"`
}

export function describeNotice(notice: Notice): string {
  switch (notice.kind) {
    case 'roleChanged':
      return `became ${notice.role} in term ${notice.term}: ${notice.why}`
    case 'secondLeader':
      return `is leader of term ${notice.term}, and so is ${notice.from}`
    default:
      return unreachable(notice)
  }
}

/*
 * The senderTerm rules (A3). They are applied first, to every request and every rejection. They
 * spread the latest term, and detect servers that are out of date.
 */

/** Applies the rules to a request. Returns false if the request was rejected. */
export function checkSenderTerm(alpo: AlpoState, request: Request): boolean {
  const { currentTerm } = alpo
  if (request.senderTerm < currentTerm) {
    sendAnswer(alpo, request, { kind: 'rejection', currentTerm })
    return false
  }
  followTerm(alpo, request.senderTerm, request.from)
  return true
}

/**
 * Applies the rules to a rejection. "When the sender receives the rejection it updates its
 * currentTerm to match the one in the response, then passivates." A late rejection, whose term is
 * no longer new, is ignored.
 */
export function handleRejection(alpo: AlpoState, { currentTerm, from }: Rejection): void {
  followTerm(alpo, currentTerm, from)
}

function followTerm(alpo: AlpoState, term: Term, from: ServerId): void {
  if (term <= alpo.currentTerm) return
  adoptTerm(alpo, term)
  passivate(alpo, `${from} is in term ${term}`)
}
