/**
 * Quarantines the files of a damaged log: they get a prefix, so that no opening reads them, and
 * stay for an examination. Only the files of the latest repair are kept. The readable part of a
 * damaged log is not reused, because it is not certain where that part ends.
 */
import { concatBytes } from '../../base/bytes.ts'
import type { Checksum } from '../../base/crc32.ts'
import type { Disk, ReadableDisk } from '../ports/index.ts'
import type { Snapshot, Term } from '../raft/index.ts'
import { readDurableFrames } from './committed.ts'
import { type TermBound, termMargin, writeTermBound } from './directory-files.ts'
import { reserveName } from './disk-full.ts'
import { isDamage, isFull, isMissing, isUnreadable, StorageError } from './errors.ts'
import { encodeFrame, hasAnyMark, markBytes, RecordBuffer } from './format.ts'
import { reconcile, recoverLog } from './recovery.ts'
import {
  encodeHeader,
  type LogId,
  missingSegment,
  type SegmentHeader,
  segmentName,
  segmentNumbers,
} from './segments.ts'
import { recoverSnapshot, snapshotIndexes, snapshotName } from './snapshot-files.ts'

const quarantinePrefix = 'damaged-'

/** Returns true for the names of segments and snapshots. */
function isLogFileName(name: string): boolean {
  return segmentNumbers([name]).length === 1 || snapshotIndexes([name]).length === 1
}

/** Returns true for the damage or the loss of a segment or a snapshot. */
export function isLogDamage(error: unknown): error is StorageError {
  if (!(error instanceof StorageError) || !isLogFileName(error.file ?? '')) return false
  return isMissing(error) || isDamage(error)
}

/** Like `isLogDamage`, but an unreadable file counts as damaged too. Used at the start. */
export function isUnusableLog(error: unknown): error is StorageError {
  const isOfLogFile = error instanceof StorageError && isLogFileName(error.file ?? '')
  return (isOfLogFile && isUnreadable(error)) || isLogDamage(error)
}

/** Removes the files that an earlier repair has quarantined. */
export function removeQuarantined(disk: Disk): void {
  for (const name of disk.list()) {
    if (name.startsWith(quarantinePrefix) && isLogFileName(name.slice(quarantinePrefix.length)))
      disk.remove(name)
  }
}

function quarantine(disk: Disk, names: readonly string[]): void {
  const existing = disk.list()
  for (const name of names) {
    // If the name is already quarantined, this file is an interrupted repair's empty segment.
    if (existing.includes(quarantinePrefix + name)) disk.remove(name)
    else disk.rename(name, quarantinePrefix + name)
  }
}

/** Quarantines all snapshots, oldest first, so that a crash cannot leave an old one as latest. */
export function quarantineSnapshots(disk: Disk): void {
  quarantine(disk, snapshotIndexes(disk.list()).reverse().map(snapshotName))
}

/** Returns the latest snapshot; null if there is none, or if it is damaged. */
function intactSnapshot(disk: ReadableDisk, logId: LogId, checksum: Checksum): Snapshot | null {
  try {
    return recoverSnapshot(disk, disk.list(), { logId, checksum, soon: () => {} }).snapshot
  } catch (error) {
    if (isUnusableLog(error)) return null
    throw error
  }
}

/**
 * Quarantines damaged files if the other files hold everything: old segments that the snapshot
 * covers, a snapshot beside a log that begins with the first entry, or the unused next segment.
 * Otherwise it changes nothing, and returns false.
 */
export function quarantineRedundant(disk: Disk, logId: LogId, checksum: Checksum): boolean {
  const snapshot = intactSnapshot(disk, logId, checksum)
  const all = segmentNumbers(disk.list())
  for (let numbers = all; numbers.length > 0; ) {
    const broken = firstBrokenSegment(disk, numbers, logId, checksum, snapshot)
    if (broken === null) {
      removeQuarantined(disk)
      if (snapshot === null) quarantineSnapshots(disk)
      quarantine(disk, all.filter((number) => !numbers.includes(number)).map(segmentName))
      return true
    }
    const others = numbers.slice(0, -1)
    const mayBeUnused = broken === all.at(-1) && !showsWrites(disk, broken)
    if (mayBeUnused && logEndsIn(disk, others, logId, checksum)) numbers = others
    else if (snapshot === null || broken < (numbers[0] as number)) break
    else numbers = numbers.filter((number) => number > broken)
  }
  return false
}

/** Whether a damaged segment still has a trace of a frame or a seal. */
function showsWrites(disk: ReadableDisk, number: number): boolean {
  try {
    return hasAnyMark(disk.read(segmentName(number)))
  } catch (error) {
    if (isUnreadable(error) || isMissing(error)) return false
    throw error
  }
}

/**
 * Whether the log ends in these segments, with a seal. If the log had continued in a later segment,
 * a `continued` mark would have replaced that seal, unless a crash came just before that write.
 */
function logEndsIn(
  disk: ReadableDisk,
  numbers: readonly number[],
  logId: LogId,
  checksum: Checksum,
): boolean {
  if (numbers.length === 0) return false
  try {
    const { isSealed, spare, sequence } = recoverLog(disk, numbers, logId, checksum, 0)
    const recorded = readDurableFrames(disk, checksum)?.sequence ?? 0
    return isSealed && spare === null && recorded <= sequence
  } catch (error) {
    if (isUnusableLog(error)) return false
    throw error
  }
}

/** Returns the number of a damaged or missing segment; null if these segments are an intact log. */
function firstBrokenSegment(
  disk: ReadableDisk,
  numbers: readonly number[],
  logId: LogId,
  checksum: Checksum,
  snapshot: Snapshot | null,
): number | null {
  const numberOf = (name: string | null): number => segmentNumbers([name ?? ''])[0] ?? 0
  const missing = missingSegment(numbers, snapshot !== null)
  if (missing !== null) return numberOf(missing)
  try {
    reconcile(disk.path, recoverLog(disk, numbers, logId, checksum, 0), snapshot)
    return null
  } catch (error) {
    if (isUnusableLog(error)) return numberOf(error.file)
    throw error
  }
}

/**
 * Returns the term bound for a rebuilt log. Its rebuild term is at least `termMin`, and above all
 * terms that `before`, the old bound, allowed.
 */
export function termBoundAfterRebuild(before: TermBound | null, termMin: Term): TermBound {
  const rebuildTerm = Math.max(before?.below ?? 0, termMin)
  return { rebuildTerm, below: rebuildTerm + termMargin, isClearing: false }
}

/**
 * Records durably that the log is discarded. The next opening quarantines its files. The decision
 * comes first, so that after a crash the remaining files are not mistaken for a log.
 */
export function markLogDiscarded(
  disk: Disk,
  logId: LogId,
  bound: TermBound,
  checksum: Checksum,
): void {
  removeQuarantined(disk)
  // This makes room for the new log. Opening the log recreates the reserve.
  if (disk.list().includes(reserveName)) disk.remove(reserveName)
  writeTermBound(disk, logId, { ...bound, isClearing: true }, checksum)
}

/**
 * Quarantines the log that was discarded, and begins a new one. An intact snapshot stays, because
 * it covers only committed entries. If a crash interrupts this, the next opening repeats it.
 */
export function replaceLog(
  disk: Disk,
  header: SegmentHeader,
  bound: TermBound,
  checksum: Checksum,
): TermBound {
  const snapshot = intactSnapshot(disk, header.logId, checksum)
  if (snapshot === null) quarantineSnapshots(disk)
  const frame = firstFrame(header, bound.rebuildTerm, snapshot, checksum)
  quarantine(disk, segmentNumbers(disk.list()).map(segmentName))
  const begun = { ...bound, isClearing: false }
  const begin = (): void => {
    disk.create(
      segmentName(1),
      concatBytes([encodeHeader(header, checksum), ...frame]),
      header.size,
    )
    writeTermBound(disk, header.logId, begun, checksum)
  }
  try {
    begin()
  } catch (error) {
    if (!isFull(error)) throw error
    removeQuarantined(disk)
    begin()
  }
  return begun
}

/**
 * Returns the first frame of a rebuilt log, with the rebuild term and the kept snapshot. It reveals
 * a loss of `terms.json` or of the snapshot even before the first save.
 */
function firstFrame(
  { salt }: SegmentHeader,
  rebuildTerm: Term,
  snapshot: Snapshot | null,
  checksum: Checksum,
): Uint8Array[] {
  const records = new RecordBuffer(markBytes)
  records.start(0, 0)
  records.hardState(rebuildTerm, null)
  if (snapshot !== null) records.replace(snapshot.lastIndex, snapshot.lastTerm)
  return encodeFrame(null, records, 1, salt, checksum)
}
