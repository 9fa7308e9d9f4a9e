/**
 * The election timer. Only this file sets `electionDeadline`. Figure 3.1 needs `resetElectionTimer`
 * alone. The other functions change which server campaigns first. Without leases, only liveness
 * depends on them. With leases (§6.4.1), a server that may have answered a leader must not campaign
 * within the shortest election timeout, so every rule that shortens the timer has to exclude that.
 */
import { electionTimerRange } from './adaptive-timeout.ts'
import { votersOf } from './configuration.ts'
import { isUnfitToLead } from './impairment.ts'
import type { RaftState } from './state.ts'
import type { Milliseconds } from './types.ts'

/**
 * Restarts the election timer with a new random timeout (§3.4). Equal timeouts would lead to split
 * votes again and again. A server that is unfit to lead waits longer, by the longest election
 * timeout: if it won, it could only transfer the leadership. It still campaigns if no other server
 * can win.
 */
export function resetElectionTimer(raft: RaftState): void {
  raft.electionDeadline = drawElectionDeadline(raft)
}

/** Returns the end of a new random timeout that begins now. */
export function drawElectionDeadline(raft: RaftState): Milliseconds {
  const { electionTimeoutMinMs, electionTimeoutMaxMs } = electionTimerRange(raft)
  const timeoutMs = raft.random.between(electionTimeoutMinMs, electionTimeoutMaxMs)
  return raft.now + timeoutMs + (isUnfitToLead(raft) ? electionTimeoutMaxMs : 0)
}

/** Sets the timer of a server that starts. */
export function setFirstElectionTimer(raft: RaftState): void {
  const { id, now, random, options } = raft
  resetElectionTimer(raft)
  // An early pre-vote is harmless: followers of a live leader refuse it. Leases rule it out.
  if (options.campaignsEarly && options.preVote && options.leaseClockDriftMax === null) {
    const earlyMs = random.between(2 * options.heartbeatIntervalMs, 4 * options.heartbeatIntervalMs)
    shortenElectionTimer(raft, now + earlyMs)
  }
  // If no other server can lead, there is nothing to wait for.
  const voters = votersOf(raft.configuration)
  const isSoleVoter = voters.length === 1 && voters[0] === id
  if (isSoleVoter && !formerVoterMayHoldLease(raft)) shortenElectionTimer(raft, now)
}

/**
 * Whether another server may still read under a lease, although this server is the only voter. A
 * leader that gives up its vote leads until it has committed that change (§4.2.2). The change is
 * certainly committed once a snapshot covers it, or another configuration follows it.
 */
function formerVoterMayHoldLease({ id, options, configurations }: RaftState): boolean {
  const { previous } = configurations
  if (options.leaseClockDriftMax === null || previous === null) return false
  return votersOf(previous).some((voter) => voter !== id)
}

/** Shortens the running timer to end at `at`, because the leader appears to be gone. */
export function shortenElectionTimer(raft: RaftState, at: Milliseconds): void {
  raft.electionDeadline = Math.min(raft.electionDeadline, at)
}

/** Extends the election timer. The default extension lets the other servers campaign first. */
export function extendElectionTimer(
  raft: RaftState,
  byMs: Milliseconds = electionTimerRange(raft).electionTimeoutMaxMs,
): void {
  raft.electionDeadline += byMs
}
