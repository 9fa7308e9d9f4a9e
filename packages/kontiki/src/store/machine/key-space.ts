/**
 * The keys of the store at each revision: the records with their index. A range can be read in
 * steps while commands are applied, because it is read as of a revision.
 */
import type { Pace, Steps } from '../../base/steps.ts'
import { KeyIndex } from './key-index.ts'
import { type Address, Records } from './records.ts'
import type { KeyRange, KeyValue } from './requests.ts'

/**
 * Receives the record of a key, and returns false to end the scan. The address is valid only during
 * the call. The visitor may change that key, but no other.
 */
type Visitor = (address: Address) => boolean

/** The state of a scan over a range of keys. */
interface Scan {
  readonly revision: number
  readonly countsAll: boolean
  readonly pace: Pace
  /** Receives each key; null if the remaining keys are only counted. */
  visit: Visitor | null
  count: number
  /** Where the next step resumes in its first key's history; 0 for the key's latest record. */
  resumeAddress: Address
}

export class KeySpace {
  readonly records: Records
  readonly #index: KeyIndex
  #keyCount = 0
  /** The number of active readers for each compaction revision, in ascending order. */
  readonly #readersByRevision = new Map<number, number>()

  constructor(blockUnits: number, leafKeys: number) {
    this.records = new Records(blockUnits)
    this.#index = new KeyIndex(this.records, leafKeys)
  }

  /** The number of existing keys, after the pending changes. */
  get count(): number {
    return this.#keyCount
  }

  /** Returns a key's latest record, which can be a deletion or pending; 0 if there is none. */
  latest(key: Uint8Array): Address {
    return this.#index.find(key)
  }

  /** Returns `address` if its record is a live key; 0 for a deletion or no record. */
  existing(address: Address): Address {
    return address === 0 || this.records.createRevision(address) === 0 ? 0 : address
  }

  /** Returns a key's record before the pending changes; 0 if it does not exist. */
  published(key: Uint8Array, revision: number): Address {
    const latest = this.latest(key)
    const isPending = this.#isModifiedAfter(latest, revision)
    return this.existing(isPending ? this.records.previousInEarlierRevision(latest) : latest)
  }

  /** Records a change. `latest` is the key's latest record; 0 if there is none. */
  append(entry: KeyValue, latest: Address): void {
    if (entry.createRevision !== 0) this.#keyCount += 1
    if (this.existing(latest) !== 0) this.#keyCount -= 1
    this.#index.set(entry.key, this.records.append(entry, latest))
  }

  /** Runs a reader, and keeps the history from `compactRevision` in memory until it has ended. */
  *withHistoryKept<Result>(compactRevision: number, reader: Steps<Result>): Steps<Result> {
    const readers = this.#readersByRevision
    readers.set(compactRevision, (readers.get(compactRevision) ?? 0) + 1)
    try {
      return yield* reader
    } finally {
      const others = (readers.get(compactRevision) as number) - 1
      if (others > 0) readers.set(compactRevision, others)
      else readers.delete(compactRevision)
    }
  }

  /** See {@link Records.reclaim}. */
  reclaim(compactRevision: number): void {
    if (this.records.hasGrown)
      this.records.reclaim(this.#reclaimableRevision(compactRevision), this.#index)
  }

  /** Frees the memory of all sparsely used blocks. */
  *reclaimAll(compactRevision: () => number): Steps<void> {
    // Two passes are needed, because the first can begin in the middle of the blocks.
    for (let rounds = 0; rounds < 2; yield) {
      if (this.records.reclaim(this.#reclaimableRevision(compactRevision()), this.#index))
        rounds += 1
    }
    yield* this.records.returnMemory()
  }

  /**
   * Visits the keys of a range in their order, as of a revision whose history is kept. Returns the
   * number of visited keys or, with `countsAll`, of all of them.
   */
  *scan(
    keys: KeyRange,
    revision: number,
    visit: Visitor | null,
    countsAll: boolean,
    pace: Pace,
  ): Steps<number> {
    if (keys.kind === 'key') {
      if (pace.spend(4)) yield
      let address = this.#recordAsOf(this.latest(keys.key), revision, pace)
      while (this.#isModifiedAfter(address, revision)) {
        yield
        address = this.#recordAsOf(address, revision, pace)
      }
      if (this.existing(address) === 0) return 0
      visit?.(address)
      return 1
    }
    const scan: Scan = { revision, countsAll, pace, visit, count: 0, resumeAddress: 0 }
    // The index can change between two steps, so each one searches for its first key.
    let rest = this.#scanFrom(keys.first, keys.end, scan)
    while (rest !== null) {
      yield
      rest = this.#scanFrom(rest, keys.end, scan)
    }
    if (pace.spend(8)) yield
    return scan.count
  }

  /** Does one step of a scan. Returns the first key of the next step; null at the end. */
  #scanFrom(first: Uint8Array, last: Uint8Array | null, scan: Scan): Uint8Array | null {
    const { records } = this
    const { revision, pace } = scan
    let isOver = false
    for (const { leaf, start, end } of this.#index.slices(first, last)) {
      const isCounted = leaf.existing === 0 || (scan.visit === null && end - start === leaf.count)
      if (!isOver && isCounted && leaf.newestRevision <= revision) {
        scan.count += leaf.existing
        isOver = pace.spend(1)
        continue
      }
      for (let at = start; at < end; at++) {
        const latest = leaf.addresses[at] as Address
        if (isOver) return records.key(latest)
        const address = this.#recordAsOf(scan.resumeAddress || latest, revision, pace)
        if (this.#isModifiedAfter(address, revision)) {
          scan.resumeAddress = address
          return records.key(latest)
        }
        scan.resumeAddress = 0
        if (this.existing(address) !== 0) {
          scan.count += 1
          if (scan.visit?.(address) === false) scan.visit = null
          if (scan.visit === null && !scan.countsAll) return null
        }
        isOver = pace.spend(1)
      }
    }
    return null
  }

  /**
   * Follows a key's history back to `revision`. If the step's work budget runs out, it returns a
   * later record to resume from. Compaction does not move that record, so its address stays valid.
   */
  #recordAsOf(from: Address, revision: number, pace: Pace): Address {
    let address = from
    while (this.#isModifiedAfter(address, revision)) {
      address = this.records.previous(address)
      if (this.#isModifiedAfter(address, revision) && pace.spend(1)) break
    }
    return address
  }

  #isModifiedAfter(address: Address, revision: number): boolean {
    return address !== 0 && this.records.modRevision(address) > revision
  }

  /** Returns the revision up to which history can be freed without affecting an active reader. */
  #reclaimableRevision(compactRevision: number): number {
    return this.#readersByRevision.keys().next().value ?? compactRevision
  }
}
