/** Decides how long a closing member waits for the leader to give its vote to a learner. */
import {
  leaderIdOf,
  type Milliseconds,
  type RaftState,
  serversOf,
} from '../../consensus/raft/index.ts'
import type { Readiness } from './messages.ts'

/** The default wait of a closing voter. It is well below the 30 s that Kubernetes gives a pod. */
export const defaultHandOverTimeoutMs: Milliseconds = 20_000

/** A hand-over that has made no progress for this time is given up. */
const stallTimeoutMs: Milliseconds = 4000

/** A closing member that no learner can replace waits only this long, to notify the leader. */
const notifyLeaderMs: Milliseconds = 1000

export class DepartureWait {
  readonly since: Milliseconds
  readonly #timeoutMs: Milliseconds
  /** The member has only just started, so its log may lack the newest learners. */
  readonly #hasJustStarted: boolean
  #progress = ''
  #progressAt: Milliseconds

  constructor(now: Milliseconds, timeoutMs: Milliseconds, isUninformed: boolean) {
    this.since = now
    this.#progressAt = now
    this.#timeoutMs = timeoutMs
    this.#hasJustStarted = isUninformed
  }

  /** Whether the member may stop waiting. `readiness` is the leader's latest report, if new. */
  isOver(now: Milliseconds, state: RaftState, readiness: Readiness | null): boolean {
    if (readiness?.mayLeave === true || now - this.since >= this.#timeoutMs) return true
    const { configuration, configurations, commitIndex } = state
    const isJoint = configuration.votersOld !== null
    const successors = readiness?.progress ?? 0
    const progress = [configurations.newestIndex, successors, isJoint && commitIndex]
    // Elections without a winner do not count as progress.
    const leaderId = leaderIdOf(state)
    if (leaderId !== null && `${leaderId} ${progress}` !== this.#progress) {
      this.#progress = `${leaderId} ${progress}`
      this.#progressAt = now
    }
    const isUnknown =
      this.#hasJustStarted && readiness === null && serversOf(configuration).length > 1
    const isPossible = isJoint || configuration.learners.length > 0 || successors > 0 || isUnknown
    return now - this.#progressAt >= (isPossible ? stallTimeoutMs : notifyLeaderMs)
  }
}
