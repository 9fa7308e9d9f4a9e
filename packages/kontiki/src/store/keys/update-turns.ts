/**
 * Gives priority to a program whose update keeps conflicting, such as a distant client next to a
 * busy member. That program takes a "turn": a lease whose id is a hash of the key. Frequent
 * updaters of the key pause while the lease exists. Unlike a key, a lease needs no permission, and
 * no watch reports it. Turns are only advisory: the condition of each write keeps updates safe.
 */
import { createHash } from 'node:crypto'
import { withoutRequestSpans } from '../../api/runtime/index.ts'
import type { StoreConnection } from '../connection/index.ts'

/** After conflicts for this long, a program requests priority for its key. */
export const priorityAfterMs = 250

/** The longest time that a call waits for another program that has priority. */
export const yieldMaxMs = 1000

/** The TTL of the lease that grants priority, so that a crashed program loses its priority. */
const priorityTtlSeconds = 2

/** How often a frequent updater checks whether another program has priority for the key. */
const checkEveryMs = 100

/** The polling interval while another program has priority. */
const pollIntervalMs = 20

/** How long an updated key is remembered. Less frequent updates never check for priority. */
const forgetKeysAfterMs = 1000

export class UpdateTurns {
  readonly #connection: StoreConnection
  /** For each recently updated key: when to check next whether another program has priority. */
  readonly #nextCheckAtMs = new Map<string, number>()
  #forgetKeysAtMs = 0

  constructor(connection: StoreConnection) {
    this.#connection = connection
  }

  /** Records an update of a key. Returns true if that update must call `yieldToOthers` first. */
  shouldCheckPriority(name: string): boolean {
    const now = this.#connection.runtime.now()
    if (now >= this.#forgetKeysAtMs) {
      this.#nextCheckAtMs.clear()
      this.#forgetKeysAtMs = now + forgetKeysAfterMs
    }
    const lookAtMs = this.#nextCheckAtMs.get(name)
    if (lookAtMs !== undefined && now < lookAtMs) return false
    this.#nextCheckAtMs.set(name, now + checkEveryMs)
    return lookAtMs !== undefined
  }

  /** Waits while another program has priority for the key, at most until `endMs()`. */
  async yieldToOthers(name: string, endMs: () => number, signal: AbortSignal): Promise<void> {
    const connection = this.#connection
    const query = { kind: 'lease', leaseId: leaseIdOf(name), withoutKeys: true } as const
    const leftMs = (): number => endMs() - connection.runtime.now() - pollIntervalMs
    try {
      for (let timeoutMs = leftMs(); timeoutMs > 0; timeoutMs = leftMs()) {
        await connection.askQuietly(query, { timeoutMs, signal })
        await connection.sleep(pollIntervalMs, signal)
      }
    } catch {
      // Usually the lease does not exist. The update's own requests report any other problem.
    }
  }

  /** Requests priority for a key. False if another program has it, or the lease is refused. */
  take(name: string): Promise<boolean> {
    const grant = {
      kind: 'grantLease',
      leaseId: leaseIdOf(name),
      ttlSeconds: priorityTtlSeconds,
    } as const
    return withoutRequestSpans(() => this.#connection.propose(grant)).then(
      () => true,
      () => false,
    )
  }

  /** Gives up priority by revoking the lease in the background. On failure, the lease expires. */
  end(name: string): void {
    const revocation = { kind: 'revokeLease', leaseId: leaseIdOf(name), term: null } as const
    withoutRequestSpans(() => this.#connection.propose(revocation)).catch(() => {})
  }
}

function leaseIdOf(name: string): bigint {
  return (createHash('sha256').update(`update ${name}`).digest().readBigUInt64BE() >> 1n) | 1n
}
