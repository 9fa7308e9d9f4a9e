/**
 * The protocol of all locks and elections. Each candidate puts a key with a lease below a name, and
 * the oldest key holds the lock. The others wait until all keys before theirs are deleted. The keys
 * are those of etcd's Go package `concurrency`, so programs in both languages can share them.
 */
import { bytesEqual, concatBytes, noBytes, utf8Encode } from '../base/bytes.ts'
import type { ProposeSettings, QuerySettings } from '../library/index.ts'
import { quoted, warnOnce } from '../library/index.ts'
import {
  type Condition,
  type KeyRange,
  type KeyValue,
  keysWithPrefix,
  type Operation,
  type RangeRequest,
  type StoreResult,
  wholeRange,
} from '../store/index.ts'
import { putOf, type StoreConnection, textOf, unexpected } from './connection.ts'

/** The key of a candidate. */
export interface Place {
  readonly key: Uint8Array
  /** The revision that created the key: the position in the queue, and the fencing token. */
  readonly revision: number
}

/** A place that was just taken. */
export interface EnteredPlace extends Place {
  /** False if the key existed before. */
  readonly isNew: boolean
  readonly isFirst: boolean
  /** The revision of the store at that time. */
  readonly enteredAt: number
}

/** Returns the condition that the key of a candidate still exists. */
export function exists({ key, revision: operand }: Place): Condition {
  return { keys: { kind: 'key', key }, comparison: 'equal', target: 'createRevision', operand }
}

/** The candidates for one lock or election. */
export class LockQueue {
  /** The keys of all candidates. */
  readonly keys: KeyRange
  /** Reads the key of the holder. */
  readonly oldest: RangeRequest
  readonly #connection: StoreConnection
  readonly #prefix: Uint8Array

  constructor(connection: StoreConnection, name: Uint8Array) {
    this.#connection = connection
    this.#prefix = concatBytes([name, utf8Encode('/')])
    this.keys = keysWithPrefix(this.#prefix)
    this.oldest = { ...wholeRange, keys: this.keys, limit: 1, sortBy: 'createRevision' }
  }

  /** Puts the key of a candidate. One that exists keeps its place, and gets the value. */
  async enter(
    leaseId: bigint,
    value: Uint8Array,
    settings: ProposeSettings,
  ): Promise<EnteredPlace> {
    const key = this.#keyOf(leaseId)
    const own = nameOnly(key)
    const put = putOf(key, value, leaseId)
    const isSame = { keys: own.keys, comparison: 'equal', target: 'value', operand: value } as const
    const reads = [own, { ...this.oldest, keysOnly: true }]
    const update = transaction(isSame, [], [put])
    const entry = transaction(exists({ key, revision: 0 }), [put, ...reads], [update, ...reads])
    const result = await this.#connection.propose(entry, settings)
    const { succeeded: isNew, revision: enteredAt, found } = readsOf(result)
    const [mine, holder] = found as [KeyValue, KeyValue]
    this.#warnIfForeign(holder)
    const revision = mine.createRevision
    return { key, revision, isNew, isFirst: holder.createRevision === revision, enteredAt }
  }

  /** Puts the key of a candidate if there is no other. Otherwise it resolves with null. */
  async enterIfFree(leaseId: bigint, settings: ProposeSettings): Promise<EnteredPlace | null> {
    const key = this.#keyOf(leaseId)
    const isFree = { ...exists({ key, revision: 0 }), keys: this.keys }
    const holder = { ...this.oldest, keysOnly: true }
    const entry = transaction(isFree, [putOf(key, noBytes, leaseId)], [holder])
    const { succeeded, revision, found } = readsOf(await this.#connection.propose(entry, settings))
    if (succeeded) return { key, revision, isNew: true, isFirst: true, enteredAt: revision }
    this.#warnIfForeign(found[0] as KeyValue)
    return null
  }

  /**
   * Waits until a key is the oldest. Resolves with the revision of the store, or with null if the
   * key is gone by then. Also with null after a restore or a recovery: later holders may have been
   * lost with the old cluster, so the revision of this key is too low for a fencing token.
   */
  async waitForTurn(place: EnteredPlace, signal: AbortSignal): Promise<number | null> {
    const earlier = { descending: true, keysOnly: true, maxCreateRevision: place.revision - 1 }
    const query = transaction(exists(place), [{ ...this.oldest, ...earlier }], [])
    const { runtime } = this.#connection
    for (let [seen, seenAtMs] = [place.enteredAt, runtime.now()]; ; ) {
      const result = await this.#connection.ask(query, { signal, timeoutMs: Infinity })
      const { succeeded, revision, found } = readsOf(result)
      if (!succeeded || isSkip(revision - seen, runtime.now() - seenAtMs)) return null
      ;[seen, seenAtMs] = [revision, runtime.now()]
      const [before] = found
      if (before === undefined) return revision
      this.#warnIfForeign(before)
      await this.#connection.changed({ kind: 'key', key: before.key }, revision, signal)
    }
  }

  /** Resolves when a key is gone. */
  async waitForEnd(place: Place, signal: AbortSignal): Promise<void> {
    for (let revision: number | null = place.revision; revision !== null; ) {
      await this.#connection.changed({ kind: 'key', key: place.key }, revision, signal)
      revision = await this.find(place, { signal, timeoutMs: Infinity })
    }
  }

  /** Resolves with the revision of the store if a key exists, and otherwise with null. */
  async find({ key, revision }: Place, settings: QuerySettings): Promise<number | null> {
    const found = await this.#connection.range(nameOnly(key), settings)
    return found.entries[0]?.createRevision === revision ? found.revision : null
  }

  #keyOf(leaseId: bigint): Uint8Array {
    return concatBytes([this.#prefix, utf8Encode(leaseId.toString(16))])
  }

  /** Other keys block the lock too, because all clients must agree on the holder. */
  #warnIfForeign({ key, leaseId }: KeyValue): void {
    if (leaseId !== 0n && bytesEqual(key, this.#keyOf(leaseId))) return
    const name = quoted(textOf(this.#prefix.subarray(0, -1)))
    warnOnce(
      'KONTIKI_LOCK_BLOCKED',
      `the lock or election ${name} waits for the key ${quoted(textOf(key))}, which is not one ` +
        'of its candidates: delete that key, or use another name',
      // The keys of a lock below this one differ each time.
      `lock ${name}`,
    )
  }
}

/**
 * Whether the revision has risen faster than a store can change. A cluster that is made from old
 * data skips to the time in microseconds (member/continuation.ts).
 */
function isSkip(revisions: number, elapsedMs: number): boolean {
  return revisions > 200 * Math.max(elapsedMs, 1000)
}

function nameOnly(key: Uint8Array): RangeRequest {
  return { ...wholeRange, keys: { kind: 'key', key }, keysOnly: true }
}

function transaction(
  condition: Condition,
  success: readonly Operation[],
  failure: readonly Operation[],
) {
  return { kind: 'transaction', conditions: [condition], success, failure } as const
}

/** Returns the outcome of a transaction, with the keys that its ranges have found. */
function readsOf(result: StoreResult) {
  if (result.kind !== 'transaction') return unexpected(result)
  const found = result.results.flatMap((one) => (one.kind === 'range' ? one.entries : []))
  return { succeeded: result.succeeded, revision: result.revision, found }
}
