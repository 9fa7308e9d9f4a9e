/**
 * Leader election (§3.4) and the restriction that makes it safe (§3.6.1): the election timeout,
 * both sides of RequestVote, pre-votes (§9.6), and the refusal of votes.
 */

import { assert } from '../../base/assert.ts'
import { recordTerm } from './acknowledged.ts'
import { leaderSilenceMaxMs, recordDelay } from './adaptive-timeout.ts'
import { isNamedIn, isVoter, votersOf } from './configuration.ts'
import { diskIsStalled, isSavingTerm } from './disk.ts'
import type { RoleChangeReason } from './effects.ts'
import { resetElectionTimer, shortenElectionTimer } from './election-timer.ts'
import { quorumContactAt } from './leadership.ts'
import { yieldElection } from './lost-leader.ts'
import {
  type PreVoteRequest,
  type PreVoteResponse,
  preVoteRequest,
  preVoteResponse,
  type RequestVoteRequest,
  type RequestVoteResponse,
  requestVoteRequest,
  requestVoteResponse,
} from './message.ts'
import { notice, sendAfterSave, sendNow } from './outbox.ts'
import { hasQuorum } from './quorum.ts'
import { advanceCommitIndex } from './replication.ts'
import { becomeCandidate, becomeLeader, becomePreCandidate, candidacyOf } from './role.ts'
import type { RaftState } from './state.ts'
import type { ServerId } from './types.ts'

/** Starts an election because the election timeout has elapsed (raft.tla's Timeout). */
export function timeout(raft: RaftState): void {
  assert(raft.now >= raft.electionDeadline, 'the election timeout has passed')
  // With a stalled disk, this server's vote for itself cannot become durable. A new term would only
  // disturb the current leader.
  if (!mayCampaign(raft) || diskIsStalled(raft) || waitsForDisk(raft)) {
    resetElectionTimer(raft)
    return
  }
  const reason = reasonToCampaign(raft)
  if (raft.options.preVote) beginPreVote(raft, reason)
  else campaign(raft, reason, false)
}

function reasonToCampaign({ role, leaderLostAt }: RaftState): RoleChangeReason {
  if (role.kind !== 'follower') return ['electionTimedOut', 'the election timed out']
  const isLost = role.leaderId !== null && Number.isFinite(leaderLostAt)
  const why = isLost ? `the connection of ${role.leaderId} closed` : 'no leader was heard in time'
  return ['leaderSilent', why]
}

/** Whether the current election waits for this server's disk, so that a new one would not help. */
function waitsForDisk(raft: RaftState): boolean {
  return raft.options.tolerateSlowDisks && isSavingTerm(raft)
}

/** Grants or refuses a vote (Figure 3.1). `receive` has already applied the term rule. */
export function handleRequestVoteRequest(raft: RaftState, request: RequestVoteRequest): void {
  assert(request.term <= raft.currentTerm, 'a later term is adopted first')
  recordTerm(raft, request.from, request.term)

  const logIsUpToDate = raft.log.isNoNewerThan(request.lastLogTerm, request.lastLogIndex)
  const voteIsFree = raft.votedFor === null || raft.votedFor === request.from
  const mayVote = request.term === raft.currentTerm && !isRebuilding(raft)
  const voteGranted = mayVote && voteIsFree && logIsUpToDate

  if (voteGranted) {
    assert(raft.role.kind !== 'leader', 'a leader voted for itself')
    raft.votedFor = request.from
    resetElectionTimer(raft)
  }
  if (!voteGranted) reportRefusedVote(raft, request)
  // A vote must survive a crash, and so must the term in a refusal (§3.8).
  sendAfterSave(raft, requestVoteResponse(request, raft.currentTerm, voteGranted))
}

/** Refuses a vote, because this server hears a working leader. It ignores the candidate's term. */
export function refuseDisruptiveVote(raft: RaftState, request: RequestVoteRequest): void {
  reportRefusedVote(raft, request)
  sendAfterSave(raft, requestVoteResponse(request, raft.currentTerm, false))
}

/** Counts a vote, on the candidate. Votes count only in their own term, and once per server. */
export function handleRequestVoteResponse(raft: RaftState, response: RequestVoteResponse): void {
  assert(response.term === raft.currentTerm, 'answers of earlier terms were dropped')
  recordTerm(raft, response.from, response.term)
  if (candidacyOf(raft) === null || !response.voteGranted) return
  countVote(raft, response.from)
}

/** Counts the candidate's vote for itself, once it is durable. */
export function countOwnVote(raft: RaftState): void {
  if (raft.role.kind !== 'candidate' || raft.durableTerm !== raft.currentTerm) return
  if (raft.role.votesGranted.has(raft.id)) return
  assert(raft.votedFor === raft.id, 'a candidate votes for itself')
  countVote(raft, raft.id)
}

function countVote(raft: RaftState, voter: ServerId): void {
  const candidacy = candidacyOf(raft)
  assert(candidacy !== null, 'only a candidate counts votes')
  if (!isVoter(raft.configuration, voter)) return
  candidacy.votesGranted.add(voter)
  if (!hasQuorum(raft.configuration, candidacy.votesGranted)) return
  becomeLeader(raft)
  advanceCommitIndex(raft)
}

/*
 * The candidate's request for votes (§3.4). It is sent after an election timeout, after a majority
 * has granted pre-votes, or when the leader transfers its leadership (transfer.ts).
 */

/** The request id of every RequestVote: a candidate asks each server once per term. */
const voteRequestId = 1

/** Starts an election in the next term. `isTransfer`: the leader has requested it (§3.10). */
export function campaign(raft: RaftState, reason: RoleChangeReason, isTransfer: boolean): void {
  becomeCandidate(raft, reason)
  for (const voter of votersOf(raft.configuration)) {
    if (voter !== raft.id) requestVote(raft, voter, isTransfer)
  }
}

/**
 * Sends RequestVote once the new term and the candidate's vote for itself are durable. Otherwise a
 * candidate could win term T, crash with T unsaved, win T again, and create two different entries
 * with the same index and term. The end of the log, as sent in the request, is durable by then,
 * too.
 */
function requestVote(raft: RaftState, voter: ServerId, isTransfer: boolean): void {
  const { id, currentTerm, log } = raft
  const { lastIndex, lastTerm } = log
  sendAfterSave(
    raft,
    requestVoteRequest(id, voter, currentTerm, lastIndex, lastTerm, voteRequestId, isTransfer),
  )
}

/*
 * Pre-votes (§9.6), used if `options.preVote` is on. Before a server starts a new term, it asks
 * whether a majority would vote for it. A server that cannot win does not increase its term, and
 * therefore does not depose the leader once it is connected again. Pre-votes never change the
 * voter's term or vote, and its election timer only after the leader's connection has closed.
 */

/** Asks all voters for a pre-vote. Only the election that may follow has to wait for the disk. */
function beginPreVote(raft: RaftState, reason: RoleChangeReason): void {
  raft.preVoteRound += 1
  becomePreCandidate(raft, reason)
  const { id, currentTerm, log, preVoteRound } = raft
  for (const voter of votersOf(raft.configuration)) {
    if (voter === id) continue
    const { lastIndex, lastTerm } = log
    sendNow(raft, preVoteRequest(id, voter, currentTerm + 1, lastIndex, lastTerm, preVoteRound))
  }
  countPreVote(raft, id)
}

/**
 * Grants or refuses a pre-vote. The term in the request has not begun, so it is not adopted. The
 * answer contains the voter's real term. A server with a more complete log but an earlier term
 * needs that term to campaign above it; otherwise two halves of a healthy cluster could refuse each
 * other for ever.
 */
export function handlePreVoteRequest(raft: RaftState, request: PreVoteRequest): void {
  const { currentTerm, log } = raft
  const logIsUpToDate = log.isNoNewerThan(request.lastLogTerm, request.lastLogIndex)
  const mayVote = !isRebuilding(raft) && !hasLiveLeader(raft)
  const voteGranted = request.term > currentTerm && logIsUpToDate && mayVote && !waitsForDisk(raft)
  raft.refusedPreVote = voteGranted ? null : { request, at: raft.now }
  if (voteGranted) yieldElection(raft, request)
  else reportRefusedVote(raft, request)
  if (mayVote && !logIsUpToDate) campaignDespitePauses(raft)
  sendAfterSave(raft, preVoteResponse(request, currentTerm, voteGranted))
}

/**
 * On a pre-vote request, shortens an election timer that this server's own pauses have lengthened.
 * The requester has lost the leader too, and may be unable to win against this server's longer log.
 */
function campaignDespitePauses(raft: RaftState): void {
  const silenceMs = leaderSilenceMaxMs(raft)
  if (raft.role.kind !== 'follower' || silenceMs === raft.options.electionTimeoutMinMs) return
  shortenElectionTimer(raft, raft.now + silenceMs)
}

/**
 * Counts a pre-vote. If the voter's term was later, `receive` has already made this server a
 * follower. The voter's term may also be earlier, so only the number of the round identifies the
 * request.
 */
export function handlePreVoteResponse(raft: RaftState, response: PreVoteResponse): void {
  const { role } = raft
  // An answer to an earlier round shows that round trips take longer than the timeout.
  if (role.kind === 'preCandidate' && response.requestId < raft.preVoteRound) {
    recordDelay(raft, 'roundTrip', raft.now - (role.askedBeforeAt ?? raft.now))
  }
  if (role.kind !== 'preCandidate' || response.requestId !== raft.preVoteRound) return
  if (response.voteGranted) countPreVote(raft, response.from)
}

function countPreVote(raft: RaftState, voter: ServerId): void {
  const { role, configuration } = raft
  if (role.kind !== 'preCandidate' || !isVoter(configuration, voter)) return
  role.votesGranted.add(voter)
  if (!hasQuorum(configuration, role.votesGranted)) return
  const voters = [...role.votesGranted].sort().join(', ')
  campaign(raft, ['preVoted', `${voters} would vote for it`], false)
}

/*
 * A server that hears a working leader does not help to depose it (§4.2.3, §9.6). It grants no vote
 * and no pre-vote, and does not adopt the candidate's term. So servers that were disconnected or
 * removed do not disturb the cluster. Leases rely on this rule (leadership.ts): it applies for a
 * fixed time after the last contact with a leader, whatever its term.
 */

/**
 * Whether this server heard a leader within the shortest election timeout, and has not lost its
 * connection since. On a leader: whether a quorum was in contact with it within that time.
 */
function hasLiveLeader(raft: RaftState): boolean {
  const { role, now, options } = raft
  if (role.kind === 'leader')
    return now - quorumContactAt(raft, role) < options.electionTimeoutMinMs
  if (Number.isFinite(raft.leaderLostAt)) return false
  return now - raft.leaderContactAt < leaderSilenceMaxMs(raft)
}

/**
 * Whether to refuse the request, before its term is compared, because this server hears a working
 * leader. An election that the leader has requested is not refused (§3.10). A request from an
 * earlier term is refused in the usual way, so that the sender receives the current term.
 */
export function isDisruptive(raft: RaftState, request: RequestVoteRequest): boolean {
  if (!raft.options.preVote || request.isTransfer || request.term < raft.currentTerm) return false
  return hasLiveLeader(raft)
}

/* Reports of refused votes, which show an operator why no leader is elected (§3.6.1). */

/** Reports that a vote or pre-vote was refused, with the first reason that applies. */
function reportRefusedVote(raft: RaftState, request: RequestVoteRequest | PreVoteRequest): void {
  const { from, term } = request
  const isPreVote = request.kind === 'preVoteRequest'
  notice(raft, {
    kind: 'voteRefused',
    candidate: from,
    term,
    isPreVote,
    why: refusalText(raft, request),
  })
}

/** Returns why the vote is refused. docs/operations/troubleshooting.md explains the reasons. */
function refusalText(raft: RaftState, request: RequestVoteRequest | PreVoteRequest): string {
  const { currentTerm, votedFor, log } = raft
  const { kind, from, term, lastLogIndex, lastLogTerm } = request
  const isPreVote = kind === 'preVoteRequest'
  const isOver = isPreVote ? term <= currentTerm : term < currentTerm
  if (isOver) return `it is already in term ${currentTerm}`
  if (!log.isNoNewerThan(lastLogTerm, lastLogIndex)) {
    const ours = `${log.lastIndex}@${log.lastTerm}`
    return `the candidate's log ends with ${lastLogIndex}@${lastLogTerm}, its own with ${ours}`
  }
  if (isRebuilding(raft)) return 'its own log was damaged, and is not filled again yet'
  const hasVotedInTerm = !isPreVote && term === currentTerm && votedFor !== null
  if (hasVotedInTerm && votedFor !== from) return `it has voted for ${votedFor} in that term`
  if (!hasLiveLeader(raft)) return `it is still saving term ${currentTerm}`
  return raft.role.kind === 'leader' ? 'it leads' : 'it hears a leader'
}

/*
 * Recovery of a server that has lost its log. Its `rebuildTerm` is later than any term in which it
 * can have voted or acknowledged entries. The leader sends it the log again, and its
 * acknowledgements count. But it neither votes nor campaigns until it holds everything that it may
 * have acknowledged before.
 *
 * This is the case once its log has an entry of `rebuildTerm` or a later term. The leader of that
 * term was elected without this server's vote. Its majority shares a server with every majority
 * that had acknowledged an entry, so all those entries were in the leader's log (§3.6.3), before
 * its own (§3.5).
 *
 * No further state is needed: the condition depends on the log alone, and applies again if that
 * entry is truncated. The proof is in docs/internals/safety.md#rebuilding-a-lost-log.
 */

/** Whether this server has lost its log and may not vote yet. */
export function isRebuilding({
  log,
  rebuildTerm,
}: Pick<RaftState, 'log' | 'rebuildTerm'>): boolean {
  return log.lastTerm < rebuildTerm
}

/**
 * Whether the server may start an election. A voter may. A voter that is being removed may too,
 * until it knows that its removal is committed (§4.2.2): the removal entry may be on no other disk,
 * and then no other server can win. Its own vote does not count. Learners, removed servers, servers
 * without a configuration, and servers that have lost their log may not. Nor may a
 * new server with a former voter's name while it copies the old entries: the former voter may have
 * been a majority by itself.
 */
export function mayCampaign(raft: RaftState): boolean {
  const { id, incarnation, configuration, configurations, commitIndex } = raft
  if (isRebuilding(raft)) return false
  if (isVoter(configuration, id)) return isNamedIn(configuration, id, incarnation)
  const { previous, newestIndex } = configurations
  if (newestIndex <= commitIndex || previous === null) return false
  return isVoter(previous, id) && isNamedIn(previous, id, incarnation)
}
