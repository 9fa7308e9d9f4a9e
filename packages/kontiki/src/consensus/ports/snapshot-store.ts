/**
 * Storage for snapshots (§5.1). New snapshots are written piece by piece. The latest complete one
 * is in use, and unfinished ones are deleted at a restart. This is separate from {@link Storage},
 * because a server can run without snapshots. Its log then only grows.
 */
import type { LogIndex, Snapshot, SnapshotPoint } from '../raft/index.ts'

/** A part of a snapshot that was read. */
export interface SnapshotChunk {
  readonly data: Uint8Array
  /** CRC-32 of the content from its beginning to the end of the chunk. */
  readonly checksum: number
}

/** Writes one snapshot. Only one call may be in progress: the next must wait for `done`. */
export interface SnapshotWriter {
  /** The number of bytes appended so far. */
  readonly size: number
  /** The CRC-32 of these bytes. */
  readonly checksum: number
  /** Returns the CRC-32 that would result from appending these bytes. */
  checksumWith(bytes: Uint8Array): number
  /** Appends a copy of the bytes. Calls `done` afterwards, never during this call. */
  append(bytes: Uint8Array, done: (error: Error | null) => void): void
  /** Completes the snapshot. It can then be read and published, but is not durable yet. */
  finish(done: (error: Error | null) => void): void
  /** Returns the content of a finished snapshot, piece by piece. */
  read(): Iterable<Uint8Array>
  /** Makes a finished snapshot durable. It becomes the latest unless there is a later one. */
  publish(done: (error: Error | null, snapshot: Snapshot | null) => void): void
  /** Deletes what was written. If a call is in progress, its `done` is not called. */
  abandon(): void
}

/** A durable snapshot that is open for reading, even after a later one has replaced it. */
export interface SnapshotReader {
  readonly snapshot: Snapshot
  /** Reads from `offset` on and verifies the checksums on disk. Calls `done` afterwards. */
  read(
    offset: number,
    bytesMax: number,
    done: (error: Error | null, chunk: SnapshotChunk | null) => void,
  ): void
  /** Reads the whole snapshot synchronously, before the server starts to communicate. */
  readAll(): Iterable<Uint8Array>
  close(): void
}

export interface SnapshotStore {
  /** The latest durable snapshot; null before the first. */
  readonly latest: Snapshot | null
  /** Whether the latest snapshot is damaged. A snapshot with the same index may replace it. */
  readonly isLatestDamaged?: boolean
  /** The free space for a further snapshot, if it is known. */
  readonly freeBytes?: number | undefined
  /**
   * Begins to write a snapshot: `own` for this server's state, `received` for a leader's. There can
   * be one of each at a time. A received one comes into use with the save that contains it
   * (`SaveBatch.snapshot`).
   */
  begin(purpose: 'own' | 'received', point: SnapshotPoint): SnapshotWriter
  /** Opens the latest snapshot. */
  open(): SnapshotReader
  /**
   * Reports a snapshot that cannot be read. Returns whether the server will replace the snapshot.
   * Otherwise, or if this function is omitted, the server has to stop.
   */
  unreadable?(snapshot: Snapshot, error: unknown): boolean
  /** The entries through `index` may be deleted, since the latest snapshot covers them. */
  discardPrefix(index: LogIndex): void
}
