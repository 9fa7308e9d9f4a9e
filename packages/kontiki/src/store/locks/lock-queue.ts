/**
 * The protocol of all locks and elections. Each candidate puts a key with a lease below a name, and
 * the oldest key holds the lock. The others wait until all keys before theirs are deleted. The keys
 * are those of etcd's Go package `concurrency`, so programs in both languages can share them.
 */

import type { OperationSettings, ProposeSettings, QuerySettings } from '../../api/calls/index.ts'
import { quoted, warnOnce } from '../../api/settings/index.ts'
import { bytesEqual, concatBytes, utf8Encode } from '../../base/bytes.ts'
import { defineLimit } from '../../base/limits.ts'
import type { StoreConnection } from '../connection/index.ts'
import {
  type Condition,
  candidateSuffix,
  defaultRange,
  type KeyRange,
  type KeyValue,
  keysWithPrefix,
  type Operation,
  type RangeRequest,
  type StoreResult,
} from '../machine/index.ts'
import { putOf, StoreError, textOf, unexpected } from '../protocol/index.ts'

/** A candidate's position in a lock's queue: its key, and the revision that created it. */
export interface Place {
  readonly key: Uint8Array
  /** The revision that created the key: the position in the queue, and the fencing token. */
  readonly revision: number
}

/** The key of a candidate that has just entered the queue. */
export interface EnteredPlace extends Place {
  /** False if the key existed before. */
  readonly isNew: boolean
  readonly isFirst: boolean
  /** The store's revision when the candidate entered the queue. */
  readonly enteredAt: number
}

/** Returns the condition that the key of a candidate still exists. */
export function exists({ key, revision: operand }: Place): Condition {
  return { keys: { kind: 'key', key }, comparison: 'equal', target: 'createRevision', operand }
}

/**
 * Which earlier keys under a lock's prefix block a candidate: all of them, as in etcd, or only this
 * lock's candidates, without data keys and locks with longer names. Clients with different rules
 * still exclude each other, because both rules wait for all earlier candidates.
 */
type BlockingRule = 'allKeys' | 'candidates'

/** The number of keys that are read at a time in a search for candidates among other keys. */
const searchPageKeys = defineLimit('locks.searchPageKeys', 1000, 1)

/** The candidates for one lock or election. */
export class LockQueue {
  readonly prefix: Uint8Array
  /** All keys below the name. */
  readonly keys: KeyRange
  /** The query for the oldest key below the name. */
  readonly oldest: RangeRequest
  readonly #connection: StoreConnection
  readonly #name: Uint8Array
  readonly #blockers: BlockingRule

  constructor(connection: StoreConnection, name: Uint8Array, blockers: BlockingRule = 'allKeys') {
    this.#connection = connection
    this.#name = name
    this.#blockers = blockers
    this.prefix = concatBytes([name, utf8Encode('/')])
    this.keys = keysWithPrefix(this.prefix)
    this.oldest = { ...defaultRange, keys: this.keys, limit: 1, sortBy: 'createRevision' }
  }

  get name(): string {
    return textOf(this.#name)
  }

  /** Whether an entry is a candidate for this lock, and not data or part of another lock. */
  isCandidate({ key, leaseId }: Pick<KeyValue, 'key' | 'leaseId'>): boolean {
    return leaseId !== 0n && bytesEqual(key, this.#keyOf(leaseId))
  }

  /** Puts a candidate's key. An existing key keeps its position, and gets the new value. */
  async enter(
    leaseId: bigint,
    value: Uint8Array,
    settings: ProposeSettings,
  ): Promise<EnteredPlace> {
    const key = this.#keyOf(leaseId)
    const own = queryWithoutValue(key)
    const put = putOf(key, value, leaseId)
    const isSame = { keys: own.keys, comparison: 'equal', target: 'value', operand: value } as const
    const reads = [own, { ...this.oldest, keysOnly: true }]
    const update = transaction([isSame], [], [put])
    const entry = transaction([exists({ key, revision: 0 })], [put, ...reads], [update, ...reads])
    const result = await this.#connection.propose(entry, settings)
    const { succeeded: isNew, revision: enteredAt, found } = readsOf(result)
    const [mine, holder] = found as [KeyValue, KeyValue]
    this.#warnIfForeign(holder)
    const revision = mine.createRevision
    return { key, revision, isNew, isFirst: holder.createRevision === revision, enteredAt }
  }

  /**
   * Enters several queues with one lease in one revision. So all queues order their candidates
   * alike, and that revision is a fencing token for each of the locks. With `ifFree`, if another
   * candidate heads one of the queues, it puts nothing and returns that queue.
   */
  static async enterAll(
    queues: readonly LockQueue[],
    { leaseId, value, ifFree }: { leaseId: bigint; value: Uint8Array; ifFree: boolean },
    settings: OperationSettings,
  ): Promise<Map<LockQueue, EnteredPlace> | LockQueue> {
    const puts = queues.map((queue) => putOf(queue.#keyOf(leaseId), value, leaseId))
    const reads = queues.map((queue) => ({ ...queue.oldest, keysOnly: true }))
    const areEmpty = ifFree ? queues.map(({ keys }) => ({ ...isAbsent, keys })) : []
    const entry = transaction(areEmpty, [...puts, ...reads], ifFree ? reads : [])
    const result = await (queues[0] as LockQueue).#connection.propose(entry, settings)
    const { succeeded, revision, found } = readsOf(result)
    if (!succeeded) {
      const busy = queues.find((queue) => found.some((oldest) => queue.isCandidate(oldest)))
      return busy ?? LockQueue.enterAll(queues, { leaseId, value, ifFree: false }, settings)
    }
    const places = new Map<LockQueue, EnteredPlace>()
    for (const [at, queue] of queues.entries()) {
      const oldest = found[at] as KeyValue
      const first = await queue.#findBlocker(oldest, queue.oldest, revision, settings)
      const isFirst = first?.createRevision === revision
      const key = queue.#keyOf(leaseId)
      places.set(queue, { key, revision, isNew: true, isFirst, enteredAt: revision })
    }
    return places
  }

  /** Deletes the keys of a lease. Deletes none, and resolves with false, if one of them is gone. */
  static async leaveAll(
    connection: StoreConnection,
    places: readonly Place[],
    leaseId: bigint,
  ): Promise<boolean> {
    const conditions = places.flatMap((place): Condition[] => {
      const { keys } = queryWithoutValue(place.key)
      return [exists(place), { keys, comparison: 'equal', target: 'leaseId', operand: leaseId }]
    })
    const deletions = places.map(({ key }): Operation => {
      return { kind: 'delete', keys: { kind: 'key', key }, withPrevious: false }
    })
    return readsOf(await connection.propose(transaction(conditions, deletions, []))).succeeded
  }

  /** Resolves with the holder's entry, if there is one, and with the revision of the store. */
  async holder(settings: QuerySettings): Promise<{ entry?: KeyValue; revision: number }> {
    for (;;) {
      const { entries, revision } = await this.#connection.range(this.oldest, settings)
      const first = await this.#findBlocker(entries[0], this.oldest, revision, settings)
      if (first === undefined) return { revision }
      if (first === entries[0]) return { entry: first, revision }
      // The search has returned only the key, so read its value.
      const query = { ...queryWithoutValue(first.key), keysOnly: false }
      const [entry] = (await this.#connection.range(query, settings)).entries
      if (entry?.modRevision === first.modRevision) return { entry, revision }
    }
  }

  /** Resolves with whether another candidate is queued behind `place`. */
  async hasWaiterBehind(place: Place, settings: QuerySettings): Promise<boolean> {
    const later = { ...this.oldest, keysOnly: true, minCreateRevision: place.revision + 1 }
    const { entries, revision } = await this.#connection.range(later, settings)
    return (await this.#findBlocker(entries[0], later, revision, settings)) !== undefined
  }

  /**
   * Waits until a key is first in the queue, and resolves with the store's revision. Resolves with
   * null if the key is gone, or after a restore or recovery: the old cluster may have had later
   * holders, so this key's revision is too low for a fencing token.
   */
  async waitForTurn(place: EnteredPlace, signal: AbortSignal): Promise<number | null> {
    const earlier = { descending: true, keysOnly: true, maxCreateRevision: place.revision - 1 }
    const previous = { ...this.oldest, ...earlier }
    const query = transaction([exists(place)], [previous], [])
    const settings = { signal, timeoutMs: Infinity }
    const { runtime } = this.#connection
    for (let [seen, seenAtMs] = [place.enteredAt, runtime.now()]; ; ) {
      const result = await this.#connection.ask(query, settings)
      const { succeeded, revision, found } = readsOf(result)
      if (!succeeded || isRevisionJump(revision - seen, runtime.now() - seenAtMs)) return null
      ;[seen, seenAtMs] = [revision, runtime.now()]
      const before = await this.#findBlocker(found[0], previous, revision, settings)
      if (before === undefined) return revision
      this.#warnIfForeign(before)
      await this.#connection.watches.changed({ kind: 'key', key: before.key }, revision, signal)
    }
  }

  /** Resolves when a key is gone. */
  async waitForEnd(place: Place, signal: AbortSignal): Promise<void> {
    for (let revision: number | null = place.revision; revision !== null; ) {
      await this.#connection.watches.changed({ kind: 'key', key: place.key }, revision, signal)
      revision = await this.find(place, { signal, timeoutMs: Infinity })
    }
  }

  /** Resolves with the revision of the store if a key exists, and otherwise with null. */
  async find({ key, revision }: Place, settings: QuerySettings): Promise<number | null> {
    const found = await this.#connection.range(queryWithoutValue(key), settings)
    const [entry] = found.entries
    // A key that was overwritten without its lease is ordinary data, and no longer a candidate.
    return entry?.createRevision === revision && this.#isBlocker(entry) ? found.revision : null
  }

  #isBlocker(entry: KeyValue): boolean {
    return this.#blockers === 'allKeys' || this.isCandidate(entry)
  }

  /**
   * Returns `found`, the result of `query`, if that key blocks the lock. Otherwise `query` has hit
   * an unrelated key, so this scans all keys under the lock's prefix for a matching candidate.
   */
  async #findBlocker(
    found: KeyValue | undefined,
    query: RangeRequest,
    revision: number,
    settings: QuerySettings,
  ): Promise<KeyValue | undefined> {
    if (found === undefined || this.#isBlocker(found)) return found
    const { descending, minCreateRevision, maxCreateRevision } = query
    const all = {
      ...defaultRange,
      keys: this.keys,
      keysOnly: true,
      limit: searchPageKeys(),
      revision,
    }
    let first: KeyValue | undefined
    try {
      for await (const entry of this.#connection.entries(all, () => settings)) {
        const created = entry.createRevision
        const isWithin = created >= minCreateRevision && created <= (maxCreateRevision || Infinity)
        if (!isWithin || !this.isCandidate(entry)) continue
        if (first === undefined || created > first.createRevision === descending) first = entry
      }
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'compacted') || revision === 0)
        throw error
      return this.#findBlocker(found, query, 0, settings)
    }
    return first
  }

  #keyOf(leaseId: bigint): Uint8Array {
    return concatBytes([this.#name, candidateSuffix(leaseId)])
  }

  #warnIfForeign(entry: KeyValue): void {
    if (this.isCandidate(entry)) return
    const { key } = entry
    const name = quoted(this.name)
    warnOnce(
      'KONTIKI_LOCK_BLOCKED',
      `the lock or election ${name} waits for the key ${quoted(textOf(key))}, which is not one ` +
        'of its candidates: delete that key, or use another name',
      // Warn once per lock, not per key: a lock with a longer name has a new key each time.
      `lock ${name}`,
    )
  }
}

/**
 * Whether the revision has jumped, faster than writes can raise it. That shows a restore or a
 * recovery, which sets the revision to the time in microseconds (`indexAfterRestore`).
 */
function isRevisionJump(revisions: number, elapsedMs: number): boolean {
  return revisions > 200 * Math.max(elapsedMs, 1000)
}

const isAbsent = { comparison: 'equal', target: 'createRevision', operand: 0 } as const

function queryWithoutValue(key: Uint8Array): RangeRequest {
  return { ...defaultRange, keys: { kind: 'key', key }, keysOnly: true }
}

function transaction(
  conditions: readonly Condition[],
  success: readonly Operation[],
  failure: readonly Operation[],
) {
  return { kind: 'transaction', conditions, success, failure } as const
}

/** Returns the outcome of a transaction, with the keys that its ranges have found. */
function readsOf(result: StoreResult) {
  if (result.kind !== 'transaction') return unexpected(result)
  const found = result.results.flatMap((one) => (one.kind === 'range' ? one.entries : []))
  return { succeeded: result.succeeded, revision: result.revision, found }
}
