/**
 * Segments, the files of the log: their headers, creating them ahead, and removing them. A segment
 * has a fixed size. It begins with a header of one sector, followed by zeros that frames overwrite.
 * The header is durable before the file gets its name, and never changes.
 */
import { assert } from '../../base/assert.ts'
import type { Checksum } from '../../base/crc32.ts'
import type { Random } from '../../base/random.ts'
import type { Disk, DiskFile, ReadableDisk } from '../ports/index.ts'
import type { LogIndex } from '../raft/index.ts'
import { corrupt, diskFailed, StorageError } from './errors.ts'
import { getUint64, sectorBytes, setUint64, viewOf } from './format.ts'

/** "KONTIKI" and a zero. */
const magic: readonly number[] = [0x4b, 0x4f, 0x4e, 0x54, 0x49, 0x4b, 0x49, 0x00]

/** The version of the format on disk, the only one so far. */
export const formatVersion = 1

/** A random number that identifies a log, so that files of two logs cannot be mixed. */
export type LogId = string

export interface SegmentHeader {
  /** The segment's number. Segments are numbered from 1, without a gap. */
  readonly number: number
  readonly logId: LogId
  /** The seed of all checksums in the segment, so that bytes of another segment are rejected. */
  readonly salt: number
  /** The size of the file in bytes. */
  readonly size: number
}

/** A segment that was read into memory. */
export interface Segment {
  readonly name: string
  readonly header: SegmentHeader
  readonly bytes: Uint8Array
  readonly view: DataView
}

/** The largest number with ten digits, the length of the number in a file's name. */
const segmentNumberMax = 9_999_999_999

export function segmentName(number: number): string {
  assert(number <= segmentNumberMax, `a segment's number has ten digits: ${number}`)
  return `segment-${String(number).padStart(10, '0')}.log`
}

/** Returns the numbers of the segments among these names, in ascending order. */
export function segmentNumbers(names: readonly string[]): number[] {
  return names
    .map((name) => /^segment-(\d{10})\.log$/.exec(name)?.[1])
    .filter((digits) => digits !== undefined)
    .map(Number)
    .sort((a, b) => a - b)
}

/**
 * Returns the name of the first missing segment; null if none is missing. The numbers must be
 * consecutive, and must begin at 1 unless there is a snapshot.
 */
export function missingSegment(numbers: readonly number[], hasSnapshot: boolean): string | null {
  const oldest = hasSnapshot ? (numbers[0] ?? 1) : 1
  const missing = numbers.findIndex((number, i) => number !== oldest + i)
  if (numbers.length > 0 && missing === -1) return null
  return segmentName(oldest + Math.max(missing, 0))
}

export function encodeHeader(header: SegmentHeader, checksum: Checksum): Uint8Array {
  assert(header.size % sectorBytes === 0, 'a segment is a whole number of sectors')
  const bytes = new Uint8Array(sectorBytes)
  const view = viewOf(bytes)
  bytes.set(magic)
  view.setUint32(8, formatVersion, true)
  view.setUint32(12, header.salt, true)
  setUint64(view, 16, header.number)
  setUint64(view, 24, header.size)
  view.setUint32(32, Number.parseInt(header.logId.slice(0, 8), 16), true)
  view.setUint32(36, Number.parseInt(header.logId.slice(8), 16), true)
  view.setUint32(sectorBytes - 4, checksum(bytes.subarray(0, sectorBytes - 4), 0), true)
  return bytes
}

/** Reads a segment and checks its header. `logId` is null if the log's id is not yet known. */
export function readSegment(
  disk: ReadableDisk,
  number: number,
  logId: LogId | null,
  checksum: Checksum,
): Segment {
  const name = segmentName(number)
  let bytes: Uint8Array
  try {
    bytes = disk.read(name)
  } catch (error) {
    throw diskFailed(disk.path, 'read', name, null, error)
  }
  return checkSegment(disk.path, number, bytes, logId, checksum)
}

/** Checks the header of a segment that was read. Throws if the header is damaged. */
export function checkSegment(
  path: string,
  number: number,
  bytes: Uint8Array,
  logId: LogId | null,
  checksum: Checksum,
): Segment {
  const name = segmentName(number)
  const view = viewOf(bytes)
  if (bytes.length < sectorBytes) throw corrupt(path, name, 0, 'the file is cut short')
  const header = intactHeader(bytes, checksum)
  if (header === null) throw corrupt(path, name, 0, 'the header is damaged')
  requireFormat(path, name, view.getUint32(8, true))
  if (header.number !== number) {
    throw corrupt(path, name, 16, `the file was made as number ${header.number}`)
  }
  if (header.size !== bytes.length) {
    const at = Math.min(header.size, bytes.length)
    throw corrupt(path, name, at, `${bytes.length} bytes long, made with ${header.size}`)
  }
  if (logId !== null && header.logId !== logId) {
    throw corrupt(path, name, 32, `the file belongs to another log, ${header.logId}`)
  }
  return { name, header, bytes, view }
}

/** Returns the header of a segment; null if it is damaged. */
export function intactHeader(bytes: Uint8Array, checksum: Checksum): SegmentHeader | null {
  if (bytes.length < sectorBytes || magic.some((byte, i) => bytes[i] !== byte)) return null
  const view = viewOf(bytes)
  const sum = checksum(bytes.subarray(0, sectorBytes - 4), 0)
  if (view.getUint32(sectorBytes - 4, true) !== sum) return null
  return {
    number: getUint64(view, 16),
    logId: hex32(view.getUint32(32, true)) + hex32(view.getUint32(36, true)),
    salt: view.getUint32(12, true),
    size: getUint64(view, 24),
  }
}

/** Throws if the file has another format than the one that this version writes. */
export function requireFormat(path: string, name: string, version: unknown): void {
  if (version === formatVersion) return
  throw new StorageError(
    'FORMAT_UNKNOWN',
    `${path}/${name} is of format ${String(version)}, and this version of kontiki knows only ` +
      `${formatVersion}; start it with the version that wrote it`,
    name,
  )
}

/** Returns a 32-bit number as eight hexadecimal digits. */
export function hex32(value: number): string {
  return value.toString(16).padStart(8, '0')
}

/** Returns the position of the first byte from `from` on that is not zero, or the length. */
export function firstNonZero(bytes: Uint8Array, from: number): number {
  let at = from
  while (at < bytes.length && bytes[at] === 0) at++
  return at
}

/**
 * Returns the end of the last sector from `from` on that has a byte other than zero, or `from` if
 * there is none.
 */
export function endOfNonZero(bytes: Uint8Array, from: number): number {
  const view = viewOf(bytes)
  let end = bytes.length
  while (end - 4 >= from && view.getInt32(end - 4) === 0) end -= 4
  while (end > from && bytes[end - 1] === 0) end--
  return end === from ? from : Math.ceil(end / sectorBytes) * sectorBytes
}

/*
 * The supply of new segments. The next segment is created in the background while the current one
 * fills. So a save hardly ever waits for a file of zeros, and the log notices a full disk while it
 * still has room. If the background attempt fails, it is repeated once when the segment is needed.
 */

/** A segment that the log writes to. */
export interface OpenSegment {
  readonly name: string
  readonly header: SegmentHeader
  readonly file: DiskFile
  /** The position of the next frame. */
  position: number
}

export interface SegmentSupplyOptions {
  readonly checksum: Checksum
  readonly random: Random
  readonly logId: LogId
  readonly segmentBytes: number
}

/**
 * On a full disk, this fraction of a segment is kept free of entries, so that terms and votes can
 * still be saved. Each such save takes one sector.
 */
const termReserveShare = 1 / 4

/**
 * If frames average this size, new segments are not filled with zeros. Zeros speed up small saves,
 * which then allocate no blocks, but make the disk write each byte twice.
 */
const largeFrameBytes = 32 * 1024

/** The callbacks for a full disk: see disk-full.ts. */
interface DiskFullCallbacks {
  onDiskFull(): void
  wait(waiting: { again(): void; giveUp(): void }): void
}

/** A new segment. The log sets the position of its first frame. */
type NewSegment = Omit<OpenSegment, 'position'>

type SegmentCallback = (
  ...result: [error: StorageError, segment: null] | [error: null, segment: NewSegment]
) => void

export class SegmentSupply {
  readonly #disk: Disk
  readonly #options: SegmentSupplyOptions
  readonly #space: DiskFullCallbacks
  #spareSegment: NewSegment | null
  #isCreating = false
  /** Whether creating the next segment in the background has failed. `prepare` does not retry. */
  #hasFailed = false
  #onCreated: (() => void) | null = null
  /** The average size of the latest frames. */
  #averageFrameBytes = 0

  constructor(
    disk: Disk,
    options: SegmentSupplyOptions,
    spare: NewSegment | null,
    space: DiskFullCallbacks,
  ) {
    this.#space = space
    this.#disk = disk
    this.#options = options
    this.#spareSegment = spare
  }

  get isCreating(): boolean {
    return this.#isCreating
  }

  /** The header of the next segment, if that segment has been created. */
  get spare(): SegmentHeader | null {
    return this.#spareSegment?.header ?? null
  }

  /** Discards the next segment. `take` creates another file with the same name. */
  dropSpare(): void {
    this.#spareSegment?.file.close()
    this.#spareSegment = null
  }

  /** Returns how many bytes of entries still fit, without the reserve for terms and votes. */
  roomBytes({ header, position }: OpenSegment): number {
    const spareBytes = this.#spareSegment?.header.size ?? 0
    const left = header.size - position + spareBytes - 2 * sectorBytes
    return Math.max(0, left - header.size * termReserveShare)
  }

  /** Records the size of a frame that was written. */
  wrote(frameBytes: number): void {
    this.#averageFrameBytes += (frameBytes - this.#averageFrameBytes) / 16
  }

  /** Creates segment `number` in the background, unless that is done, running, or has failed. */
  prepare(number: number, made: () => void): void {
    if (this.#spareSegment !== null || this.#isCreating || this.#hasFailed) return
    this.#createSegment(number, this.#options.segmentBytes, (error) => {
      this.#hasFailed = error !== null
      if (error?.code === 'FULL') this.#space.onDiskFull()
      made()
    })
  }

  /** Creates the next segment, even after a failure. `made` receives whether it exists. */
  createNextSegment({ header, position }: OpenSegment, made: (isThere: boolean) => void): void {
    this.#hasFailed = false
    // While the current segment is still empty, no next segment is needed.
    if (position === sectorBytes || this.#spareSegment !== null) made(true)
    else if (this.#isCreating) made(false)
    else this.prepare(header.number + 1, () => made(this.#spareSegment !== null))
  }

  /**
   * Provides segment `number` with room for `bytes`. May call `taken` before it returns. On a full
   * disk it calls `taken` once there is space, or with an error if the log is closed before that.
   */
  take(number: number, bytes: number, taken: SegmentCallback): void {
    if (this.#isCreating) {
      assert(this.#onCreated === null, 'one segment is taken at a time')
      this.#onCreated = () => this.take(number, bytes, taken)
      return
    }
    const spare = this.#spareSegment
    if (spare !== null && spare.header.size >= bytes) {
      assert(spare.header.number === number, 'the segment that was made is the next one')
      this.#takeSpare(taken)
      return
    }
    // The spare segment is missing or too small for this save, so create a large enough one.
    this.dropSpare()
    this.#createSegment(number, Math.max(this.#options.segmentBytes, bytes), (error) => {
      if (error === null) {
        this.#takeSpare(taken)
      } else if (error.code === 'FULL') {
        const again = (): void => this.take(number, bytes, taken)
        this.#space.wait({ again, giveUp: () => taken(error, null) })
      } else {
        taken(error, null)
      }
    })
  }

  close(): void {
    assert(!this.#isCreating, 'no segment is being created at close')
    this.dropSpare()
  }

  #takeSpare(taken: SegmentCallback): void {
    const spare = this.#spareSegment
    assert(spare !== null, 'there is a segment to return')
    this.#spareSegment = null
    this.#hasFailed = false
    taken(null, spare)
  }

  #createSegment(number: number, size: number, made: (error: StorageError | null) => void): void {
    const { checksum, random, logId } = this.#options
    const header = { number, logId, salt: random.uint32(), size }
    const name = segmentName(number)
    this.#isCreating = true
    const created = (cause: Error | null, file: DiskFile | null): void => {
      this.#isCreating = false
      if (file !== null) this.#spareSegment = { name, header, file }
      made(cause === null ? null : diskFailed(this.#disk.path, 'make', name, null, cause))
      const whenMade = this.#onCreated
      this.#onCreated = null
      whenMade?.()
    }
    const mayBeSparse = this.#averageFrameBytes >= largeFrameBytes
    this.#disk.createLater(name, encodeHeader(header, checksum), size, created, mayBeSparse)
  }
}

/*
 * The existing segments, and the removal of those whose entries a durable snapshot covers. They are
 * removed one by one, the oldest first, each durably, so that the remaining ones never have a gap.
 */

export interface KeptSegment {
  readonly number: number
  /**
   * The index of the log's last entry before this segment. Higher entries in earlier segments were
   * truncated. 0 if a snapshot has since replaced the log.
   */
  startIndex: LogIndex
}

export class KeptSegments {
  readonly #disk: Disk
  /** The segments, oldest first. The log writes to the last one. */
  readonly #segments: KeptSegment[]
  #isRemoving = false
  #coveredIndex: LogIndex = 0
  #onIdle: () => void = () => {}

  constructor(disk: Disk, segments: readonly KeptSegment[], onIdle: () => void) {
    this.#disk = disk
    this.#segments = segments.map(({ number, startIndex }) => ({ number, startIndex }))
    this.#onIdle = onIdle
  }

  get isRemoving(): boolean {
    return this.#isRemoving
  }

  /** The oldest first. */
  get all(): readonly KeptSegment[] {
    return this.#segments
  }

  /** Entries through this index were discarded. Their segments may be gone. */
  get covered(): LogIndex {
    return this.#coveredIndex
  }

  /** Records a durable frame in segment `number`, and adds the segment if it is new. */
  wrote(number: number, startIndex: LogIndex): void {
    if (this.#segments.at(-1)?.number !== number) this.#segments.push({ number, startIndex })
  }

  /** Records that a snapshot has replaced the log, so that no earlier segment is needed. */
  replaced(): void {
    for (const segment of this.#segments) segment.startIndex = 0
  }

  /**
   * Removes, in the background, the segments that hold no entry after `index`. A durable snapshot
   * covers them.
   */
  discard(index: LogIndex): void {
    this.#coveredIndex = Math.max(this.#coveredIndex, index)
    this.#removeNext()
  }

  #removeNext(): void {
    const [oldest, next] = this.#segments
    if (this.#isRemoving || oldest === undefined || next === undefined) return
    if (next.startIndex > this.#coveredIndex) return
    this.#isRemoving = true
    this.#disk.removeLater(segmentName(oldest.number), (error) => {
      this.#isRemoving = false
      // A segment that cannot be removed now only takes space, and may be removed later.
      if (error === null) {
        assert(this.#segments[0] === oldest, 'the oldest segment is removed first')
        this.#segments.shift()
        this.#removeNext()
      }
      this.#onIdle()
    })
  }
}

/**
 * Returns the names of the segments that a snapshot through `covered` makes unnecessary, in the
 * order in which the start has to remove them.
 */
export function coveredSegmentNames(segments: readonly KeptSegment[], covered: LogIndex): string[] {
  const names: string[] = []
  // Without a snapshot, every segment is needed.
  if (covered === 0) return names
  for (let i = 0; i + 1 < segments.length; i++) {
    if ((segments[i + 1] as KeptSegment).startIndex > covered) break
    names.push(segmentName((segments[i] as KeptSegment).number))
  }
  return names
}
