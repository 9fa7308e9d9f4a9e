/**
 * Leadership transfer (§3.10). The leader stops accepting proposals, completes the successor's log,
 * and sends it a TimeoutNow, so that it starts an election at once. After an election timeout the
 * leader gives up and continues, though the successor may still take over.
 *
 * A requested transfer stops proposals only once its successor answers and holds the committed
 * entries. After a failure, the same successor has to wait. So no request can starve the clients.
 */

import { assert } from '../../base/assert.ts'
import { isVoter, votersOf } from './configuration.ts'
import { diskIsStalled } from './disk.ts'
import type { TransferObstacle, TransferRefusal } from './effects.ts'
import { campaign, isRebuilding } from './election.ts'
import type { Transfer, TransferId } from './input.ts'
import { isInContact, renounceLeases } from './leadership.ts'
import { type TimeoutNowRequest, timeoutNowRequest } from './message.ts'
import { sendNow } from './outbox.ts'
import type { Peer } from './peer.ts'
import { hasQuorum } from './quorum.ts'
import { type Leader, leaderIdOf } from './role.ts'
import type { RaftState } from './state.ts'
import type { LogIndex, Milliseconds, ServerId, Term } from './types.ts'

/** A request for a transfer whose successor is not ready yet. */
export interface WaitingTransfer extends Pick<Transfer, 'transferId' | 'to'> {
  /** The commitIndex at the time of the request, which the successor must reach first. */
  readonly goalIndex: LogIndex
  readonly deadline: Milliseconds
}

/** The most transfer requests that may wait. Further ones are refused as `transferring`. */
const waitingTransfersMax = 64

/** Failed transfers to one server block proposals for at most this share of the time. */
const blockedTimeShareMax = 1 / 5

/** Takes a request for a transfer, from an operator or from a leader that is about to stop. */
export function handleTransfer(raft: RaftState, { transferId, to }: Transfer): void {
  const { role, outbox, now, currentTerm, options } = raft
  if (role.kind !== 'leader') {
    refuse(raft, transferId, 'notLeader')
  } else if (to === raft.id && raft.transfer === null) {
    outbox.answers.push({ kind: 'transferred', transferId, leaderId: raft.id, term: currentTerm })
  } else {
    const deadline = now + options.electionTimeoutMaxMs
    beginOrQueueTransfer(raft, role, { transferId, to, goalIndex: raft.commitIndex, deadline })
  }
}

/** Begins the transfer if its successor is ready. Otherwise the request waits, or is refused. */
function beginOrQueueTransfer(raft: RaftState, leader: Leader, request: WaitingTransfer): void {
  const { now, currentTerm } = raft
  const { transferId, goalIndex, deadline } = request
  const { waitingTransfers } = leader
  const successor = successorFor(raft, leader, request.to)
  if (typeof successor === 'string') {
    refuse(raft, transferId, successor)
    return
  }
  const obstacle = obstacleOf(raft, successor, goalIndex)
  if (now >= deadline) {
    refuse(raft, transferId, 'timedOut', obstacle ?? 'behind')
  } else if (obstacle === null) {
    // A named successor gets a full timeout. A leader that shuts down (no `to`) cannot wait.
    const endsAt = request.to === null ? deadline : now + raft.options.electionTimeoutMaxMs
    const { id: to } = successor
    successor.health.nextTransferAt = now + (endsAt - now) / blockedTimeShareMax
    raft.transfer = { transferId, to, term: currentTerm, deadline: endsAt, askedAt: null }
  } else if (waitingTransfers.length < waitingTransfersMax) {
    waitingTransfers.push(request)
  } else {
    refuse(raft, transferId, 'transferring')
  }
}

function obstacleOf(raft: RaftState, peer: Peer, goalIndex: LogIndex): TransferObstacle | null {
  if (!isInContact(raft, peer)) return 'unreachable'
  if (peer.heldIndex < goalIndex) return 'behind'
  return raft.now < peer.health.nextTransferAt ? 'failedRecently' : null
}

/** Checks the waiting requests again. Called once per batch. */
export function retryWaitingTransfers(raft: RaftState, leader: Leader): void {
  const { waitingTransfers } = leader
  if (waitingTransfers.length === 0) return
  for (const request of waitingTransfers.splice(0)) beginOrQueueTransfer(raft, leader, request)
}

/** Refuses the waiting requests, because this server no longer leads. */
export function abandonWaitingTransfers(
  { outbox }: RaftState,
  leader: Leader,
  leaderId: ServerId | null,
): void {
  for (const { transferId } of leader.waitingTransfers.splice(0)) {
    outbox.answers.push({ kind: 'transferRefused', transferId, refusal: 'notLeader', leaderId })
  }
}

function refuse(
  raft: RaftState,
  transferId: TransferId,
  refusal: TransferRefusal,
  obstacle?: TransferObstacle,
): void {
  const details = { leaderId: leaderIdOf(raft), ...(obstacle && { obstacle }) }
  raft.outbox.answers.push({ kind: 'transferRefused', transferId, refusal, ...details })
}

/**
 * Begins a transfer to the most up-to-date voter that is fit, if there is one. If the transfer
 * fails, the leader keeps serving for an election timeout before it tries again.
 */
export function handOver(raft: RaftState, leader: Leader, isFit: (peer: Peer) => boolean): void {
  const { now, currentTerm, options } = raft
  if (raft.transfer !== null || now < leader.handOverFrom) return
  const to = mostUpToDate(raft, leader, isFit)
  if (to === null) return
  const deadline = now + options.electionTimeoutMaxMs
  leader.handOverFrom = deadline + options.electionTimeoutMaxMs
  raft.transfer = { transferId: null, to, term: currentTerm, deadline, askedAt: null }
}

function successorFor(
  raft: RaftState,
  leader: Leader,
  to: ServerId | null,
): Peer | TransferRefusal {
  if (raft.transfer !== null) return 'transferring'
  const id = to ?? bestSuccessor(raft, leader)
  if (id === null || id === raft.id) return 'notVoter'
  const peer = leader.peers.get(id)
  if (!isVoter(raft.configuration, id) || peer === undefined) return 'notVoter'
  // A successor with a full disk would hand over again at once. So a requested one is refused. One
  // that the leader has chosen itself is accepted, since then no voter has room.
  return to !== null && peer.health.diskIsFull ? 'diskFull' : peer
}

/** Chooses a successor among the connected voters; null if they are too few for an election. */
function bestSuccessor(raft: RaftState, leader: Leader): ServerId | null {
  const isConnected = (peer: Peer): boolean => isInContact(raft, peer)
  const connected = [...leader.peers.values()].filter(isConnected).map(({ id }) => id)
  if (!hasQuorum(raft.configuration, new Set([raft.id, ...connected]))) return null
  const isAllowed = (peer: Peer): boolean => raft.now >= peer.health.nextTransferAt
  const hasRoom = (peer: Peer): boolean =>
    isConnected(peer) && isAllowed(peer) && !peer.health.diskIsFull
  return (
    mostUpToDate(
      raft,
      leader,
      (peer) => hasRoom(peer) && peer.health.condition?.isImpaired !== true,
    ) ??
    mostUpToDate(raft, leader, hasRoom) ??
    mostUpToDate(raft, leader, isConnected)
  )
}

/** Records that a peer has closed its connection. A transfer to that peer is given up at once. */
export function handlePeerDisconnected(raft: RaftState, id: ServerId): void {
  const { role, transfer } = raft
  const peer = role.kind === 'leader' ? role.peers.get(id) : undefined
  if (peer !== undefined) peer.contact.disconnectedAt = raft.now
  if (transfer?.to === id) giveUpTransfer(raft, 'timedOut', leaderIdOf(raft))
}

/** Returns the suitable voter with the most complete log; among equals, the one heard last. */
function mostUpToDate(
  raft: RaftState,
  leader: Leader,
  isFit: (peer: Peer) => boolean,
): ServerId | null {
  let best: ServerId | null = null
  let bestIndex = -1
  let bestContactAt = Number.NEGATIVE_INFINITY
  for (const id of votersOf(raft.configuration)) {
    const peer = leader.peers.get(id)
    if (peer === undefined || !isFit(peer)) continue
    const { matchIndex } = peer
    const contactAt = peer.contact.at
    if (matchIndex < bestIndex || (matchIndex === bestIndex && contactAt <= bestContactAt)) continue
    best = id
    bestIndex = matchIndex
    bestContactAt = contactAt
  }
  return best
}

/**
 * Sends TimeoutNow once the successor holds the leader's whole log, and all of it is committed.
 * Repeats it at every heartbeat interval, since messages may be lost. Called once per batch.
 */
export function advanceTransfer(raft: RaftState): void {
  const { role, transfer, now } = raft
  if (transfer === null || role.kind !== 'leader' || transfer.term !== raft.currentTerm) return
  const { askedAt } = transfer
  if (askedAt !== null && now < askedAt + raft.options.heartbeatIntervalMs) return
  const peer = role.peers.get(transfer.to)
  if (peer === undefined || peer.matchIndex < raft.log.lastIndex) return
  // A leader that steps down cannot answer the proposals that it has not committed. So it waits for
  // their commit, unless its own disk is full or stalled, which may block the commit.
  const diskWorks = !raft.diskIsFull && !diskIsStalled(raft)
  if (diskWorks && raft.commitIndex < raft.log.lastIndex) return
  renounceLeases(role)
  transfer.askedAt = now
  sendNow(raft, timeoutNowRequest(raft.id, transfer.to, raft.currentTerm))
}

/** Gives up the transfer after an election timeout without a new leader. */
export function expireTransfer(raft: RaftState): void {
  const { transfer } = raft
  if (transfer === null || raft.now < transfer.deadline) return
  giveUpTransfer(raft, 'timedOut', leaderIdOf(raft))
}

/**
 * Starts an election, because the leader transfers its leadership to this server. No pre-votes are
 * needed: the vote requests show that the leader itself wants this election.
 */
export function handleTimeoutNowRequest(raft: RaftState, request: TimeoutNowRequest): void {
  assert(request.term <= raft.currentTerm, 'a later term is adopted first')
  const { role, configuration } = raft
  if (request.term < raft.currentTerm || role.kind !== 'follower') return
  if (role.leaderId !== null && role.leaderId !== request.from) return
  if (isRebuilding(raft) || !isVoter(configuration, raft.id) || diskIsStalled(raft)) return
  raft.tookOverAt = raft.now
  campaign(raft, ['transferred', `${request.from} hands over`], true)
}

/**
 * A leadership transfer under way (§3.10). It survives the change of role: the old leader is
 * already a follower when it learns who leads.
 */
export interface PendingTransfer {
  /** The id of the request; null if an unhealthy leader began the transfer by itself. */
  readonly transferId: TransferId | null
  readonly to: ServerId
  /** The old leader's term. */
  readonly term: Term
  /** When the transfer is given up. */
  readonly deadline: Milliseconds
  /** When TimeoutNow was last sent; null until the successor's log is complete. */
  askedAt: Milliseconds | null
}

/** Whether this leader is transferring its leadership. Meanwhile it refuses proposals. */
export function isTransferring(raft: RaftState): boolean {
  const { transfer, role, currentTerm } = raft
  return transfer !== null && role.kind === 'leader' && transfer.term === currentTerm
}

/** Ends the transfer once the leader of a later term is known. */
export function finishTransfer(raft: RaftState, leaderId: ServerId): void {
  const { transfer, outbox, currentTerm } = raft
  if (transfer === null || currentTerm === transfer.term) return
  if (transfer.to !== leaderId) {
    giveUpTransfer(raft, 'otherLeader', leaderId)
    return
  }
  raft.transfer = null
  const { transferId } = transfer
  if (transferId === null) return
  outbox.answers.push({ kind: 'transferred', transferId, leaderId, term: currentTerm })
}

function giveUpTransfer(
  raft: RaftState,
  refusal: TransferRefusal,
  leaderId: ServerId | null,
): void {
  const { transfer, outbox } = raft
  if (transfer === null) return
  raft.transfer = null
  const { transferId } = transfer
  if (transferId === null) return
  outbox.answers.push({ kind: 'transferRefused', transferId, refusal, leaderId })
}
