/** The disk of an explored server. Its content is an immutable value, and a save is atomic. */
import type {
  Entry,
  LogIndex,
  RaftSetup,
  Save,
  ServerId,
  Snapshot,
  Term,
} from 'kontiki/internal/consensus/raft/index.js'

export interface Disk {
  /** Counts the data directories that the server has had, from 1. */
  readonly incarnation: number
  readonly currentTerm: Term
  readonly votedFor: ServerId | null
  readonly rebuildTerm: Term
  readonly snapshot: Snapshot | null
  /** All entries from index 1 on, including those that the snapshot covers. */
  readonly log: readonly Entry[]
  /** The last entry that an on-disk state machine had applied before the latest restart. */
  readonly appliedIndex: LogIndex
}

export const emptyDisk: Disk = {
  incarnation: 1,
  currentTerm: 0,
  votedFor: null,
  rebuildTerm: 0,
  snapshot: null,
  log: [],
  appliedIndex: 0,
}

/** A snapshot with its content. The core passes the object on, and ignores the extra field. */
export interface SnapshotWithEntries extends Snapshot {
  readonly entries: readonly Entry[]
}

/** Returns the entries that a snapshot covers. */
export function entriesIn(snapshot: Snapshot | null): readonly Entry[] {
  return snapshot === null ? [] : (snapshot as SnapshotWithEntries).entries
}

export function diskAfterSave(disk: Disk, save: Save): Disk {
  const { currentTerm, votedFor, snapshot, truncateFrom, entries } = save
  const before = snapshot === null ? disk.log : entriesIn(snapshot)
  const kept = truncateFrom === null ? before : before.slice(0, truncateFrom - 1)
  const log = [...kept, ...entries]
  return { ...disk, currentTerm, votedFor, snapshot: snapshot ?? disk.snapshot, log }
}

/** Whether a save writes nothing beyond the save before it, and only holds back messages. */
export function addsNothing(save: Save, previous: Save): boolean {
  const isSameVote =
    save.currentTerm === previous.currentTerm && save.votedFor === previous.votedFor
  const isSameLog = save.snapshot === null && save.truncateFrom === null
  return isSameVote && isSameLog && save.entries.length === 0
}

/** Returns what a starting server reads. With `hasLogOnDisk`, no entry is loaded into memory. */
export function recover(disk: Disk, hasLogOnDisk: boolean): RaftSetup['recovered'] {
  const { currentTerm, votedFor, rebuildTerm, snapshot } = disk
  const entries = disk.log.slice(snapshot?.lastIndex ?? 0)
  const recovered = { currentTerm, votedFor, rebuildTerm, snapshot, entries }
  if (!hasLogOnDisk) return recovered
  const terms = entries
    .filter(({ term }, at) => term !== entries[at + 1]?.term)
    .map(({ index, term }) => ({ lastIndex: index, term }))
  const configurations = entries.filter(({ kind }) => kind === 'configuration')
  return { ...recovered, entries: [], stored: { tailBytes: 0, terms, tail: [], configurations } }
}
