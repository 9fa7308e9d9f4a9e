/**
 * Reads entries back from the segments, for a log whose older entries are not in memory. A read
 * takes one whole segment, so the only index is the list of segments. A segment can also hold
 * entries that were truncated later. Index and term distinguish them from the current entries.
 */
import type { Checksum } from '../../base/crc32.ts'
import type { ReadableDisk } from '../ports/index.ts'
import type { Entry, LogIndex, ReadEntries, TermRun } from '../raft/index.ts'
import { corrupt, diskFailed, StorageError } from './errors.ts'
import {
  frameExtent,
  isFrameIntact,
  type LogRecord,
  markBytes,
  RecordReader,
  readMark,
  sectorBytes,
} from './format.ts'
import {
  checkSegment,
  type KeptSegments,
  type LogId,
  readSegment,
  type Segment,
  segmentName,
} from './segments.ts'

interface EntryReaderParts {
  readonly disk: ReadableDisk
  readonly kept: KeptSegments
  readonly logId: LogId
  readonly checksum: Checksum
  readonly soon: (callback: () => void) => void
  /** Called if a segment that the log still needs is damaged or cannot be read. */
  readonly damaged: (error: StorageError) => void
}

type Done = (error: Error | null, entries: readonly Entry[]) => void

export class EntryReader {
  readonly #parts: EntryReaderParts

  constructor(parts: EntryReaderParts) {
    this.#parts = parts
  }

  /** See `StoredLog.read` in ports/storage.ts. */
  read(first: ReadEntries, done: Done): void {
    const { kept, soon } = this.#parts
    if (first.index <= kept.covered) soon(() => done(null, []))
    else this.#searchSegments(first, this.#segmentsFor(first), done)
  }

  /** Reads the entries from `from` to the end of `runs`, synchronously. Throws StorageError. */
  readRuns(from: LogIndex, runs: readonly TermRun[]): Entry[] {
    const entries: Entry[] = []
    let page: readonly Entry[] = []
    for (const { lastIndex, term } of runs) {
      for (let index = from + entries.length; index <= lastIndex; index++) {
        const at = (): Entry | undefined => page[index - (page[0]?.index ?? 0)]
        if (at()?.term !== term) page = this.#readNow({ index, term })
        entries.push(at() as Entry)
      }
    }
    return entries
  }

  #readNow(first: ReadEntries): Entry[] {
    const { disk, logId, checksum } = this.#parts
    const numbers = this.#segmentsFor(first)
    for (;;) {
      const segment = readSegment(disk, numbers.shift() as number, logId, checksum)
      const entries = this.#entriesIn(segment, first, numbers.length)
      if (entries.length > 0) return entries
    }
  }

  /** Returns the numbers of the segments that may contain the entry, oldest first. */
  #segmentsFor({ index }: ReadEntries): number[] {
    const { all } = this.#parts.kept
    return all.filter((_, i) => (all[i + 1]?.startIndex ?? index) >= index).map((one) => one.number)
  }

  #searchSegments(first: ReadEntries, numbers: readonly number[], done: Done): void {
    const { disk, kept, logId, checksum, damaged } = this.#parts
    const number = numbers[0] as number
    const failed = (error: StorageError): void => {
      if (first.index <= kept.covered) done(null, [])
      else {
        if (error.code !== 'FULL') damaged(error)
        done(error, [])
      }
    }
    this.#loadFile(segmentName(number), failed, (bytes) => {
      let entries: Entry[]
      try {
        const segment = checkSegment(disk.path, number, bytes, logId, checksum)
        entries = this.#entriesIn(segment, first, numbers.length - 1)
      } catch (error) {
        if (!(error instanceof StorageError)) throw error
        failed(error)
        return
      }
      if (entries.length > 0) done(null, entries)
      else this.#searchSegments(first, numbers.slice(1), done)
    })
  }

  #loadFile(
    name: string,
    failed: (error: StorageError) => void,
    loaded: (bytes: Uint8Array) => void,
  ): void {
    const { disk, soon } = this.#parts
    const fail = (cause: unknown): void => failed(diskFailed(disk.path, 'read', name, null, cause))
    try {
      const file = disk.openToRead(name)
      file.read(0, file.size, (cause, bytes) => {
        file.close()
        if (bytes === null) fail(cause)
        else loaded(bytes)
      })
    } catch (cause) {
      soon(() => fail(cause))
    }
  }

  /**
   * Returns a segment's entries from `first` on. Returns [] if `first` must be in a later segment,
   * because its index was written again after a truncation. Throws if the segment is damaged.
   */
  #entriesIn(segment: Segment, first: ReadEntries, segmentsLeft: number): Entry[] {
    const { disk, checksum } = this.#parts
    const entries: Entry[] = []
    let mayBeLater = false
    const end = visitRecords(segment, checksum, (record) => {
      if (record.kind === 'start') mayBeLater = record.lastIndex >= first.index
      if (record.kind !== 'entry') return true
      const { index, term } = record.entry
      if (entries.length > 0 && index !== first.index + entries.length) return false
      if (entries.length > 0 || (index === first.index && term === first.term)) {
        entries.push(record.entry)
      } else if (index === first.index) mayBeLater = true
      return true
    })
    if (entries.length > 0 || (mayBeLater && segmentsLeft > 0)) return entries
    throw corrupt(disk.path, segment.name, end, `entry ${first.index} is damaged or missing`)
  }
}

/**
 * Visits the records of the undamaged frames at the beginning of a segment, until `visit` returns
 * false. Returns the position of the frame at which the visits ended.
 */
function visitRecords(
  { bytes, view, header: { salt } }: Segment,
  checksum: Checksum,
  visit: (record: LogRecord) => boolean,
): number {
  for (let position = sectorBytes; ; ) {
    const mark = readMark(bytes, view, position, salt, checksum)
    if (mark?.kind !== 'frame' || !isFrameIntact(bytes, position, mark, salt, checksum)) {
      return position
    }
    const reader = new RecordReader(bytes, position + markBytes, position + markBytes + mark.length)
    for (let record = reader.next(); record !== null; record = reader.next()) {
      if (typeof record === 'string' || !visit(record)) return position
    }
    position += frameExtent(mark.length)
  }
}
