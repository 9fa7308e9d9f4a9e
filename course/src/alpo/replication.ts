/**
 * Replication of the leader's log: appendEntry, heartbeat, and the replay of missing entries, which
 * follows from the answers to both (A5).
 *
 * The text says how a server that lacks entries catches up, but not what happens to a server with
 * entries that the leader lacks. The leader was elected because its log is complete enough, so we
 * let its log decide. Where the two differ, the other server deletes its own entries, and the
 * replay continues from there. Otherwise a server that once had another leader could never accept
 * entries again.
 */
import type { Entry, LogIndex, ServerId, Term } from 'kontiki/internal/consensus/raft/index.js'
import {
  type AppendEntry,
  type AppendEntryAnswer,
  type Heartbeat,
  type HeartbeatAnswer,
  lastEntryOf,
  sendAnswer,
  sendRequest,
} from './message.ts'
import {
  type AlpoState,
  type Leader,
  majorityOf,
  othersOf,
  passivate,
  restartTimer,
} from './state.ts'

/** Sends a heartbeat to all other servers, with the id and term of the leader's last entry. */
export function heartbeatAll(alpo: AlpoState): void {
  const { role, now, options } = alpo
  if (role.kind !== 'leader') return
  role.heartbeatDeadline = now + options.heartbeatIntervalMs
  for (const other of othersOf(alpo)) {
    sendRequest(alpo, other, { kind: 'heartbeat', senderIs: 'leader', ...lastEntryOf(alpo) })
  }
}

/** Adds a command to the leader's log, and sends it to servers that have all entries before. */
export function addCommand(alpo: AlpoState, leader: Leader, entry: Entry): void {
  const { log, outbox } = alpo
  outbox.changes(log, entry.index)
  log.append(entry)
  for (const other of othersOf(alpo)) {
    if (leader.accepted.get(other) === entry.index - 1) replay(alpo, other, entry.index)
  }
  commitByMajority(alpo, leader)
}

/**
 * Sends one entry. The answer causes the next one to be sent. Lost messages need no timer of their
 * own, because the answer to the next heartbeat starts the replay again.
 */
function replay(alpo: AlpoState, to: ServerId, id: LogIndex): void {
  const { log } = alpo
  if (!log.has(id)) return
  const content = { entry: log.entryAt(id), prevTerm: log.termAt(id - 1) }
  sendRequest(alpo, to, { kind: 'appendEntry', senderIs: 'leader', ...content })
}

/**
 * Handles the sender as the leader of our term. A candidate has lost the election and becomes
 * passive. The text assumes that a leader never hears of another one in its term, and does not say
 * what it should do. ALPO can cause this (see course/alpo.md). The event is then reported, and
 * the request is not answered.
 */
function followLeader(alpo: AlpoState, from: ServerId, term: Term): boolean {
  if (alpo.role.kind === 'leader') {
    alpo.outbox.notices.push({ kind: 'secondLeader', from, term })
    return false
  }
  passivate(alpo, `${from} leads`)
  restartTimer(alpo)
  return true
}

/**
 * Answers a heartbeat with our last entry, so that the leader can compare it with its own ("If
 * these don't match the last log entry in the recipient").
 */
export function handleHeartbeat(alpo: AlpoState, request: Heartbeat): void {
  if (!followLeader(alpo, request.from, request.senderTerm)) return
  sendAnswer(alpo, request, { kind: 'heartbeatAnswer', ...lastEntryOf(alpo) })
}

/**
 * Accepts an entry if it properly follows the last one. It is refused if there is a gap before it.
 * If our entry before it has another term than the leader's, that entry is deleted.
 */
export function handleAppendEntry(alpo: AlpoState, request: AppendEntry): void {
  if (!followLeader(alpo, request.from, request.senderTerm)) return
  const result = { id: request.entry.index, accepted: accept(alpo, request) }
  sendAnswer(alpo, request, { kind: 'appendEntryAnswer', ...result, ...lastEntryOf(alpo) })
}

function accept(alpo: AlpoState, { entry, prevTerm }: AppendEntry): boolean {
  const { log } = alpo
  const { index: id, term } = entry
  if (id > log.lastIndex + 1) return false
  if (log.termAt(id - 1) !== prevTerm) {
    giveUp(alpo, id - 1)
    return false
  }
  if (log.has(id) && log.termAt(id) === term) return true
  if (log.has(id)) giveUp(alpo, id)
  alpo.outbox.changes(log, id)
  log.append(entry)
  return true
}

/** Deletes the entries from `id` on, because they differ from the leader's. */
function giveUp({ log, outbox }: AlpoState, id: LogIndex): void {
  outbox.changes(log, id)
  log.truncateSuffix(id)
}

export function handleHeartbeatAnswer(alpo: AlpoState, answer: HeartbeatAnswer): void {
  const { role, currentTerm } = alpo
  if (role.kind !== 'leader' || answer.senderTerm !== currentTerm) return
  learnLast(alpo, role, answer)
}

export function handleAppendEntryAnswer(alpo: AlpoState, answer: AppendEntryAnswer): void {
  const { role, currentTerm } = alpo
  if (role.kind !== 'leader' || answer.senderTerm !== currentTerm) return
  if (!answer.accepted) learnLast(alpo, role, answer)
  // An answer without news is about an entry that was sent twice, and causes no further replay.
  else if (learnAccepted(alpo, role, answer.from, answer.id))
    replay(alpo, answer.from, answer.id + 1)
}

/**
 * Compares the last entry of another server with the leader's log, and replays what follows. If
 * they differ, the replay starts at that entry.
 */
function learnLast(
  alpo: AlpoState,
  leader: Leader,
  { from, lastLogId, lastTerm }: HeartbeatAnswer | AppendEntryAnswer,
): void {
  const { log } = alpo
  if (log.matches(lastLogId, lastTerm)) {
    learnAccepted(alpo, leader, from, lastLogId)
    replay(alpo, from, lastLogId + 1)
  } else {
    replay(alpo, from, Math.min(lastLogId, log.lastIndex))
  }
}

/** Records that a server has accepted all entries through `id` (A7). Returns whether it is new. */
function learnAccepted(alpo: AlpoState, leader: Leader, from: ServerId, id: LogIndex): boolean {
  const before = leader.accepted.get(from)
  if (before !== undefined && before >= id) return false
  leader.accepted.set(from, id)
  commitByMajority(alpo, leader)
  return true
}

/**
 * Commits an entry "once a majority has accepted it" (A7), whatever its term. The text has no
 * further condition; §3.6.2 of Raft adds one. The leader counts itself for all of its entries (the
 * comment on effects in alpo.ts explains why).
 */
function commitByMajority(alpo: AlpoState, leader: Leader): void {
  const { log, outbox } = alpo
  const ids = [log.lastIndex, ...leader.accepted.values()].sort((a, b) => b - a)
  const id = ids[majorityOf(alpo) - 1] ?? 0
  for (let next = alpo.fullyReplicated + 1; next <= id; next++) {
    outbox.apply.push(log.entryAt(next))
    alpo.fullyReplicated = next
  }
}
