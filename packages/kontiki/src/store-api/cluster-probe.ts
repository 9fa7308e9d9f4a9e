/** Finds out for a client, which has no member to ask, whether the cluster answers. */
import { onAbort, Silence } from '../library/index.ts'
import type { StoreConnection } from './connection.ts'

const probeEveryMs = 1000

/** Until the first probe is answered, an answer of this age to another call counts instead. */
const recentMs = 2000

/** Sends a linearizable query once a second, until the store is closed. */
export class ClusterProbe {
  readonly #connection: StoreConnection
  readonly #silence: Silence
  #refusal: string | null = null

  constructor(connection: StoreConnection) {
    const { runtime, closed, confirmedAtMs } = connection
    this.#connection = connection
    this.#silence = new Silence(runtime)
    if (runtime.now() - confirmedAtMs < recentMs) this.#silence.heard()
    else this.#refusal = 'the cluster has not answered yet'
    onAbort(closed, () => this.#silence.stop())
    void this.#probe()
  }

  /** Returns why calls cannot succeed; null if they can. */
  problem(): string | null {
    if (!this.#silence.isSilent) return this.#refusal
    return 'no leader answers: a majority of the servers must run, and be reachable'
  }

  async #probe(): Promise<void> {
    const { runtime, closed: signal } = this.#connection
    if (signal.aborted) return
    // A timeout could also expire because this process was paused.
    this.#refusal = await this.#connection
      .askQuietly({ kind: 'stats' }, { timeoutMs: Infinity, signal })
      .then(() => null)
      .catch((error: Error) => error.message)
    if (signal.aborted) return
    this.#silence.heard()
    runtime.after(probeEveryMs, () => void this.#probe(), true)
  }
}
