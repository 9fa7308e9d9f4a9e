/**
 * Elections after the leader's connection has closed, as it does when the leader's process ends.
 * Its followers then do not wait for the election timeout. They ask for pre-votes at staggered
 * times, and grant each other's requests. The leader may be healthy after all: then the leader and
 * its remaining followers refuse the pre-votes, and its next message restores the usual rules.
 *
 * These rules use the configured timeouts, so that past load does not delay the election.
 *
 * One timeout cannot be both short, for a dead leader, and long, for a slow one. But the kernel
 * reports the end of a process, so that case needs none. A closed connection is no proof, so only a
 * pre-vote follows. A connection that the follower has closed itself says nothing about the leader,
 * and does not count. Leases turn these rules off, because every follower must then wait.
 */

import { isVoter, votersOf } from './configuration.ts'
import { handlePreVoteRequest } from './election.ts'
import { drawElectionDeadline, resetElectionTimer, shortenElectionTimer } from './election-timer.ts'
import { isUnfitToLead } from './impairment.ts'
import type { Disconnected } from './input.ts'
import type { PreVoteRequest } from './message.ts'
import { leaderIdOf } from './role.ts'
import type { RaftState } from './state.ts'
import type { Milliseconds, ServerId } from './types.ts'

/** Followers stagger their pre-votes, each by a heartbeat interval divided by this number. */
const preVoteSlots = 4

/** A request for a pre-vote, and when it was refused. */
export interface RefusedPreVote {
  readonly request: PreVoteRequest
  readonly at: Milliseconds
}

/** Starts the election early if the closed connection was the leader's, or may have been. */
export function handleDisconnected(raft: RaftState, { from }: Disconnected): void {
  const { role, options } = raft
  if (role.kind === 'leader' || !options.preVote) return
  // A leader that still runs may hold a lease, which requires this server to wait (§6.4.1).
  if (options.leaseClockDriftMax !== null) return
  const leaderId = leaderIdOf(raft)
  if (leaderId === from) loseLeader(raft, from)
  else if (leaderId === null && isVoter(raft.configuration, from)) losePossibleLeader(raft)
}

function loseLeader(raft: RaftState, from: ServerId): void {
  const { options, now, refusedPreVote } = raft
  raft.leaderLostAt = now
  const ahead = votersOf(raft.configuration).filter((id) => id !== from && id < raft.id)
  const turnAt = now + (ahead.length * options.heartbeatIntervalMs) / preVoteSlots
  shortenElectionTimer(raft, turnAt + deferralMs(raft))
  // If a follower noticed the loss first and was just refused a pre-vote, answer it again.
  if (refusedPreVote !== null && now < refusedPreVote.at + options.heartbeatIntervalMs) {
    handlePreVoteRequest(raft, refusedPreVote.request)
  }
}

/**
 * Handles the loss of a voter while no leader is known. This server may have given up a paused
 * leader just before its end, and still wait for an adapted timeout. Only the first loss counts:
 * a connection that closes again and again must not keep the timeouts from growing.
 */
function losePossibleLeader(raft: RaftState): void {
  if (Number.isFinite(raft.leaderLostAt)) return
  raft.leaderLostAt = raft.now
  // An election may be under way, so this server does not campaign at once.
  if (raft.options !== raft.configured) shortenElectionTimer(raft, drawElectionDeadline(raft))
}

/** Returns how long a server that is unfit to lead lets the others go first. All may be unfit. */
function deferralMs(raft: RaftState): Milliseconds {
  return isUnfitToLead(raft) ? raft.configured.electionTimeoutMaxMs : 0
}

/**
 * Leaves the election to the server that has just been granted a pre-vote, so that the votes do not
 * split. If two pre-candidates ask each other, the one with the longer log continues; with equal
 * logs, the one with the lower name. This applies only shortly after the loss of the leader.
 * Otherwise a server that asks and can never win could keep all others from campaigning.
 */
export function yieldElection(raft: RaftState, request: PreVoteRequest): void {
  const { role, log, now, configured } = raft
  if (now >= raft.leaderLostAt + deferralMs(raft) + configured.electionTimeoutMinMs) return
  if (role.kind === 'preCandidate') {
    if (log.matches(request.lastLogIndex, request.lastLogTerm) && raft.id < request.from) return
    // Answers to this server's own pre-vote requests no longer count.
    raft.preVoteRound += 1
  }
  resetElectionTimer(raft)
}
