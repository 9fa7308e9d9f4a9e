/**
 * Linearizable reads without log entries (§6.4). The leader notes its commitIndex, then proves by a
 * round of heartbeats that it still leads. The state machine may answer once it has applied the log
 * up to that index. One round serves all waiting reads. Followers ask the leader for the index.
 */

import type { ReadRefusal } from './effects.ts'
import type { Read, ReadId } from './input.ts'
import { leaseDeadline } from './leadership.ts'
import {
  type ReadIndexRequest,
  type ReadIndexResponse,
  readIndexRequest,
  readIndexResponse,
} from './message.ts'
import { acceptsOffers, noOfferWasApplied, readIndexOf } from './offers.ts'
import { type Outbox, sendAfterSave, sendNow } from './outbox.ts'
import { isQuorumOfTwo, reachedByQuorum } from './quorum.ts'
import { announce, sendEmptyAppendEntries } from './replication.ts'
import { type Follower, hasCommittedInTerm, type Leader, leaderIdOf } from './role.ts'
import type { RaftState } from './state.ts'
import type { LogIndex, Milliseconds, RequestId, ServerId } from './types.ts'

/** The most heartbeat rounds in progress at once. A read waits for at most two round trips. */
const readRoundsMax = 2

/** Accepts or refuses a read. The leader serves it; a follower asks its leader for an index. */
export function handleRead(raft: RaftState, { readId, consistency, origin }: Read): void {
  const { role, outbox, options, now } = raft
  const leaderId = leaderIdOf(raft)
  let refusal: ReadRefusal = 'overloaded'
  if (role.kind === 'leader') {
    const reader = { from: null, id: readId }
    if (
      consistency === 'lease' &&
      hasCommittedInTerm(raft, role) &&
      now < leaseDeadline(raft, role)
    ) {
      if (acceptConfirmedRead(raft, role, reader)) return
    }
    if (origin?.term === raft.currentTerm && requestConfirmsLeadership(raft, role, origin.id)) {
      if (acceptConfirmedRead(raft, role, reader)) return
    }
    if (role.reads.count < options.readsMax) {
      role.reads.add(reader)
      return
    }
  } else if (role.kind === 'follower' && leaderId !== null) {
    if (role.reads.count < options.readsMax) {
      role.reads.add(readId, now + options.electionTimeoutMaxMs)
      return
    }
  } else {
    refusal = 'notLeader'
  }
  outbox.answers.push({ kind: 'readRefused', readId, refusal, leaderId })
}

/**
 * Begins a heartbeat round for the waiting reads, if another round is allowed. Called once per
 * batch before anything is sent, so that the batch's own messages count for the round.
 */
export function beginReadRound(raft: RaftState): ReadRound | null {
  const { role } = raft
  if (role.kind !== 'leader' || role.reads.waiting.length === 0) return null
  if (role.reads.rounds.length >= readRoundsMax || !hasCommittedInTerm(raft, role)) return null
  const round = newReadRound(raft, role, role.reads.waiting)
  role.reads.waiting = []
  role.reads.rounds.push(round)
  return round
}

function newReadRound(raft: RaftState, leader: Leader, readers: readonly Requester[]): ReadRound {
  const after = new Map<ServerId, RequestId>()
  for (const peer of leader.peers.values()) after.set(peer.id, peer.requests.nextId - 1)
  return { index: readIndexOf(raft, leader), readers, after }
}

/** Sends an empty request to each peer that has been sent nothing since the round began. */
export function requestConfirmations(raft: RaftState, round: ReadRound): void {
  const { role } = raft
  if (role.kind !== 'leader') return
  for (const peer of role.peers.values()) {
    // A peer that does not echo ids is sent one request at a time (see course-peer.ts).
    if (peer.echoes === false) continue
    if (peer.requests.nextId - 1 === round.after.get(peer.id)) sendEmptyAppendEntries(raft, peer)
  }
}

/** Answers the reads whose round has been confirmed by a quorum. */
export function settleReads(raft: RaftState): void {
  const { role } = raft
  if (role.kind !== 'leader') return
  endConfirmedRounds(raft, role)
  releaseHeldReads(raft, role)
}

function endConfirmedRounds(raft: RaftState, role: Leader): void {
  const { rounds } = role.reads
  for (;;) {
    const oldest = rounds[0]
    if (oldest === undefined || !isRoundConfirmed(raft, role, oldest)) return
    rounds.shift()
    if (oldest.index <= raft.commitIndex) grantRound(raft, role, oldest)
    else role.heldReads.push(oldest)
  }
}

/** Whether a quorum has answered requests sent after the round began. The leader counts itself. */
function isRoundConfirmed(raft: RaftState, leader: Leader, round: ReadRound): boolean {
  const proofOf = (id: ServerId): number => {
    if (id === raft.id) return 1
    const answeredThrough = leader.peers.get(id)?.requests.answeredThrough ?? 0
    return answeredThrough > (round.after.get(id) ?? 0) ? 1 : 0
  }
  return reachedByQuorum(raft.configuration, proofOf) === 1
}

/* Reads that wait on the leader. */

/** A client of this server, with its ReadId; or a follower, with the id of its ReadIndexRequest. */
interface Requester {
  /** The follower that sent the request; null for a client of this server. */
  readonly from: ServerId | null
  readonly id: number
}

/** One round of heartbeats, and the reads that it serves. */
export interface ReadRound {
  /** The last entry that any server may have applied when the round began. */
  readonly index: LogIndex
  readonly readers: readonly Requester[]
  /**
   * The last request to each peer before the round. Only answers to later requests confirm the
   * leadership, since only those were certainly sent after the reads arrived.
   */
  readonly after: ReadonlyMap<ServerId, RequestId>
}

/** The reads that wait until the leader has proved that it still leads. */
export class PendingReads {
  /** Reads that wait for the next heartbeat round. */
  waiting: Requester[] = []
  /** Rounds in progress, oldest first. Confirming one round also confirms all earlier ones. */
  readonly rounds: ReadRound[] = []
  /** The number of reads that wait for a round, are in a round, or wait for a commit. */
  count = 0

  add(reader: Requester): void {
    this.waiting.push(reader)
    this.count += 1
  }

  /** Whether this request is already waiting. Followers repeat a request until it is answered. */
  isAwaited(from: ServerId, requestId: RequestId): boolean {
    const isIt = (reader: Requester): boolean => reader.from === from && reader.id === requestId
    return this.waiting.some(isIt) || this.rounds.some(({ readers }) => readers.some(isIt))
  }
}

/*
 * With commit offers (offers.ts), a follower may answer a write before the leader commits it. The
 * leader holds a confirmed read until that entry is committed, or the follower reports that it has
 * not saved the entry. So a read is granted only at a committed index, and waits for no slow disk.
 */

/** Grants or queues a read that needs no heartbeat round. Returns false if too many reads wait. */
function acceptConfirmedRead(raft: RaftState, leader: Leader, reader: Requester): boolean {
  if (readIndexOf(raft, leader) === raft.commitIndex) {
    grantRead(raft, reader, raft.commitIndex)
    return true
  }
  if (leader.reads.count >= raft.options.readsMax) return false
  leader.reads.count += 1
  leader.heldReads.push(newReadRound(raft, leader, [reader]))
  return true
}

function releaseHeldReads(raft: RaftState, leader: Leader): void {
  const { heldReads } = leader
  for (let held = heldReads.first; held !== undefined; held = heldReads.first) {
    if (held.index > raft.commitIndex && !noOfferWasApplied(raft, leader, held.after)) return
    heldReads.shift()
    for (const { from } of held.readers) if (from !== null) sendCommitIndex(raft, leader, from)
    grantRound(raft, leader, held)
  }
}

function grantRound(raft: RaftState, { reads }: Leader, { readers, index }: ReadRound): void {
  reads.count -= readers.length
  for (const reader of readers) grantRead(raft, reader, Math.min(index, raft.commitIndex))
}

/** Grants a read, which may be served once the state machine has applied the entry at `index`. */
function grantRead(raft: RaftState, { from, id }: Requester, index: LogIndex): void {
  if (from === null) raft.outbox.answers.push({ kind: 'readGranted', readId: id, index })
  else sendNow(raft, readIndexResponse(raft.id, from, raft.currentTerm, id, index))
}

/** Refuses all waiting reads, because this server no longer leads. */
export function abandonReads(raft: RaftState, leader: Leader, leaderId: ServerId | null): void {
  const { reads, heldReads } = leader
  for (const { readers } of heldReads.takeAll()) refuseAll(raft, readers, leaderId)
  for (const { readers } of reads.rounds) refuseAll(raft, readers, leaderId)
  refuseAll(raft, reads.waiting, leaderId)
  reads.rounds.length = 0
  reads.waiting = []
  reads.count = 0
}

function refuseAll(
  raft: RaftState,
  readers: readonly Requester[],
  leaderId: ServerId | null,
): void {
  for (const { from, id } of readers) {
    if (from === null) {
      const refusal = 'leaderLost'
      raft.outbox.answers.push({ kind: 'readRefused', readId: id, refusal, leaderId })
    } else {
      sendAfterSave(raft, readIndexResponse(raft.id, from, raft.currentTerm, id, null))
    }
  }
}

/*
 * Reads that wait on a follower (§6.4). It asks the leader for an index, and answers once it has
 * applied the log that far. One request serves all reads that wait when it is sent, and is repeated
 * until it is answered. The reads are refused after an election timeout, or when the leader
 * changes.
 */

/** The most ReadIndex requests that a follower has in flight at once. */
const readIndexRequestsMax = 2

/** Asks the leader for an index for the waiting reads. Called once per batch. */
export function requestReadIndex(raft: RaftState): void {
  const { role } = raft
  if (role.kind !== 'follower' || role.leaderId === null) return
  const { reads } = role
  if (reads.waiting.length === 0 || reads.questions.length >= readIndexRequestsMax) return
  const question = { requestId: freshRequestId(raft), reads: reads.waiting, sentAt: raft.now }
  reads.waiting = []
  reads.questions.push(question)
  sendReadIndexRequest(raft, role, question)
}

/** Repeats requests without an answer, and refuses reads that have waited too long. */
export function tickRelayedReads(raft: RaftState): void {
  const { role, now, outbox, options } = raft
  if (role.kind !== 'follower' || role.reads.count === 0) return
  if (now >= role.reads.deadline) role.reads.expire(now, outbox, role.leaderId)
  for (const question of role.reads.questions) {
    if (now >= question.sentAt + options.heartbeatIntervalMs)
      sendReadIndexRequest(raft, role, question)
  }
}

/** The next time at which `tickRelayedReads` has work to do. */
export function relayedReadsDeadline(raft: RaftState): Milliseconds {
  const { role, options } = raft
  if (role.kind !== 'follower' || role.reads.count === 0) return Number.POSITIVE_INFINITY
  const { deadline, questions } = role.reads
  let earliest = deadline
  for (const { sentAt } of questions) {
    earliest = Math.min(earliest, sentAt + options.heartbeatIntervalMs)
  }
  return earliest
}

function sendReadIndexRequest(
  raft: RaftState,
  { leaderId }: Follower,
  question: PendingReadIndex,
): void {
  if (leaderId === null) return
  question.sentAt = raft.now
  sendNow(raft, readIndexRequest(raft.id, leaderId, raft.currentTerm, question.requestId))
}

/**
 * Returns the id for a new request. The first id after a start is random. Otherwise the answer to a
 * request from before the restart, in the same term, could be taken for the answer to a new one.
 */
function freshRequestId(raft: RaftState): RequestId {
  raft.lastReadRequestId ??= raft.random.uint32() * 2 ** 16
  raft.lastReadRequestId += 1
  return raft.lastReadRequestId
}

/**
 * The lowest ReadIndex id of a damaged server, which checks that a majority works without it. Such
 * a request therefore does not count toward the quorum. Normal ids start below 2^48.
 */
export const damagedReadIdMin: RequestId = 2 ** 49

/** Handles a follower's request on the leader, where it may wait like a client's read. */
export function handleReadIndexRequest(raft: RaftState, request: ReadIndexRequest): void {
  const { role, id, currentTerm, options } = raft
  const { from, term, requestId } = request
  if (role.kind === 'leader' && term === currentTerm) {
    if (role.reads.isAwaited(from, requestId)) return
    if (requestId < damagedReadIdMin && requestConfirmsLeadership(raft, role, from)) {
      const reader = { from, id: requestId }
      if (sendCommitIndex(raft, role, from) && acceptConfirmedRead(raft, role, reader)) return
    }
    if (role.reads.count < options.readsMax) {
      role.reads.add({ from, id: requestId })
      return
    }
  }
  sendAfterSave(raft, readIndexResponse(id, from, currentTerm, requestId, null))
}

/**
 * Whether a follower's request needs no heartbeat round. The request was sent in this term after
 * its reads began, so it counts like an answer to a heartbeat. Of three voters, the follower and
 * the leader are a quorum.
 */
function requestConfirmsLeadership(raft: RaftState, leader: Leader, from: ServerId): boolean {
  return hasCommittedInTerm(raft, leader) && isQuorumOfTwo(raft.configuration, raft.id, from)
}

/**
 * Sends a follower the commit index, if it lacks it. Returns false if the follower has to learn the
 * commit index from a heartbeat round.
 */
function sendCommitIndex(raft: RaftState, leader: Leader, from: ServerId): boolean {
  const peer = leader.peers.get(from)
  if (peer === undefined) return false
  const isTold = peer.toldCommit >= raft.commitIndex
  if (!acceptsOffers(peer) || peer.nextIndex <= raft.commitIndex) return isTold
  if (!isTold) announce(raft, peer)
  return true
}

/** Handles the leader's answer on the follower. `receive` has dropped those of earlier terms. */
export function handleReadIndexResponse(raft: RaftState, response: ReadIndexResponse): void {
  const { role, outbox } = raft
  if (role.kind !== 'follower') return
  const { requestId, success, index } = response
  if (success) role.reads.answered(requestId, index, outbox)
  else role.reads.refused(requestId, outbox, role.leaderId)
}

interface RelayedRead {
  readonly readId: ReadId
  /** The time at which the read times out. By then the leader has probably changed. */
  readonly deadline: Milliseconds
}

/** One request to the leader, for all reads that were waiting when it was first sent. */
interface PendingReadIndex {
  readonly requestId: RequestId
  reads: readonly RelayedRead[]
  sentAt: Milliseconds
}

/** The reads that wait on a follower, and its requests to the leader. */
export class RelayedReads {
  /** Reads that wait for the next ReadIndex request. */
  waiting: RelayedRead[] = []
  /** Requests under way, oldest first. */
  questions: PendingReadIndex[] = []
  count = 0

  add(readId: ReadId, deadline: Milliseconds): void {
    this.waiting.push({ readId, deadline })
    this.count += 1
  }

  /** The deadline of the oldest read. Reads expire in the order in which they arrived. */
  get deadline(): Milliseconds {
    const oldest = this.questions[0]?.reads[0] ?? this.waiting[0]
    return oldest?.deadline ?? Number.POSITIVE_INFINITY
  }

  /** Grants the reads of this ReadIndex request, and of all earlier ones, at `index`. */
  answered(requestId: RequestId, index: LogIndex, outbox: Outbox): void {
    const isCovered = (question: PendingReadIndex): boolean => question.requestId <= requestId
    if (!this.questions.some((question) => question.requestId === requestId)) return
    for (const { reads } of this.questions.filter(isCovered)) {
      this.count -= reads.length
      for (const { readId } of reads) outbox.answers.push({ kind: 'readGranted', readId, index })
    }
    this.questions = this.questions.filter((question) => !isCovered(question))
  }

  /** Refuses the reads of this request, because the leader has refused it. */
  refused(requestId: RequestId, outbox: Outbox, leaderId: ServerId | null): void {
    const question = this.questions.find((asked) => asked.requestId === requestId)
    if (question === undefined) return
    this.questions = this.questions.filter((asked) => asked !== question)
    this.#refuse(question.reads, outbox, leaderId)
  }

  /** Refuses the reads that have waited too long. */
  expire(now: Milliseconds, outbox: Outbox, leaderId: ServerId | null): void {
    const hasTime = ({ deadline }: RelayedRead): boolean => deadline > now
    for (const question of this.questions) {
      this.#refuse(
        question.reads.filter((read) => !hasTime(read)),
        outbox,
        leaderId,
      )
      question.reads = question.reads.filter(hasTime)
    }
    this.questions = this.questions.filter(({ reads }) => reads.length > 0)
    this.#refuse(
      this.waiting.filter((read) => !hasTime(read)),
      outbox,
      leaderId,
    )
    this.waiting = this.waiting.filter(hasTime)
  }

  /** Refuses all reads, because the leader has changed. */
  abandon(outbox: Outbox, leaderId: ServerId | null): void {
    for (const { reads } of this.questions) this.#refuse(reads, outbox, leaderId)
    this.#refuse(this.waiting, outbox, leaderId)
    this.questions = []
    this.waiting = []
  }

  #refuse(reads: readonly RelayedRead[], outbox: Outbox, leaderId: ServerId | null): void {
    this.count -= reads.length
    const refusal: ReadRefusal = 'leaderLost'
    for (const { readId } of reads) {
      outbox.answers.push({ kind: 'readRefused', readId, refusal, leaderId })
    }
  }
}
