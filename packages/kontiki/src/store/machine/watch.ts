/**
 * Watches report the changes of a range of keys in order, without gaps and repetitions. A message
 * has one revision by default, or several if the reader asks for that. A revision is never split.
 *
 * A watch has no queue. It only stores how far it has read, and reads the next changes from the
 * history of the store when its client is ready for them. So slow clients need no memory, and a
 * snapshot from another server does not affect a watch, because it contains the history. If a
 * compaction deletes changes that a watch has not reported yet, the watch ends.
 */
import { latin1Decode } from '../../base/bytes.ts'
import { defineLimit, type Limit } from '../../base/limits.ts'
import { LongArray } from '../../base/long-array.ts'
import { type Pace, type Steps, workOfBytes } from '../../base/steps.ts'
import { PositionRenewals } from './position-renewals.ts'
import { type Address, type Records, sizeOfChange } from './records.ts'
import {
  contains,
  everyKey,
  firstRevision,
  type KeyRange,
  type KeyValue,
  keysWithPrefix,
  type List,
} from './requests.ts'
import { Selection } from './selection.ts'

export interface WatchRequest {
  readonly keys: KeyRange
  /** The first revision to report; null for the next one. It can be in the past or the future. */
  readonly fromRevision: number | null
  /** Adds the key as it was before each change. */
  readonly withPrevious: boolean
  readonly withoutPuts: boolean
  readonly withoutDeletions: boolean
}

/** The default request: watches all keys from now on. Spread it to build other requests. */
export const defaultWatch: WatchRequest = {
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
  /** All changes of `revision`, and possibly of earlier revisions, in the order they were made. */
  | { readonly kind: 'changes'; readonly revision: number; readonly changes: Changes }
  /**
   * The watch has ended, because a compaction has deleted changes that it had not reported. Read
   * the keys again, and start a new watch after the revision of that read.
   */
  | { readonly kind: 'compacted'; readonly compactRevision: number }
  /** Many changes were examined, and no message is complete. Call `take` again in a later turn. */
  | { readonly kind: 'searching' }

const searchingMessage = { kind: 'searching' } as const

/** How many changes one call of `take` examines: about a millisecond. */
export const examinedChangesMax: Limit = defineLimit('watch.examinedChangesMax', 10_000, 3)

/** A watch of one key finds its start among this many of the key's latest changes. */
const ownChangesMax = defineLimit('watch.ownChangesMax', 1000, 2)

/**
 * Returns the next published change that a reader of `keys` must examine; 0 if there is none. From
 * a change of a single key, a link leads past the changes of all other keys.
 */
export function nextToExamine(records: Records, keys: KeyRange, address: Address): Address {
  if (keys.kind === 'key' && contains(keys, records.key(address))) return records.next(address)
  return records.published(records.after(address))
}

/** The value of `#nextRevision` while a watch has nothing to report. */
const upToDateRevision = Infinity

/** The changes of a message, as references to their records. */
class ChangeList implements List<Change> {
  readonly #entries = new Selection()
  readonly #previous = new Selection()
  /** For each change: the position of its previous record; -1 if there is none. */
  readonly #previousPositions = new LongArray<number>()
  /** The revision of the last change. */
  revision = 0

  get length(): number {
    return this.#entries.length
  }

  /** The approximate size of these changes in a message; see {@link bytesOfChange}. */
  get bytes(): number {
    const count = this.length + this.#previous.length
    return this.#entries.bytes + this.#previous.bytes + count * sizeOfChange(0, 0)
  }

  add(records: Records, address: Address, previous: Address): void {
    this.revision = records.modRevision(address)
    this.#entries.add(records, address)
    this.#previousPositions.push(previous === 0 ? -1 : this.#previous.length)
    if (previous !== 0) this.#previous.add(records, previous)
  }

  at(index: number): Change | undefined {
    const entry = this.#entries.at(index)
    if (entry === undefined) return undefined
    const at = this.#previousPositions.get(index < 0 ? index + this.length : index)
    const previous = at < 0 ? null : (this.#previous.at(at) as KeyValue)
    return { kind: entry.createRevision === 0 ? 'delete' : 'put', entry, previous }
  }

  *[Symbol.iterator](): Generator<Change> {
    for (let at = 0; at < this.length; at++) yield this.at(at) as Change
  }
}

export class Watch {
  readonly request: WatchRequest
  readonly #watches: Watches
  readonly #onReady: () => void
  /** The lowest revision that may be reported; Infinity if the watch has ended. */
  #firstRevision: number
  /** All revisions before this one have been reported or skipped. */
  #nextRevision: number
  /** The next change to examine. Only valid if its revision is not before the last compaction. */
  #nextAddress: Address = 0
  /** The changes collected so far from a revision that is only partly examined. */
  #partialChanges: ChangeList | null = null

  /** Use {@link Watches.open}. */
  constructor(watches: Watches, request: WatchRequest, ready: () => void) {
    this.#watches = watches
    this.request = request
    this.#onReady = ready
    this.#firstRevision = request.fromRevision ?? watches.revision + 1
    this.#nextRevision = this.#firstRevision
    this.#locateNextChange()
  }

  /**
   * Whether all changes up to the store's current revision are reported. If so, that revision can
   * be sent to the client as the progress of the watch.
   */
  get isUpToDate(): boolean {
    return this.#nextRevision === upToDateRevision
  }

  /** The first revision that may have changes to report; Infinity if the watch is up to date. */
  get nextRevision(): number {
    return this.#nextRevision
  }

  /** Like `takeListed`, with the changes in an array. */
  take(bytesWanted: number = 0): WatchMessage | null {
    const message = this.takeListed(bytesWanted)
    return message?.kind === 'changes' ? { ...message, changes: [...message.changes] } : message
  }

  /**
   * Returns the next message. Null if there is none until `ready` is called. Further revisions join
   * the message until it has more than `bytesWanted`.
   */
  takeListed(bytesWanted: number = 0): WatchMessage<List<Change>> | null {
    if (this.isUpToDate) return null
    const { records, compactRevision } = this.#watches
    if (this.#nextRevision < compactRevision) {
      this.close()
      return { kind: 'compacted', compactRevision }
    }
    const changes = this.#partialChanges ?? new ChangeList()
    let revision = this.#partialChanges === null ? 0 : records.modRevision(this.#nextAddress)
    this.#partialChanges = null
    for (let examined = 0; this.#nextAddress !== 0; examined++) {
      const itsRevision = records.modRevision(this.#nextAddress)
      const isEnough = changes.bytes > bytesWanted || examined >= examinedChangesMax()
      if (itsRevision !== revision && isEnough) break
      if (examined >= examinedChangesMax()) {
        if (changes.length === 0) this.#nextRevision = revision
        this.#partialChanges = changes
        return searchingMessage
      }
      revision = itsRevision
      if (this.#shouldReport(this.#nextAddress))
        changes.add(records, this.#nextAddress, this.#previous(this.#nextAddress))
      this.#nextAddress = nextToExamine(records, this.request.keys, this.#nextAddress)
    }
    this.#nextRevision =
      this.#nextAddress === 0 ? upToDateRevision : records.modRevision(this.#nextAddress)
    if (changes.length > 0) return { kind: 'changes', revision: changes.revision, changes }
    return this.isUpToDate ? null : searchingMessage
  }

  /**
   * Skips ahead over changes that this watch does not report. Returns false if there is no message
   * until `ready` is called.
   */
  seek(): boolean {
    const { records, compactRevision } = this.#watches
    if (this.#nextRevision < compactRevision) return true
    for (let examined = 0; examined < examinedChangesMax() && !this.isUpToDate; examined++) {
      if (this.#shouldReport(this.#nextAddress)) break
      this.#nextAddress = nextToExamine(records, this.request.keys, this.#nextAddress)
      this.#nextRevision =
        this.#nextAddress === 0 ? upToDateRevision : records.modRevision(this.#nextAddress)
    }
    return !this.isUpToDate
  }

  /** Advances the watch to `nextRevision`, because the reader already has the earlier changes. */
  skipTo(nextRevision: number): void {
    this.#nextRevision = nextRevision
    this.#partialChanges = null
    this.#locateNextChange()
  }

  /** Ends the watch. `ready` is not called any more. */
  close(): void {
    this.#firstRevision = Infinity
    this.#nextRevision = upToDateRevision
    this.#partialChanges = null
    this.#watches.remove(this)
  }

  /** Called for each change of a watched key. */
  changed(address: Address, revision: number): void {
    if (!this.isUpToDate || revision < this.#firstRevision) return
    this.#nextRevision = revision
    this.#nextAddress = address
    this.#onReady()
  }

  /** Called when a snapshot has replaced the store, which was at `revision` before. */
  restored(revision: number): void {
    this.#partialChanges = null
    if (this.isUpToDate) this.#nextRevision = Math.max(revision + 1, this.#firstRevision)
    // A rebuilt store can have a lower revision. Raise the floor, so no revision is reported twice.
    this.#firstRevision = this.#nextRevision
    this.#locateNextChange()
    if (!this.isUpToDate) this.#onReady()
  }

  #locateNextChange(): void {
    const { records, revision, compactRevision } = this.#watches
    if (this.#nextRevision < compactRevision) return
    const own = this.#nextRevision > revision ? 0 : this.#firstChangeOfKey()
    this.#nextAddress = own ?? records.published(records.locate(this.#nextRevision))
    if (this.#nextAddress === 0) this.#nextRevision = upToDateRevision
    else if (own !== null) this.#nextRevision = records.modRevision(own)
  }

  /**
   * Searches the changes of a single key backwards for the first one to report. Returns 0 if there
   * is none, and null if the whole history must be searched.
   */
  #firstChangeOfKey(): Address | null {
    const { keys } = this.request
    const { records, revision, compactRevision, latestChangeOf } = this.#watches
    // The link from a change at the compaction's revision to its predecessor is not valid.
    if (keys.kind !== 'key' || this.#nextRevision === compactRevision) return null
    let first: Address = 0
    let address = latestChangeOf(keys.key)
    for (let examined = 0; examined < ownChangesMax(); examined++) {
      if (address === 0 || records.modRevision(address) < this.#nextRevision) return first
      if (records.modRevision(address) <= revision) first = address
      address = records.previous(address)
    }
    return null
  }

  #shouldReport(address: Address): boolean {
    const { keys, withoutPuts, withoutDeletions } = this.request
    const { records } = this.#watches
    if (records.createRevision(address) === 0 ? withoutDeletions : withoutPuts) return false
    return contains(keys, records.key(address))
  }

  /** Returns the key before a change, if that is to be reported; otherwise 0. */
  #previous(address: Address): Address {
    const { records, compactRevision } = this.#watches
    if (!this.request.withPrevious || records.modRevision(address) <= compactRevision) return 0
    if (records.createRevision(address) === records.modRevision(address)) return 0
    const before = records.previousInEarlierRevision(address)
    return before !== 0 && records.createRevision(before) !== 0 ? before : 0
  }
}

/** All watches of a store. The state machine reports its changes here. */
export class Watches {
  #records: Records
  #revision = firstRevision
  #compactRevision = -1
  #size = 0
  /**
   * Most watches are for one key or for a prefix. They are found by looking up the key and its
   * prefixes, so that a change takes no longer if there are many watches for other keys.
   */
  readonly #keyWatches = new WatchTable()
  readonly #prefixWatches = new WatchTable()
  readonly #rangeWatches = new Set<Watch>()
  /** During `prepare`: each affected set of watches, with the first change that affects it. */
  #affectedWatches: Map<Set<Watch> | Watch, Address> | null = null
  /** The watches that were opened during `prepare`, which may have missed them. */
  readonly #openedDuringPrepare = new Set<Watch>()
  /** Listeners for compactions. While they run, watches can still read the compacted changes. */
  readonly onCompaction: Set<() => void> = new Set()
  /** The waiting queries of clients, which must get a newer position after each compaction. */
  readonly renewals: PositionRenewals = new PositionRenewals()
  /** Returns a key's latest record, which can be a deletion or pending; 0 if there is none. */
  readonly latestChangeOf: (key: Uint8Array) => Address

  constructor(records: Records, latestChangeOf: (key: Uint8Array) => Address) {
    this.#records = records
    this.latestChangeOf = latestChangeOf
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
   * `ready` is called while a command is applied, so it must neither throw nor use the store.
   */
  open(request: WatchRequest, ready: () => void): Watch {
    const watch = new Watch(this, request, ready)
    this.#size += 1
    const { keys } = request
    const prefix = prefixOf(keys)
    if (keys.kind === 'key') this.#keyWatches.add(keys.key, watch)
    else if (prefix !== null) this.#prefixWatches.add(prefix, watch)
    else this.#rangeWatches.add(watch)
    // A running `prepare` may already have passed the keys of this watch.
    if (this.#affectedWatches !== null) this.#openedDuringPrepare.add(watch)
    return watch
  }

  /** Called by a watch that ends. */
  remove(watch: Watch): void {
    const { keys } = watch.request
    const isRemoved =
      keys.kind === 'key'
        ? this.#keyWatches.delete(keys.key, watch)
        : this.#prefixWatches.delete(keys.first, watch) || this.#rangeWatches.delete(watch)
    if (isRemoved) this.#size -= 1
  }

  /** Finds the watches that the pending changes affect, in steps, so that `changed` is quick. */
  *prepare(pace: Pace): Steps<void> {
    const records = this.#records
    const affected = new Map<Set<Watch> | Watch, Address>()
    this.#affectedWatches = affected
    let address = records.firstPending
    const note = (watches: Set<Watch> | Watch): void => {
      if (!affected.has(watches)) affected.set(watches, address)
    }
    const groups = this.#keyWatches.size + this.#prefixWatches.size + this.#rangeWatches.size
    for (; address !== 0; address = records.after(address)) {
      // The search ends when it has found all watches.
      if (affected.size === groups && this.#openedDuringPrepare.size === 0) return
      const key = records.key(address)
      this.#visitWatchesOf(key, note)
      const lookups = 4 + this.#prefixWatches.lengths.size + this.#rangeWatches.size
      if (pace.spend(lookups * (1 + workOfBytes(key.length)))) yield
    }
  }

  /** Notifies the watches of a new revision. If it has several changes, call `prepare` first. */
  changed(first: Address, revision: number): void {
    const affected = this.#affectedWatches
    this.#revision = revision
    this.#affectedWatches = null
    if (affected === null) {
      if (this.#size === 0) return
      this.#visitWatchesOf(this.#records.key(first), (watches) => notify(watches, first, revision))
      return
    }
    notify(this.#openedDuringPrepare, first, revision)
    this.#openedDuringPrepare.clear()
    for (const [watches, address] of affected) notify(watches, address, revision)
  }

  #visitWatchesOf(key: Uint8Array, found: (watches: Set<Watch> | Watch) => void): void {
    const text = latin1Decode(key)
    this.#keyWatches.find(text, found)
    for (const length of this.#prefixWatches.lengths.keys()) {
      if (length <= text.length) this.#prefixWatches.find(text.slice(0, length), found)
    }
    for (const watch of this.#rangeWatches) if (contains(watch.request.keys, key)) found(watch)
  }

  compacted(compactRevision: number): void {
    for (const listener of this.onCompaction) listener()
    this.#compactRevision = compactRevision
    this.renewals.compacted()
  }

  /** Called when a snapshot has replaced the store. */
  restored(records: Records, revision: number, compactRevision: number): void {
    const before = this.#revision
    this.#affectedWatches = null
    this.#openedDuringPrepare.clear()
    const isCompacted = compactRevision > this.#compactRevision
    this.#records = records
    this.#revision = revision
    this.#compactRevision = compactRevision
    const watches = [
      ...this.#keyWatches.watches(),
      ...this.#prefixWatches.watches(),
      ...this.#rangeWatches,
    ]
    for (const watch of watches) watch.restored(before)
    if (isCompacted) this.compacted(compactRevision)
  }
}

/** Watches by a key or a prefix, as a Latin-1 string. */
class WatchTable {
  readonly #watches = new Map<string, Set<Watch>>()
  /** The number of watched keys or prefixes of each length. */
  readonly lengths: Map<number, number> = new Map()

  /** The number of watched keys or prefixes. */
  get size(): number {
    return this.#watches.size
  }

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

  /** Removes a watch. Returns false if this table does not have it under this key. */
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

  find(text: string, found: (watches: Set<Watch>) => void): void {
    const watches = this.#watches.get(text)
    if (watches !== undefined) found(watches)
  }
}

function notify(watches: Set<Watch> | Watch, address: Address, revision: number): void {
  if (watches instanceof Watch) watches.changed(address, revision)
  else for (const watch of watches) watch.changed(address, revision)
}

/** Returns the prefix if a range has exactly the keys that begin with it; otherwise null. */
function prefixOf(keys: KeyRange): Uint8Array | null {
  if (keys.kind === 'key') return null
  const whole = keysWithPrefix(keys.first)
  const end = whole.kind === 'range' ? whole.end : null
  if (end === null || keys.end === null) return end === keys.end ? keys.first : null
  return latin1Decode(end) === latin1Decode(keys.end) ? keys.first : null
}
