/**
 * Appends to the log and truncates it, and adopts the configuration that results. A configuration
 * applies as soon as its entry is in the log (§4.1). These functions run on every server; the
 * leader's decisions are in membership.ts.
 */
import { isMember, isNamedIn } from './configuration.ts'
import { reportLossByTruncation } from './lost-entries.ts'
import { syncPeers } from './membership.ts'
import { notice } from './outbox.ts'
import type { RaftState } from './state.ts'
import type { Entry, LogIndex } from './types.ts'

/** Appends an entry to the log. If it is a configuration, it applies from now on. */
export function appendToLog(raft: RaftState, entry: Entry): void {
  raft.log.append(entry)
  if (entry.kind !== 'configuration') return
  raft.configurations.appended(entry)
  applyConfiguration(raft)
}

/** Deletes the entries from `from` on, and returns to the newest configuration before them. */
export function truncateLog(raft: RaftState, from: LogIndex): void {
  reportLossByTruncation(raft, from)
  raft.log.truncateSuffix(from)
  raft.outbox.truncated(from)
  raft.durableIndex = Math.min(raft.durableIndex, from - 1)
  if (raft.configurations.truncated(from)) applyConfiguration(raft)
}

/** Applies the newest configuration of the history. Also called after installing a snapshot. */
export function applyConfiguration(raft: RaftState): void {
  raft.configuration = raft.configurations.newest
  // A new server lacks at least the last entry, which adds it, so replication starts there.
  if (raft.role.kind === 'leader') syncPeers(raft, raft.role, raft.log.lastIndex)
  notice(raft, {
    kind: 'configurationAdopted',
    index: raft.configurations.newestIndex,
    configuration: raft.configuration,
  })
}

/**
 * Reports once that the newest configuration is committed, and whether it has added or removed this
 * server. A server that returns under its old name with an empty directory receives entries about
 * the former server of that name, which do not apply to it.
 */
export function reportCommittedConfiguration(raft: RaftState): void {
  const { configurations, commitIndex, configuration, id, incarnation } = raft
  const index = configurations.newestIndex
  if (index > commitIndex || index <= raft.reportedConfigurationIndex) return
  raft.reportedConfigurationIndex = index
  notice(raft, { kind: 'configurationCommitted', index, configuration })
  const { previous } = configurations
  const before = previous !== null && isNamedIn(previous, id, incarnation)
  const isIn = isNamedIn(configuration, id, incarnation)
  const isNew = !raft.wasMember || (previous !== null && !before)
  raft.wasMember ||= before || isIn
  if (before && !isMember(configuration, id)) notice(raft, { kind: 'removed', index })
  if (isNew && isIn) notice(raft, { kind: 'added', index })
}
