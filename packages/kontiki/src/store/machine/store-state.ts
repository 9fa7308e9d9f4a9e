/** The store's keys, leases and expiries at a revision, and the steps by which they change. */
import { noBytes } from '../../base/bytes.ts'
import type { Milliseconds } from '../../consensus/raft/index.ts'
import { Expiries } from './expiries.ts'
import type { KeySpace } from './key-space.ts'
import { Leases } from './leases.ts'
import { Quota } from './quota.ts'
import type { Address } from './records.ts'
import { firstRevision, type KeyValue } from './requests.ts'
import { Watches } from './watch.ts'

/** The estimated memory of a lease, which counts for the quota. */
export const bytesPerLease = 512

export class StoreState {
  readonly quota: Quota = new Quota()
  readonly watches: Watches
  keySpace: KeySpace
  leases: Leases = new Leases()
  expiries: Expiries = new Expiries()
  revision: number = firstRevision
  compactRevision = -1
  /** Size of the changes that the last compaction has released. */
  releasedSize = 0
  /** The timestamp of the command that is being executed, if that command has one. */
  commandTimestampMs: Milliseconds = 0

  constructor(keySpace: KeySpace) {
    this.keySpace = keySpace
    this.watches = new Watches(keySpace.records, (key) => this.keySpace.latest(key))
  }

  /** Size of the keys, the values, their history, the leases and the expiries. */
  get size(): number {
    const ends = bytesPerLease * this.leases.size + this.expiries.bytes
    return this.keySpace.records.size - this.releasedSize + ends
  }

  /** Whether a change fits into the quota. Raises the alarm if it does not. */
  hasSpaceFor(size: number): boolean {
    return this.quota.admits(this.size, size)
  }

  clearAlarmIfFree(): void {
    this.quota.clearAlarmIfFree(this.size)
  }

  deletionOf(key: Uint8Array): KeyValue {
    const modRevision = this.revision + 1
    return { key, value: noBytes, createRevision: 0, modRevision, version: 0, leaseId: 0n }
  }

  /** Records a change. `latest` is the key's latest record; 0 if there is none. */
  append(entry: KeyValue, latest: Address): void {
    const leaseBefore = latest === 0 ? 0n : this.keySpace.records.leaseId(latest)
    this.keySpace.append(entry, latest)
    if (leaseBefore !== entry.leaseId) this.leases.move(entry.key, leaseBefore, entry.leaseId)
  }

  /** The revision that the running command sees: one higher once it has made a change. */
  get commandRevision(): number {
    return this.keySpace.records.firstPending === 0 ? this.revision : this.revision + 1
  }

  /** Makes the pending changes visible, as the next revision. */
  publish(): void {
    const { records } = this.keySpace
    const firstChange = records.firstPending
    if (firstChange === 0) return
    this.revision += 1
    records.publish()
    this.watches.changed(firstChange, this.revision)
    this.keySpace.reclaim(this.compactRevision)
  }
}
