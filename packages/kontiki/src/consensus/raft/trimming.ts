/**
 * Drops the beginning of the log, once a snapshot covers it (§5.1) and no follower is about to need
 * it.
 */
import { assert } from '../../base/assert.ts'
import { followerDownTimeouts } from './install-snapshot.ts'
import type { Log } from './log.ts'
import type { Peer } from './peer.ts'
import type { Leader } from './role.ts'
import type { RaftState } from './state.ts'
import type { LogIndex } from './types.ts'

/** A log on disk is kept for a lagging follower up to this multiple of the snapshot's size. */
const heldLogToSnapshotRatio = 4

/** A follower that needs no snapshot counts as down after this many maximum election timeouts. */
const silentFollowerTimeouts = 4

/** Returns roughly the size of the log. An entry takes more than its command. */
function logBytesOf({ bytes, stored, lastIndex, baseIndex }: Log): number {
  return bytes + (stored?.bytes ?? 0) + 32 * (lastIndex - baseIndex)
}

/**
 * Drops entries that the snapshot covers and that are durable, except for a trailing window. A
 * leader keeps more of them for followers that are catching up.
 */
export function trimLog(raft: RaftState): void {
  const { log, role } = raft
  // No follower can get an entry that the disk has lost. It needs the snapshot instead.
  const coveredIndex = raft.snapshot?.lastIndex ?? 0
  const hasGap = log.stored !== null && log.stored.lostIndex <= coveredIndex
  if (hasGap) raft.trimTo = coveredIndex
  if (raft.trimTo <= log.baseIndex) return
  let index = Math.min(raft.trimTo, raft.durableIndex)
  if (role.kind === 'leader' && !hasGap) index = Math.min(index, indexHeldForFollowers(raft, role))
  if (index <= log.baseIndex) return
  assert(index <= (raft.snapshot?.lastIndex ?? 0), 'only covered entries are trimmed')
  log.discardPrefix(index)
  // Trimming raises the base configuration's index. Do not report it as committed again.
  const wasNoted = raft.configurations.newestIndex <= raft.reportedConfigurationIndex
  raft.configurations.discardedPrefix(index)
  if (wasNoted) raft.reportedConfigurationIndex = raft.configurations.newestIndex
  raft.outbox.discardPrefix = index
}

/**
 * Returns the index after which the log is kept for followers. A follower that is being sent a
 * snapshot needs the entries after that snapshot, or it would need another one at once. Followers
 * that are down do not count.
 */
function indexHeldForFollowers(raft: RaftState, { peers }: Leader): LogIndex {
  let index = Number.POSITIVE_INFINITY
  const patienceMs = followerDownTimeouts * raft.options.electionTimeoutMaxMs
  for (const peer of peers.values()) {
    const { install, matchIndex, contact, installedAt } = peer
    // Count from the install too: after a long restore, `contact.at` is old for a live follower.
    const isDown = raft.now >= Math.max(contact.at, installedAt ?? contact.at) + patienceMs
    if (matchIndex >= raft.trimTo || isDown) peer.installedAt = null
    if (!mayKeepLogFor(raft, peer)) continue
    const isCatchingUp = peer.installedAt !== null || prefersLogOverSnapshot(raft, peer)
    const needed = install?.snapshot.lastIndex ?? (isCatchingUp ? matchIndex : null)
    // If the entries are gone already, the follower needs another snapshot in any case.
    if (needed !== null && needed >= raft.log.baseIndex) index = Math.min(index, needed)
  }
  return index
}

/**
 * Whether there is room to keep old entries for this follower. If it is faster than the clients'
 * writes, the log grows by less than the snapshot's size while the snapshot is sent. A slower
 * follower never catches up, and must not fill the leader's disk.
 */
function mayKeepLogFor({ log, snapshot, options, diskIsFull }: RaftState, peer: Peer): boolean {
  if (log.stored === null) return logBytesOf(log) <= options.heldBytesMax
  const snapshotBytes = Math.max(snapshot?.size ?? 0, peer.installBytes)
  const bytesMax = Math.max(options.heldBytesMax, heldLogToSnapshotRatio * snapshotBytes)
  return !diskIsFull && logBytesOf(log) <= bytesMax
}

/**
 * Whether a follower that lags behind should get entries from the disk instead of a snapshot. If
 * the log and the snapshot each fit into the in-flight window, the snapshot is just as fast.
 */
function prefersLogOverSnapshot({ log, snapshot, options, now }: RaftState, peer: Peer): boolean {
  if (log.stored === null || peer.health.diskIsFull) return false
  if (Math.max(snapshot?.size ?? 0, logBytesOf(log)) <= options.inflightBytesMax) return false
  return now < peer.contact.at + silentFollowerTimeouts * options.electionTimeoutMaxMs
}
