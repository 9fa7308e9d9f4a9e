/**
 * The server's own disk: what it has made durable, and what the server does if the disk stops
 * responding or is full.
 *
 * A follower with a full disk still answers, or it would look dead, and its leader might step down.
 * Free space plays no part in a vote, which must depend only on the logs (§3.6.1).
 */

import { assert } from '../../base/assert.ts'
import { countOwnVote } from './election.ts'
import { extendElectionTimer, resetElectionTimer } from './election-timer.ts'
import type { DiskSpace, Saved } from './input.ts'
import { commitOffered } from './offers.ts'
import { notice } from './outbox.ts'
import type { Peer } from './peer.ts'
import { hasQuorum } from './quorum.ts'
import { advanceCommitIndex } from './replication.ts'
import { type Leader, leaderIdOf } from './role.ts'
import type { RaftState } from './state.ts'
import type { Entry, LogIndex, Milliseconds, ServerId } from './types.ts'

/**
 * Records that a save is durable. The leader counts the entries on its own disk like those of a
 * follower (§10.2.1), and a candidate counts its own vote only now (§3.8).
 */
export function handleSaved(raft: RaftState, saved: Saved): void {
  const { outbox, log } = raft
  assert(saved.saveId > outbox.lastSavedId, 'saves become durable in order')
  assert(saved.saveId <= outbox.lastSaveId, 'only requested saves become durable')
  if (saved.currentTerm > raft.durableTerm)
    restartTimerAfterVoteSaved(raft, raft.now - outbox.diskHeardAt)
  outbox.lastSavedId = saved.saveId
  outbox.diskHeardAt = raft.now
  assert(saved.currentTerm >= raft.durableTerm, 'the durable term does not go back')
  raft.durableTerm = saved.currentTerm
  // If the epoch differs, the log was truncated after this save, so its last index is outdated.
  if (saved.epoch === log.epoch) {
    const isDropped = saved.lastIndex < log.baseIndex
    const isThere = isDropped || log.matches(saved.lastIndex, saved.lastTerm)
    assert(isThere, 'durable entries are in the log')
    raft.durableIndex = Math.max(raft.durableIndex, saved.lastIndex)
  }
  countOwnVote(raft)
  if (raft.role.kind === 'leader') advanceCommitIndex(raft)
  commitOffered(raft)
}

/*
 * A disk that has stopped responding. (§10.2.1 only requires that the leader's disk acknowledges in
 * the end.) It counts as stalled if a save is pending and it has acknowledged nothing for an
 * election timeout. A slow disk that continues to acknowledge is not stalled, however long its
 * queue is.
 */

/** Returns when the disk counts as stalled unless a save completes; infinity if it is idle. */
export function diskStalledAt(raft: RaftState): Milliseconds {
  return diskBusySince(raft) + stallTimeoutMs(raft)
}

/** Returns when the current wait for the disk began; infinity if the disk is idle. */
export function diskBusySince({ outbox }: RaftState): Milliseconds {
  const { lastSavedId, lastSaveId, diskHeardAt } = outbox
  return lastSavedId === lastSaveId ? Number.POSITIVE_INFINITY : diskHeardAt
}

function stallTimeoutMs({ options }: RaftState): Milliseconds {
  return options.diskStallTimeoutMs ?? options.electionTimeoutMaxMs
}

/** Whether the disk is stalled. The server then cannot save its own vote, and does not campaign. */
export function diskIsStalled(raft: RaftState): boolean {
  return raft.now >= diskStalledAt(raft)
}

/*
 * Slow disks, with `tolerateSlowDisks`. An election needs two saves, and makes no disk faster. To
 * stay in contact, the leader adds pings to its heartbeats (replication.ts), and a follower
 * acknowledges at once what its disk already holds. A leader whose disk is stalled hands over to a
 * server whose disk is faster, if there is one (leadership.ts).
 */

/**
 * A disk that is stalled for this many maximum election timeouts counts as broken. Without a limit,
 * followers with broken disks could keep a leader in place that can never commit.
 */
const brokenDiskTimeouts = 40

/** A disk counts as faster if it takes less than this fraction of the other disk's time. */
const fasterDiskRatio = 1 / 2

/** Returns how long the disk may be stalled before it counts as broken. */
export function brokenDiskTimeoutMs(raft: RaftState): Milliseconds {
  const { tolerateSlowDisks, electionTimeoutMaxMs } = raft.configured
  const slowMs = tolerateSlowDisks ? brokenDiskTimeouts * electionTimeoutMaxMs : 0
  return Math.max(stallTimeoutMs(raft), slowMs)
}

/** Whether the entries through `index` may be acknowledged without waiting for pending saves. */
export function mayAcknowledgeNow(raft: RaftState, index: LogIndex): boolean {
  if (!raft.options.tolerateSlowDisks || isSavingTerm(raft)) return false
  return index <= raft.durableIndex && raft.now < diskBusySince(raft) + brokenDiskTimeoutMs(raft)
}

/** Whether the current term is not durable yet, so that its election still waits for the disk. */
export function isSavingTerm({ durableTerm, currentTerm }: RaftState): boolean {
  return durableTerm < currentTerm
}

/**
 * Restarts the election timer once a vote is durable, since only then is the vote or RequestVote
 * sent. The timeout is extended by two saves, because the other disks may be equally slow.
 */
function restartTimerAfterVoteSaved(raft: RaftState, saveMs: Milliseconds): void {
  if (!raft.options.tolerateSlowDisks || raft.votedFor === null || leaderIdOf(raft) !== null) return
  resetElectionTimer(raft)
  extendElectionTimer(raft, Math.min(2 * saveMs, brokenDiskTimeoutMs(raft)))
}

/** Whether the peer's disk is ahead of the leader's disk, and saves much faster. */
export function hasFasterDisk(raft: RaftState, peer: Peer): boolean {
  if (peer.heldIndex <= raft.durableIndex) return false
  const unsavedSince = peer.inflight.sentAtOf(peer.matchIndex + 1) ?? raft.now
  const peerMs = Math.max(peer.health.saveMs, raft.now - unsavedSince)
  return peerMs < fasterDiskRatio * (raft.now - diskBusySince(raft))
}

/*
 * A full disk. The driver reports it while the log still has some reserved room on the disk. That
 * room is for terms, votes and the few entries that complete work in progress. No new work begins:
 * the leader refuses proposals and transfers its leadership to a server with room, and a follower
 * stores no more than fits.
 */

/** The maximum disk overhead of one save, which is padded to whole sectors. */
const saveOverheadBytes = 1024

/** Records that the disk is full, with the remaining room, or that it has space again. */
export function handleDiskSpace(raft: RaftState, { isFull, roomBytes }: DiskSpace): void {
  raft.diskRoomBytes = isFull ? roomBytes : Number.POSITIVE_INFINITY
  if (raft.diskIsFull === isFull) return
  raft.diskIsFull = isFull
  if (isFull) extendElectionTimer(raft)
  notice(raft, { kind: 'diskSpace', isFull })
}

/** Whether the leader and a majority have room for a proposal, so that it can be committed. */
export function hasRoomToPropose(raft: RaftState, { peers }: Leader): boolean {
  if (raft.diskIsFull) return false
  let isAnyFull = false
  for (const peer of peers.values()) if (peer.health.diskIsFull) isAnyFull = true
  if (!isAnyFull) return true
  const withRoom = new Set<ServerId>([raft.id])
  for (const peer of peers.values()) if (!peer.health.diskIsFull) withRoom.add(peer.id)
  return hasQuorum(raft.configuration, withRoom)
}

/** Reserves room for these entries on a full disk. Returns false if there is too little. */
export function reserveDiskRoom(raft: RaftState, entries: readonly Entry[]): boolean {
  if (!raft.diskIsFull) return true
  let bytes = saveOverheadBytes
  for (const entry of entries) bytes += raft.options.sizeOfEntry(entry)
  if (bytes > raft.diskRoomBytes) return false
  raft.diskRoomBytes -= bytes
  return true
}

/** Whether the peer answers, and has reported in this term that its disk has room. */
export function isKnownToHaveRoom(raft: RaftState, peer: Peer): boolean {
  if (peer.health.diskIsFull || peer.echoes !== true) return false
  return raft.now < peer.contact.provenAt + raft.options.electionTimeoutMaxMs
}
