/**
 * A client's request for changes, which waits until there are some. The result contains the
 * position for the next request, which any server can answer.
 */
import { latin1Decode } from '../../base/bytes.ts'
import { type Pace, type Steps, workOfBytes } from '../../base/steps.ts'
import type { Address } from './records.ts'
import {
  type ChangesRequest,
  contains,
  type HistoryPosition,
  type KeyRange,
  type KeyValue,
  type StoreResult,
} from './requests.ts'
import {
  defaultWatch,
  examinedChangesMax,
  nextToExamine,
  type Watch,
  type Watches,
} from './watch.ts'

/** A result has at most this many bytes, or only one change. So it fits into a message. */
const changesBytesMax = 256 * 1024

/** The bytes that each change adds to the size of a result, beyond its key and value. */
const changeOverheadBytes = 32

/** The limit of the total length of all bookmark names. It allows tens of thousands of them. */
const bookmarksLengthMax = 1024 * 1024

/**
 * Caches the record at which a recent result ended in the middle of a revision. Without such a
 * bookmark, the next request has to read that revision from its start.
 */
export class Bookmarks {
  readonly #addresses = new Map<string, Address>()
  #length = 0

  get(keys: KeyRange, position: HistoryPosition): Address | undefined {
    return this.#addresses.get(bookmarkKeyOf(keys, position))
  }

  set(keys: KeyRange, position: HistoryPosition, address: Address): void {
    const name = bookmarkKeyOf(keys, position)
    if (this.#addresses.has(name)) return
    this.#length += name.length
    for (const oldest of this.#addresses.keys()) {
      if (this.#length <= bookmarksLengthMax) break
      this.#addresses.delete(oldest)
      this.#length -= oldest.length
    }
    this.#addresses.set(name, address)
  }
}

function bookmarkKeyOf(keys: KeyRange, { revision, skip }: HistoryPosition): string {
  const ends = keys.kind === 'key' ? [keys.key] : [keys.first, keys.end]
  return JSON.stringify([revision, skip, ...ends.map((end) => end && latin1Decode(end))])
}

/** What a query needs from its store. */
interface ChangesQueryContext {
  readonly watches: Watches
  /** Returns the bookmarks for the current records of `watches`. */
  readonly bookmarks: () => Bookmarks
  readonly pace: Pace
  readonly bytesMax: number | undefined
}

export class ChangesQuery {
  readonly #parts: ChangesQueryContext
  readonly #keys: KeyRange
  readonly #from: HistoryPosition
  readonly #onReady: () => void
  readonly #watch: Watch
  readonly #compactRevision: number
  #readSteps: Steps<StoreResult> | null = null

  constructor(parts: ChangesQueryContext, { keys, from }: ChangesRequest, ready: () => void) {
    const { watches } = parts
    this.#parts = parts
    this.#keys = keys
    this.#from = from
    this.#onReady = ready
    this.#watch = watches.open({ ...defaultWatch, keys, fromRevision: from.revision }, ready)
    this.#compactRevision = watches.compactRevision
    watches.renewals.add(ready)
  }

  /**
   * Returns the changes and ends the query, or returns null until `ready` is called, possibly
   * during this call. After a compaction the result can be empty. It then advances the client's
   * position, so that the client does not need compacted history after a reconnect.
   */
  take(): StoreResult | null {
    const isOutdated = this.#parts.watches.compactRevision !== this.#compactRevision
    if (this.#readSteps === null && !isOutdated && !this.#watch.seek()) return null
    this.#readSteps ??= this.takeAll()
    const step = this.#readSteps.next()
    if (step.done === true) return step.value
    this.#onReady()
    return null
  }

  /** Returns the changes so far (possibly none) without waiting, and ends the query. */
  *takeAll(): Steps<StoreResult> {
    const { watches } = this.#parts
    const first = this.#watch.nextRevision
    this.close()
    if (first < watches.compactRevision) return compactedError
    return first === Infinity ? this.#resultUpTo([], watches.revision) : yield* this.#read(first)
  }

  close(): void {
    this.#watch.close()
    this.#parts.watches.renewals.delete(this.#onReady)
  }

  *#read(first: number): Steps<StoreResult> {
    const { watches, pace, bytesMax = changesBytesMax } = this.#parts
    const [{ records }, bookmarks] = [watches, this.#parts.bookmarks()]
    const [keys, from] = [this.#keys, this.#from]
    const marked = first === from.revision && from.skip > 0 ? bookmarks.get(keys, from) : undefined
    const changes: KeyValue[] = []
    let [revision, skip] = [first, marked === undefined ? 0 : from.skip]
    let [bytes, examined] = [0, 0]
    let address = marked ?? records.locate(first)
    for (; address !== 0; address = nextToExamine(records, keys, address), examined++) {
      if (records.modRevision(address) !== revision) {
        revision = records.modRevision(address)
        skip = 0
        if (examined >= examinedChangesMax()) return this.#result(changes, { revision, skip })
      }
      const key = records.key(address)
      if (contains(keys, key)) {
        if (revision !== from.revision || skip >= from.skip) {
          const entry = records.entry(address)
          bytes += key.length + entry.value.length + changeOverheadBytes
          if (bytes > bytesMax && changes.length > 0) {
            if (skip > 0) bookmarks.set(keys, { revision, skip }, address)
            return this.#result(changes, { revision, skip })
          }
          changes.push(entry)
        }
        skip += 1
      }
      if (!pace.spend(1 + workOfBytes(key.length))) continue
      yield
      if (revision < watches.compactRevision) return compactedError
    }
    // If a snapshot has replaced the records meanwhile, report only the revision read so far.
    return this.#resultUpTo(changes, records === watches.records ? watches.revision : revision)
  }

  #resultUpTo(changes: readonly KeyValue[], revision: number): StoreResult {
    // If this server is behind the client, return the client's own position unchanged.
    if (revision < this.#from.revision) return this.#result(changes, this.#from)
    return this.#result(changes, { revision: revision + 1, skip: 0 })
  }

  #result(changes: readonly KeyValue[], next: HistoryPosition): StoreResult {
    return { kind: 'changes', revision: this.#parts.watches.revision, changes, next }
  }
}

const compactedError: StoreResult = { kind: 'error', code: 'compacted' }
