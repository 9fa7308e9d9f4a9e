/**
 * etcd has no keys that expire by themselves. So a snapshot in its format gives each such key a
 * lease with the key's remaining time. Otherwise a restored session or token would never end.
 */
import { latin1Decode } from 'kontiki/internal/base/bytes.js'
import type { KeyValue, SnapshotHeader } from 'kontiki/internal/store/machine/index.js'

/** The first id to try for the added leases. Ids that are in use are skipped. */
const firstLeaseId = 1n << 62n

export class ExpiryLeases {
  /** The store's leases, plus one new lease for each distinct remaining time of expiring keys. */
  readonly leases: SnapshotHeader['leases']
  readonly #leaseIdsByKey = new Map<string, bigint>()

  constructor({ leases, expiries = [] }: SnapshotHeader, dateMs: number) {
    const used = new Set(leases.map(({ leaseId }) => leaseId))
    const bySeconds = new Map<number, bigint>()
    let nextId = firstLeaseId
    for (const expiry of expiries) {
      const seconds = Math.max(1, Math.ceil((expiry.dateMs - dateMs) / 1000))
      while (used.has(nextId)) nextId += 1n
      const leaseId = bySeconds.get(seconds) ?? nextId++
      bySeconds.set(seconds, leaseId)
      this.#leaseIdsByKey.set(expiry.key, leaseId)
    }
    const added = Array.from(bySeconds, ([ttlSeconds, leaseId]) => ({ leaseId, ttlSeconds }))
    this.leases = [...leases, ...added]
  }

  /** Yields the changes, with each put of an expiring key attached to that key's new lease. */
  *attach(changes: Iterable<KeyValue>): Generator<KeyValue> {
    const leaseIds = this.#leaseIdsByKey
    for (const change of changes) {
      const leaseId = leaseIds.size > 0 ? leaseIds.get(latin1Decode(change.key)) : undefined
      yield leaseId === undefined || change.leaseId !== 0n ? change : { ...change, leaseId }
    }
  }
}
