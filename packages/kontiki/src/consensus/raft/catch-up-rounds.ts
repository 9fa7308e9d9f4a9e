/** Decides when a learner has caught up with the leader's log (§4.2.1). */
import type { LogIndex, Milliseconds } from './types.ts'

/**
 * Measures how far a learner is behind, in rounds (§4.2.1). In each round it receives the entries
 * that the log had when the round began. If a round is shorter than an election timeout, the
 * learner can become a voter: the cluster would not wait for it any longer than for an election.
 */
export class CatchUpRounds {
  /** The number of the current round, from 1. */
  round: number
  /** The last index of the log when the round began. */
  goalIndex: LogIndex
  startedAt: Milliseconds
  /** How long the previous round took; infinity during the first. */
  lastRoundMs: Milliseconds

  constructor(goalIndex: LogIndex, now: Milliseconds) {
    this.round = 1
    this.goalIndex = goalIndex
    this.startedAt = now
    this.lastRoundMs = Number.POSITIVE_INFINITY
  }

  /** Records the learner's matchIndex. Begins the next round if the current one is complete. */
  heard(matchIndex: LogIndex, lastIndex: LogIndex, now: Milliseconds): void {
    if (matchIndex < this.goalIndex) return
    this.lastRoundMs = now - this.startedAt
    this.round += 1
    this.goalIndex = lastIndex
    this.startedAt = now
  }

  /**
   * Whether the last round was short enough, and the current one has not taken too long. So a
   * learner that stops answering, or falls behind, no longer counts as caught up.
   */
  isCaughtUp(now: Milliseconds, electionTimeoutMs: Milliseconds): boolean {
    return this.lastRoundMs < electionTimeoutMs && now - this.startedAt < electionTimeoutMs
  }
}
