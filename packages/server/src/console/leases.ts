/** Lists the leases of this server's store. Only the leader tracks their remaining times. */

import type { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { leaseName } from './keys.ts'
import type { LeasePage, LeaseRow, LeaseTimes } from './messages.ts'

const rowsMax = 50
const keysMax = 5

/** A longer key is counted, but not listed. */
const keyLengthMax = 4096

const timeoutMs = 500

/** Returns a page of leases, the oldest first. `ofUser` asks the leader for their times. */
export async function listLeases(
  member: RunningStore,
  ofUser: StoreConnection,
  skip: number,
): Promise<LeasePage> {
  const rows: Promise<LeaseRow>[] = []
  let position = 0
  for (const { leaseId, ttlSeconds, keys: attached } of member.machine.leases()) {
    if (position++ < skip) continue
    if (rows.length === rowsMax) return { rows: await Promise.all(rows), next: skip + rowsMax }
    const keys = firstFew(attached ?? [], keysMax)
      .filter(({ length }) => length <= keyLengthMax)
      .map(btoa)
    const row = { id: leaseName(leaseId) ?? '', keyCount: attached?.size ?? 0, keys, ttlSeconds }
    const asked = leaseTimesOf(ofUser, leaseId)
    rows.push(asked.then((times) => ({ ...row, remainingMs: times?.remainingMs ?? null })))
  }
  return { rows: await Promise.all(rows), next: null }
}

/** Asks the leader for a lease's times. Resolves with null if it ended or the query fails. */
export async function leaseTimesOf(
  store: StoreConnection,
  leaseId: bigint,
): Promise<LeaseTimes | null> {
  const query = { kind: 'lease', leaseId, withoutKeys: true } as const
  const lease = await store.ask(query, { timeoutMs }).catch(() => null)
  if (lease?.kind !== 'lease') return null
  return { ttlSeconds: lease.ttlSeconds, remainingMs: lease.remainingMs }
}

export function firstFew<Item>(items: Iterable<Item>, count: number): Item[] {
  const first: Item[] = []
  for (const item of items) if (first.push(item) === count) break
  return first
}
