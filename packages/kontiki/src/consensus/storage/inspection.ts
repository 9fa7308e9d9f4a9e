/**
 * Reads a data directory for operators' tools, without changing it and without an expected
 * identity. Identity, log and snapshot are read and checked as at an opening (open-log.ts). Damage
 * in one of them does not hide the others.
 */
import type { Checksum } from '../../base/crc32.ts'
import type { ReadableDisk } from '../ports/index.ts'
import type { Entry, LogIndex, ServerId, Snapshot, Term } from '../raft/index.ts'
import {
  type ClusterRecord,
  clusterRecordName,
  decodeIdentity,
  type Identity,
  identityName,
  readClusterRecord,
  readStartRecord,
  readTermBound,
  type StartRecord,
  startRecordName,
  type TermBound,
} from './directory-files.ts'
import { diskFailed, StorageError } from './errors.ts'
import { requireUnused } from './open-log.ts'
import { type RecoveredLog, reconcile, recoverLog } from './recovery.ts'
import { type LogId, missingSegment, readSegment, segmentName, segmentNumbers } from './segments.ts'
import { recoverSnapshot, snapshotIndexes, snapshotName } from './snapshot-files.ts'
import { SnapshotFileReader } from './snapshot-reader.ts'

/** One part of a directory: its content or its problem. Both are null if it does not exist. */
type Part<T> =
  | { readonly value: T; readonly problem: null }
  | { readonly value: null; readonly problem: StorageError | null }

export interface Inspection {
  readonly identity: Part<Identity & { readonly logId: LogId }>
  /** The cluster that the server belongs to. */
  readonly cluster: Part<ClusterRecord>
  /** The state that results from the log and the snapshot together. */
  readonly log: Part<InspectedLog>
  readonly snapshot: Part<Snapshot>
  /** How often the directory was opened. */
  readonly starts: Part<StartRecord>
  /** `terms.json`: an upper bound on the server's terms, and whether its log is being rebuilt. */
  readonly terms: Part<TermBound>
  readonly segments: readonly SegmentFile[]
}

export interface InspectedLog {
  readonly currentTerm: Term
  readonly votedFor: ServerId | null
  /** The entries that the snapshot does not cover. */
  readonly entries: readonly Entry[]
  readonly lastIndex: LogIndex
  readonly lastTerm: Term
  /** Whether nothing was saved in the segments. The term is then that of the snapshot, or 0. */
  readonly isBlank: boolean
  /** The repairs that the next opening will make after an unfinished write. */
  readonly notes: readonly string[]
}

interface SegmentFile {
  readonly name: string
  readonly bytes: number
}

/** Reads all parts of a directory. Throws only if the directory or a segment cannot be opened. */
export function inspectDirectory(disk: ReadableDisk, checksum: Checksum): Inspection {
  const names = disk.list()
  const numbers = segmentNumbers(names)
  const identity = readPart(disk, () => {
    if (!names.includes(identityName)) {
      if (numbers.length > 0) requireUnused(disk, numbers, checksum)
      return null
    }
    return decodeIdentity(disk.path, disk.read(identityName), checksum)
  })
  const logId = readPart(disk, () => {
    const first = numbers[0]
    if (identity.value !== null) return identity.value.logId
    return first === undefined ? null : readSegment(disk, first, null, checksum).header.logId
  })
  const segments = numbers.map((number) => segmentFileOf(disk, number))
  if (logId.value === null) {
    const log = { value: null, problem: logId.problem }
    const rest = { cluster: absent, snapshot: absent, starts: absent, terms: absent }
    return { identity, log, segments, ...rest }
  }
  const options = { logId: logId.value, checksum, soon: unusedSoon }
  const snapshot = readPart(disk, () => recoverSnapshot(disk, names, options).snapshot)
  const log = readPart(disk, () => {
    if (numbers.length === 0) throw lostLogError(disk)
    const missing = missingSegment(numbers, snapshotIndexes(names).length > 0)
    if (missing !== null) {
      throw new StorageError('LOST', `${disk.path}/${missing} is missing`, missing)
    }
    return inspectLog(disk, recoverLog(disk, numbers, options.logId, checksum), snapshot)
  })
  const cluster = readPart(disk, () => {
    const record = readClusterRecord(disk, logId.value, checksum)
    if (record === null) requireEmptyLog(disk, names, log.value)
    return record
  })
  const starts = readPart(disk, () => readStartRecord(disk, logId.value, checksum))
  const terms = readPart(disk, () => readTermBound(disk, logId.value, checksum))
  return { identity, cluster, log, snapshot, starts, terms, segments }
}

const absent = { value: null, problem: null }

/** Returns the content of the directory's snapshot in chunks, and verifies each checksum. */
export function* snapshotContent(
  disk: ReadableDisk,
  snapshot: Snapshot,
  checksum: Checksum,
): Iterable<Uint8Array> {
  const name = snapshotName(snapshot.lastIndex)
  const file = disk.openToRead(name)
  try {
    yield* new SnapshotFileReader(disk.path, name, file, snapshot, checksum, unusedSoon).readAll()
  } finally {
    file.close()
  }
}

/** A placeholder for `soon`, which is never called because all reads here are synchronous. */
function unusedSoon(): void {}

function readPart<T>(disk: ReadableDisk, read: () => T | null): Part<T> {
  try {
    const value = read()
    return value === null ? absent : { value, problem: null }
  } catch (error) {
    if (error instanceof StorageError) return { value: null, problem: error }
    return { value: null, problem: diskFailed(disk.path, 'read', null, null, error) }
  }
}

function segmentFileOf(disk: ReadableDisk, number: number): SegmentFile {
  const name = segmentName(number)
  const file = disk.openToRead(name)
  file.close()
  return { name, bytes: file.size }
}

/**
 * Called if there is no `cluster.json`: throws unless the log is empty. Only servers that count
 * their starts are checked, since they write that file before their first save.
 */
function requireEmptyLog(
  disk: ReadableDisk,
  names: readonly string[],
  log: InspectedLog | null,
): void {
  if (log === null || (log.currentTerm === 0 && log.lastIndex === 0)) return
  if (!names.includes(startRecordName)) return
  const what = `${disk.path} has a log, and no ${clusterRecordName} that belongs to it`
  throw new StorageError('LOST', what, clusterRecordName)
}

function lostLogError(disk: ReadableDisk): StorageError {
  return new StorageError('LOST', `${disk.path} has an identity and no log`, segmentName(1))
}

/** Returns the state of the log. If the snapshot is damaged, only the log itself is used. */
function inspectLog(disk: ReadableDisk, log: RecoveredLog, snapshot: Part<Snapshot>): InspectedLog {
  const { state, notes } = log
  const { currentTerm, votedFor, entries } =
    snapshot.problem === null
      ? reconcile(disk.path, log, snapshot.value).recovered
      : { currentTerm: state.currentTerm, votedFor: state.votedFor, entries: log.entries }
  const last = entries.at(-1)
  const covered = snapshot.value
  return {
    currentTerm,
    votedFor,
    entries,
    lastIndex: last?.index ?? covered?.lastIndex ?? state.lastIndex,
    lastTerm: last?.term ?? covered?.lastTerm ?? state.lastTerm,
    isBlank: log.kept.length === 0,
    notes,
  }
}
