/**
 * Links with little bandwidth, with `tolerateSlowDisks`. A large entry or a chunk of a snapshot can
 * need many election timeouts to reach a follower, and the heartbeats behind it need as long. An
 * election would not make the link faster. So data that is arriving counts as contact, on the
 * follower and on the leader. Leases do not rely on this contact: they use `provenAt`.
 *
 * Sending all entries over the bulk connection would not help: heartbeats would overtake them, and
 * the follower would refuse those. The leadership does not move to the fastest link, because a
 * leader cannot measure the links between its followers.
 */

import { brokenDiskTimeoutMs } from './disk.ts'
import { resetElectionTimer } from './election-timer.ts'
import type { Arriving } from './input.ts'
import type { AppendEntriesResponse, Message } from './message.ts'
import type { Peer } from './peer.ts'
import { hasQuorum } from './quorum.ts'
import type { Leader } from './role.ts'
import type { RaftState } from './state.ts'

/** The slowest link that is supported: 1 Mbit/s, shared by five connections. */
export const slowestBytesPerMs = 25

/** This much data can delay a heartbeat noticeably on the slowest link. */
const backlogBytesMin = 2048

/** Whether enough bytes of entries are in flight to the peer to delay a heartbeat. */
export function hasBacklog({ options }: RaftState, peer: Peer): boolean {
  return peer.inflight.bytes >= backlogBytesMin && options.tolerateSlowDisks
}

/**
 * Whether the message is a ping (see replication.ts) that must not wait behind the entries for its
 * receiver. A ping says nothing about the log, so it may overtake them.
 */
export function mayOvertakeEntries(raft: RaftState, message: Message): boolean {
  if (message.kind !== 'appendEntriesRequest' || raft.role.kind !== 'leader') return false
  if (message.prevLogIndex > 0 || message.entries.length > 0) return false
  const peer = raft.role.peers.get(message.to)
  return peer !== undefined && peer.install === null && hasBacklog(raft, peer)
}

/** Counts data that is arriving as contact between a leader and its follower. */
export function handleArriving(raft: RaftState, { peer: id }: Arriving): void {
  const { role, now } = raft
  if (!raft.options.tolerateSlowDisks) return
  if (role.kind === 'leader') {
    const peer = role.peers.get(id)
    if (peer === undefined || !isReceivingData(raft, peer)) return
    peer.contact.at = now
    // A chunk that is still arriving is not sent again.
    if (peer.install !== null) peer.install.heardAt = now
  } else if (role.kind === 'follower' && role.leaderId === id) {
    // Data still arriving after the leader's connection closed must not delay the election.
    if (Number.isFinite(raft.leaderLostAt)) return
    resetElectionTimer(raft)
    raft.leaderContactAt = now
  }
}

/**
 * Sets the contact time to now, if the answered request may have been queued behind large data. For
 * other answers, the contact time is the send time of the request (§6.2).
 */
export function recordDelayedAnswer(
  raft: RaftState,
  { from, requestId }: AppendEntriesResponse,
): void {
  const peer = raft.role.kind === 'leader' ? raft.role.peers.get(from) : undefined
  if (peer === undefined) return
  if (isReceivingData(raft, peer)) peer.contact.delayedBefore = peer.requests.nextId
  if (requestId < peer.contact.delayedBefore) peer.contact.at = raft.now
}

function isReceivingData(raft: RaftState, peer: Peer): boolean {
  return hasBacklog(raft, peer) || (peer.install !== null && raft.options.tolerateSlowDisks)
}

/**
 * Whether the leader's links carry pings, but deliver no entries to a quorum, even at the lowest
 * supported speed. The followers hear this leader, and would never elect one with a working link.
 * Returns false if the followers are too few to elect a successor.
 */
export function hasBlockedLinks(raft: RaftState, leader: Leader): boolean {
  const { id, now, configuration, options } = raft
  if (!options.tolerateSlowDisks) return false
  const peers = [...leader.peers.values()]
  const blocked = peers.filter((peer) => isLinkBlocked(raft, peer))
  if (blocked.length === 0) return false
  const present = peers.filter(({ contact }) => now < contact.at + options.electionTimeoutMaxMs)
  const reached = present.filter((peer) => !blocked.includes(peer)).map((peer) => peer.id)
  if (hasQuorum(configuration, new Set([id, ...reached]))) return false
  return hasQuorum(configuration, new Set(present.map((peer) => peer.id)))
}

function isLinkBlocked(raft: RaftState, peer: Peer): boolean {
  const { now, log, options } = raft
  const isAway = now >= peer.contact.at + options.electionTimeoutMaxMs
  const needsNoEntries = peer.matchIndex === log.lastIndex || peer.install !== null
  if (
    isAway ||
    needsNoEntries ||
    peer.health.diskIsFull ||
    peer.matchIndex !== peer.contact.progress.index
  ) {
    peer.contact.progress = { index: peer.matchIndex, at: now }
  }
  const next = peer.inflight.requests.find(({ bytes }) => bytes > 0)
  if (next === undefined) return false
  return (
    now >= peer.contact.progress.at + brokenDiskTimeoutMs(raft) + next.bytes / slowestBytesPerMs
  )
}
