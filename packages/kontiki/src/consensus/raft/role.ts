/**
 * The roles of a server (§3.3, and the pre-candidate of §9.6) and the changes between them. Each
 * role has its own state. A change of role replaces that state completely, so that nothing remains
 * from an earlier term.
 */

import { assert } from '../../base/assert.ts'
import { noBytes } from '../../base/bytes.ts'
import { Fifo } from '../../base/fifo.ts'
import { recordMatchIndexes } from './acknowledged.ts'
import type { RoleChangeReason } from './effects.ts'
import { resetElectionTimer } from './election-timer.ts'
import { initializePeers } from './membership.ts'
import { notice } from './outbox.ts'
import type { Peer } from './peer.ts'
import { hasQuorum } from './quorum.ts'
import { abandonReads, PendingReads, type ReadRound, RelayedReads } from './reads.ts'
import type { RaftState } from './state.ts'
import { abandonWaitingTransfers, finishTransfer, type WaitingTransfer } from './transfer.ts'
import {
  entry,
  type LogIndex,
  type Milliseconds,
  type RequestId,
  type ServerId,
  type Term,
} from './types.ts'

export interface Follower {
  readonly kind: 'follower'
  /** The leader of the current term, once this server has heard it. Clients are sent there. */
  leaderId: ServerId | null
  readonly reads: RelayedReads
  /** The leader lets this follower commit through this index once it is saved: see offers.ts. */
  offeredIndex: LogIndex
}

/** Asks the other voters whether they would elect it, before it starts an election (§9.6). */
export interface PreCandidate {
  readonly kind: 'preCandidate'
  /** The servers that have granted a pre-vote in this round. */
  readonly votesGranted: Set<ServerId>
  /**
   * This server's timed-out election in the current term; null if there was none. With
   * `tolerateSlowDisks`, late votes can still win that election.
   */
  readonly candidacy: Candidate | null
  /** When this pre-vote round began. `askedBeforeAt`: the same for a timed-out previous round. */
  readonly askedAt: Milliseconds
  readonly askedBeforeAt: Milliseconds | null
}

export interface Candidate {
  readonly kind: 'candidate'
  /** The servers that have granted a vote in this term. A set, since messages may be repeated. */
  readonly votesGranted: Set<ServerId>
}

export interface Leader {
  readonly kind: 'leader'
  /** The term of this leadership. While the leader steps down, `currentTerm` may be later. */
  readonly term: Term
  /** All other servers that receive the log: voters, learners, and servers being removed. */
  readonly peers: Map<ServerId, Peer>
  /** First request id for new peers. It is above every id sent to a dropped peer. */
  freshRequestId: RequestId
  /** The index of this term's no-op. Entries from here on may be committed by counting replicas. */
  readonly firstIndexOfTerm: LogIndex
  heartbeatDeadline: Milliseconds
  /** When to send followers the commitIndex in an empty request; infinity if none is due. */
  announceAt: Milliseconds
  /** The highest index in any commit offer, which a follower may have applied: see offers.ts. */
  offeredIndex: LogIndex
  /** Total size of the commands in the log after commitIndex. */
  uncommittedBytes: number
  readonly reads: PendingReads
  /** Answers to requests sent before this time do not extend the lease (see leadership.ts). */
  leaseFrom: Milliseconds
  /** The earliest time at which an unhealthy leader tries another leadership transfer. */
  handOverFrom: Milliseconds
  /** The peers that have received a commit offer in this term, including removed ones. */
  readonly offeredTo: Set<Peer>
  /** Confirmed reads that wait until an offered entry is committed, oldest first: see reads.ts. */
  readonly heldReads: Fifo<ReadRound>
  /** Requests for leadership transfers whose successors are not ready: see transfer.ts. */
  readonly waitingTransfers: WaitingTransfer[]
}

export type Role = Follower | PreCandidate | Candidate | Leader

/**
 * Returns the leader of the current term, which may be this server; null if it is unknown.
 *
 * @example
 * ```ts
 * const leaderId = leaderIdOf(raft.state)
 * ```
 */
export function leaderIdOf(raft: RaftState): ServerId | null {
  switch (raft.role.kind) {
    case 'follower':
      return raft.role.leaderId
    case 'preCandidate':
    case 'candidate':
      return null
    case 'leader':
      return raft.id
  }
}

/**
 * Whether an entry of the leader's own term is committed. Before that, the leader does not know
 * what its predecessors have committed.
 */
export function hasCommittedInTerm(raft: RaftState, leader: Leader): boolean {
  return raft.commitIndex >= leader.firstIndexOfTerm
}

/**
 * Becomes a follower in the current term. The vote is kept, since a server votes at most once per
 * term. The election timer is restarted only for a former leader, whose timer was not running.
 */
export function becomeFollower(
  raft: RaftState,
  leaderId: ServerId | null,
  reason: RoleChangeReason,
): void {
  const { role } = raft
  if (role.kind === 'leader') {
    resetElectionTimer(raft)
    recordMatchIndexes(raft, role)
    abandonWaitingTransfers(raft, role, leaderId)
  }
  leaveRole(raft, leaderId)
  raft.role = { kind: 'follower', leaderId, reads: new RelayedReads(), offeredIndex: 0 }
  if (leaderId !== null) finishTransfer(raft, leaderId)
  reportRoleChange(raft, leaderId, reason)
}

/** Refuses the waiting reads, which the next role cannot answer. */
function leaveRole(raft: RaftState, leaderId: ServerId | null): void {
  const { role, outbox } = raft
  if (role.kind === 'leader') abandonReads(raft, role, leaderId)
  else if (role.kind === 'follower') role.reads.abandon(outbox, leaderId)
}

/** Returns the election that this server can still win in the current term; null if none. */
export function candidacyOf({ role }: RaftState): Candidate | null {
  if (role.kind === 'candidate') return role
  return role.kind === 'preCandidate' ? role.candidacy : null
}

/** Becomes a pre-candidate. The term and the vote stay the same. */
export function becomePreCandidate(raft: RaftState, reason: RoleChangeReason): void {
  assert(raft.role.kind !== 'leader', 'a leader does not campaign')
  leaveRole(raft, null)
  const candidacy = raft.options.tolerateSlowDisks ? candidacyOf(raft) : null
  const askedBeforeAt = raft.role.kind === 'preCandidate' ? raft.role.askedAt : null
  const askedAt = raft.now
  raft.role = { kind: 'preCandidate', votesGranted: new Set(), candidacy, askedAt, askedBeforeAt }
  resetElectionTimer(raft)
  reportRoleChange(raft, null, reason)
}

/**
 * Becomes a candidate in a new term and votes for itself. That vote is counted only once it is
 * durable (§3.8): a candidate that lost it in a crash could vote for another server in the same
 * term.
 */
export function becomeCandidate(raft: RaftState, reason: RoleChangeReason): void {
  assert(raft.role.kind !== 'leader', 'a leader does not campaign')
  leaveRole(raft, null)
  setTerm(raft, raft.currentTerm + 1)
  raft.votedFor = raft.id
  raft.role = { kind: 'candidate', votesGranted: new Set() }
  resetElectionTimer(raft)
  reportRoleChange(raft, null, reason)
}

/**
 * Becomes leader of the current term and appends a no-op. Committing the no-op also commits all
 * entries before it (§3.6.2, §6.4).
 */
export function becomeLeader(raft: RaftState): void {
  const role = candidacyOf(raft)
  assert(role !== null, 'only a candidate becomes leader')
  const { configuration } = raft
  assert(hasQuorum(configuration, role.votesGranted), 'a leader has a majority of votes')
  const nextIndex = raft.log.lastIndex + 1
  const why = `votes of ${[...role.votesGranted].sort().join(', ')}`
  const leader: Leader = {
    kind: 'leader',
    term: raft.currentTerm,
    peers: new Map(),
    freshRequestId: 1,
    firstIndexOfTerm: nextIndex,
    heartbeatDeadline: raft.now + raft.options.heartbeatIntervalMs,
    announceAt: Number.POSITIVE_INFINITY,
    offeredIndex: 0,
    uncommittedBytes: uncommittedBytes(raft),
    reads: new PendingReads(),
    leaseFrom: Number.NEGATIVE_INFINITY,
    handOverFrom: Number.NEGATIVE_INFINITY,
    offeredTo: new Set(),
    heldReads: new Fifo(),
    waitingTransfers: [],
  }
  initializePeers(raft, leader)
  raft.role = leader
  raft.leaderLostAt = Number.NEGATIVE_INFINITY
  raft.log.append(entry(nextIndex, raft.currentTerm, 'noop', noBytes))
  reportRoleChange(raft, raft.id, ['elected', why])
}

function reportRoleChange(
  raft: RaftState,
  leaderId: ServerId | null,
  [cause, why]: RoleChangeReason,
): void {
  const { role, currentTerm: term } = raft
  notice(raft, { kind: 'roleChanged', role: role.kind, term, leaderId, cause, why })
}

/** Returns the size of the uncommitted commands in memory. Those only on disk do not count. */
function uncommittedBytes(raft: RaftState): number {
  let bytes = 0
  const first = Math.max(raft.commitIndex + 1, raft.log.tailIndex)
  for (let index = first; index <= raft.log.lastIndex; index++) {
    bytes += raft.log.entryAt(index).command.length
  }
  return bytes
}

/** Enters a later term and clears the vote. The vote is never cleared in any other way (§3.4). */
export function setTerm(raft: RaftState, term: Term): void {
  assert(term > raft.currentTerm, `a term only grows: ${raft.currentTerm} to ${term}`)
  assert(Number.isSafeInteger(term), 'a term is a safe integer')
  raft.currentTerm = term
  raft.votedFor = null
}
