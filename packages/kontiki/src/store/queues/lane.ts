/**
 * A worker's cache of the first waiting jobs of one lane (see layout.ts). Paged reads extend it,
 * and the worker's watch keeps it current. So a worker reads each key once, and never rescans the
 * start of the lane, where deleted keys pile up until the next compaction.
 */
import { latin1Decode, latin1Encode } from '../../base/bytes.ts'
import { crc32 } from '../../base/crc32.ts'
import { defineLimit, type Limit } from '../../base/limits.ts'
import { partitionPoint } from '../../base/partition-point.ts'
import type { KeyValue, RangeResult } from '../machine/index.ts'
import { isDelayedLane, type QueueKeys } from './layout.ts'

export const pageSize: Limit = defineLimit('queue.pageSize', 512, 1)

/** A waiting job. Another worker may have claimed it a moment ago. */
export interface Candidate {
  /** The key as a Latin-1 string, which sorts like the store's keys. */
  readonly key: string
  readonly revision: number
  readonly id: string
  /** The wall-clock time from which the job may start. */
  readonly dueMs: number
  /** The hash that assigns the job to a worker. It has 30 bits, to keep V8's modulo in integers. */
  readonly hash: number
  /** When this worker first skipped the job as assigned to another worker; null if it has not. */
  skippedAtMs: number | null
}

export class Lane {
  /** The cached waiting jobs, in the order of their keys. */
  readonly candidates: Candidate[] = []
  readonly #keys: QueueKeys
  /** The last key that the cache covers; null if it covers the whole lane. */
  #lastCoveredKey: string | null = ''
  /** While a page is being read: the changes after `#lastCoveredKey`, which that page may lack. */
  #missedChanges: KeyValue[] | null = null

  constructor(keys: QueueKeys) {
    this.#keys = keys
  }

  /** Whether the cache is empty although the store may have more jobs in this lane. */
  get mayHaveUnreadJobs(): boolean {
    return this.#lastCoveredKey !== null && this.candidates.length === 0
  }

  get needsPage(): boolean {
    return (
      this.#lastCoveredKey !== null &&
      this.#missedChanges === null &&
      this.candidates.length < pageSize()
    )
  }

  /** Reads the next page into the cache. `read` must be linearizable. */
  async extend(read: (after: Uint8Array | null) => Promise<RangeResult>): Promise<void> {
    const missed: KeyValue[] = []
    this.#missedChanges = missed
    const { entries, more } = await read(
      this.#lastCoveredKey ? latin1Encode(this.#lastCoveredKey) : null,
    )
    for (const entry of entries) this.candidates.push(this.#candidateOf(entry))
    this.#lastCoveredKey = more ? (this.candidates.at(-1) as Candidate).key : null
    this.#missedChanges = null
    for (const change of missed) this.apply(change)
  }

  /** Applies a change from the watch. An outdated change is corrected by the ones that follow. */
  apply(change: KeyValue): void {
    const { candidates } = this
    const key = latin1Decode(change.key)
    if (this.#lastCoveredKey !== null && key > this.#lastCoveredKey) {
      this.#missedChanges?.push({ ...change, key: latin1Encode(key) })
      return
    }
    const at = partitionPoint(candidates, (one) => one.key < key)
    if (candidates[at]?.key === key) candidates.splice(at, 1)
    if (change.createRevision !== 0) candidates.splice(at, 0, this.#candidateOf(change))
    if (candidates.length > 2 * pageSize() && this.#missedChanges === null) {
      candidates.length = 2 * pageSize()
      this.#lastCoveredKey = (candidates.at(-1) as Candidate).key
    }
  }

  #candidateOf({ key, modRevision }: KeyValue): Candidate {
    const { lane, time, id } = this.#keys.parseWaiting(key)
    const dueMs = isDelayedLane(lane) ? time / 1000 : -Infinity
    const hash = crc32(key, 0) >>> 2
    return { key: latin1Decode(key), revision: modRevision, id, dueMs, hash, skippedAtMs: null }
  }
}
