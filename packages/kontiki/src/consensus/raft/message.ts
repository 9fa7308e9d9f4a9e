/**
 * The messages between servers. The RPCs of the dissertation are sent as one-way messages, as in
 * raft.tla. `from` stands for candidateId and leaderId in Figure 3.1; the transport guarantees that
 * it is correct. A `requestId` of 0 marks an answer from another implementation, which does not
 * echo ids (see course-peer.ts).
 */
import type { Snapshot } from './snapshot.ts'
import type { Entry, LogIndex, RequestId, ServerId, Term } from './types.ts'

/** RequestVote, sent by candidates to gather votes (Figure 3.1, §3.4). */
export interface RequestVoteRequest {
  readonly kind: 'requestVoteRequest'
  /** The candidateId of Figure 3.1. */
  readonly from: ServerId
  readonly to: ServerId
  /** The candidate's term. */
  readonly term: Term
  readonly lastLogIndex: LogIndex
  readonly lastLogTerm: Term
  /** Kontiki servers echo this id in the response. 0 if the sender is another implementation. */
  readonly requestId: RequestId
  /** The leader requested this election (§3.10), so voters do not refuse it as disruptive. */
  readonly isTransfer: boolean
}

/** The answer to a RequestVote. */
export interface RequestVoteResponse {
  readonly kind: 'requestVoteResponse'
  readonly from: ServerId
  readonly to: ServerId
  /** The voter's currentTerm, for the candidate to update itself. */
  readonly term: Term
  readonly voteGranted: boolean
  /** The request's id; 0 from an implementation that does not echo it. */
  readonly requestId: RequestId
}

/** AppendEntries, sent by the leader to replicate entries and as a heartbeat (Figure 3.1). */
export interface AppendEntriesRequest {
  readonly kind: 'appendEntriesRequest'
  /** The leaderId of Figure 3.1. */
  readonly from: ServerId
  readonly to: ServerId
  /** The leader's term. */
  readonly term: Term
  readonly prevLogIndex: LogIndex
  readonly prevLogTerm: Term
  /** Contiguous from prevLogIndex + 1, terms not decreasing and none above `term`. */
  readonly entries: readonly Entry[]
  /** The leader's commitIndex. */
  readonly leaderCommit: LogIndex
  /** Kontiki servers echo this id in the response. 0 if the sender is another implementation. */
  readonly requestId: RequestId
  /** True if the request only announces `leaderCommit`. It is answered only if it fails. */
  readonly isAnnouncement?: boolean | undefined
  /**
   * Present in a commit offer (offers.ts): the follower may commit the entries through prevLogIndex
   * once it has saved them. Lists the log indexes of the proposals that the follower forwarded.
   */
  readonly offer?: readonly Receipt[] | undefined
}

/** The log index of a forwarded proposal, and the number (`ticket`) that the follower gave it. */
export interface Receipt {
  readonly ticket: number
  readonly index: LogIndex
}

/** The answer to an AppendEntries. */
export interface AppendEntriesResponse {
  readonly kind: 'appendEntriesResponse'
  readonly from: ServerId
  readonly to: ServerId
  /** The follower's currentTerm, for the leader to update itself. */
  readonly term: Term
  readonly success: boolean
  /** The request's id. Implementations that do not echo ids send 0 here and in the fields below. */
  readonly requestId: RequestId
  /**
   * On success: prevLogIndex + entries.length of the request, which is what it has verified
   * (mmatchIndex in raft.tla). It is never the follower's last index, since later entries may come
   * from an earlier leader.
   */
  readonly matchIndex: LogIndex
  /**
   * On failure: where the leader should continue. This is the follower's last entry at or before
   * prevLogIndex whose term is not later than prevLogTerm, so that one conflicting term is skipped
   * at a time (§3.5). Both fields are 0 if there is no such entry.
   *
   * If hintIndex is 0 and hintTerm is not, the request had the stale term hintTerm. Its sender may
   * be leader again in a later term, and must then ignore the answer.
   */
  readonly hintIndex: LogIndex
  readonly hintTerm: Term
  /** The follower's disk is full. It stores few entries, or none, until it reports otherwise. */
  readonly diskIsFull: boolean
  /** Follower health, in heartbeat answers with `tolerateSlowDisks`. */
  readonly condition?: FollowerCondition
  /** The last entry on the follower's disk: see offers.ts. Sent only with `condition`. */
  readonly durableIndex?: LogIndex
}

/** A follower's health, by which a leader chooses its successor: see impairment.ts. */
export interface FollowerCondition {
  readonly lastApplied: LogIndex
  readonly isImpaired: boolean
}

/**
 * InstallSnapshot, sent by the leader: one chunk of a snapshot, for a follower that needs entries
 * which the leader no longer has (§5.1, Figure 5.3).
 */
export interface InstallSnapshotRequest {
  readonly kind: 'installSnapshotRequest'
  /** The leaderId of Figure 5.3. */
  readonly from: ServerId
  readonly to: ServerId
  /** The leader's term. */
  readonly term: Term
  /**
   * Identifies the snapshot, so that chunks of different snapshots are never mixed. Contains the
   * lastIndex, lastTerm and lastConfig of Figure 5.3. There is no `done` field: the last chunk is
   * the one that ends at the snapshot's size.
   */
  readonly snapshot: Snapshot
  /** The position of the chunk in the content. */
  readonly offset: number
  readonly data: Uint8Array
  /** CRC-32 of the content from its beginning to the end of the chunk. */
  readonly checksum: number
  readonly requestId: RequestId
}

/** The answer to an InstallSnapshot. */
export interface InstallSnapshotResponse {
  readonly kind: 'installSnapshotResponse'
  readonly from: ServerId
  readonly to: ServerId
  /** The follower's currentTerm, for the leader to update itself. */
  readonly term: Term
  readonly requestId: RequestId
  /** How much of the snapshot the follower has stored. The leader continues from there. */
  readonly bytesStored: number
  /** The snapshot's lastIndex, once the follower has durably installed it; 0 before. */
  readonly matchIndex: LogIndex
}

/** Every message that one server can send to another. */
export type Message =
  | RequestVoteRequest
  | RequestVoteResponse
  | AppendEntriesRequest
  | AppendEntriesResponse
  | PreVoteRequest
  | PreVoteResponse
  | ReadIndexRequest
  | ReadIndexResponse
  | TimeoutNowRequest
  | InstallSnapshotRequest
  | InstallSnapshotResponse

/** Whether the message answers a request of its receiver. */
export function isAnswer({ kind }: Message): boolean {
  return (
    kind === 'requestVoteResponse' ||
    kind === 'appendEntriesResponse' ||
    kind === 'installSnapshotResponse' ||
    kind === 'preVoteResponse' ||
    kind === 'readIndexResponse'
  )
}

/** The fields of a request that are needed to build its response. */
interface RequestHeader {
  readonly from: ServerId
  readonly to: ServerId
  readonly requestId: RequestId
}

/**
 * Creates a RequestVote. Each kind of message has one such function, and therefore one shape: V8
 * only optimises up to four shapes at one place in the code.
 */
export function requestVoteRequest(
  from: ServerId,
  to: ServerId,
  term: Term,
  lastLogIndex: LogIndex,
  lastLogTerm: Term,
  requestId: RequestId,
  isTransfer = false,
): RequestVoteRequest {
  return {
    kind: 'requestVoteRequest',
    from,
    to,
    term,
    lastLogIndex,
    lastLogTerm,
    requestId,
    isTransfer,
  }
}

/** Answers `request`. The answer goes to its sender and echoes its id. */
export function requestVoteResponse(
  request: RequestHeader,
  term: Term,
  voteGranted: boolean,
): RequestVoteResponse {
  const { from: to, to: from, requestId } = request
  return { kind: 'requestVoteResponse', from, to, term, voteGranted, requestId }
}

export function appendEntriesRequest(
  from: ServerId,
  to: ServerId,
  term: Term,
  prevLogIndex: LogIndex,
  prevLogTerm: Term,
  entries: readonly Entry[],
  leaderCommit: LogIndex,
  requestId: RequestId,
  isAnnouncement = false,
  offer?: readonly Receipt[],
): AppendEntriesRequest {
  return {
    kind: 'appendEntriesRequest',
    from,
    to,
    term,
    prevLogIndex,
    prevLogTerm,
    entries,
    leaderCommit,
    requestId,
    isAnnouncement: isAnnouncement || undefined,
    offer,
  }
}

/** Accepts `request`: the follower's log agrees with the leader's through `matchIndex`. */
export function appendEntriesAccepted(
  request: RequestHeader,
  term: Term,
  matchIndex: LogIndex,
  diskIsFull = false,
): AppendEntriesResponse {
  return appendEntriesResponse(request, term, true, matchIndex, 0, 0, diskIsFull)
}

/** Refuses `request`, with the entry at which the leader should continue. */
export function appendEntriesRefused(
  request: RequestHeader,
  term: Term,
  hintIndex: LogIndex,
  hintTerm: Term,
  diskIsFull = false,
): AppendEntriesResponse {
  return appendEntriesResponse(request, term, false, 0, hintIndex, hintTerm, diskIsFull)
}

/** Refuses `request` because its term is over. The answer contains the current term. */
export function appendEntriesObsolete(
  request: RequestHeader & { readonly term: Term },
  term: Term,
): AppendEntriesResponse {
  return appendEntriesResponse(request, term, false, 0, 0, request.term, false)
}

function appendEntriesResponse(
  request: RequestHeader,
  term: Term,
  success: boolean,
  matchIndex: LogIndex,
  hintIndex: LogIndex,
  hintTerm: Term,
  diskIsFull: boolean,
): AppendEntriesResponse {
  const { from: to, to: from, requestId } = request
  return {
    kind: 'appendEntriesResponse',
    from,
    to,
    term,
    success,
    requestId,
    matchIndex,
    hintIndex,
    hintTerm,
    diskIsFull,
  }
}

export function installSnapshotRequest(
  from: ServerId,
  to: ServerId,
  term: Term,
  snapshot: Snapshot,
  offset: number,
  data: Uint8Array,
  checksum: number,
  requestId: RequestId,
): InstallSnapshotRequest {
  const kind = 'installSnapshotRequest'
  return { kind, from, to, term, snapshot, offset, data, checksum, requestId }
}

/** Answers `request` with the bytes stored so far, and with `matchIndex` once it is installed. */
export function installSnapshotResponse(
  request: RequestHeader,
  term: Term,
  bytesStored: number,
  matchIndex: LogIndex,
): InstallSnapshotResponse {
  const { from: to, to: from, requestId } = request
  const kind = 'installSnapshotResponse'
  return { kind, from, to, term, requestId, bytesStored, matchIndex }
}

/*
 * PreVote (§9.6): asks whether a server would vote for the sender, before the sender begins a new
 * term. The answer is not binding. These are separate messages, so that their answers are never
 * counted as votes.
 */

/** PreVote, sent by a server that has not heard a leader in time. */
export interface PreVoteRequest {
  readonly kind: 'preVoteRequest'
  readonly from: ServerId
  readonly to: ServerId
  /** The term in which the sender would be a candidate. It has not begun, and is not adopted. */
  readonly term: Term
  readonly lastLogIndex: LogIndex
  readonly lastLogTerm: Term
  /** Identifies the sender's round of pre-votes. All requests of a round have the same id. */
  readonly requestId: RequestId
}

/** The answer to a PreVote. */
export interface PreVoteResponse {
  readonly kind: 'preVoteResponse'
  readonly from: ServerId
  readonly to: ServerId
  /** The voter's currentTerm. If it is later than the sender's, the sender adopts it. */
  readonly term: Term
  readonly voteGranted: boolean
  readonly requestId: RequestId
}

export function preVoteRequest(
  from: ServerId,
  to: ServerId,
  term: Term,
  lastLogIndex: LogIndex,
  lastLogTerm: Term,
  requestId: RequestId,
): PreVoteRequest {
  return { kind: 'preVoteRequest', from, to, term, lastLogIndex, lastLogTerm, requestId }
}

/** Answers `request`. The answer goes to its sender and echoes its id. */
export function preVoteResponse(
  request: Pick<PreVoteRequest, 'from' | 'to' | 'requestId'>,
  term: Term,
  voteGranted: boolean,
): PreVoteResponse {
  const { from: to, to: from, requestId } = request
  return { kind: 'preVoteResponse', from, to, term, voteGranted, requestId }
}

/*
 * ReadIndex (§6.4): a follower asks its leader for an index, so that it can answer reads from its
 * own state machine.
 */

/** ReadIndex, sent by a follower to its leader for all reads that are waiting. */
export interface ReadIndexRequest {
  readonly kind: 'readIndexRequest'
  readonly from: ServerId
  readonly to: ServerId
  /** The follower's currentTerm. */
  readonly term: Term
  /** The request is repeated with the same id until it is answered. Later reads use another id. */
  readonly requestId: RequestId
}

/** The answer to a ReadIndexRequest. */
export interface ReadIndexResponse {
  readonly kind: 'readIndexResponse'
  readonly from: ServerId
  readonly to: ServerId
  readonly term: Term
  readonly requestId: RequestId
  /** False if the receiver does not lead, or if too many reads are waiting there. */
  readonly success: boolean
  /** The read index: the leader's commitIndex, after it has confirmed its leadership. */
  readonly index: LogIndex
}

export function readIndexRequest(
  from: ServerId,
  to: ServerId,
  term: Term,
  requestId: RequestId,
): ReadIndexRequest {
  return { kind: 'readIndexRequest', from, to, term, requestId }
}

/** Answers a ReadIndex that `to` has sent to `from`. `index` is null if it is refused. */
export function readIndexResponse(
  from: ServerId,
  to: ServerId,
  term: Term,
  requestId: RequestId,
  index: LogIndex | null,
): ReadIndexResponse {
  const success = index !== null
  return { kind: 'readIndexResponse', from, to, term, requestId, success, index: index ?? 0 }
}

/** TimeoutNow (§3.10): the leader asks its successor to start an election. It has no response. */
export interface TimeoutNowRequest {
  readonly kind: 'timeoutNowRequest'
  readonly from: ServerId
  readonly to: ServerId
  /** The leader's term. */
  readonly term: Term
}

export function timeoutNowRequest(from: ServerId, to: ServerId, term: Term): TimeoutNowRequest {
  return { kind: 'timeoutNowRequest', from, to, term }
}
