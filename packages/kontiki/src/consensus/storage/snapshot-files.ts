/**
 * The snapshots of a data directory, and the format of their files. Only the latest is used. Older
 * ones are removed once a later one is durable. A snapshot that is being written has a temporary
 * name, and gets its final one when it is complete.
 */
import { assert } from '../../base/assert.ts'
import type { Checksum } from '../../base/crc32.ts'
import { defineLimit, type Limit } from '../../base/limits.ts'
import {
  type Disk,
  type ReadableDisk,
  type ReadFile,
  type SnapshotReader,
  type SnapshotStore,
  type SnapshotWriter,
  temporarySuffix,
} from '../ports/index.ts'
import {
  isSameSnapshot,
  type LogIndex,
  type Snapshot,
  type SnapshotPoint,
  snapshot,
} from '../raft/index.ts'
import { corrupt, damageOf, diskFailed, StorageError } from './errors.ts'
import { getUint64, sectorBytes, setUint64, viewOf } from './format.ts'
import { formatVersion, hex32, type LogId, requireFormat } from './segments.ts'
import { SnapshotFileReader } from './snapshot-reader.ts'
import { SnapshotFileWriter, type SnapshotWriterOwner } from './snapshot-writer.ts'

interface SnapshotFilesOptions {
  readonly logId: LogId
  readonly checksum: Checksum
  readonly soon: (callback: () => void) => void
}

/** The prefix of a snapshot's temporary file name. `own` or `received` follows. */
const temporaryPrefix = 'snapshot-'

function temporaryName(purpose: 'own' | 'received'): string {
  return `${temporaryPrefix}${purpose}${temporarySuffix}`
}

/** Returns true for the temporary name of a snapshot. After a crash, such a file is a leftover. */
export function isTemporarySnapshot(name: string): boolean {
  return name.startsWith(temporaryPrefix) && name.endsWith(temporarySuffix)
}

export class SnapshotFiles implements SnapshotStore {
  readonly #disk: Disk
  readonly #options: SnapshotFilesOptions
  #latest: Snapshot | null
  #receivingWriter: SnapshotFileWriter | null = null
  #ownWriter: SnapshotFileWriter | null = null
  /** Set by the log: removes the segments whose entries are all at or below `index`. */
  discard: (index: LogIndex) => void = () => {}
  /** Called when the disk has nothing more to do for snapshots. */
  onIdle: () => void = () => {}
  /** Called before a snapshot is written. If the disk is full, the log then deletes its reserve. */
  makeRoom: () => void = () => {}
  /** Called when there was no room for a snapshot from the leader. */
  onDiskFull: () => void = () => {}
  /** Called when a snapshot was found damaged; null if nothing repairs it. */
  onDamage: ((damage: StorageError) => void) | null = null
  /** Called with the name of a new latest snapshot. */
  onPublished: (name: string) => void = () => {}
  /** Whether the latest snapshot is damaged. Set by `FileRepair`, cleared by the next snapshot. */
  isLatestDamaged = false
  /** The number of disk calls that have not ended. */
  #callsInProgress = 0
  #isClosed = false

  constructor(disk: Disk, options: SnapshotFilesOptions, latest: Snapshot | null) {
    this.#disk = disk
    this.#options = options
    this.#latest = latest
  }

  get freeBytes(): number | undefined {
    return this.#disk.freeBytes?.()
  }

  get latest(): Snapshot | null {
    return this.#latest
  }

  begin(purpose: 'own' | 'received', point: SnapshotPoint): SnapshotWriter {
    if (purpose === 'received') this.#receivingWriter?.abandon()
    else this.#ownWriter?.abandon()
    this.makeRoom()
    const file = this.#disk.createTemporary(temporaryName(purpose))
    const writer = new SnapshotFileWriter(this.#writerOwner(purpose), point, file)
    if (purpose === 'received') this.#receivingWriter = writer
    else this.#ownWriter = writer
    return writer
  }

  open(): SnapshotReader {
    const latest = this.#latest
    assert(latest !== null, 'there is a snapshot to read')
    const { checksum, soon } = this.#options
    const name = snapshotName(latest.lastIndex)
    return new SnapshotFileReader(this.#disk.path, name, this.#open(name), latest, checksum, soon)
  }

  /** Throws if the header or the size of the latest snapshot is wrong. */
  checkHeader(): void {
    if (this.#latest === null) return
    const name = snapshotName(this.#latest.lastIndex)
    const file = this.#open(name)
    try {
      const { logId, checksum } = this.#options
      const found = readSnapshotHeader(this.#disk.path, name, file, logId, checksum)
      if (found.checksum !== this.#latest.checksum || found.size !== this.#latest.size) {
        throw corrupt(this.#disk.path, name, 0, 'another snapshot has replaced the file')
      }
    } finally {
      file.close()
    }
  }

  unreadable({ lastIndex }: Snapshot, error: unknown): boolean {
    const damage = damageOf(this.#disk.path, snapshotName(lastIndex), error)
    if (damage !== null) this.onDamage?.(damage)
    return this.onDamage !== null
  }

  #open(name: string): ReadFile {
    try {
      return this.#disk.openToRead(name)
    } catch (error) {
      throw diskFailed(this.#disk.path, 'read', name, null, error)
    }
  }

  discardPrefix(index: LogIndex): void {
    assert(
      index <= (this.#latest?.lastIndex ?? 0),
      'only entries that a snapshot covers are discarded',
    )
    this.discard(index)
  }

  /** Makes the received snapshot durable under its final name. It must equal `snapshot`. */
  putInForce(snapshot: Snapshot, done: (error: Error | null) => void): void {
    const received = this.#receivingWriter
    assert(received !== null, 'only a received snapshot is activated')
    assert(
      isSameSnapshot(received.snapshot, snapshot),
      'the received snapshot is the requested one',
    )
    received.publish((error) => {
      if (error !== null && this.#isClosed) received.abandon()
      done(error)
    })
  }

  /** True while this server takes a snapshot, or while a chunk of a received one is written. */
  get isWriting(): boolean {
    return this.isBusy || this.#ownWriter?.isOver === false
  }

  get isBusy(): boolean {
    return this.#callsInProgress > 0
  }

  /**
   * Abandons the snapshots that are under way, since the log is closed. Disk calls still run to
   * their end.
   */
  close(): void {
    this.#isClosed = true
    this.#receivingWriter?.abandon()
    this.#ownWriter?.abandon()
  }

  #writerOwner(purpose: 'own' | 'received'): SnapshotWriterOwner {
    const { logId, checksum, soon } = this.#options
    return {
      path: this.#disk.path,
      temporary: temporaryName(purpose),
      logId,
      checksum,
      soon,
      published: (snapshot) => this.#updateLatest(snapshot),
      // Report a full disk only for the leader's snapshot. A local snapshot is retried later.
      onDiskFull: () => {
        if (purpose === 'received') this.onDiskFull()
      },
      began: () => this.#onCallBegan(),
      ended: () => this.#onCallEnded(),
    }
  }

  #onCallBegan(): void {
    this.#callsInProgress++
  }

  #onCallEnded(): void {
    this.#callsInProgress--
    // Report in a later turn, since the callbacks of this disk call may start another call.
    if (this.#callsInProgress === 0) this.#options.soon(() => this.onIdle())
  }

  #updateLatest(snapshot: Snapshot): void {
    const before = this.#latest
    const isLater = before === null || snapshot.lastIndex >= before.lastIndex
    if (isLater) {
      this.#latest = snapshot
      this.onPublished(snapshotName(snapshot.lastIndex))
    }
    this.isLatestDamaged &&= !isLater
    const old = isLater ? before : snapshot
    // A snapshot with the same index has replaced the file of the old one.
    if (old === null || before?.lastIndex === snapshot.lastIndex) return
    // Errors are ignored: the next start removes an old snapshot that is left over.
    this.#onCallBegan()
    this.#disk.removeLater(snapshotName(old.lastIndex), () => this.#onCallEnded())
  }
}

/**
 * Returns the latest snapshot of a directory, with every block checked, and the names of the older
 * ones, which may be removed. If the latest is damaged, no older one replaces it: the log between
 * them may be gone.
 */
export function recoverSnapshot(
  disk: ReadableDisk,
  names: readonly string[],
  options: SnapshotFilesOptions,
): { snapshot: Snapshot | null; superseded: string[] } {
  const [latest, ...older] = snapshotIndexes(names)
  if (latest === undefined) return { snapshot: null, superseded: [] }
  const name = snapshotName(latest)
  try {
    return { snapshot: verifyFile(disk, name, options), superseded: older.map(snapshotName) }
  } catch (error) {
    if (error instanceof StorageError) throw error
    throw diskFailed(disk.path, 'read', name, null, error)
  }
}

function verifyFile(disk: ReadableDisk, name: string, options: SnapshotFilesOptions): Snapshot {
  const { logId, checksum, soon } = options
  const file = disk.openToRead(name)
  try {
    const snapshot = readSnapshotHeader(disk.path, name, file, logId, checksum)
    new SnapshotFileReader(disk.path, name, file, snapshot, checksum, soon).check()
    return snapshot
  } finally {
    file.close()
  }
}

/*
 * The file of a snapshot: a header of one sector, the configuration, and the content in blocks.
 * Each block is followed by the checksum of the content so far. So each block can be checked by
 * itself, and the last checksum is that of the whole content. Layout in
 * docs/internals/storage-format.md.
 */

/** The bytes of content in a block, which is always read as a whole. */
export const blockBytes: Limit = defineLimit('snapshot.blockBytes', 64 * 1024, 256)

/** The size of the checksum after each block, in bytes. */
export const blockChecksumBytes = 4

/** "KONTISNP". */
const magic: readonly number[] = [0x4b, 0x4f, 0x4e, 0x54, 0x49, 0x53, 0x4e, 0x50]

export function snapshotName(lastIndex: number): string {
  return `snapshot-${String(lastIndex).padStart(16, '0')}.snap`
}

/** Returns the last indexes of the snapshots among these names, the latest first. */
export function snapshotIndexes(names: readonly string[]): number[] {
  return names
    .map((name) => /^snapshot-(\d{16})\.snap$/.exec(name)?.[1])
    .filter((digits) => digits !== undefined)
    .map(Number)
    .sort((a, b) => b - a)
}

/** Returns the position in the file at which block `number` of the content begins. */
export function blockPosition(configurationBytes: number, number: number): number {
  return sectorBytes + configurationBytes + number * (blockBytes() + blockChecksumBytes)
}

/** Returns the size of the file. */
function fileSize(configurationBytes: number, size: number): number {
  const blocks = Math.ceil(size / blockBytes())
  return sectorBytes + configurationBytes + size + blocks * blockChecksumBytes
}

export function encodeSnapshotHeader(
  { lastIndex, lastTerm, configuration, size, checksum: contentChecksum }: Snapshot,
  logId: LogId,
  checksum: Checksum,
): Uint8Array {
  const bytes = new Uint8Array(sectorBytes)
  const view = viewOf(bytes)
  bytes.set(magic)
  view.setUint32(8, formatVersion, true)
  view.setUint32(12, blockBytes(), true)
  setUint64(view, 16, lastIndex)
  setUint64(view, 24, lastTerm)
  view.setUint32(32, Number.parseInt(logId.slice(0, 8), 16), true)
  view.setUint32(36, Number.parseInt(logId.slice(8), 16), true)
  setUint64(view, 40, size)
  view.setUint32(48, contentChecksum, true)
  view.setUint32(52, configuration.length, true)
  view.setUint32(56, checksum(configuration, 0), true)
  view.setUint32(sectorBytes - 4, checksum(bytes.subarray(0, sectorBytes - 4), 0), true)
  return bytes
}

/**
 * Reads the header and the configuration. Throws if they are damaged, or the file has another size.
 */
function readSnapshotHeader(
  path: string,
  name: string,
  file: ReadFile,
  logId: LogId,
  checksum: Checksum,
): Snapshot {
  const damaged = (at: number, what: string): Error => corrupt(path, name, at, what)
  if (file.size < sectorBytes) throw damaged(0, 'the file is cut short')
  const bytes = file.readNow(0, sectorBytes)
  const view = viewOf(bytes)
  const sum = checksum(bytes.subarray(0, sectorBytes - 4), 0)
  if (magic.some((byte, i) => bytes[i] !== byte) || view.getUint32(sectorBytes - 4, true) !== sum) {
    throw damaged(0, 'the header is damaged')
  }
  requireFormat(path, name, view.getUint32(8, true))
  if (view.getUint32(12, true) !== blockBytes()) throw damaged(12, 'blocks of another size')
  const owner = hex32(view.getUint32(32, true)) + hex32(view.getUint32(36, true))
  if (owner !== logId) throw damaged(32, `the file belongs to another log, ${owner}`)
  const lastIndex = getUint64(view, 16)
  if (snapshotName(lastIndex) !== name) throw damaged(16, `the file was made for ${lastIndex}`)
  const size = getUint64(view, 40)
  const configurationBytes = view.getUint32(52, true)
  const expected = fileSize(configurationBytes, size)
  if (file.size !== expected) {
    throw damaged(Math.min(file.size, expected), `${file.size} bytes long, made with ${expected}`)
  }
  const configuration = file.readNow(sectorBytes, configurationBytes)
  if (checksum(configuration, 0) !== view.getUint32(56, true)) {
    throw damaged(sectorBytes, 'the configuration is damaged')
  }
  return snapshot(lastIndex, getUint64(view, 24), configuration, size, view.getUint32(48, true))
}

/** Returns the range of blocks, with an exclusive end, that hold `length` bytes at `offset`. */
export function blocksOf(offset: number, length: number): { from: number; to: number } {
  assert(length > 0, 'at least one byte is requested')
  return {
    from: Math.floor(offset / blockBytes()),
    to: Math.ceil((offset + length) / blockBytes()),
  }
}
