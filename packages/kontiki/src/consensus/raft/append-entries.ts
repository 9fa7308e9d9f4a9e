/**
 * AppendEntries on the receiving server (Figure 3.1, §3.5): the five steps, in their order. An
 * entry that matches is never removed. That keeps the steps safe if messages are repeated or
 * reordered.
 */

import { assert } from '../../base/assert.ts'
import { recordTerm } from './acknowledged.ts'
import { recordDelay } from './adaptive-timeout.ts'
import { isUnreadable } from './configuration-history.ts'
import { mayAcknowledgeNow, reserveDiskRoom } from './disk.ts'
import { resetElectionTimer } from './election-timer.ts'
import { withHealthReport } from './impairment.ts'
import { appendToLog, truncateLog } from './log-changes.ts'
import {
  type AppendEntriesRequest,
  appendEntriesAccepted,
  appendEntriesObsolete,
  appendEntriesRefused,
} from './message.ts'
import { acceptCommitOffer } from './offers.ts'
import { notice, sendAfterSave, sendNow } from './outbox.ts'
import { becomeFollower } from './role.ts'
import type { RaftState } from './state.ts'
import type { LogIndex, ServerId, Term } from './types.ts'

/** Handles an AppendEntries request. `receive` has already applied the term rule. */
export function handleAppendEntriesRequest(raft: RaftState, request: AppendEntriesRequest): void {
  assert(request.term <= raft.currentTerm, 'a later term is adopted first')
  // Step 1. The answer contains the current term, which makes the sender step down.
  if (request.term < raft.currentTerm) {
    sendAfterSave(raft, appendEntriesObsolete(request, raft.currentTerm))
    return
  }
  if (!followLeader(raft, request.from)) return

  // Step 2. The log must match at prevLogIndex.
  const { prevLogIndex, prevLogTerm } = request
  // Entries dropped from the log are committed, so every leader's log contains them.
  const isCovered = prevLogIndex < raft.log.baseIndex
  if (!isCovered && !raft.log.matches(prevLogIndex, prevLogTerm)) {
    const last = raft.log.lastIndexNotAbove(prevLogTerm, prevLogIndex)
    const hintIndex = Math.max(last, raft.log.baseIndex)
    const hintTerm = raft.log.termAt(hintIndex)
    refuse(raft, request, hintIndex, hintTerm)
    return
  }
  if (hasNewEntries(raft, request) && !reserveDiskRoom(raft, request.entries)) {
    refuseForFullDisk(raft, request)
    return
  }
  if (!storeEntries(raft, request)) return

  // Step 5. Commit and acknowledge only the entries that this request has verified.
  const verifiedIndex = prevLogIndex + request.entries.length
  learnCommitIndex(raft, request.leaderCommit, verifiedIndex)
  if (request.offer !== undefined) acceptCommitOffer(raft, prevLogIndex)
  if (request.isAnnouncement === true) return
  const { currentTerm, diskIsFull } = raft
  const send = mayAcknowledgeNow(raft, verifiedIndex) ? sendNow : sendAfterSave
  const accepted = appendEntriesAccepted(request, currentTerm, verifiedIndex, diskIsFull)
  send(raft, withHealthReport(raft, request, accepted))
}

function refuse(
  raft: RaftState,
  request: AppendEntriesRequest,
  hintIndex: LogIndex,
  hintTerm: Term,
): void {
  const { currentTerm, diskIsFull } = raft
  const refusal = appendEntriesRefused(request, currentTerm, hintIndex, hintTerm, diskIsFull)
  sendAfterSave(raft, refusal)
}

/** Whether some of the request's entries are not in the log yet. */
function hasNewEntries({ log }: RaftState, { entries }: AppendEntriesRequest): boolean {
  const last = entries.at(-1)
  // If the last entry is in the log, so are all entries before it (Log Matching).
  return last !== undefined && last.index > log.baseIndex && !log.matches(last.index, last.term)
}

/**
 * Refuses entries for which the full disk has no room. None of them is stored, and the answer
 * contains the last index at which the logs agree. A leader that sends no request ids gets no
 * answer: it would take the refusal for a conflict, and resend its log from the first entry.
 */
function refuseForFullDisk(raft: RaftState, request: AppendEntriesRequest): void {
  if (request.requestId === 0) return
  const { log } = raft
  let hintIndex = Math.max(request.prevLogIndex, log.baseIndex)
  for (const { index, term } of request.entries) if (log.matches(index, term)) hintIndex = index
  refuse(raft, request, hintIndex, log.termAt(hintIndex))
}

/**
 * Accepts the sender as the leader of the current term and restarts the election timer. Returns
 * false if this term has another leader.
 */
export function followLeader(raft: RaftState, leaderId: ServerId): boolean {
  const { role } = raft
  const rival =
    role.kind === 'leader' || (role.kind === 'follower' && (role.leaderId ?? leaderId) !== leaderId)
  if (rival) {
    const known = role.kind === 'leader' ? raft.id : role.leaderId
    const what = `claims to lead term ${raft.currentTerm}, which ${known} leads`
    notice(raft, { kind: 'contradiction', from: leaderId, what })
    return false
  }
  if (role.kind === 'candidate' || role.kind === 'preCandidate') {
    becomeFollower(raft, leaderId, ['electionLost', `${leaderId} won the election`])
  } else if (role.leaderId === null) {
    becomeFollower(raft, leaderId, ['leaderFound', `${leaderId} leads`])
  } else {
    const lateMs = raft.now - raft.leaderContactAt - raft.options.heartbeatIntervalMs
    recordDelay(raft, 'heartbeat', lateMs)
  }
  if (role.kind !== 'follower' || role.leaderId === null)
    recordTerm(raft, leaderId, raft.currentTerm)
  resetElectionTimer(raft)
  raft.leaderContactAt = raft.now
  raft.leaderLostAt = Number.NEGATIVE_INFINITY
  return true
}

/**
 * Steps 3 and 4: deletes conflicting entries and appends new ones. Existing entries are kept,
 * unless their terms conflict: a delayed copy of an earlier, shorter request must not delete
 * entries that were stored and acknowledged since. Returns false if no correct leader can have sent
 * the request.
 */
function storeEntries(raft: RaftState, request: AppendEntriesRequest): boolean {
  const { log } = raft
  const conflict = firstConflict(raft, request)
  if (conflict !== null && conflict <= raft.commitIndex) {
    const what = `would replace entry ${conflict}, committed through ${raft.commitIndex}`
    notice(raft, { kind: 'contradiction', from: request.from, what })
    return false
  }
  if (request.entries.some(isUnreadable)) {
    const what = 'sends a configuration that cannot be'
    notice(raft, { kind: 'contradiction', from: request.from, what })
    return false
  }
  if (conflict !== null) truncateLog(raft, conflict)
  for (const entry of request.entries) {
    assert(entry.term <= request.term, 'a leader has no entries of later terms')
    if (entry.index > log.lastIndex) appendToLog(raft, entry)
  }
  return true
}

/** Returns the index of our first entry whose term differs from the request's; null if none. */
function firstConflict(raft: RaftState, request: AppendEntriesRequest): LogIndex | null {
  let expected = request.prevLogIndex
  for (const entry of request.entries) {
    expected += 1
    assert(entry.index === expected, 'the entries of a request are contiguous')
    if (raft.log.knowsTerm(entry.index) && raft.log.termAt(entry.index) !== entry.term)
      return entry.index
  }
  return null
}

/**
 * Step 5: advances commitIndex, but not beyond the entries that this message has verified. The
 * entries after them may come from an earlier leader.
 */
export function learnCommitIndex(
  raft: RaftState,
  leaderCommit: LogIndex,
  verifiedIndex: LogIndex,
): void {
  const index = Math.min(leaderCommit, verifiedIndex)
  assert(index <= raft.log.lastIndex, 'verified entries are in the log')
  if (index > raft.commitIndex) raft.commitIndex = index
}
