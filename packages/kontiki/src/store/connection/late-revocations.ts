/**
 * Repeats the revocations that have failed in an outage. Otherwise a lock that no program holds
 * would stay busy for its whole `ttl` after the outage.
 */
import { withoutRequestSpans } from '../../api/runtime/index.ts'
import { StoreError } from '../protocol/index.ts'
import type { StoreConnection } from './connection.ts'
import { isTemporary, retryMs } from './retry.ts'

/** Further leases are left to expire. Those from later in an outage have rarely been granted. */
const pendingLeasesMax = 1000

export class LateRevocations {
  readonly #connection: StoreConnection
  readonly #revoke: (leaseId: bigint) => Promise<void>
  readonly #leaseIds = new Set<bigint>()

  constructor(connection: StoreConnection, revoke: (leaseId: bigint) => Promise<void>) {
    this.#connection = connection
    this.#revoke = revoke
  }

  /** Revokes a lease. If an outage prevents that, it rejects, and continues in the background. */
  async revoke(leaseId: bigint): Promise<void> {
    try {
      await this.#revoke(leaseId)
    } catch (error) {
      if (isOutage(error) && this.#leaseIds.size < pendingLeasesMax) {
        const isIdle = this.#leaseIds.size === 0
        this.#leaseIds.add(leaseId)
        if (isIdle) withoutRequestSpans(() => this.#repeat()).catch(() => {})
      }
      throw error
    }
  }

  /** Sends one request at a time, to add little load. Rejects if the store closes. */
  async #repeat(): Promise<void> {
    for (const leaseId of this.#leaseIds) {
      while (await this.#revoke(leaseId).then(() => false, isOutage)) {
        await this.#connection.sleep(retryMs, this.#connection.closed)
      }
      this.#leaseIds.delete(leaseId)
    }
  }
}

function isOutage(error: unknown): boolean {
  return !(error instanceof StoreError) && isTemporary(error)
}
