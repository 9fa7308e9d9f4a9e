/** The leases of the store, and the keys that are attached to them. */
import { assert } from '../../base/assert.ts'
import { latin1Decode, latin1Encode } from '../../base/bytes.ts'
import { type Pace, type Steps, sorted, workOfBytes } from '../../base/steps.ts'
import type { KeySpace } from './key-space.ts'
import { Timer } from './lease-clock.ts'
import { compare } from './ranges.ts'
import type { Address, Records } from './records.ts'
import { everyKey, leasePageMax } from './requests.ts'

export class Lease extends Timer {
  /** The attached keys, as Latin-1 strings. Null before the first. */
  keys: Set<string> | null = null
  /** The lease's remaining time in its last checkpoint; 0 if it has none. */
  checkpointSeconds = 0
  /** The value of `LeaseCheckpoints.round` when the lease was granted. */
  grantRound = 0
}

export class Leases {
  /** The leases, in the order in which they were granted. */
  readonly #leases = new Map<bigint, Lease>()

  get size(): number {
    return this.#leases.size
  }

  get(leaseId: bigint): Lease | undefined {
    return this.#leases.get(leaseId)
  }

  /** Returns a live iterator over the leases, in the order in which they were granted. */
  values(): IterableIterator<Lease> {
    return this.#leases.values()
  }

  add(leaseId: bigint, ttlSeconds: number, grantRound: number = 0): Lease {
    const lease = new Lease(leaseId, ttlSeconds)
    lease.grantRound = grantRound
    this.#leases.set(leaseId, lease)
    return lease
  }

  delete(lease: Lease): void {
    assert(this.#leases.get(lease.leaseId) === lease, 'a lease ends only once')
    this.#leases.delete(lease.leaseId)
  }

  /** Attaches a key to another lease. 0n means no lease. */
  move(key: Uint8Array, from: bigint, to: bigint): void {
    const text = latin1Decode(key)
    // While a snapshot is restored, its history can contain leases that have ended.
    this.get(from)?.keys?.delete(text)
    const lease = this.get(to)
    if (lease === undefined) return
    lease.keys ??= new Set()
    lease.keys.add(text)
  }

  /**
   * Iterates over the keys of a lease, or of all leases for null. It also yields a null after each
   * lease, so that the caller can pause even among leases without keys.
   */
  *keysOf(leaseId: bigint | null): Generator<Uint8Array | null> {
    for (const lease of leaseId === null ? this.values() : [this.get(leaseId)]) {
      for (const key of lease?.keys ?? []) yield latin1Encode(key)
      yield null
    }
  }

  /** Returns the ids of all leases, or the lowest {@link leasePageMax} from a given id on. */
  *ids(from: bigint | undefined, pace: Pace): Steps<bigint[]> {
    const ids: bigint[] = []
    for (const { leaseId } of [...this.values()]) {
      if (from === undefined || leaseId >= from) ids.push(leaseId)
      if (pace.spend(1)) yield
    }
    return from === undefined ? ids : (yield* sorted(ids, compare, pace)).slice(0, leasePageMax)
  }
}

/**
 * Returns the keys of a lease in their order, as they are before the pending changes. The history
 * of the current revision must be kept meanwhile.
 */
export function* attachedKeys(lease: Lease, records: Records, pace: Pace): Steps<Uint8Array[]> {
  const { leaseId } = lease
  const texts = [...(lease.keys ?? [])]
  const added = new Set<string>()
  let address = records.firstPending
  for (let left = records.pendingCount; left > 0; left--) {
    const previous = records.previousInEarlierRevision(address)
    const was = previous !== 0 && records.leaseId(previous) === leaseId
    const is = records.leaseId(address) === leaseId
    if (was && !is) texts.push(latin1Decode(records.key(address)))
    if (is && !was) added.add(latin1Decode(records.key(address)))
    address = records.after(address)
    if (pace.spend(4)) yield
  }
  const inOrder = (a: string, b: string): number => {
    pace.add(1 + workOfBytes(a.length))
    return a < b ? -1 : 1
  }
  const keys: Uint8Array[] = []
  let before: string | null = null
  for (const text of yield* sorted(texts, inOrder, pace)) {
    // Skip duplicates: a lease that is being revoked still lists its deleted keys.
    if (text !== before && !added.has(text)) keys.push(latin1Encode(text))
    before = text
    if (pace.spend(4 + workOfBytes(text.length))) yield
  }
  return keys
}

/** Sorting and searching one key of a lease costs as much as scanning this many index keys. */
const searchToScanCostRatio = 8

/** Visits the latest record of each key of a lease, in order. No changes may be pending. */
export function* visitKeys(
  lease: Lease,
  space: KeySpace,
  revision: number,
  pace: Pace,
  visit: (address: Address) => void,
): Steps<void> {
  if ((lease.keys?.size ?? 0) * searchToScanCostRatio <= space.count) {
    for (const key of yield* attachedKeys(lease, space.records, pace)) {
      visit(space.latest(key))
      if (pace.spend(4)) yield
    }
    return
  }
  const visitOwn = (address: Address): boolean => {
    if (space.records.leaseId(address) === lease.leaseId) visit(address)
    return true
  }
  yield* space.scan(everyKey, revision, visitOwn, false, pace)
}
