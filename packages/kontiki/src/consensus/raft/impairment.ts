/**
 * Servers that cannot serve although their log works, with `tolerateSlowDisks`. Either the state
 * machine does not apply committed entries, for example because its files have no space or a call
 * hangs. Or the process pauses most of the time, as it does when it lacks memory.
 *
 * An impaired leader transfers its leadership, but only to a voter that is not impaired. If a
 * command is slow on all servers, an election would only add to the delay. An impaired follower
 * leaves the next election to the others. Only liveness depends on these rules.
 */
import { brokenDiskTimeoutMs, isKnownToHaveRoom } from './disk.ts'
import type { AppendEntriesRequest, AppendEntriesResponse } from './message.ts'
import { notice } from './outbox.ts'
import type { Peer } from './peer.ts'
import type { Leader } from './role.ts'
import type { RaftState } from './state.ts'
import type { LogIndex, Milliseconds } from './types.ts'

/** Committed entries that the state machine did not apply at once. */
export interface ApplyBacklog {
  /** The commitIndex when the backlog began or was extended. Applying that entry ends it. */
  readonly goalIndex: LogIndex
  readonly since: Milliseconds
  /** On the leader: how long the fastest healthy peer took to apply the same entries. */
  successorMs: Milliseconds
}

/** The minimum time before a state machine counts as stalled. Clients wait 5 s by default. */
const stallMinMs: Milliseconds = 2000

/** The length of the recent period over which pauses are added up. */
const pausesPeriodMs: Milliseconds = 20_000

/** A server paused for this share of the time is impaired. At twice that, a leader hands over. */
const pausedShareMax = 1 / 4

/**
 * For this long after taking over by a transfer, a leader does not hand over because of its pauses
 * or file copies. Any leader may have such load, so leadership could be passed around for ever.
 */
const transferCooldownMs: Milliseconds = 600_000

/** Records that the driver could not read or apply a committed entry yet. */
export function recordApplyBacklog(raft: RaftState): void {
  const { applyBacklog, commitIndex, lastApplied, now } = raft
  if (!raft.options.tolerateSlowDisks || lastApplied < (applyBacklog?.goalIndex ?? 0)) return
  raft.applyBacklog = { goalIndex: commitIndex, since: now, successorMs: Number.POSITIVE_INFINITY }
}

/**
 * Adds the latest commits to a backlog that waits for a snapshot, until the search for a successor
 * begins. Servers take their snapshots at about the same time. So a peer may apply the first
 * entries of the backlog and then wait too, before it reports its own stall.
 */
export function extendApplyBacklog(raft: RaftState): void {
  const { applyBacklog, commitIndex } = raft
  if (applyBacklog === null || backlogAgeMs(raft) >= stallLimitMs(raft) / 2) return
  raft.applyBacklog = { ...applyBacklog, goalIndex: commitIndex }
}

/** Reports when the state machine has stalled, and when it has caught up. Called once per batch. */
export function checkStateMachineStall(raft: RaftState): void {
  if (raft.applyBacklog === null) return
  if (raft.lastApplied >= raft.applyBacklog.goalIndex) raft.applyBacklog = null
  const isStalled = backlogAgeMs(raft) >= stallLimitMs(raft)
  if (isStalled === raft.machineIsStalled) return
  raft.machineIsStalled = isStalled
  notice(raft, { kind: 'machineStalled', isStalled })
}

function backlogAgeMs({ applyBacklog, now }: RaftState): Milliseconds {
  return now - (applyBacklog?.since ?? now)
}

function stallLimitMs({ configured }: RaftState): Milliseconds {
  return Math.max(stallMinMs, configured.diskStallTimeoutMs ?? configured.electionTimeoutMaxMs)
}

/**
 * Returns the fraction of `pausesPeriodMs` that this process was paused, without the longest pause.
 * Pauses are recorded only with adaptive timeouts; otherwise a pausing leader is deposed anyway.
 */
function pausedShare({ delays, now, options }: RaftState): number {
  if (delays.length < 2 || !options.tolerateSlowDisks) return 0
  let [totalMs, longestMs] = [0, 0]
  for (const { kind, ms, endedAt } of delays) {
    if (kind !== 'pause' || now >= endedAt + pausesPeriodMs) continue
    totalMs += ms
    longestMs = Math.max(longestMs, ms)
  }
  return (totalMs - longestMs) / pausesPeriodMs
}

function isImpaired(raft: RaftState): boolean {
  return raft.machineIsStalled || pausedShare(raft) >= pausedShareMax
}

/** Whether this server has a full disk or is impaired, so that it should not lead. */
export function isUnfitToLead(raft: RaftState): boolean {
  return raft.diskIsFull || isImpaired(raft)
}

/** Adds this follower's apply progress and health to the response, if it answers a heartbeat. */
export function withHealthReport(
  raft: RaftState,
  request: AppendEntriesRequest,
  response: AppendEntriesResponse,
): AppendEntriesResponse {
  if (request.entries.length > 0 || !raft.options.tolerateSlowDisks) return response
  const { lastApplied, durableIndex } = raft
  return { ...response, condition: { lastApplied, isImpaired: isImpaired(raft) }, durableIndex }
}

/** Stores the condition that a follower has reported, on the leader. */
export function recordPeerHealth({ role }: RaftState, response: AppendEntriesResponse): void {
  if (response.condition === undefined || role.kind !== 'leader') return
  const peer = role.peers.get(response.from)
  if (peer !== undefined) peer.health.condition = response.condition
}

/** Records how soon a healthy peer applied the leader's backlog. Called once per batch. */
export function recordSuccessorApplyTime(raft: RaftState, { peers }: Leader): void {
  const { applyBacklog } = raft
  if (applyBacklog === null || backlogAgeMs(raft) < stallLimitMs(raft) / 2) return
  if (![...peers.values()].some((peer) => hasAppliedBacklog(raft, peer))) return
  applyBacklog.successorMs = Math.min(applyBacklog.successorMs, backlogAgeMs(raft))
}

/** Whether the leader's state machine has stalled on entries that a voter applied twice as fast. */
export function hasSlowStateMachine(raft: RaftState, leader: Leader): boolean {
  const successorMs = raft.applyBacklog?.successorMs ?? Number.POSITIVE_INFINITY
  return hasStalledStateMachine(raft, leader) && backlogAgeMs(raft) >= 2 * successorMs
}

/** Whether the leader's state machine has stalled for so long that it counts as broken. */
export function hasBrokenStateMachine(raft: RaftState, leader: Leader): boolean {
  return hasStalledStateMachine(raft, leader) && backlogAgeMs(raft) >= brokenDiskTimeoutMs(raft)
}

function hasStalledStateMachine(raft: RaftState, { peers }: Leader): boolean {
  if (!raft.machineIsStalled || backlogAgeMs(raft) < stallLimitMs(raft) / 2) return false
  // An on-disk state machine applies nothing while it begins a copy of its files for a follower.
  const mayBeCopying = [...peers.values()].some(({ install }) => install !== null)
  return !mayBeCopying || (backlogAgeMs(raft) >= brokenDiskTimeoutMs(raft) && !isInCooldown(raft))
}

/** Whether the leader's process pauses for half of the time. */
export function pausesTooOften(raft: RaftState): boolean {
  return pausedShare(raft) >= 2 * pausedShareMax && !isInCooldown(raft)
}

/** Whether the peer is healthy, and has applied the entries that the leader has not applied yet. */
export function hasAppliedBacklog(raft: RaftState, peer: Peer): boolean {
  const goalIndex = raft.applyBacklog?.goalIndex ?? 0
  return isFit(raft, peer) && (peer.health.condition?.lastApplied ?? 0) >= goalIndex
}

/** Whether the peer has reported that it is not impaired, and that its disk has room. */
export function isFit(raft: RaftState, peer: Peer): boolean {
  return peer.health.condition?.isImpaired === false && isKnownToHaveRoom(raft, peer)
}

function isInCooldown({ now, tookOverAt }: RaftState): boolean {
  return now < tookOverAt + transferCooldownMs
}
