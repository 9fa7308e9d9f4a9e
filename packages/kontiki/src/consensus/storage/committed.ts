/**
 * The file `committed` records the log's progress outside of the log. The recorded frame number
 * distinguishes damage at the end of the log from an unfinished write. The recorded commit index
 * reveals a truncation of committed entries. The file is not synced, so it may be behind, but it is
 * ahead only in a copy of a running server's directory. A damaged or missing file is ignored.
 */
import { noBytes, utf8Encode } from '../../base/bytes.ts'
import type { Checksum } from '../../base/crc32.ts'
import type { Disk, ReadableDisk } from '../ports/index.ts'
import type { LogIndex, Term } from '../raft/index.ts'
import { identityName } from './directory-files.ts'
import { getUint64, sectorBytes, setUint64, viewOf } from './format.ts'
import { type KeptSegment, segmentName } from './segments.ts'

export interface CommittedEntry {
  readonly index: LogIndex
  readonly term: Term
}

/** The frames below `sequence` are durable. `salt` identifies the segment in use at that time. */
interface DurableFrames {
  readonly sequence: number
  readonly salt: number
}

/** The content of the file. */
interface CommittedRecord extends CommittedEntry, DurableFrames {
  /** The number of the segment in use. */
  readonly segment: number
  readonly isClosed: boolean
  readonly replayRecords?: Uint8Array
}

export const committedName = 'committed'

/** The offsets of the file's four records. Each has two numbers, followed by their checksum. */
const [entryAt, framesAt, writerAt, filesAt] = [0, 20, 40, 60]
const payloadBytes = 16

/** The offset of the replay records' length and checksum, and of their bytes. */
const [replayHeaderAt, replayRecordsAt] = [80, 100]

/** Returns the encoded replay records. A stored file can have zeros in their place. */
export function readReplayRecords(disk: ReadableDisk, checksum: Checksum): Uint8Array {
  const header = readRecord(disk, replayHeaderAt, checksum)
  if (header === null) return noBytes
  const [length, sum] = header
  const bytes = disk.read(committedName).slice(replayRecordsAt, replayRecordsAt + length)
  return checksum(bytes, 0) === sum ? bytes : noBytes
}

/** Returns the file for a recovered directory, with only the replay records; null without any. */
export function withOnlyReplayRecords(disk: ReadableDisk, checksum: Checksum): Uint8Array | null {
  if (readReplayRecords(disk, checksum).length === 0) return null
  return Uint8Array.from(disk.read(committedName)).fill(0, 0, replayHeaderAt)
}

/** Returns the committed entry that the file records; null if it records none. */
export function readCommitted(disk: ReadableDisk, checksum: Checksum): CommittedEntry | null {
  const numbers = readRecord(disk, entryAt, checksum)
  return numbers && { index: numbers[0], term: numbers[1] }
}

/** Returns how far the file records the log as durable; null if it has no such record. */
export function readDurableFrames(disk: ReadableDisk, checksum: Checksum): DurableFrames | null {
  const numbers = readRecord(disk, framesAt, checksum)
  return numbers && { sequence: numbers[0], salt: numbers[1] }
}

/** Whether the directory may have been copied while its server wrote to this segment. */
export function mayBeLiveCopy(disk: Disk, segment: string, checksum: Checksum): boolean {
  const [closed, unchanged] = readRecord(disk, writerAt, checksum) ?? [0, 0]
  if (closed === 1) return false
  // A stored file can have only the first fingerprint.
  const recorded = [unchanged, readRecord(disk, filesAt, checksum)?.[0]]
  const found = fingerprintsOf(disk, segment, checksum)
  return !found.some((fingerprint, at) => fingerprint !== 0 && fingerprint === recorded[at])
}

/**
 * Returns two fingerprints that differ in a copy of the directory; zeros if they are unavailable.
 * They cover the segment's inode and, for a copy made in place, the times of `identity.json`. The
 * first uses the ctime, so it also changes with the owner or mode.
 */
function fingerprintsOf(disk: Disk, segment: string, checksum: Checksum): [number, number] {
  try {
    const [ino, identity] = [disk.stat?.(segment)?.ino, disk.stat?.(identityName)]
    if (ino === undefined || identity === undefined) return [0, 0]
    const sumOf = (...times: number[]): number => checksum(utf8Encode([ino, ...times].join()), 0)
    return [sumOf(identity.ctimeMs), sumOf(identity.mtimeMs, identity.birthtimeMs)]
  } catch {
    return [0, 0]
  }
}

function readRecord(disk: ReadableDisk, at: number, checksum: Checksum): [number, number] | null {
  if (!disk.list().includes(committedName)) return null
  try {
    const bytes = disk.read(committedName).subarray(at)
    const view = viewOf(bytes)
    const sum = checksum(bytes.subarray(0, payloadBytes), 0)
    if (view.getUint32(payloadBytes, true) !== sum) return null
    return [getUint64(view, 0), getUint64(view, 8)]
  } catch {
    return null
  }
}

/** Writes `committed` in the background. Always calls `done`, even on failure, perhaps at once. */
export function writeCommitted(
  disk: Disk,
  { index, term, sequence, salt, segment, isClosed, replayRecords = noBytes }: CommittedRecord,
  checksum: Checksum,
  done: () => void,
): void {
  const bytes = new Uint8Array(sectorBytes)
  const view = viewOf(bytes)
  const putRecord = (at: number, first: number, second: number): void => {
    setUint64(view, at, first)
    setUint64(view, at + 8, second)
    view.setUint32(at + payloadBytes, checksum(bytes.subarray(at, at + payloadBytes), 0), true)
  }
  putRecord(entryAt, index, term)
  putRecord(framesAt, sequence, salt)
  const [unchanged, unwritten] = fingerprintsOf(disk, segmentName(segment), checksum)
  putRecord(writerAt, Number(isClosed), unchanged)
  putRecord(filesAt, unwritten, 0)
  if (replayRecords.length > 0)
    putRecord(replayHeaderAt, replayRecords.length, checksum(replayRecords, 0))
  bytes.set(replayRecords, replayRecordsAt)
  try {
    const file = disk.open(committedName)
    file.write([bytes], 0, done)
    file.close()
  } catch {
    disk.createLater(committedName, bytes, bytes.length, (_, file) => {
      file?.close()
      done()
    })
  }
}

/**
 * Copies the segments that hold the entries from the index `from` on. Returns the prefix of the
 * copies' names. Throws if the disk has no space for them.
 */
export function copySegments(
  disk: Disk,
  kept: readonly KeptSegment[],
  from: LogIndex,
  term: Term,
): string {
  const prefix = `lost-in-term-${term}-`
  const first = kept.findLastIndex(({ startIndex }) => startIndex < from)
  for (const { number } of kept.slice(Math.max(0, first))) {
    const bytes = disk.read(segmentName(number))
    disk.create(prefix + segmentName(number), bytes, bytes.length)
  }
  return prefix
}
