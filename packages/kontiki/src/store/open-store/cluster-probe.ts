/** Checks whether the cluster can serve requests, for a client without a local member. */
import { onAbort } from '../../api/calls/index.ts'
import { SilenceDetector, whyUnhealthy } from '../../api/runtime/index.ts'
import type { StoreConnection } from '../connection/index.ts'

const probeEveryMs = 1000

/**
 * Before the first probe is answered, the cluster counts as healthy if it has answered another call
 * within this time, or if the leader is still connected.
 */
const recentContactMs = 2000

/** Each second until the store closes, sends a linearizable query and reads the leader's status. */
export class ClusterProbe {
  readonly #connection: StoreConnection
  readonly #silenceDetector: SilenceDetector
  #lastProblem: string | null = null

  constructor(connection: StoreConnection) {
    const { runtime, closed, confirmedAtMs, leaderContact } = connection
    this.#connection = connection
    this.#silenceDetector = new SilenceDetector(runtime)
    const isIdle = Number.isFinite(confirmedAtMs) && Boolean(leaderContact?.connectedLeader)
    if (isIdle || runtime.now() - confirmedAtMs < recentContactMs) this.#silenceDetector.heard()
    else this.#lastProblem = 'the cluster has not answered yet'
    onAbort(closed, () => this.#silenceDetector.stop())
    void this.#probe()
  }

  /** Returns why calls cannot succeed; null if they can. */
  problem(): string | null {
    if (!this.#silenceDetector.isSilent) return this.#lastProblem
    return 'no leader answers: a majority of the servers must run, and be reachable'
  }

  async #probe(): Promise<void> {
    const { runtime, closed: signal } = this.#connection
    if (signal.aborted) return
    // The query has no timeout, because a pause of this process could make one expire.
    const refusal = await this.#connection
      .askQuietly({ kind: 'stats' }, { timeoutMs: Infinity, signal })
      .then(() => null)
      .catch((error: Error) => error.message)
    if (signal.aborted) return
    this.#silenceDetector.heard()
    // Full disks prevent writes but not queries, so only the leader's status shows them.
    const status = refusal === null ? await this.#connection.leaderStatus() : null
    this.#lastProblem = status?.role === 'leader' ? whyUnhealthy(status) : refusal
    runtime.after(probeEveryMs, () => void this.#probe(), true)
  }
}
