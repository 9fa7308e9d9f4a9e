/**
 * Keeps a server from taking its own pause for the silence of the others. Election timeouts adapt
 * only after two pauses. If all servers begin to pause, as on a starved host, the leader would be
 * gone by then, and an election among pausing servers can outlast a lock.
 *
 * So after a pause that the timeouts do not cover yet, the driver withholds the tick that would
 * give up the leader, for one configured election timeout. If a second pause follows in that time,
 * the timeouts adapt, and the leader stays. A late tick never affects safety.
 */
import { hasQuorum, isAdaptive, type Milliseconds, type RaftState } from '../raft/index.ts'

export class PauseGrace {
  #endsAt: Milliseconds = Number.NEGATIVE_INFINITY

  /** Records a pause that ends now. Call it before the core adapts its timeouts to that pause. */
  paused({ configured, options }: RaftState, forMs: Milliseconds, now: Milliseconds): void {
    const timeoutMs = options.electionTimeoutMinMs
    // Only pauses that raise the timeouts count, so a series of them cannot prevent an election.
    const limitMs = configured.adaptiveTimeoutMaxMs ?? 0
    const canGrow = isAdaptive(configured) && Math.max(timeoutMs, forMs) < limitMs
    if (canGrow && forMs > timeoutMs / 2) this.#endsAt = now + configured.electionTimeoutMinMs
  }

  /** Whether a tick must wait, because it would end a leadership during the grace period. */
  withholdsTick(state: RaftState, now: Milliseconds): boolean {
    if (now >= this.#endsAt) return false
    const { id, role, options } = state
    if (role.kind === 'leader') {
      const present = [...role.peers.values()]
        .filter(({ contact }) => now < contact.at + options.electionTimeoutMaxMs)
        .map((peer) => peer.id)
      return !hasQuorum(state.configuration, new Set([id, ...present]))
    }
    if (role.kind !== 'follower' || role.leaderId === null) return false
    // A closed connection is evidence that does not depend on a timer.
    return now >= state.electionDeadline && !Number.isFinite(state.leaderLostAt)
  }
}
