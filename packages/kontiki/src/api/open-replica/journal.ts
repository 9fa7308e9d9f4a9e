/**
 * Keeps a member's state, log and snapshot in a program's storage, so that a crash between or
 * during any calls is safe. A multi-call change takes effect with one write of the state:
 *
 * - A new term is written before the entries of that term.
 * - A snapshot is written to unused keys. The state then refers to it, and old data is deleted.
 * - Before records are deleted from the end of the log, the state declares them invalid.
 */
import { bytesEqual, concatBytes, noBytes } from '../../base/bytes.ts'
import { crc32 } from '../../base/crc32.ts'
import { defineLimit, type Limit } from '../../base/limits.ts'
import { plainText } from '../../base/options.ts'
import { isBytes } from '../../base/realms.ts'
import type { SaveBatch } from '../../consensus/ports/index.ts'
import type { Entry, Snapshot } from '../../consensus/raft/index.ts'
import { textOf } from '../../consensus/state-machine/index.ts'
import { StorageError } from '../../consensus/storage/index.ts'
import {
  damaged,
  decodeRecord,
  decodeState,
  encodeRecord,
  encodeState,
  incompleteCopy,
  type StoredState,
  settingOfMachine,
} from './formats.ts'
import type { ReplicaStorage } from './interfaces.ts'

/**
 * The size of the parts of a snapshot, and the maximum size of a record with several entries. Such
 * values fit the limits of common databases, and saves can continue between the parts. A record
 * holds several entries so that a save needs one call and one sync, without an API for batches.
 */
export const valueBytesMax: Limit = defineLimit('journal.valueBytesMax', 256 * 1024, 1000)

/** Runs asynchronous tasks one after the other. After a failure, all further ones fail too. */
class SerialQueue {
  last: Promise<unknown> = Promise.resolve()

  run<Result>(task: () => Result | Promise<Result>): Promise<Result> {
    const result = this.last.then(task)
    this.last = result
    return result
  }
}

/** The storages that a member or a recovery in this process is using. */
export const storagesInUse: WeakSet<ReplicaStorage> = new WeakSet()

export class Journal {
  /** The latest state. It changes when its write is queued, before that write is durable. */
  state: StoredState
  /** The storage call in progress. The watchdog detects a hang by seeing the same object twice. */
  running: { readonly method: string } | null = null
  /** Settles when the last call of `saveReplayRecords` has. */
  replayRecordsSaved: Promise<void> = Promise.resolve()
  readonly #storage: ReplicaStorage
  /** Queues each storage call separately, so that saves continue while a snapshot is written. */
  readonly #callQueue = new SerialQueue()
  readonly #snapshotQueue = new SerialQueue()
  /** The indexes of the stored records, ascending. */
  #recordIndexes: number[] = []
  #isClosed = false

  /** `identity` is used only if the storage is empty. Otherwise `open` reads the stored one. */
  constructor(
    storage: ReplicaStorage,
    identity: Pick<StoredState, 'id' | 'clusterId' | 'incarnation' | 'isDefinedMachine'>,
  ) {
    this.#storage = storage
    const nothing = { currentTerm: 0, votedFor: null, deletingFrom: 0, slot: 0, snapshot: null }
    this.state = { ...identity, ...nothing, starts: 0, cluster: 0, initial: noBytes, hasLog: false }
  }

  /** Returns the snapshot's content and the entries after it, and increments `starts`. */
  async open(): Promise<{ content: Uint8Array; entries: Entry[] }> {
    const loaded = await this.read()
    this.state = { ...this.state, starts: this.state.starts + 1 }
    await this.#writeState()
    await this.#finishDeleting()
    return loaded
  }

  /** Returns the stored state; null if the storage has none. */
  async readState(): Promise<StoredState | null> {
    const stored = await this.#get('state')
    return stored && decodeState(stored)
  }

  /**
   * Marks the storage as incomplete until `finishCopy`, and deletes the log of an earlier attempt.
   * Returns false, and changes nothing, if the storage has other data.
   */
  async beginCopy(): Promise<boolean> {
    const stored = await this.#get('state')
    if (stored !== null && !bytesEqual(stored, incompleteCopy)) return false
    for (;;) {
      const page = await this.#callStorage('readLog', (storage) => storage.readLog(1))
      if (page.length === 0) break
      if (stored === null) return false
      this.#recordIndexes = page.map(({ index }) => index)
      await this.#deleteRecords(0, page.length)
    }
    await this.#callStorage('set', (storage) => storage.set('state', incompleteCopy.slice()))
    return true
  }

  /** Stores a log, the content of a snapshot, and then the state that makes them valid. */
  async finishCopy(state: StoredState, content: Uint8Array, entries: Entry[]): Promise<void> {
    this.state = { ...state, deletingFrom: 0, hasLog: entries.length > 0 }
    await this.#append(entries)
    await this.#writeSnapshotParts(state.slot, content, () => false)
    await this.#writeState()
  }

  /** Like `open`, but writes nothing. */
  async read(): Promise<{ content: Uint8Array; entries: Entry[] }> {
    const { id, clusterId, isDefinedMachine } = this.state
    this.state = (await this.readState()) ?? this.state
    if (this.state.id !== id || this.state.clusterId !== clusterId) {
      const owner = `member ${this.state.id} with the clusterId '${this.state.clusterId}'`
      const problem = `the storage belongs to ${owner}, not to ${id} with '${clusterId}'`
      throw new StorageError('IDENTITY_MISMATCH', problem)
    }
    // A storage without a cluster has no commands yet, so any state machine can use it.
    if (this.state.cluster === 0) this.state = { ...this.state, isDefinedMachine }
    const [stored, given] = [this.state, { isDefinedMachine }].map(settingOfMachine)
    if (stored !== given) {
      const problem = `the storage has the data of a member with the setting ${stored}`
      const remedy = `open it with ${stored}, or use ${given} in a new cluster`
      throw new StorageError('OTHER_MACHINE', `${problem}; ${remedy}`)
    }
    const entries = await this.#readLog()
    if ((entries.at(-1)?.term ?? 0) > this.state.currentTerm) {
      throw damaged("the value of 'state' is missing, or older than the log")
    }
    if (this.state.hasLog && this.state.deletingFrom === 0 && this.#recordIndexes.length === 0) {
      throw damaged('readLog returns no records, although some were appended')
    }
    return { content: await this.#readSnapshot(), entries }
  }

  /** Writes the state with these changes. */
  async update(changes: Partial<StoredState>): Promise<void> {
    this.state = { ...this.state, ...changes }
    const stored = await this.#get('state')
    if (stored === null) throw damaged("the value of 'state' has disappeared")
    const { incarnation, starts } = decodeState(stored)
    if (incarnation !== this.state.incarnation || starts !== this.state.starts) {
      throw storageReopenedError(this.state.id)
    }
    await this.#writeState()
  }

  /** Writes replay records. On a slow storage, records are skipped if newer ones wait. */
  saveReplayRecords(replayRecords: Uint8Array): Promise<void> {
    this.state = { ...this.state, replayRecords }
    this.replayRecordsSaved = this.replayRecordsSaved.then(async () => {
      if (this.state.replayRecords === replayRecords) await this.update({})
    })
    return this.replayRecordsSaved
  }

  /** Makes the batches durable. If one has a received snapshot, `received` is its content. */
  async save(batches: readonly SaveBatch[], received: Iterable<Uint8Array>): Promise<void> {
    let entries: Entry[] = []
    for (const batch of batches) {
      const { currentTerm, votedFor, snapshot = null, truncateFrom } = batch
      if (currentTerm !== this.state.currentTerm || votedFor !== this.state.votedFor) {
        await this.update({ currentTerm, votedFor })
      }
      if (snapshot !== null) {
        entries = []
        await this.saveSnapshot(snapshot, received, 'received', () => false)
      }
      if (truncateFrom !== null) {
        entries = entries.filter(({ index }) => index < truncateFrom)
        await this.update({ deletingFrom: truncateFrom })
        await this.#finishDeleting()
      }
      for (const entry of batch.entries) entries.push(entry)
    }
    await this.#append(entries)
    if (!this.state.hasLog && this.#recordIndexes.length > 0) await this.update({ hasLog: true })
  }

  /** Stores a snapshot. A received one replaces the log; a local one must end at a stored entry. */
  saveSnapshot(
    snapshot: Snapshot,
    pieces: Iterable<Uint8Array>,
    origin: 'own' | 'received',
    isAbandoned: () => boolean,
  ): Promise<void> {
    return this.#snapshotQueue.run(async () => {
      const former = this.state
      const slot = 1 - former.slot
      await this.#writeSnapshotParts(slot, concatBytes([...pieces]), isAbandoned)
      if (isAbandoned()) return
      await this.update({ slot, snapshot, ...(origin === 'received' && { deletingFrom: 1 }) })
      if (origin === 'received') await this.#finishDeleting()
      // The record with the snapshot's last entry stays, because later entries may be in it.
      else await this.#deleteRecords(0, this.#recordPositionOf(snapshot.lastIndex))
      await this.#deleteSnapshotParts(slot, partCountOf(snapshot), partCountOf(snapshot))
      await this.#deleteSnapshotParts(former.slot, 0, partCountOf(former.snapshot))
    })
  }

  /** Waits for the call in progress, and closes the storage. Further calls fail. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#callQueue.last.catch(() => {})
    await this.#storage.close?.()
  }

  #callStorage<Result>(
    method: string,
    call: (storage: ReplicaStorage) => Result | Promise<Result>,
  ): Promise<Result> {
    return this.#callQueue.run(async () => {
      if (this.#isClosed) throw new StorageError('IO', 'the storage is closed')
      this.running = { method }
      try {
        return await call(this.#storage)
      } catch (cause) {
        const problem = `${method} of the storage has failed: ${textOf(cause)}`
        throw new StorageError('IO', problem, null, null, { cause })
      } finally {
        this.running = null
      }
    })
  }

  #writeState(): Promise<void> {
    return this.#callStorage('set', (storage) => storage.set('state', encodeState(this.state)))
  }

  async #append(entries: readonly Entry[]): Promise<void> {
    for (const group of groupIntoRecords(entries)) {
      const { index } = group[0] as Entry
      await this.#callStorage('appendLog', (storage) =>
        storage.appendLog(index, encodeRecord(group)),
      )
      this.#recordIndexes.push(index)
    }
  }

  async #writeSnapshotParts(
    slot: number,
    content: Uint8Array,
    isAbandoned: () => boolean,
  ): Promise<void> {
    for (let part = 0; part * valueBytesMax() < content.length && !isAbandoned(); part++) {
      const bytes = content.slice(part * valueBytesMax(), (part + 1) * valueBytesMax())
      await this.#callStorage('set', (storage) => storage.set(snapshotPartKey(slot, part), bytes))
    }
  }

  #get(key: string): Promise<Uint8Array | null> {
    return this.#callStorage('get', async (storage) => {
      const value = await storage.get(key)
      return value == null ? null : copyOf(value)
    })
  }

  async #readLog(): Promise<Entry[]> {
    const records: Entry[][] = []
    for (let isOver = false; !isOver; ) {
      const page = await this.#callStorage('readLog', async (storage) => {
        const found = await storage.readLog((this.#recordIndexes.at(-1) ?? 0) + 1)
        return found.map(({ index, bytes }) => ({ index, bytes: copyOf(bytes) }))
      })
      for (const { index, bytes } of page) {
        if (!Number.isSafeInteger(index) || index <= (this.#recordIndexes.at(-1) ?? 0)) {
          throw damaged(`readLog has returned ${plainText(index)} out of order, or as no number`)
        }
        this.#recordIndexes.push(index)
        // Only whole records are skipped, so that the log is the same after their deletion.
        if (index < (this.state.deletingFrom || Infinity)) records.push(decodeRecord(index, bytes))
      }
      isOver = page.length === 0
    }
    const covered = this.state.snapshot?.lastIndex ?? 0
    const entries: Entry[] = []
    // A record replaces the entries of earlier records from its own index on.
    for (const entry of records.slice(this.#recordPositionOf(covered)).flat()) {
      const { index } = entry
      if (index <= covered) continue
      const next = covered + entries.length + 1
      if (index > next) throw damaged(`the log lacks the entries ${next} to ${index - 1}`)
      entries.length = index - covered - 1
      entries.push(entry)
    }
    return entries
  }

  async #readSnapshot(): Promise<Uint8Array> {
    const { slot, snapshot } = this.state
    const parts: Uint8Array[] = []
    for (let part = 0; part < partCountOf(snapshot); part++) {
      parts.push((await this.#get(snapshotPartKey(slot, part))) ?? noBytes)
    }
    const content = concatBytes(parts)
    if (snapshot === null || crc32(content, 0) === snapshot.checksum) return content
    throw damaged('the snapshot is incomplete, or has a wrong checksum')
  }

  /** Returns the position of the last record that begins at `index` or before; otherwise 0. */
  #recordPositionOf(index: number): number {
    const position = this.#recordIndexes.findLastIndex((first) => first <= index)
    return Math.max(0, position)
  }

  async #finishDeleting(): Promise<void> {
    const { deletingFrom } = this.state
    if (deletingFrom === 0) return
    const start = this.#recordIndexes.findLastIndex((index) => index < deletingFrom) + 1
    await this.#deleteRecords(start, this.#recordIndexes.length)
    await this.update({ deletingFrom: 0, hasLog: this.#recordIndexes.length > 0 })
  }

  async #deleteRecords(start: number, end: number): Promise<void> {
    const deleted = this.#recordIndexes.splice(start, end - start)
    const [first, last] = [deleted[0], deleted.at(-1)]
    if (first === undefined || last === undefined) return
    await this.#callStorage('deleteLog', (storage) => storage.deleteLog(first, last))
  }

  /**
   * Deletes a snapshot's parts from `first` on. A crash may have left more than the `known` count.
   * It deletes backwards, so that a crash leaves no gap that would hide the remaining parts.
   */
  async #deleteSnapshotParts(slot: number, first: number, known: number): Promise<void> {
    let end = known
    while ((await this.#get(snapshotPartKey(slot, end))) !== null) end += 1
    for (let part = end - 1; part >= first; part--) {
      await this.#callStorage('delete', (storage) => storage.delete(snapshotPartKey(slot, part)))
    }
  }
}

export function storageReopenedError(id: string): StorageError {
  const problem = `the storage of ${id} was opened a second time, or this one is a stale copy`
  return new StorageError('IDENTITY_MISMATCH', `${problem}; give each member a storage of its own`)
}

function snapshotPartKey(slot: number, part: number): string {
  return `snapshot-${slot}-${part}`
}

function partCountOf(snapshot: Snapshot | null): number {
  return Math.ceil((snapshot?.size ?? 0) / valueBytesMax())
}

/** Copies bytes that the storage has returned, because the storage may reuse their memory. */
function copyOf(bytes: unknown): Uint8Array {
  if (isBytes(bytes)) return new Uint8Array(bytes)
  throw new TypeError('it has returned a value that is no Uint8Array')
}

/** Groups entries into records of limited size, allowing 32 bytes of overhead for each entry. */
function* groupIntoRecords(entries: readonly Entry[]): Generator<readonly Entry[]> {
  let [start, bytes] = [0, 0]
  for (const [at, { command }] of entries.entries()) {
    if (at > start && bytes + command.length + 32 > valueBytesMax()) {
      yield entries.slice(start, at)
      start = at
      bytes = 0
    }
    bytes += command.length + 32
  }
  if (start < entries.length) yield entries.slice(start)
}
