/**
 * Reads snapshots for backups, part by part. The file stays open between two parts, because a newer
 * snapshot can replace it meanwhile.
 */
import type { SnapshotChunk, SnapshotReader, SnapshotStore } from '../ports/index.ts'
import type { LogIndex, Milliseconds, Snapshot } from '../raft/index.ts'

/** Receives a part of a snapshot, or the error, or two nulls if the snapshot is not available. */
export type SnapshotReadCallback = (
  error: Error | null,
  part: { readonly snapshot: Snapshot; readonly chunk: SnapshotChunk } | null,
) => void

/** The most bytes of a snapshot in one response to a backup. */
const downloadPartBytes = 256 * 1024

/** The number of parts that are read at once. Four backups can each have four in flight. */
const concurrentReadsMax = 16

/** The most snapshots that stay open for backups. Each backup takes a snapshot of its own. */
const openSnapshotsMax = 4

/** An open file uses disk space even after its removal, so it is closed after this time. */
const readerIdleMaxMs: Milliseconds = 60_000

export class SnapshotDownloads {
  readonly #store: SnapshotStore
  readonly #now: () => Milliseconds
  /** The open snapshots by their last index, in the order of their last use. */
  readonly #readers = new Map<LogIndex, { reader: SnapshotReader; readAt: Milliseconds }>()
  #readsInProgress = 0

  constructor(store: SnapshotStore, now: () => Milliseconds) {
    this.#store = store
    this.#now = now
  }

  /**
   * Reads the bytes from `offset` on, of the snapshot that ends with the entry at `lastIndex`. 0
   * selects the latest snapshot. Returns false, and does not call `done`, if too many reads are in
   * progress.
   */
  read(lastIndex: LogIndex, offset: number, done: SnapshotReadCallback): boolean {
    if (this.#readsInProgress >= concurrentReadsMax) return false
    this.#readsInProgress += 1
    if (lastIndex === 0) this.#closeReplaced()
    this.#read(lastIndex || (this.#store.latest?.lastIndex ?? 0), offset, (error, part) => {
      this.#readsInProgress -= 1
      done(error, part)
    })
    return true
  }

  #read(lastIndex: LogIndex, offset: number, done: SnapshotReadCallback): void {
    let reader: SnapshotReader | null
    try {
      reader = this.#readerOf(lastIndex)
    } catch (error) {
      done(error as Error, null)
      return
    }
    if (reader === null || offset > reader.snapshot.size) {
      done(null, null)
      return
    }
    const { snapshot } = reader
    reader.read(offset, downloadPartBytes, (error, chunk) => {
      done(error, chunk === null ? null : { snapshot, chunk })
    })
  }

  closeUnneeded(): void {
    for (const [lastIndex, { reader, readAt }] of this.#readers) {
      if (this.#readers.size <= openSnapshotsMax && this.#now() <= readAt + readerIdleMaxMs) return
      this.#readers.delete(lastIndex)
      reader.close()
    }
  }

  close(): void {
    for (const { reader } of this.#readers.values()) reader.close()
    this.#readers.clear()
  }

  /** Closes an open snapshot that another one with the same index has replaced. */
  #closeReplaced(): void {
    const { latest } = this.#store
    const reader = this.#readers.get(latest?.lastIndex ?? 0)?.reader
    if (latest === null || reader === undefined || reader.snapshot === latest) return
    this.#readers.delete(latest.lastIndex)
    reader.close()
  }

  #readerOf(lastIndex: LogIndex): SnapshotReader | null {
    const isLatest = this.#store.latest?.lastIndex === lastIndex
    const reader = this.#readers.get(lastIndex)?.reader ?? (isLatest ? this.#store.open() : null)
    if (reader === null) return null
    this.#readers.delete(lastIndex)
    this.#readers.set(lastIndex, { reader, readAt: this.#now() })
    this.closeUnneeded()
    return reader
  }
}
