/**
 * Reads every intact frame of a damaged log, also those after the damage, for `kontiki recover`. A
 * server never uses the result: a lost frame may have held a vote or a truncation.
 */
import type { Checksum } from '../../base/crc32.ts'
import type { ReadableDisk } from '../ports/index.ts'
import type { Entry, LogIndex, Term } from '../raft/index.ts'
import { readCommitted, readDurableFrames } from './committed.ts'
import { isUnreadable } from './errors.ts'
import {
  frameExtent,
  isFrameIntact,
  type Mark,
  markBytes,
  RecordReader,
  readMark,
  saltOfMark,
  sectorBytes,
  viewOf,
} from './format.ts'
import { intactHeader, type LogId, segmentName, segmentNumbers } from './segments.ts'

export interface SalvagedEntry {
  readonly entry: Entry
  /** The term of the preceding entry; null if a frame between the two entries is lost. */
  readonly previousTerm: Term | null
}

export interface SalvagedLog {
  /** The entries in the order in which they were written, including those truncated later. */
  readonly entries: readonly SalvagedEntry[]
  readonly currentTerm: Term
  /** An index that is known to be committed. */
  readonly commitIndex: LogIndex
  /** Whether a seal shows that no entry is lost after the last readable one. */
  readonly hasEnd: boolean
}

export function salvageLog(disk: ReadableDisk, logId: LogId, checksum: Checksum): SalvagedLog {
  const entries: SalvagedEntry[] = []
  /** The term of each entry that was read since the last lost frame. */
  const terms = new Map<LogIndex, Term>()
  let [currentTerm, sequence, isSealed] = [0, 0, false]
  for (const number of segmentNumbers(disk.list())) {
    for (const [mark, records] of intactFrames(disk, number, logId, checksum)) {
      if (mark.sequence !== sequence) terms.clear()
      sequence = mark.sequence + (mark.kind === 'frame' ? 1 : 0)
      isSealed = mark.kind === 'seal'
      for (
        let record = records.next();
        record !== null && typeof record !== 'string';
        record = records.next()
      ) {
        if (record.kind === 'hardState') currentTerm = Math.max(currentTerm, record.currentTerm)
        else if (record.kind === 'entry') {
          const { entry } = record
          entries.push({ entry, previousTerm: terms.get(entry.index - 1) ?? null })
          terms.set(entry.index, entry.term)
          currentTerm = Math.max(currentTerm, entry.term)
        } else if (record.kind !== 'truncate') terms.set(record.lastIndex, record.lastTerm)
      }
    }
  }
  const isLast = isSealed && sequence >= (readDurableFrames(disk, checksum)?.sequence ?? 0)
  const hasEnd = isLast && terms.has(entries.at(-1)?.entry.index ?? -1)
  return { entries, currentTerm, commitIndex: readCommitted(disk, checksum)?.index ?? 0, hasEnd }
}

/** Returns the frames and seals of a segment whose checksums are correct. */
function* intactFrames(
  disk: ReadableDisk,
  number: number,
  logId: LogId,
  checksum: Checksum,
): Generator<[Mark, RecordReader]> {
  let bytes: Uint8Array
  try {
    bytes = disk.read(segmentName(number))
  } catch (error) {
    if (isUnreadable(error)) return
    throw error
  }
  const view = viewOf(bytes)
  const header = intactHeader(bytes, checksum)
  if (header !== null && header.logId !== logId) return
  const salt = header?.salt ?? commonSalt(bytes)
  for (let at = sectorBytes; at < bytes.length; ) {
    const mark = readMark(bytes, view, at, salt, checksum)
    if (mark !== null && isFrameIntact(bytes, at, mark, salt, checksum)) {
      yield [mark, new RecordReader(bytes, at + markBytes, at + markBytes + mark.length)]
    }
    at += frameExtent(mark?.length ?? 0)
  }
}

/** Returns the most frequent salt among a segment's frames, for a segment with a damaged header. */
function commonSalt(bytes: Uint8Array): number {
  const counts = new Map<number, number>()
  for (let at = sectorBytes; at + sectorBytes <= bytes.length; at += sectorBytes) {
    const salt = saltOfMark(bytes.subarray(at, at + markBytes))
    if (salt !== null) counts.set(salt, (counts.get(salt) ?? 0) + 1)
  }
  return [...counts].sort((one, other) => other[1] - one[1])[0]?.[0] ?? 0
}
