/**
 * Reads the chunks of a snapshot for a follower, and stores the chunks received from a leader
 * (§5.1), as the core requests. A received chunk is stored only if its checksum shows that it
 * continues the part stored so far.
 */
import type { SnapshotReader, SnapshotStore, SnapshotWriter } from '../ports/index.ts'
import {
  type ChunkEffect,
  type Input,
  isSameSnapshot,
  type RaftState,
  type ServerId,
  type Snapshot,
} from '../raft/index.ts'

type ReadChunk = Extract<ChunkEffect, { kind: 'readChunk' }>
type StoreChunk = Extract<ChunkEffect, { kind: 'storeChunk' }>

interface IncomingSnapshot {
  readonly snapshot: Snapshot
  readonly writer: SnapshotWriter
}

export class SnapshotChunks {
  readonly #store: SnapshotStore
  readonly #step: (input: Input) => void
  /** Called if this server's own snapshot cannot be read, and will not be replaced. */
  readonly #onReadError: (error: Error) => void
  /**
   * The snapshot being sent to each follower. It stays open after a newer one is taken, until the
   * follower has installed it, because the last chunk may have to be sent again.
   */
  readonly #readers = new Map<ServerId, SnapshotReader>()
  readonly #maySendTo: (peer: ServerId) => boolean
  readonly #onNotStored: (snapshot: Snapshot, error: unknown) => void
  #receiving: IncomingSnapshot | null = null
  #isClosed = false

  /**
   * `offer` returns whether the latest snapshot can be sent to a follower. `notStored` is called if
   * the disk fails to store a received snapshot.
   */
  constructor(
    store: SnapshotStore,
    step: (input: Input) => void,
    failed: (error: Error) => void,
    offer: (peer: ServerId) => boolean = () => true,
    notStored: (snapshot: Snapshot, error: unknown) => void = () => {},
  ) {
    this.#onNotStored = notStored
    this.#maySendTo = offer
    this.#store = store
    this.#step = step
    this.#onReadError = failed
  }

  perform(effect: ChunkEffect): void {
    switch (effect.kind) {
      case 'readChunk':
        this.#read(effect)
        break
      case 'storeChunk':
        this.#storeChunk(effect)
        break
      case 'discardChunks':
        this.#receiving?.writer.abandon()
        this.#receiving = null
        break
    }
  }

  /** Closes snapshots that are no longer sent. A removed file takes space while it is open. */
  closeUnneeded({ role }: RaftState): void {
    for (const peer of this.#readers.keys()) {
      const install = role.kind === 'leader' ? role.peers.get(peer)?.install : null
      if (install == null) this.#closeReader(peer)
    }
  }

  /** Returns the content of the received snapshot, which the core has decided to install. */
  takeReceived(): Iterable<Uint8Array> {
    const received = this.#receiving
    if (received === null) throw new Error('there is no received snapshot')
    this.#receiving = null
    return received.writer.read()
  }

  close(): void {
    this.#isClosed = true
    for (const reader of this.#readers.values()) reader.close()
    this.#readers.clear()
    this.#receiving = null
  }

  #read({ peer, snapshot, offset, bytesMax }: ReadChunk): void {
    const reader = this.#readerOf(peer, snapshot)
    const said = { kind: 'chunkRead', peer, snapshot, offset } as const
    if (reader === null) {
      this.#step({ ...said, data: null, checksum: 0 })
      return
    }
    reader.read(offset, bytesMax, (error, chunk) => {
      if (this.#isClosed) return
      if (chunk !== null) this.#step({ ...said, ...chunk })
      else if (this.#store.unreadable?.(snapshot, error) === true) {
        // The snapshot will be replaced. The core asks for the new one after a heartbeat.
        if (this.#readers.get(peer) === reader) this.#closeReader(peer)
        this.#step({ ...said, data: null, checksum: 0 })
      } else this.#onReadError(error ?? new Error('a chunk could not be read'))
    })
  }

  #readerOf(peer: ServerId, snapshot: Snapshot): SnapshotReader | null {
    const open = this.#readers.get(peer)
    if (open !== undefined && isSameSnapshot(open.snapshot, snapshot)) return open
    this.#closeReader(peer)
    const { latest } = this.#store
    if (latest === null || !isSameSnapshot(latest, snapshot) || !this.#maySendTo(peer)) return null
    const reader = this.#openLatest(latest)
    if (reader !== null) this.#readers.set(peer, reader)
    return reader
  }

  /**
   * Opens the latest snapshot. Returns null if the process has too many open files, or if the
   * snapshot is damaged and will be replaced. The core retries after a heartbeat.
   */
  #openLatest(latest: Snapshot): SnapshotReader | null {
    try {
      return this.#store.open()
    } catch (error) {
      if (error instanceof Error && 'code' in error && error.code === 'FULL') return null
      if (this.#store.unreadable?.(latest, error) === true) return null
      throw error
    }
  }

  #closeReader(peer: ServerId): void {
    this.#readers.get(peer)?.close()
    this.#readers.delete(peer)
  }

  #storeChunk({ snapshot, offset, data, checksum }: StoreChunk): void {
    if (offset === 0) this.#beginReceiving(snapshot)
    const receiving = this.#receiving
    const stored = (bytesStored: number, isWhole: boolean): void => {
      if (!this.#isClosed) this.#step({ kind: 'chunkStored', snapshot, bytesStored, isWhole })
    }
    if (receiving === null || !isSameSnapshot(receiving.snapshot, snapshot)) {
      stored(0, false)
      return
    }
    const { writer } = receiving
    if (writer.size !== offset || writer.checksumWith(data) !== checksum) {
      stored(writer.size, false)
      return
    }
    writer.append(data, (error) => {
      if (error !== null) this.#discardReceived(receiving, stored, error)
      else if (writer.size < snapshot.size) stored(writer.size, false)
      else this.#finish(receiving, stored)
    })
  }

  #beginReceiving(snapshot: Snapshot): void {
    this.#receiving?.writer.abandon()
    this.#receiving = null
    try {
      this.#receiving = { snapshot, writer: this.#store.begin('received', snapshot) }
    } catch (error) {
      // The disk is full. The core learns that nothing was stored, and the transfer is retried.
      this.#onNotStored(snapshot, error)
    }
  }

  #finish(
    receiving: IncomingSnapshot,
    stored: (bytesStored: number, isWhole: boolean) => void,
  ): void {
    const { writer, snapshot } = receiving
    if (writer.checksum !== snapshot.checksum) {
      this.#discardReceived(receiving, stored)
      return
    }
    writer.finish((error) => {
      if (error !== null) this.#discardReceived(receiving, stored, error)
      else stored(writer.size, true)
    })
  }

  #discardReceived(
    receiving: IncomingSnapshot,
    stored: (bytesStored: number, isWhole: boolean) => void,
    error?: Error,
  ): void {
    if (error !== undefined) this.#onNotStored(receiving.snapshot, error)
    receiving.writer.abandon()
    if (this.#receiving === receiving) this.#receiving = null
    stored(0, false)
  }
}
