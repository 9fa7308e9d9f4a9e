/**
 * Watches report the changes of a range of keys in order, without gaps and repetitions. A message
 * has one revision by default, or several if the reader asks for that. A revision is never split.
 *
 * A watch has no queue. It only stores how far it has read, and reads the next changes from the
 * history of the store when its client is ready for them. So slow clients need no memory, and a
 * snapshot from another server does not affect a watch, because it contains the history. If a
 * compaction deletes changes that a watch has not reported yet, the watch ends.
 */
import { latin1Decode } from '../base/bytes.ts'
import { type Address, type Records, sizeOfChange } from './records.ts'
import {
  type ChangesRequest,
  type ChangesResult,
  contains,
  everyKey,
  firstRevision,
  type HistoryPosition,
  type KeyRange,
  type KeyValue,
  keysWithPrefix,
  type List,
  type StoreResult,
} from './requests.ts'

export interface WatchRequest {
  readonly keys: KeyRange
  /** The first revision to report; null for the next one. It can be in the past or the future. */
  readonly fromRevision: number | null
  /** Adds the key as it was before each change. */
  readonly withPrevious: boolean
  readonly withoutPuts: boolean
  readonly withoutDeletions: boolean
}

/** Reports all changes from now on. Use it for the options of other watches. */
export const wholeWatch: WatchRequest = {
  keys: everyKey,
  fromRevision: null,
  withPrevious: false,
  withoutPuts: false,
  withoutDeletions: false,
}

export interface Change {
  readonly kind: 'put' | 'delete'
  /** The key after the change. For a deletion, only `key` and `modRevision` are set. */
  readonly entry: KeyValue
  /**
   * The key before the change. Null if it did not exist, if that revision is compacted, or if the
   * watch did not ask for it.
   */
  readonly previous: KeyValue | null
}

/** Returns the size of a change in a message, or a little more. */
export function bytesOfChange({ entry, previous }: Change): number {
  const before = previous === null ? 0 : sizeOfChange(previous.key.length, previous.value.length)
  return before + sizeOfChange(entry.key.length, entry.value.length)
}

export type WatchMessage<Changes = readonly Change[]> =
  /** All changes of one revision, or of several up to it, in the order in which they were made. */
  | { readonly kind: 'changes'; readonly revision: number; readonly changes: Changes }
  /**
   * The last message. Changes that were not reported are deleted: read the keys again, and watch
   * from the revision after that.
   */
  | { readonly kind: 'compacted'; readonly compactRevision: number }
  /** Many changes were examined, and none was to be reported. Call `take` again in a later turn. */
  | { readonly kind: 'searching' }

const searching: WatchMessage = { kind: 'searching' }

/** How many changes one call of `take` examines: about a millisecond. */
const examinedMax = 10_000

/** Stands for the next revision to report if there is none yet. */
const upToDate = Infinity

export class Watch {
  readonly request: WatchRequest
  readonly #watches: Watches
  readonly #ready: () => void
  /** No earlier revision is reported. Infinity if the watch has ended. */
  #firstRevision: number
  /** No revision before this one must be reported any more. */
  #nextRevision: number
  /** The next change to examine. Only valid if its revision is not before the last compaction. */
  #next: Address = 0

  /** Use {@link Watches.open}. */
  constructor(watches: Watches, request: WatchRequest, ready: () => void) {
    this.#watches = watches
    this.request = request
    this.#ready = ready
    this.#firstRevision = request.fromRevision ?? watches.revision + 1
    this.#nextRevision = this.#firstRevision
    this.#locate()
  }

  /**
   * Whether all changes up to the store's present revision are reported. If so, that revision can
   * be sent to the client as the progress of the watch.
   */
  get isUpToDate(): boolean {
    return this.#nextRevision === upToDate
  }

  /** No earlier revision has changes to report. Infinity if the watch is up to date. */
  get nextRevision(): number {
    return this.#nextRevision
  }

  /**
   * Returns the next message. Null if there is none until `ready` is called. Further revisions join
   * the message until it has more than `bytesWanted`.
   */
  take(bytesWanted: number = 0): WatchMessage | null {
    if (this.isUpToDate) return null
    const { records, compactRevision } = this.#watches
    if (this.#nextRevision < compactRevision) {
      this.close()
      return { kind: 'compacted', compactRevision }
    }
    const changes: Change[] = []
    let revision = 0
    let examined = 0
    let bytes = 0
    while (this.#next !== 0) {
      const itsRevision = records.modRevision(this.#next)
      if (itsRevision !== revision && (bytes > bytesWanted || examined >= examinedMax)) break
      revision = itsRevision
      examined += 1
      const change = this.#changeAt(this.#next)
      this.#next = records.after(this.#next)
      if (change === null) continue
      changes.push(change)
      bytes += bytesOfChange(change)
    }
    this.#nextRevision = this.#next === 0 ? upToDate : records.modRevision(this.#next)
    const last = changes.at(-1)
    if (last !== undefined) return { kind: 'changes', revision: last.entry.modRevision, changes }
    return this.isUpToDate ? null : searching
  }

  /** Like `take`, but the changes need not be in an array. */
  takeListed(bytesWanted: number = 0): WatchMessage<List<Change>> | null {
    return this.take(bytesWanted)
  }

  /** Ends the watch. `ready` is not called any more. */
  close(): void {
    this.#firstRevision = Infinity
    this.#nextRevision = upToDate
    this.#watches.remove(this)
  }

  /** Called for each change of a watched key. */
  changed(address: Address, revision: number): void {
    if (!this.isUpToDate || revision < this.#firstRevision) return
    this.#nextRevision = revision
    this.#next = address
    this.#ready()
  }

  /** Called when a snapshot has replaced the store, which was at `revision` before. */
  restored(revision: number): void {
    if (this.isUpToDate) this.#nextRevision = Math.max(revision + 1, this.#firstRevision)
    this.#locate()
    if (!this.isUpToDate) this.#ready()
  }

  #locate(): void {
    const { records, revision, compactRevision } = this.#watches
    if (this.#nextRevision < compactRevision) return
    this.#next = this.#nextRevision > revision ? 0 : records.locate(this.#nextRevision)
    if (this.#next === 0) this.#nextRevision = upToDate
  }

  /** Returns a change if it is to be reported. */
  #changeAt(address: Address): Change | null {
    const { keys, withPrevious, withoutPuts, withoutDeletions } = this.request
    const { records, compactRevision } = this.#watches
    const kind = records.createRevision(address) === 0 ? 'delete' : 'put'
    if (kind === 'put' ? withoutPuts : withoutDeletions) return null
    if (!contains(keys, records.key(address))) return null
    const entry = records.entry(address)
    const hasPrevious = withPrevious && entry.modRevision > compactRevision
    const before = hasPrevious ? records.previous(address) : 0
    const existed = before !== 0 && records.createRevision(before) !== 0
    return { kind, entry, previous: existed ? records.entry(before) : null }
  }
}

/** All watches of a store. The state machine reports its changes here. */
export class Watches {
  #records: Records
  #revision = firstRevision
  #compactRevision = -1
  #size = 0
  /*
   * Most watches are for one key or for a prefix. They are found by looking up the key and its
   * beginnings, so that a change takes no longer if there are many watches for other keys.
   */
  readonly #ofKeys = new WatchTable()
  readonly #ofPrefixes = new WatchTable()
  readonly #others = new Set<Watch>()
  /** Called after each compaction. */
  readonly onCompaction: Set<() => void> = new Set()

  constructor(records: Records) {
    this.#records = records
  }

  get records(): Records {
    return this.#records
  }

  get revision(): number {
    return this.#revision
  }

  get compactRevision(): number {
    return this.#compactRevision
  }

  /** Number of open watches. */
  get size(): number {
    return this.#size
  }

  /**
   * Opens a watch. Call its `take` until that returns null, and again after each call of `ready`.
   * This function is called while a command is applied, so it must neither throw nor use the store.
   */
  open(request: WatchRequest, ready: () => void): Watch {
    const watch = new Watch(this, request, ready)
    this.#size += 1
    const { keys } = request
    const prefix = prefixOf(keys)
    if (keys.kind === 'key') this.#ofKeys.add(keys.key, watch)
    else if (prefix !== null) this.#ofPrefixes.add(prefix, watch)
    else this.#others.add(watch)
    return watch
  }

  /** Called by a watch that ends. */
  remove(watch: Watch): void {
    const { keys } = watch.request
    const isRemoved =
      keys.kind === 'key'
        ? this.#ofKeys.delete(keys.key, watch)
        : this.#ofPrefixes.delete(keys.first, watch) || this.#others.delete(watch)
    if (isRemoved) this.#size -= 1
  }

  /** Called after a command with the first of its changes. */
  changed(first: Address, revision: number): void {
    this.#revision = revision
    if (this.#size === 0) return
    for (let address = first; address !== 0; address = this.#records.after(address)) {
      const key = this.#records.key(address)
      const text = latin1Decode(key)
      this.#ofKeys.changed(text, address, revision)
      for (const length of this.#ofPrefixes.lengths.keys()) {
        if (length > text.length) continue
        this.#ofPrefixes.changed(text.slice(0, length), address, revision)
      }
      for (const watch of this.#others) {
        if (contains(watch.request.keys, key)) watch.changed(address, revision)
      }
    }
  }

  /** Called after a compaction. */
  compacted(compactRevision: number): void {
    this.#compactRevision = compactRevision
    for (const listener of this.onCompaction) listener()
  }

  /** Called when a snapshot has replaced the store. */
  restored(records: Records, revision: number, compactRevision: number): void {
    const before = this.#revision
    const isCompacted = compactRevision > this.#compactRevision
    this.#records = records
    this.#revision = revision
    this.#compactRevision = compactRevision
    const watches = [...this.#ofKeys.watches(), ...this.#ofPrefixes.watches(), ...this.#others]
    for (const watch of watches) watch.restored(before)
    if (isCompacted) this.compacted(compactRevision)
  }
}

/** Watches by a key or a prefix, as a text with one character for each byte. */
class WatchTable {
  readonly #watches = new Map<string, Set<Watch>>()
  /** The lengths of the texts, each with the number of its texts. */
  readonly lengths: Map<number, number> = new Map()

  watches(): Watch[] {
    return [...this.#watches.values()].flatMap((watches) => [...watches])
  }

  add(key: Uint8Array, watch: Watch): void {
    const text = latin1Decode(key)
    const watches = this.#watches.get(text)
    if (watches !== undefined) {
      watches.add(watch)
      return
    }
    this.#watches.set(text, new Set([watch]))
    this.lengths.set(text.length, (this.lengths.get(text.length) ?? 0) + 1)
  }

  /** Returns false if the watch is not here. */
  delete(key: Uint8Array, watch: Watch): boolean {
    const text = latin1Decode(key)
    const watches = this.#watches.get(text)
    if (watches?.delete(watch) !== true) return false
    if (watches.size > 0) return true
    this.#watches.delete(text)
    const texts = (this.lengths.get(text.length) ?? 0) - 1
    if (texts > 0) this.lengths.set(text.length, texts)
    else this.lengths.delete(text.length)
    return true
  }

  changed(text: string, address: Address, revision: number): void {
    const watches = this.#watches.get(text)
    if (watches === undefined) return
    for (const watch of watches) watch.changed(address, revision)
  }
}

/** Returns the prefix if a range has exactly the keys that begin with it; otherwise null. */
function prefixOf(keys: KeyRange): Uint8Array | null {
  if (keys.kind === 'key') return null
  const whole = keysWithPrefix(keys.first)
  const end = whole.kind === 'range' ? whole.end : null
  if (end === null || keys.end === null) return end === keys.end ? keys.first : null
  return latin1Decode(end) === latin1Decode(keys.end) ? keys.first : null
}

/** A result has at most so many bytes, or only one change. So it fits into a message. */
const changesBytesMax = 256 * 1024

/** The size of a change, in addition to its key and its value. */
const changeBytes = 32

/**
 * A client's request for changes, which waits until there are some. The server remembers nothing
 * afterwards: the result contains where the next request continues, and any server can answer it.
 */
export class ChangesQuery {
  readonly #watches: Watches
  readonly #from: HistoryPosition
  readonly #ready: () => void
  readonly #watch: Watch
  readonly #compactRevision: number
  readonly #bytesMax: number

  constructor(
    watches: Watches,
    { keys, from }: ChangesRequest,
    ready: () => void,
    bytesMax: number = changesBytesMax,
  ) {
    this.#bytesMax = bytesMax
    this.#watches = watches
    this.#from = from
    this.#ready = ready
    this.#watch = watches.open({ ...wholeWatch, keys, fromRevision: from.revision }, ready)
    this.#compactRevision = watches.compactRevision
    watches.onCompaction.add(ready)
  }

  /**
   * Returns the changes, which ends the query. Null if there are none until `ready` is called.
   * After a compaction the result can be empty. Then the client continues from a later revision,
   * and a lost connection does not leave it behind the history.
   */
  take(): StoreResult | null {
    const message = this.#watch.take()
    const isOutdated = this.#watches.compactRevision !== this.#compactRevision
    return message === null && !isOutdated ? null : this.#end(message)
  }

  /** Returns the changes until now, even if there are none, and ends the query. */
  takeAll(): StoreResult {
    return this.#end(this.#watch.take())
  }

  close(): void {
    this.#watch.close()
    this.#watches.onCompaction.delete(this.#ready)
  }

  #end(first: WatchMessage | null): StoreResult {
    const result = this.#resultFrom(first)
    this.close()
    return result
  }

  #resultFrom(first: WatchMessage | null): StoreResult {
    const changes: KeyValue[] = []
    let bytes = 0
    let message = first
    for (; message?.kind === 'changes'; message = this.#watch.take()) {
      const { revision } = message
      const reported = revision === this.#from.revision ? this.#from.skip : 0
      for (const [at, { entry }] of message.changes.entries()) {
        if (at < reported) continue
        bytes += entry.key.length + entry.value.length + changeBytes
        if (bytes > this.#bytesMax && changes.length > 0) {
          return this.#result(changes, { revision, skip: at })
        }
        changes.push(entry)
      }
    }
    if (message?.kind === 'compacted') return { kind: 'error', code: 'compacted' }
    const next = Math.min(this.#watch.nextRevision, this.#watches.revision + 1)
    // A server that is behind must not forget which changes of a revision the client has.
    if (next <= this.#from.revision) return this.#result(changes, this.#from)
    return this.#result(changes, { revision: next, skip: 0 })
  }

  #result(changes: readonly KeyValue[], next: HistoryPosition): ChangesResult {
    return { kind: 'changes', revision: this.#watches.revision, changes, next }
  }
}
