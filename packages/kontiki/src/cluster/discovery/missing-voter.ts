/**
 * How long a voter's `ready()` waits for other voters that are down. The limit does not apply to a
 * learner, to a new cluster with fewer than `size` instances, or to a voter that answers again and
 * is catching up. Each call of `ready()` waits for the whole time again.
 */
import type { LogIndex, Milliseconds } from '../../consensus/raft/index.ts'
import type { Readiness } from './messages.ts'

/**
 * The time counts from the leader's first report that only voters that are down lack the entry, not
 * from the call. So after a slow start, the platform still has the whole time to notice them.
 * Only a later report ends the wait, so it never ends without a leader and a majority.
 */
export class MissingVoterWait {
  readonly #index: LogIndex
  readonly #limitMs: Milliseconds
  #since: Milliseconds | null = null
  #isOver = false

  constructor(index: LogIndex, limitMs: Milliseconds) {
    this.#index = index
    this.#limitMs = limitMs
  }

  get isOver(): boolean {
    return this.#isOver
  }

  /** Describes the end of the wait, for the log. */
  get text(): string {
    const advice = 'do not stop another instance before all are ready'
    return `stops waiting for a missing voter after ${this.#limitMs / 1000} s: ${advice}`
  }

  /** Processes the leader's latest report, which was requested at the time `at`. */
  observe({ workingIndex, at }: Readiness & { readonly at: Milliseconds }): void {
    if (workingIndex < this.#index) return
    this.#since ??= at
    this.#isOver = at - this.#since >= this.#limitMs
  }
}
