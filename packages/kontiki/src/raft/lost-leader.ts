/**
 * Elections after the leader's connection has closed, as it does when the leader's process ends.
 * Its followers then do not wait for the election timeout. They ask for pre-votes at staggered
 * times, and grant each other's requests. The leader may be healthy after all: then the leader and
 * its remaining followers refuse the pre-votes, and its next message restores the usual rules.
 */

import { votersOf } from './configuration.ts'
import { handlePreVoteRequest } from './election.ts'
import { resetElectionTimer, shortenElectionTimer } from './election-timer.ts'
import { isUnfitToLead } from './impairment.ts'
import type { Disconnected } from './input.ts'
import type { PreVoteRequest } from './message.ts'
import type { RaftState } from './state.ts'
import type { Milliseconds } from './types.ts'

/** Followers stagger their pre-votes, each by a heartbeat interval divided by this number. */
const preVoteSlots = 4

/** A request for a pre-vote, and when it was refused. */
export interface RefusedPreVote {
  readonly request: PreVoteRequest
  readonly at: Milliseconds
}

/** Starts the election early if the closed connection was the leader's. */
export function handleDisconnected(raft: RaftState, { from }: Disconnected): void {
  const { role, options, now, refusedPreVote } = raft
  if (role.kind !== 'follower' || role.leaderId !== from || !options.preVote) return
  // A leader that still runs may hold a lease, which requires this server to wait (§6.4.1).
  if (options.leaseClockDriftMax !== null) return
  raft.leaderLostAt = now
  const ahead = votersOf(raft.configuration).filter((id) => id !== from && id < raft.id)
  const turnAt = now + (ahead.length * options.heartbeatIntervalMs) / preVoteSlots
  if (!isUnfitToLead(raft)) shortenElectionTimer(raft, turnAt)
  // If a follower noticed the loss first and was just refused a pre-vote, answer it again.
  if (refusedPreVote !== null && now < refusedPreVote.at + options.heartbeatIntervalMs) {
    handlePreVoteRequest(raft, refusedPreVote.request)
  }
}

/**
 * Leaves the election to the server that has just been granted a pre-vote, so that the votes do not
 * split. If two pre-candidates ask each other, the one with the longer log continues; with equal
 * logs, the one with the lower name. This applies only shortly after the loss of the leader.
 * Otherwise a server that asks and can never win could keep all others from campaigning.
 */
export function yieldElection(raft: RaftState, request: PreVoteRequest): void {
  const { role, log, now, options } = raft
  if (now >= raft.leaderLostAt + options.electionTimeoutMinMs) return
  if (role.kind === 'preCandidate') {
    if (log.matches(request.lastLogIndex, request.lastLogTerm) && raft.id < request.from) return
    // Answers to this server's own pre-vote requests no longer count.
    raft.preVoteRound += 1
  }
  resetElectionTimer(raft)
}
