/**
 * Snapshots (§5.1): their metadata, and the handling of a newly taken one. The entries that it
 * covers may then be dropped from the log, except for the last ones, which followers that are a
 * little behind can still receive. Snapshots are sent and received in install-snapshot.ts.
 */
import { assert } from '../../base/assert.ts'
import type { Configuration } from './configuration.ts'
import { decodeConfiguration, encodeConfiguration } from './configuration-codec.ts'
import type { Log } from './log.ts'
import type { RaftOptions } from './options.ts'
import type { RaftState } from './state.ts'
import type { LogIndex, Term } from './types.ts'

/** Describes a snapshot: the state as of one entry, which replaces that entry and all before it. */
export interface Snapshot {
  /** The last entry that the snapshot covers. */
  readonly lastIndex: LogIndex
  readonly lastTerm: Term
  /** The configuration as of that entry, encoded. */
  readonly configuration: Uint8Array
  /** Size of the content in bytes. */
  readonly size: number
  /** CRC-32 of the content. */
  readonly checksum: number
}

/** Creates a snapshot's description. One factory gives all of them the same V8 shape. */
export function snapshot(
  lastIndex: LogIndex,
  lastTerm: Term,
  configuration: Uint8Array,
  size: number,
  checksum: number,
): Snapshot {
  return { lastIndex, lastTerm, configuration, size, checksum }
}

/**
 * Whether two snapshots have the same content. Two servers may write the same state as different
 * bytes. Then the chunks of one do not continue those of the other.
 */
export function isSameSnapshot(a: Snapshot, b: Snapshot): boolean {
  return (
    a.lastIndex === b.lastIndex &&
    a.lastTerm === b.lastTerm &&
    a.size === b.size &&
    a.checksum === b.checksum
  )
}

/**
 * Decodes a snapshot's configuration, which was validated when the snapshot arrived. A snapshot
 * restored from a backup has no members. In that case the result is `initial`, the configuration
 * with which the server was started.
 */
export function configurationOf(
  { configuration }: Snapshot,
  initial: Configuration,
): Configuration {
  const decoded = decodeConfiguration(configuration)
  assert(decoded !== null, 'the configuration of a snapshot can be read')
  return decoded.voters.length === 0 ? initial : decoded
}

/** The last entry and the configuration of a snapshot that is taken now. */
export interface SnapshotPoint {
  readonly lastIndex: LogIndex
  readonly lastTerm: Term
  readonly configuration: Uint8Array
}

export function snapshotPoint({ lastApplied, log, configurations }: RaftState): SnapshotPoint {
  return {
    lastIndex: lastApplied,
    lastTerm: log.termAt(lastApplied),
    configuration: encodeConfiguration(configurations.asOf(lastApplied)),
  }
}

/** Records a durable snapshot of this server's state, unless a later one has been installed. */
export function snapshotTaken(raft: RaftState, taken: Snapshot): void {
  // An equal index is accepted: a snapshot with a state machine's files may replace one without.
  if (taken.lastIndex < (raft.snapshot?.lastIndex ?? 1)) return
  assert(taken.lastIndex <= raft.lastApplied, 'a snapshot covers only applied entries')
  assert(raft.log.matches(taken.lastIndex, taken.lastTerm), 'it ends with an entry of the log')
  raft.snapshot = taken
  raft.trimTo = lastTrimmableIndex(raft.log, taken.lastIndex, raft.options)
}

/**
 * Returns the last entry that may be dropped. Those after it, up to the snapshot, are kept for
 * followers that are a little behind, as far as they are in memory.
 */
function lastTrimmableIndex(log: Log, lastIndex: LogIndex, options: RaftOptions): LogIndex {
  const { trailingEntriesMax, trailingBytesMax, sizeOfEntry } = options
  let index = lastIndex
  let bytes = 0
  while (index >= log.tailIndex && lastIndex - index < trailingEntriesMax) {
    bytes += sizeOfEntry(log.entryAt(index))
    if (bytes > trailingBytesMax) break
    index -= 1
  }
  return index
}
