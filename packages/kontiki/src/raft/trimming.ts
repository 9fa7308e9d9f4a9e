/**
 * Drops the beginning of the log, once a snapshot covers it (§5.1) and no follower is about to need
 * it.
 */
import { assert } from '../base/assert.ts'
import { patienceTimeouts } from './install-snapshot.ts'
import type { Log } from './log.ts'
import type { Leader } from './role.ts'
import type { RaftState } from './state.ts'
import type { LogIndex } from './types.ts'

/** Returns roughly how much memory the log takes. An entry takes more than its command. */
function bytesOf({ bytes, lastIndex, baseIndex }: Log): number {
  return bytes + 32 * (lastIndex - baseIndex)
}

/**
 * Drops entries that the snapshot covers and that are durable, except for a trailing window. A
 * leader keeps more of them for followers that are being sent a snapshot, up to `heldBytesMax`.
 */
export function trimLog(raft: RaftState): void {
  const { log, role } = raft
  if (raft.trimTo <= log.baseIndex) return
  let index = Math.min(raft.trimTo, raft.durableIndex)
  if (role.kind === 'leader' && bytesOf(log) <= raft.options.heldBytesMax) {
    index = Math.min(index, heldIndex(raft, role))
  }
  if (index <= log.baseIndex) return
  assert(index <= (raft.snapshot?.lastIndex ?? 0), 'only covered entries are trimmed')
  log.discardPrefix(index)
  // The index of the base grows, but its configuration is not reported again.
  const wasNoted = raft.configurations.newestIndex <= raft.reportedConfigurationIndex
  raft.configurations.discardedPrefix(index)
  if (wasNoted) raft.reportedConfigurationIndex = raft.configurations.newestIndex
  raft.outbox.discardPrefix = index
}

/**
 * Returns the index after which the log is kept for followers that are being sent a snapshot. They
 * need the entries after it, or they would need another snapshot at once. Followers that are down
 * do not count.
 */
function heldIndex(raft: RaftState, { peers }: Leader): LogIndex {
  let index = Number.POSITIVE_INFINITY
  const patienceMs = patienceTimeouts * raft.options.electionTimeoutMaxMs
  for (const peer of peers.values()) {
    const { install, matchIndex, contactAt, installedAt } = peer
    // After a long restore, the last answered request is old although the follower is running.
    const isDown = raft.now >= Math.max(contactAt, installedAt ?? contactAt) + patienceMs
    if (matchIndex >= raft.trimTo || isDown) peer.installedAt = null
    const needed = install?.snapshot.lastIndex ?? (peer.installedAt === null ? null : matchIndex)
    // If the entries are gone already, the follower needs another snapshot in any case.
    if (needed !== null && needed >= raft.log.baseIndex) index = Math.min(index, needed)
  }
  return index
}
