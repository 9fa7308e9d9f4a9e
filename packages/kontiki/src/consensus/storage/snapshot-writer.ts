/**
 * Writes one snapshot to a temporary file, block by block as the content arrives. The header is
 * written at the end, when the size is known. The sync that follows makes everything durable, and
 * only then does the file get its final name.
 */
import { assert } from '../../base/assert.ts'
import type { Checksum } from '../../base/crc32.ts'
import { defineLimit } from '../../base/limits.ts'
import type { SnapshotWriter, TemporaryFile } from '../ports/index.ts'
import { type Snapshot, type SnapshotPoint, snapshot } from '../raft/index.ts'
import { diskFailed, isFull } from './errors.ts'
import { sectorBytes, viewOf } from './format.ts'
import type { LogId } from './segments.ts'
import {
  blockBytes,
  blockChecksumBytes,
  blockPosition,
  encodeSnapshotHeader,
  snapshotName,
} from './snapshot-files.ts'
import { readBlocks } from './snapshot-reader.ts'

type Done = (error: Error | null) => void

/**
 * The bytes that are written between two syncs. A large snapshot that is written at once would keep
 * the disk busy, and clients would wait for the log.
 */
const syncBytes = defineLimit('snapshot.syncBytes', 4 * 1024 * 1024, 1024)

/** What the writer needs from the `SnapshotFiles` that it belongs to. */
export interface SnapshotWriterOwner {
  readonly path: string
  /** The file's temporary name. */
  readonly temporary: string
  readonly logId: LogId
  readonly checksum: Checksum
  readonly soon: (callback: () => void) => void
  /** Called when the file is durable under its final name. */
  readonly published: (snapshot: Snapshot) => void
  /** Called when there was no room for the file. */
  readonly onDiskFull: () => void
  /** Called before and after each disk call. */
  readonly began: () => void
  readonly ended: () => void
}

export class SnapshotFileWriter implements SnapshotWriter {
  readonly #owner: SnapshotWriterOwner
  readonly #point: SnapshotPoint
  readonly #file: TemporaryFile
  readonly #name: string
  size = 0
  checksum = 0
  /** The block that is being filled, with room for its checksum. */
  #block: Uint8Array = new Uint8Array(blockBytes() + blockChecksumBytes)
  /** Block buffers that can be reused, so that writing a large snapshot needs little memory. */
  readonly #spareBlocks: Uint8Array[] = []
  #bytesInBlock = 0
  #blockCount = 0
  /** The position up to which the file was synced while it grew. */
  #syncedTo = 0
  #isBeingRead = false
  /** Whether to close the file once `read` has ended. */
  #isCloseDue = false
  #stage: 'open' | 'finished' | 'published' | 'abandoned' = 'open'

  constructor(owner: SnapshotWriterOwner, point: SnapshotPoint, file: TemporaryFile) {
    this.#owner = owner
    this.#point = point
    this.#file = file
    this.#name = snapshotName(point.lastIndex)
  }

  /** True if the snapshot was published or abandoned. */
  get isOver(): boolean {
    return this.#stage === 'published' || this.#stage === 'abandoned'
  }

  /** The snapshot as written so far. */
  get snapshot(): Snapshot {
    const { lastIndex, lastTerm, configuration } = this.#point
    return snapshot(lastIndex, lastTerm, configuration, this.size, this.checksum)
  }

  checksumWith(bytes: Uint8Array): number {
    // Without any bytes, zlib.crc32 returns 0 in some versions of Node, whatever the start value.
    return bytes.length === 0 ? this.checksum : this.#owner.checksum(bytes, this.checksum)
  }

  append(bytes: Uint8Array, done: Done): void {
    assert(this.#stage === 'open', 'a snapshot grows until it is finished')
    const pieces: Uint8Array[] = []
    const position = this.#position
    let at = 0
    while (at < bytes.length) {
      const part = bytes.subarray(at, at + blockBytes() - this.#bytesInBlock)
      this.#block.set(part, this.#bytesInBlock)
      this.#bytesInBlock += part.length
      at += part.length
      this.size += part.length
      this.checksum = this.#owner.checksum(part, this.checksum)
      if (this.#bytesInBlock === blockBytes()) pieces.push(this.#sealBlock())
    }
    const written: Done = (error) => {
      this.#spareBlocks.push(...pieces)
      this.#syncIfDue(error, done)
    }
    if (pieces.length === 0) this.#owner.soon(() => this.#finishCall(null, done))
    else this.#write(pieces, position, written)
  }

  finish(done: Done): void {
    assert(this.#stage === 'open', 'a snapshot is finished once')
    this.#stage = 'finished'
    const position = this.#position
    const last = this.#bytesInBlock > 0 ? [this.#sealBlock()] : []
    const { logId, checksum } = this.#owner
    const header = encodeSnapshotHeader(this.snapshot, logId, checksum)
    const { configuration } = this.#point
    this.#write([header, configuration], 0, (error) => {
      const isOver = error !== null || last.length === 0 || this.#stage === 'abandoned'
      if (isOver) this.#sync(error, done)
      else this.#write(last, position, (failure) => this.#sync(failure, done))
    })
  }

  /** Syncs the file. This detects a full disk before anything depends on the snapshot. */
  #sync(error: Error | null, done: Done): void {
    if (error !== null || this.#stage === 'abandoned') {
      this.#finishCall(error, done)
      return
    }
    this.#owner.began()
    this.#file.sync((failure) => {
      this.#owner.ended()
      this.#finishCall(failure, done)
    })
  }

  /**
   * Reads the snapshot back and verifies its checksums, since it becomes this server's state. An
   * iteration that has begun can continue after `publish`.
   */
  *read(): Generator<Uint8Array> {
    assert(this.#stage === 'finished', 'only a finished snapshot is read')
    const { path, temporary, checksum } = this.#owner
    const read = (position: number, length: number) => this.#file.read(position, length)
    this.#isBeingRead = true
    try {
      yield* readBlocks(path, temporary, this.snapshot, checksum, read)
    } finally {
      this.#isBeingRead = false
      if (this.#isCloseDue) this.#file.close()
    }
  }

  /**
   * Gives the file its final name. The content is durable since `finish`. `done` is always called.
   */
  publish(done: (error: Error | null, snapshot: Snapshot | null) => void): void {
    assert(this.#stage === 'finished', 'only a finished snapshot is published')
    this.#stage = 'published'
    this.#owner.began()
    this.#file.publish(this.#name, (error) => {
      this.#owner.ended()
      if (error !== null && isFull(error)) {
        // The file still has its temporary name, and can be published later.
        this.#stage = 'finished'
        done(this.#failure(error), null)
        return
      }
      if (this.#isBeingRead) this.#isCloseDue = true
      else this.#file.close()
      if (error !== null) {
        done(this.#failure(error), null)
        return
      }
      this.#owner.published(this.snapshot)
      done(null, this.snapshot)
    })
  }

  abandon(): void {
    if (this.#stage === 'published' || this.#stage === 'abandoned') return
    this.#stage = 'abandoned'
    this.#file.close()
  }

  #syncIfDue(error: Error | null, done: Done): void {
    const isDue = this.#position >= this.#syncedTo + syncBytes()
    if (error !== null || !isDue || this.#stage === 'abandoned') {
      this.#finishCall(error, done)
      return
    }
    const position = this.#position
    this.#owner.began()
    this.#file.sync((failure) => {
      this.#owner.ended()
      this.#syncedTo = position
      this.#finishCall(failure, done)
    })
  }

  #write(pieces: readonly Uint8Array[], position: number, done: Done): void {
    this.#owner.began()
    this.#file.write(pieces, position, (error) => {
      this.#owner.ended()
      done(error)
    })
  }

  get #position(): number {
    return this.#positionOf(this.#blockCount)
  }

  #positionOf(block: number): number {
    return blockPosition(this.#point.configuration.length, block)
  }

  #sealBlock(): Uint8Array {
    const whole = this.#block.subarray(0, this.#bytesInBlock + blockChecksumBytes)
    viewOf(whole).setUint32(this.#bytesInBlock, this.checksum, true)
    this.#block = this.#spareBlocks.pop() ?? new Uint8Array(blockBytes() + blockChecksumBytes)
    this.#bytesInBlock = 0
    this.#blockCount += 1
    return whole
  }

  #finishCall(error: Error | null, done: Done): void {
    if (this.#stage === 'abandoned') return
    done(error === null ? null : this.#failure(error))
  }

  #failure(error: Error): Error {
    if (isFull(error)) this.#owner.onDiskFull()
    return diskFailed(this.#owner.path, 'write', this.#name, sectorBytes, error)
  }
}
