/**
 * Log replication on the leader (§3.5, §10.2.2): appending proposals, sending entries to the
 * followers, and committing what a quorum holds. Entries are sent once per batch of inputs, in
 * `replicate`. Followers that do not echo request ids are handled in course-peer.ts.
 */

import { assert } from '../../base/assert.ts'
import {
  courseHeartbeat,
  handleCourseResponse,
  wantsCourseRequest,
  wasSentRecently,
} from './course-peer.ts'
import { hasRoomToPropose } from './disk.ts'
import type { Refusal } from './effects.ts'
import type { Inflight } from './inflight.ts'
import type { Propose } from './input.ts'
import { endInstall, install, needsSnapshot, retryInstall } from './install-snapshot.ts'
import { recordRoundTrip } from './leadership.ts'
import { type AppendEntriesResponse, appendEntriesRequest } from './message.ts'
import { recordForwardedProposal } from './offers.ts'
import { notice, sendNow } from './outbox.ts'
import type { Peer } from './peer.ts'
import { reachedByQuorum } from './quorum.ts'
import { type Leader, leaderIdOf } from './role.ts'
import { hasBacklog } from './slow-link.ts'
import type { RaftState } from './state.ts'
import { isTransferring } from './transfer.ts'
import { type Entry, entry, type LogIndex } from './types.ts'

/** Sends each peer the entries or snapshot chunks that it can take now. Called once per batch. */
export function replicate(raft: RaftState): void {
  const { role } = raft
  if (role.kind !== 'leader') return
  for (const peer of role.peers.values()) {
    if (needsSnapshot(raft, peer)) {
      install(raft, peer)
    } else if (!raft.log.isLoaded(peer.nextIndex)) {
      // Wait until the driver has read the entries from disk: see tail.ts.
    } else if (peer.health.diskIsFull) {
      // A peer with a full disk gets a few entries with each heartbeat only, to test for room.
    } else if (peer.echoes === false) {
      if (wantsCourseRequest(raft, peer)) appendEntries(raft, peer)
    } else if (!peer.streaming) {
      if (!peer.probing && peer.nextIndex <= raft.log.lastIndex) appendEntries(raft, peer)
    } else {
      while (hasNextEntry(raft, peer) && hasInflightRoom(raft, peer)) appendEntries(raft, peer)
    }
  }
}

function hasNextEntry({ log }: RaftState, { nextIndex }: Peer): boolean {
  return nextIndex <= log.lastIndex && log.isLoaded(nextIndex)
}

function hasInflightRoom(raft: RaftState, peer: Peer): boolean {
  const { inflightMessagesMax, inflightBytesMax } = raft.options
  return peer.inflight.withEntries < inflightMessagesMax && peer.inflight.bytes < inflightBytesMax
}

/**
 * Sends an AppendEntries to every peer, even with requests in flight (but see `wasSentRecently`).
 * Heartbeats also repair lost messages: the follower refuses the first heartbeat after the gap, and
 * the leader resends the entries. The leader retries without limit.
 */
export function heartbeat(raft: RaftState): void {
  const { role } = raft
  assert(role.kind === 'leader', 'only a leader sends heartbeats')
  role.heartbeatDeadline = raft.now + raft.options.heartbeatIntervalMs
  for (const peer of role.peers.values()) {
    if (wasSentRecently(raft, peer)) continue
    peer.probing = false
    retryInstall(raft, peer)
    if (peer.echoes === true || !courseHeartbeat(raft, peer)) appendEntries(raft, peer)
    if (raft.options.tolerateSlowDisks && peer.heldIndex < raft.log.lastIndex) ping(raft, peer)
  }
}

/**
 * Sends an AppendEntries about index 0, where all logs agree. A follower answers it at once, even
 * during a save, because the answer acknowledges no entry.
 */
function ping(raft: RaftState, peer: Peer): void {
  if (peer.echoes !== false) sendAppendEntries(raft, peer, 0, noEntries)
}

/**
 * Sends the entries from nextIndex on, as many as fit into one message (raft.tla's AppendEntries).
 * The message is empty if there are no more entries or the window is full. It may be sent before
 * the leader's own disk has saved the entries (§10.2.1).
 */
function appendEntries(raft: RaftState, peer: Peer): void {
  const { appendEntriesBytesMax, sizeOfEntry } = raft.options
  if (needsSnapshot(raft, peer)) {
    // Probe at the log's base: a follower whose log matches there needs no snapshot.
    sendAppendEntries(raft, peer, raft.log.baseIndex, noEntries)
    return
  }
  // While a large probe is in flight, send an empty request. Its answer reveals a lost probe.
  const mayCarry = peer.streaming ? hasInflightRoom(raft, peer) : !hasBacklog(raft, peer)
  const bytesMax = peer.health.diskIsFull
    ? Math.min(appendEntriesBytesMax, fullDiskAppendBytesMax)
    : appendEntriesBytesMax
  // A probe at index 0 always carries an entry. An empty one would be mistaken for a ping.
  const hasEntries = mayCarry || (!peer.streaming && peer.nextIndex === 1)
  const entries = hasEntries
    ? raft.log.batch(peer.nextIndex, mayCarry ? bytesMax : 1, sizeOfEntry)
    : noEntries
  sendAppendEntries(raft, peer, peer.nextIndex - 1, entries)
  if (peer.streaming) peer.nextIndex += entries.length
  else peer.probing = raft.log.isLoaded(peer.nextIndex)
}

/** Sends an empty AppendEntries. Its answer proves that this server still leads (§6.4). */
export function sendEmptyAppendEntries(raft: RaftState, peer: Peer): void {
  sendAppendEntries(raft, peer, Math.max(raft.log.baseIndex, peer.nextIndex - 1), noEntries)
}

/** Handles the answer to an AppendEntries. `receive` has dropped answers from earlier terms. */
export function handleAppendEntriesResponse(
  raft: RaftState,
  response: AppendEntriesResponse,
): void {
  assert(response.term === raft.currentTerm, 'answers of earlier terms were dropped')
  const { role } = raft
  if (role.kind !== 'leader') return
  const peer = role.peers.get(response.from)
  assert(peer !== undefined, 'only answers of peers are handled')
  if (response.requestId !== 0 && response.requestId < peer.requests.firstId) return
  peer.course.unanswered = 0
  if (response.requestId === 0) {
    handleCourseResponse(raft, peer, response.success)
  } else {
    handleEchoedResponse(raft, peer, response)
  }
  advanceCommitIndex(raft)
}

function handleEchoedResponse(raft: RaftState, peer: Peer, response: AppendEntriesResponse): void {
  // The request was sent in an earlier term of ours, so its id means nothing in this one.
  if (!response.success && response.hintIndex === 0 && response.hintTerm > 0) return
  const unsavedSince = peer.inflight.sentAtOf(peer.matchIndex + 1)
  const request = peer.inflight.remove(response.requestId)
  const what = responseProblem(raft, peer, request, response)
  if (what !== null) {
    notice(raft, { kind: 'contradiction', from: peer.id, what })
    return
  }
  peer.echoes = true
  // Answers may arrive out of order. Only the answer to the latest request counts.
  if (response.requestId >= peer.requests.answeredThrough)
    peer.health.diskIsFull = response.diskIsFull
  peer.requests.answeredThrough = Math.max(peer.requests.answeredThrough, response.requestId)
  if (request !== null) recordRoundTrip(raft, peer.id, request.sentAt)
  if (request !== null) peer.heardSince(request.sentAt)
  // The answer to a request from before the current probe can still prove a match. But it must not
  // start streaming or move nextIndex back.
  const isFresh = response.requestId >= peer.requests.refusalsFrom
  if (response.success) {
    // Take matchIndex from the recorded request. Use the answer's value only if that record is
    // gone.
    const matchIndex = request?.cover ?? response.matchIndex
    // The answer to a ping says nothing about the log.
    if (matchIndex === 0 && raft.options.tolerateSlowDisks) return
    if (matchIndex > peer.matchIndex && unsavedSince !== null)
      peer.health.saveMs = raft.now - unsavedSince
    peer.matched(matchIndex, response.requestId)
    if (request !== null) {
      peer.commit.known = Math.max(peer.commit.known, Math.min(request.leaderCommit, request.cover))
    }
    advanceCatchUp(raft, peer)
    peer.skipTo(matchIndex + 1)
    if (!needsSnapshot(raft, peer)) endInstall(raft, peer)
    if (isFresh && !peer.streaming) peer.stream()
    if (isFresh) peer.probing = false
  } else if (isFresh) {
    backUp(raft, peer, response)
  }
}

/** Updates a learner's catch-up round (§4.2.1), and reports when the learner has caught up. */
function advanceCatchUp(
  { log, now, options, outbox }: RaftState,
  { id, matchIndex, catchUp }: Peer,
): void {
  if (catchUp === null) return
  const before = catchUp.isCaughtUp(now, options.electionTimeoutMaxMs)
  catchUp.heard(matchIndex, log.lastIndex, now)
  if (before || !catchUp.isCaughtUp(now, options.electionTimeoutMaxMs)) return
  outbox.notices.push({ kind: 'learnerCaughtUp', learner: id, rounds: catchUp.round - 1 })
}

/** Returns why the answer is invalid, as no correct server sends it; null if it is valid. */
function responseProblem(
  raft: RaftState,
  peer: Peer,
  request: Inflight | null,
  { requestId, matchIndex }: AppendEntriesResponse,
): string | null {
  if (requestId >= peer.requests.nextId) return 'answers a request that was never made'
  if (matchIndex > raft.log.lastIndex) return 'acknowledges entries that do not exist'
  // A peer that echoes only the request id sends a matchIndex of 0.
  const isOther = request !== null && matchIndex !== 0 && matchIndex !== request.cover
  return isOther ? 'acknowledges other entries than it was sent' : null
}

/**
 * Moves nextIndex back after a refusal (§3.5). The follower has returned its last entry whose term
 * is not later than prevLogTerm. The leader continues after its own last entry whose term is not
 * later than that. So each round trip skips at least one term in one of the two logs.
 */
function backUp(raft: RaftState, peer: Peer, response: AppendEntriesResponse): void {
  const index = raft.log.lastIndexNotAbove(response.hintTerm, response.hintIndex)
  if (index < peer.matchIndex && response.requestId < peer.requests.matchKnownFrom) {
    // The answers arrived out of order: the peer has acknowledged these entries since.
    peer.probeFrom(peer.matchIndex + 1)
    return
  }
  if (index < peer.matchIndex && peer.hasForgotten()) {
    notice(raft, { kind: 'forgetfulPeer', peer: peer.id, matchIndex: peer.matchIndex })
  }
  peer.probeFrom(index + 1)
}

const noEntries: readonly Entry[] = []

/**
 * The most bytes of entries in an AppendEntries to a peer with a full disk; one entry is always
 * sent. So a no-op, or the entry that completes a membership change, can still be committed while
 * the disks have a little room left.
 */
const fullDiskAppendBytesMax = 4096

/**
 * Sends one AppendEntries and records it until it is answered. All requests that need an answer are
 * sent here, so the record of in-flight requests is complete.
 */
export function sendAppendEntries(
  raft: RaftState,
  peer: Peer,
  prevLogIndex: LogIndex,
  entries: readonly Entry[],
): void {
  const { id, currentTerm, log, commitIndex, options } = raft
  const requestId = peer.requests.nextId++
  const prevLogTerm = prevLogIndex === 0 ? 0 : log.termAt(prevLogIndex)
  sendNow(
    raft,
    appendEntriesRequest(
      id,
      peer.id,
      currentTerm,
      prevLogIndex,
      prevLogTerm,
      entries,
      commitIndex,
      requestId,
    ),
  )
  const cover = prevLogIndex + entries.length
  let bytes = 0
  for (const entry of entries) bytes += options.sizeOfEntry(entry)
  peer.inflight.add(
    { requestId, cover, bytes, sentAt: raft.now, leaderCommit: commitIndex },
    options.inflightMessagesMax,
  )
  if (peer.echoes !== true) peer.course.credit.sent(cover)
  peer.commit.sent = Math.max(peer.commit.sent, Math.min(commitIndex, cover))
  peer.course.latestCover = cover
  peer.course.latestSentAt = raft.now
  peer.course.latestWasHeartbeat = false
  peer.course.unanswered += 1
}

/*
 * Commitment (§3.5, §3.6.2). The leader counts replicas; followers receive its commitIndex. Each
 * committed entry is returned for application once, in log order.
 */

/**
 * Commits the entries that a quorum holds (raft.tla's AdvanceCommitIndex). The leader counts itself
 * only for entries that its own disk has acknowledged (§10.2.1). Entries of earlier terms are never
 * committed by counting, since a later leader may replace them even if a majority holds them
 * (Figure 3.7). They are committed together with an entry of the current term.
 */
export function advanceCommitIndex(raft: RaftState): void {
  const { role } = raft
  assert(role.kind === 'leader', 'only a leader commits by counting')
  const { id: ownId, configuration, durableIndex } = raft
  const index = reachedByQuorum(configuration, (id) =>
    id === ownId ? durableIndex : (role.peers.get(id)?.heldIndex ?? 0),
  )
  if (index <= raft.commitIndex) return
  if (raft.log.termAt(index) !== raft.currentTerm) return
  commitThrough(raft, index)
}

/** Raises a leader's commitIndex to an entry that is known to be committed. */
export function commitThrough(raft: RaftState, index: LogIndex): void {
  const { role } = raft
  if (role.kind !== 'leader' || index <= raft.commitIndex || index > raft.log.lastIndex) return
  for (let i = Math.max(raft.commitIndex + 1, raft.log.tailIndex); i <= index; i++) {
    role.uncommittedBytes -= raft.log.entryAt(i).command.length
  }
  assert(role.uncommittedBytes >= 0, 'uncommittedBytes is not negative')
  raft.commitIndex = index
}

/**
 * Sends a new commitIndex to followers, with `announceCommits`. Called last in a batch. Under load
 * the next entries carry it, so it is sent only to a follower that has acknowledged all entries: at
 * once after a single commit, and with a delay after several.
 */
export function announceCommit(raft: RaftState, leader: Leader): void {
  if (!raft.options.announceCommits) return
  const dueAt = Math.min(leader.announceAt, raft.now + raft.options.announceDelayMs)
  leader.announceAt = Number.POSITIVE_INFINITY
  for (const peer of leader.peers.values()) {
    if (!peer.streaming || peer.inflight.withEntries > 0 || needsSnapshot(raft, peer)) continue
    const untold = Math.min(raft.commitIndex, peer.nextIndex - 1) - peer.toldCommit
    if (untold > 1 && raft.now < dueAt) leader.announceAt = dueAt
    else if (untold > 0) announce(raft, peer)
  }
}

/**
 * Sends the commitIndex without asking for an answer, which saves two of the ten messages of a
 * write. If it is lost, the next heartbeat repeats it. A removed server must still answer.
 */
export function announce(raft: RaftState, peer: Peer): void {
  if (peer.echoes !== true || peer.departsAt !== null) {
    sendEmptyAppendEntries(raft, peer)
    return
  }
  const { id, currentTerm: term, log, commitIndex } = raft
  const last = peer.nextIndex - 1
  const [to, lastTerm, number] = [peer.id, log.termAt(last), peer.requests.nextId++]
  sendNow(
    raft,
    appendEntriesRequest(id, to, term, last, lastTerm, noEntries, commitIndex, number, true),
  )
  peer.commit.sent = Math.min(commitIndex, last)
}

/** Returns the newly committed entries, up to the limit of a batch. raft.tla has no such action. */
export function takeCommitted(raft: RaftState): readonly Entry[] {
  if (raft.lastApplied === raft.commitIndex) return noCommittedEntries
  const last = Math.min(raft.commitIndex, raft.lastApplied + raft.options.applyEntriesMax)
  const entries = raft.log.loaded(raft.lastApplied + 1, last + 1)
  raft.lastApplied += entries.length
  return entries
}

const noCommittedEntries: readonly Entry[] = []

/**
 * Appends a client's proposal to the leader's log (§3.5; raft.tla's ClientRequest). Other servers
 * refuse it and return the leader's id (§6.2).
 */
export function clientRequest(raft: RaftState, proposal: Propose): void {
  const { role, currentTerm, log, outbox } = raft
  const { proposalId, entryKind, command } = proposal
  const refusal = proposalRefusalOf(raft, command)
  if (refusal !== null || role.kind !== 'leader') {
    const leaderId = leaderIdOf(raft)
    outbox.answers.push({ kind: 'refused', proposalId, refusal: refusal ?? 'notLeader', leaderId })
    return
  }
  const index = log.lastIndex + 1
  log.append(entry(index, currentTerm, entryKind, command))
  role.uncommittedBytes += command.length
  if (proposal.origin !== undefined) recordForwardedProposal(role, proposal.origin, index)
  outbox.answers.push({ kind: 'accepted', proposalId, index, term: currentTerm })
}

function proposalRefusalOf(raft: RaftState, command: Uint8Array): Refusal | null {
  const { role, options } = raft
  if (role.kind !== 'leader') return 'notLeader'
  if (isTransferring(raft)) return 'transferring'
  if (command.length > options.commandBytesMax) return 'tooLarge'
  if (!hasRoomToPropose(raft, role)) return 'diskFull'
  if (role.uncommittedBytes + command.length > options.uncommittedBytesMax) return 'overloaded'
  return null
}
