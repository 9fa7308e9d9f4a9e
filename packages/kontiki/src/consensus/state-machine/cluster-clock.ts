/**
 * The leader's clock for the cluster's time, which session entries contain (§6.3). It continues
 * from the last applied time, and advances with this server's monotonic clock while the server
 * leads. No time passes without a leader, so sessions do not expire while their clients cannot
 * reach one.
 */
import type { Milliseconds } from '../raft/index.ts'

export class ClusterClock {
  /** The cluster's time when the monotonic clock showed `#readAt`. */
  #timeMs: Milliseconds = 0
  #readAt: Milliseconds = 0

  /**
   * Starts the clock when this server becomes leader. `appliedMs` is the cluster's time after the
   * last applied entry.
   */
  lead(appliedMs: Milliseconds, now: Milliseconds): void {
    this.#timeMs = appliedMs
    this.#readAt = now
  }

  /** Moves the clock up to an applied entry's time. A new leader still applies older entries. */
  applied(appliedMs: Milliseconds): void {
    this.#timeMs = Math.max(this.#timeMs, appliedMs)
  }

  /**
   * Returns the time for a new entry: whole milliseconds, never going back while this server leads.
   * Each call advances the time by at most `leapMaxMs` (`timeLeapMaxMs`). After a pause of the
   * process or a leap of its clock, most of the elapsed time does not count, because clients could
   * not use it.
   */
  read(now: Milliseconds, leapMaxMs: Milliseconds): Milliseconds {
    const elapsedMs = Math.max(0, now - this.#readAt)
    this.#timeMs += Math.min(elapsedMs, leapMaxMs)
    this.#readAt = Math.max(this.#readAt, now)
    return Math.floor(this.#timeMs)
  }
}
