/**
 * InstallSnapshot (§5.1, Figure 5.3), first on the leader, then on the follower. A follower that
 * needs entries which the leader has dropped receives the snapshot instead, in chunks. The first
 * chunk is sent alone. Once the follower has answered, several are on their way at a time.
 * Heartbeats continue meanwhile.
 */
import { assert } from '../../base/assert.ts'
import { followLeader, learnCommitIndex } from './append-entries.ts'
import type { ChunkRead, ChunkStored } from './input.ts'
import { applyConfiguration } from './log-changes.ts'
import { reportLossBySnapshot } from './lost-entries.ts'
import {
  appendEntriesObsolete,
  type InstallSnapshotRequest,
  type InstallSnapshotResponse,
  installSnapshotRequest,
  installSnapshotResponse,
} from './message.ts'
import { notice, sendAfterSave, sendNow } from './outbox.ts'
import type { Peer } from './peer.ts'
import { configurationOf, isSameSnapshot, type Snapshot } from './snapshot.ts'
import type { RaftState } from './state.ts'
import type { Milliseconds, RequestId } from './types.ts'

/**
 * A snapshot on its way to one follower. The log after it is kept until the follower has caught up:
 * see trimming.ts.
 */
export interface Install {
  readonly snapshot: Snapshot
  /** The follower has stored the bytes before this offset, according to its answers. */
  offset: number
  /** The offset of the next chunk to read. */
  nextOffset: number
  /** Whether the driver is reading a chunk. `askedAt` is the time at which that read began. */
  isReading: boolean
  askedAt: Milliseconds
  /** Chunks without an answer, oldest first. */
  sent: SentChunk[]
  /** Whether chunks are pipelined. True once the follower has stored a chunk. */
  isStreaming: boolean
  /** Whether the follower was in contact when the transfer began, or has answered since. */
  hasAnswered: boolean
  /** When the wait for an answer began: at the last answer, or when sending resumed. */
  heardAt: Milliseconds
  /** How long to wait for an answer before sending again. Longer if the connection is slow. */
  retryMs: Milliseconds
  /** When the follower last stored a part of the snapshot. */
  progressAt: Milliseconds
}

interface SentChunk {
  readonly requestId: RequestId
  /** The offset in the snapshot at which this chunk ends. */
  readonly end: number
  readonly sentAt: Milliseconds
}

/** After this many maximum election timeouts without progress, a follower is considered down. */
export const followerDownTimeouts = 20

/** Unanswered chunks are sent again after at most this many minimum election timeouts. */
const retryTimeoutsMax = 16

/** Whether the next entry for the peer is no longer in the log. */
export function needsSnapshot(raft: RaftState, peer: Peer): boolean {
  return peer.nextIndex <= raft.log.baseIndex
}

/** Asks the driver for the next chunk, unless it is already reading one or the window is full. */
export function install(raft: RaftState, peer: Peer): void {
  // This peer only knows the messages of the course's protocol, which has no snapshots.
  if (peer.echoes === false) return
  peer.install ??= beginInstall(raft, peer)
  const { install } = peer
  if (install.isReading || !maySendChunk(raft, install)) return
  install.isReading = true
  install.askedAt = raft.now
  const { snapshot, nextOffset: offset } = install
  const bytesMax = raft.options.snapshotChunkBytesMax
  raft.outbox.chunks.push({ kind: 'readChunk', peer: peer.id, snapshot, offset, bytesMax })
}

function beginInstall({ snapshot, now, options }: RaftState, peer: Peer): Install {
  assert(snapshot !== null, 'a snapshot covers the entries that the log lacks')
  peer.installedAt = null
  peer.installBytes = snapshot.size
  return {
    snapshot,
    offset: 0,
    nextOffset: 0,
    isReading: false,
    askedAt: now,
    sent: [],
    isStreaming: false,
    hasAnswered: now < peer.contact.provenAt + options.electionTimeoutMaxMs,
    heardAt: now,
    retryMs: options.electionTimeoutMinMs,
    progressAt: now,
  }
}

/** Whether another chunk may be sent. The limits are the same as for entries. */
function maySendChunk({ options }: RaftState, install: Install): boolean {
  const { snapshot, offset, nextOffset, sent, isStreaming } = install
  if (sent.length === 0) return true
  if (!isStreaming || nextOffset === snapshot.size) return false
  const { inflightMessagesMax, inflightBytesMax } = options
  return sent.length < inflightMessagesMax && nextOffset - offset < inflightBytesMax
}

/** Sends unanswered chunks again, or gives up a follower that is down. Called at each heartbeat. */
export function retryInstall(raft: RaftState, peer: Peer): void {
  const { install } = peer
  if (install === null) return
  const patienceMs = followerDownTimeouts * raft.options.electionTimeoutMaxMs
  const isLate = raft.now >= install.progressAt + patienceMs
  if (isLate && !mayBeRestoring(raft, install)) {
    // The transfer restarts once the follower answers, perhaps with a later snapshot.
    peer.install = null
  } else if (raft.now >= install.heardAt + answerTimeoutMs(raft, peer, install)) {
    resendFrom(install, install.offset)
    setRetryInterval(raft, install, 2 * install.retryMs)
  }
}

/**
 * Returns how long to wait for the answer to a chunk. Under adapted timeouts, `retryMs` can exceed
 * a minute. That only suits a follower that has been silent since the chunk was sent.
 */
function answerTimeoutMs(raft: RaftState, peer: Peer, install: Install): Milliseconds {
  const [oldest] = install.sent
  if (oldest === undefined) return Number.POSITIVE_INFINITY
  if (peer.requests.answeredThrough <= oldest.requestId) return install.retryMs
  return Math.min(install.retryMs, retryTimeoutsMax * raft.configured.electionTimeoutMinMs)
}

function setRetryInterval({ options }: RaftState, install: Install, ms: Milliseconds): void {
  const { electionTimeoutMinMs: shortest } = options
  install.retryMs = Math.max(shortest, Math.min(ms, retryTimeoutsMax * shortest))
}

/**
 * Whether only the last chunk is unanswered. The follower answers that chunk only after its state
 * machine has restored the snapshot, which can take any length of time.
 */
function mayBeRestoring({ options }: RaftState, install: Install): boolean {
  const { hasAnswered, snapshot, offset } = install
  return hasAnswered && snapshot.size - offset <= options.snapshotChunkBytesMax
}

/** Resends the snapshot from `offset` on, one chunk at a time until the follower answers. */
function resendFrom(install: Install, offset: number): void {
  install.offset = offset
  install.nextOffset = offset
  install.sent = []
  install.isStreaming = false
}

/** Stops sending for one retry interval. */
function pauseInstall({ now }: RaftState, install: Install): void {
  install.sent = [{ requestId: 0, end: 0, sentAt: now }]
  install.heardAt = now
}

/** Sends the chunk that the driver has read. Ends the transfer if the snapshot was replaced. */
export function chunkRead(raft: RaftState, read: ChunkRead): void {
  const { role } = raft
  const peer = role.kind === 'leader' ? role.peers.get(read.peer) : undefined
  const install = peer?.install ?? null
  if (peer === undefined || install === null || !install.isReading) return
  if (!isSameSnapshot(install.snapshot, read.snapshot)) return
  install.isReading = false
  if (install.nextOffset !== read.offset) return
  if (read.data === null) {
    // The read failed. Retry later if this is still the latest snapshot; else end the transfer.
    if (raft.snapshot !== null && isSameSnapshot(raft.snapshot, read.snapshot))
      pauseInstall(raft, install)
    else peer.install = null
    return
  }
  const { snapshot, nextOffset: offset } = install
  const end = offset + read.data.length
  assert(end <= snapshot.size, 'a chunk ends inside its snapshot')
  const requestId = peer.requests.nextId++
  if (install.sent.length === 0) install.heardAt = raft.now
  install.sent.push({ requestId, end, sentAt: raft.now })
  install.nextOffset = end
  peer.course.unanswered += 1
  const { id, currentTerm } = raft
  const { data, checksum } = read
  sendNow(
    raft,
    installSnapshotRequest(id, peer.id, currentTerm, snapshot, offset, data, checksum, requestId),
  )
}

/** Handles the answer to a chunk. `receive` has dropped answers from earlier terms. */
export function handleInstallSnapshotResponse(
  raft: RaftState,
  response: InstallSnapshotResponse,
): void {
  assert(response.term === raft.currentTerm, 'answers of earlier terms were dropped')
  const { role } = raft
  if (role.kind !== 'leader') return
  const peer = role.peers.get(response.from)
  assert(peer !== undefined, 'only answers of peers are handled')
  const { requestId, matchIndex, bytesStored } = response
  if (requestId < peer.requests.firstId) return
  const { install } = peer
  const chunk = install?.sent.find((sent) => sent.requestId === requestId) ?? null
  const what = responseProblem(raft, peer, chunk, response)
  if (what !== null) {
    notice(raft, { kind: 'contradiction', from: peer.id, what })
    return
  }
  peer.course.unanswered = 0
  peer.echoes = true
  peer.requests.answeredThrough = Math.max(peer.requests.answeredThrough, requestId)
  if (chunk !== null) peer.contact.at = Math.max(peer.contact.at, chunk.sentAt)
  if (matchIndex > 0) {
    peer.matched(matchIndex, requestId)
    peer.skipTo(matchIndex + 1)
    if (install !== null && matchIndex >= install.snapshot.lastIndex) endInstall(raft, peer)
  } else if (install !== null && chunk !== null) {
    handleChunkResponse(raft, peer, install, chunk, bytesStored)
  }
}

function handleChunkResponse(
  raft: RaftState,
  peer: Peer,
  install: Install,
  chunk: SentChunk,
  bytesStored: number,
): void {
  install.hasAnswered = true
  install.heardAt = raft.now
  setRetryInterval(raft, install, 2 * (raft.now - chunk.sentAt))
  const isProgress = bytesStored > install.offset
  if (isProgress) install.progressAt = raft.now
  if (bytesStored > 0 && bytesStored >= chunk.end) {
    install.sent = install.sent.filter((sent) => sent !== chunk)
    install.offset = Math.max(install.offset, bytesStored)
    install.nextOffset = Math.max(install.nextOffset, install.offset)
    install.isStreaming = true
    return
  }
  // The chunk did not follow the bytes that the follower has stored, or could not be stored.
  resendFrom(install, bytesStored)
  if (!isProgress && peer.health.diskIsFull) pauseInstall(raft, install)
}

/** Ends the transfer: the follower has the snapshot, but still needs the entries after it. */
export function endInstall(raft: RaftState, peer: Peer): void {
  if (peer.install === null) return
  peer.install = null
  peer.installedAt = raft.now
}

/** Returns why the answer is invalid, as no correct server sends it; null if it is valid. */
function responseProblem(
  raft: RaftState,
  peer: Peer,
  chunk: SentChunk | null,
  { requestId, matchIndex, bytesStored }: InstallSnapshotResponse,
): string | null {
  if (requestId >= peer.requests.nextId) return 'answers a chunk that was never sent'
  if (matchIndex > raft.log.lastIndex) return 'acknowledges entries that do not exist'
  const size = peer.install?.snapshot.size ?? 0
  if (chunk === null || bytesStored < size || size === 0) return null
  if (bytesStored > size) return 'has stored more of a snapshot than there is'
  return matchIndex === 0 ? 'has stored all of a snapshot and not what it covers' : null
}

/*
 * The follower's side. The driver stores the chunks in order. After the last one, the snapshot
 * replaces the log: at once in memory, and on disk with the next save. The answer waits for that
 * save. Entries known to be committed are never replaced.
 */

/** A snapshot that this server is receiving. */
export interface Receiving {
  readonly snapshot: Snapshot
  /** The size of the part that is stored. */
  bytesStored: number
  /** The request whose chunk the driver is storing; null if there is none. */
  storing: InstallSnapshotRequest | null
  /** Chunks that have arrived meanwhile, oldest first. The in-flight limits apply. */
  readonly waiting: InstallSnapshotRequest[]
}

/** Handles a chunk. `receive` has already applied the term rule. */
export function handleInstallSnapshotRequest(
  raft: RaftState,
  request: InstallSnapshotRequest,
): void {
  assert(request.term <= raft.currentTerm, 'a later term is adopted first')
  if (request.term < raft.currentTerm) {
    // The answer's term makes the sender step down. The answer also has the request's term, so a
    // sender that is re-elected meanwhile does not mistake it for an answer in its new term.
    sendAfterSave(raft, appendEntriesObsolete(request, raft.currentTerm))
    return
  }
  if (!followLeader(raft, request.from)) return
  if (answerWithoutInstalling(raft, request)) return
  // Ignore the chunk while an earlier snapshot has not yet replaced the log on disk.
  if (raft.durableIndex < raft.log.baseIndex) return
  if (raft.receiving === null || raft.receiving.storing === null) storeChunk(raft, request)
  else if (canQueueChunk(raft, raft.receiving)) raft.receiving.waiting.push(request)
}

/** Whether the queue has room for a chunk. If not, the leader has to resend the chunk. */
function canQueueChunk({ options }: RaftState, { waiting }: Receiving): boolean {
  const bytes = waiting.reduce((sum, { data }) => sum + data.length, 0)
  return waiting.length < options.inflightMessagesMax && bytes < options.inflightBytesMax
}

/** Asks the driver to store the chunk, if it continues what is already stored. */
function storeChunk(raft: RaftState, request: InstallSnapshotRequest): void {
  const { snapshot, offset, data } = request
  if (raft.receiving === null || !isSameSnapshot(raft.receiving.snapshot, snapshot)) {
    const waiting = raft.receiving?.waiting ?? []
    raft.receiving = { snapshot, bytesStored: 0, storing: null, waiting }
  }
  const { receiving } = raft
  if (offset !== receiving.bytesStored) {
    const { bytesStored } = receiving
    sendAfterSave(raft, installSnapshotResponse(request, raft.currentTerm, bytesStored, 0))
    return
  }
  receiving.storing = request
  const { checksum } = request
  raft.outbox.chunks.push({ kind: 'storeChunk', snapshot, offset, data, checksum })
}

/**
 * Answers without installing the snapshot, if this server already has the entries that it covers:
 * committed, or with the same last entry. All later entries are kept (§5.1). A delayed
 * InstallSnapshot must not undo what was committed since. Returns false if the snapshot is needed.
 */
function answerWithoutInstalling(raft: RaftState, request: InstallSnapshotRequest): boolean {
  const { lastIndex, lastTerm } = request.snapshot
  if (!logCovers(raft, request.snapshot)) return false
  if (raft.log.knowsTerm(lastIndex) && !raft.log.matches(lastIndex, lastTerm)) {
    const what = `offers a snapshot with entry ${lastIndex} of term ${lastTerm}, not as committed`
    notice(raft, { kind: 'contradiction', from: request.from, what })
    return true
  }
  if (raft.receiving?.storing === null) stopReceiving(raft)
  learnCommitIndex(raft, lastIndex, lastIndex)
  const { size } = request.snapshot
  sendAfterSave(raft, installSnapshotResponse(request, raft.currentTerm, size, lastIndex))
  return true
}

/** Whether this server already has everything that the snapshot covers. */
function logCovers({ commitIndex, log }: RaftState, { lastIndex, lastTerm }: Snapshot): boolean {
  return lastIndex <= commitIndex || log.matches(lastIndex, lastTerm)
}

/** Continues after the driver has stored a chunk. If it could not, `bytesStored` is unchanged. */
export function chunkStored(raft: RaftState, stored: ChunkStored): void {
  respondToStoredChunk(raft, stored)
  while (raft.receiving !== null && raft.receiving.storing === null) {
    const next = raft.receiving.waiting.shift()
    if (next === undefined) break
    if (next.term === raft.currentTerm) storeChunk(raft, next)
  }
}

function respondToStoredChunk(raft: RaftState, stored: ChunkStored): void {
  const { receiving } = raft
  if (receiving === null || receiving.storing === null) return
  if (!isSameSnapshot(receiving.snapshot, stored.snapshot)) return
  const request = receiving.storing
  const { snapshot } = receiving
  receiving.storing = null
  receiving.bytesStored = stored.bytesStored
  if (logCovers(raft, snapshot) || raft.role.kind !== 'follower') {
    // The log now covers the snapshot, or this server is no longer a follower. The next leader will
    // send what is needed.
    stopReceiving(raft)
  } else if (stored.bytesStored === snapshot.size && stored.isWhole) {
    replaceLog(raft, snapshot)
  }
  // Answer only a sender that still leads. The last chunk of an empty snapshot is answered, too.
  if (raft.role.kind !== 'follower' || request.term !== raft.currentTerm) return
  const matchIndex = logCovers(raft, snapshot) ? snapshot.lastIndex : 0
  if (matchIndex > 0) learnCommitIndex(raft, matchIndex, matchIndex)
  const { bytesStored } = stored
  sendAfterSave(raft, installSnapshotResponse(request, raft.currentTerm, bytesStored, matchIndex))
}

/** Stops receiving the snapshot, and deletes the chunks stored so far. */
function stopReceiving(raft: RaftState): void {
  raft.receiving = null
  raft.outbox.chunks.push({ kind: 'discardChunks' })
}

/**
 * Replaces the whole log by the snapshot. The log lacks the snapshot's last entry, so all later
 * entries conflict too, and must go (see hashicorp/raft issue 697). The state machine is restored
 * before more entries are applied. The next save replaces the log on disk.
 */
function replaceLog(raft: RaftState, snapshot: Snapshot): void {
  assert(snapshot.lastIndex > raft.commitIndex, 'a snapshot does not replace committed entries')
  const { lastIndex, lastTerm } = snapshot
  raft.durableIndex = Math.min(raft.durableIndex, raft.commitIndex)
  reportLossBySnapshot(raft, snapshot)
  raft.log.replaceBy(lastIndex, lastTerm)
  raft.snapshot = snapshot
  raft.trimTo = 0
  raft.commitIndex = lastIndex
  raft.lastApplied = lastIndex
  raft.receiving = null
  const { newest } = raft.configurations
  raft.configurations.installed(lastIndex, configurationOf(snapshot, newest))
  applyConfiguration(raft)
  raft.outbox.replaced(snapshot)
}
