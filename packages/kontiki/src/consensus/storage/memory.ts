/**
 * Storage in memory, for examples, tests and servers that may lose their state. The state outlives
 * the server that used it, but not the process.
 */
import { assert } from '../../base/assert.ts'
import { concatBytes } from '../../base/bytes.ts'
import { crc32 } from '../../base/crc32.ts'
import type {
  Recovered,
  SaveBatch,
  SnapshotReader,
  SnapshotStore,
  SnapshotWriter,
  Storage,
} from '../ports/index.ts'
import {
  type Entry,
  isSameSnapshot,
  type LogIndex,
  type Snapshot,
  type SnapshotPoint,
  snapshot,
} from '../raft/index.ts'
import { assertValid, ReplayState } from './replay-state.ts'

export class MemoryStorage implements Storage {
  /** Calls back later: `Clock.soon`. */
  readonly #soon: (callback: () => void) => void
  readonly #state: ReplayState = new ReplayState()
  /** The entries that are not discarded. */
  #entries: Entry[] = []
  readonly snapshots: MemorySnapshots
  #isSaving = false
  #onClosed: ((error: Error | null) => void) | null = null

  constructor(soon: (callback: () => void) => void) {
    this.#soon = soon
    this.snapshots = new MemorySnapshots(soon, (last) => {
      this.#entries = this.#entries.filter(({ index }) => index > last)
    })
  }

  /**
   * Returns the saved state, and reopens the storage after {@link close} for a server that
   * restarts.
   */
  recover(): Recovered {
    assert(!this.#isSaving, 'nothing is recovered while a save is under way')
    this.#onClosed = null
    const { currentTerm, votedFor } = this.#state
    const snapshot = this.snapshots.latest
    const covered = snapshot?.lastIndex ?? 0
    const entries = this.#entries.filter(({ index }) => index > covered)
    return { currentTerm, votedFor, entries, snapshot }
  }

  save(batches: readonly SaveBatch[], done: (error: Error | null) => void): void {
    assert(!this.#isSaving, 'one save is under way at a time')
    assert(this.#onClosed === null, 'nothing is saved after close')
    this.#isSaving = true
    for (const batch of batches) this.#apply(batch)
    this.#soon(() => {
      this.#isSaving = false
      done(null)
      this.#closeWhenIdle()
    })
  }

  close(closed: (error: Error | null) => void = () => {}): void {
    assert(this.#onClosed === null, 'a storage is closed once')
    this.#onClosed = closed
    this.#closeWhenIdle()
  }

  #closeWhenIdle(): void {
    const closed = this.#onClosed
    if (closed !== null && !this.#isSaving) this.#soon(() => closed(null))
  }

  #apply({ currentTerm, votedFor, snapshot, truncateFrom, entries }: SaveBatch): void {
    const state = this.#state
    assertValid(state.setHardState(currentTerm, votedFor))
    if (snapshot != null) {
      this.snapshots.putInForce(snapshot)
      assertValid(state.replace(snapshot.lastIndex, snapshot.lastTerm))
      this.#entries.length = 0
    }
    if (truncateFrom !== null && truncateFrom <= state.lastIndex) {
      assertValid(state.truncateFrom(truncateFrom))
      this.#entries.length = this.#entries.findLastIndex(({ index }) => index < truncateFrom) + 1
    }
    for (const entry of entries) {
      assertValid(state.append(entry.index, entry.term))
      this.#entries.push(entry)
    }
  }
}

/* Snapshots in memory: the contract of `SnapshotStore` without a disk. */

interface StoredSnapshot {
  readonly snapshot: Snapshot
  readonly content: Uint8Array
}

export class MemorySnapshots implements SnapshotStore {
  readonly #soon: (callback: () => void) => void
  readonly #discardLogPrefix: (last: LogIndex) => void
  #storedSnapshot: StoredSnapshot | null = null
  #receivingWriter: MemoryWriter | null = null

  constructor(soon: (callback: () => void) => void, discard: (last: LogIndex) => void = () => {}) {
    this.#discardLogPrefix = discard
    this.#soon = soon
  }

  get latest(): Snapshot | null {
    return this.#storedSnapshot?.snapshot ?? null
  }

  begin(purpose: 'own' | 'received', point: SnapshotPoint): SnapshotWriter {
    const writer = new MemoryWriter(point, this.#soon, (held) => this.#publish(held))
    if (purpose === 'received') this.#receivingWriter = writer
    return writer
  }

  open(): SnapshotReader {
    const held = this.#storedSnapshot
    assert(held !== null, 'there is a snapshot to read')
    const { content } = held
    // Cache the checksum at each chunk's end. Otherwise a transfer takes quadratic time.
    const checksums = new Map<number, number>()
    return {
      snapshot: held.snapshot,
      read: (offset, bytesMax, done) => {
        const end = Math.min(content.length, offset + bytesMax)
        const before = checksums.get(offset) ?? crc32(content.subarray(0, offset), 0)
        const checksum = crc32(content.subarray(offset, end), before)
        checksums.set(end, checksum)
        this.#soon(() => done(null, { data: content.slice(offset, end), checksum }))
      },
      readAll: () => [content],
      close: () => {},
    }
  }

  discardPrefix(index: LogIndex): void {
    assert(
      index <= (this.latest?.lastIndex ?? 0),
      'only entries that a snapshot covers are discarded',
    )
    this.#discardLogPrefix(index)
  }

  /** Publishes the received snapshot, which replaces the log. */
  putInForce(snapshot: Snapshot): void {
    const received = this.#receivingWriter
    assert(received !== null, 'only a received snapshot is activated')
    const { held } = received
    assert(isSameSnapshot(held.snapshot, snapshot), 'the received snapshot is the requested one')
    this.#publish(held)
  }

  #publish(held: StoredSnapshot): void {
    if (held.snapshot.lastIndex >= (this.latest?.lastIndex ?? 0)) this.#storedSnapshot = held
  }
}

class MemoryWriter implements SnapshotWriter {
  readonly #point: SnapshotPoint
  readonly #soon: (callback: () => void) => void
  readonly #publish: (held: StoredSnapshot) => void
  readonly #pieces: Uint8Array[] = []
  size = 0
  checksum = 0
  #isAbandoned = false

  constructor(
    point: SnapshotPoint,
    soon: (callback: () => void) => void,
    publish: (held: StoredSnapshot) => void,
  ) {
    this.#point = point
    this.#soon = soon
    this.#publish = publish
  }

  get held(): StoredSnapshot {
    const { lastIndex, lastTerm, configuration } = this.#point
    const { size, checksum } = this
    const content = concatBytes(this.#pieces)
    return { snapshot: snapshot(lastIndex, lastTerm, configuration, size, checksum), content }
  }

  checksumWith(bytes: Uint8Array): number {
    return crc32(bytes, this.checksum)
  }

  append(bytes: Uint8Array, done: (error: Error | null) => void): void {
    this.checksum = this.checksumWith(bytes)
    this.size += bytes.length
    this.#pieces.push(bytes.slice())
    this.#later(() => done(null))
  }

  finish(done: (error: Error | null) => void): void {
    this.#later(() => done(null))
  }

  read(): Iterable<Uint8Array> {
    return this.#pieces
  }

  publish(done: (error: Error | null, snapshot: Snapshot | null) => void): void {
    this.#later(() => {
      const { held } = this
      this.#publish(held)
      done(null, held.snapshot)
    })
  }

  abandon(): void {
    this.#isAbandoned = true
  }

  #later(callback: () => void): void {
    this.#soon(() => {
      if (!this.#isAbandoned) callback()
    })
  }
}
