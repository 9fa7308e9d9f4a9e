/**
 * A record of the terms and entries that other servers have acknowledged to this one as durable. A
 * server that returns with less has lost data, even if its data directory is the same (§3.8). The
 * core does not use this record. cluster/member uses it to reject such servers. It is lost when
 * the process ends.
 */
import { incarnationOf, isMember } from './configuration.ts'
import type { Leader } from './role.ts'
import type { RaftState } from './state.ts'
import type { LogIndex, ServerId, Term } from './types.ts'

/** What one server has acknowledged. */
export interface AcknowledgedState {
  /** The server's incarnation, as configured when this was recorded; null if none was listed. */
  readonly incarnation: number | null
  /** The latest term that the server has reported. */
  readonly term: Term
  /** The last entry that the server has acknowledged in `term`; 0 if none. */
  readonly matchIndex: LogIndex
  /**
   * The committed log prefixes that the server has acknowledged, which its log must keep. There is
   * usually at most one. A server that has rebuilt its log may have acknowledged more in an earlier
   * term than in a later one. The latest term is first; indexes increase.
   */
  readonly committed: readonly CommittedPrefix[]
}

interface CommittedPrefix {
  /** The term in which the server acknowledged the prefix. */
  readonly term: Term
  /** The index of the last entry of the prefix. */
  readonly index: LogIndex
}

/** The state that a server reports having recovered at its start. */
export interface RecoveredState {
  readonly term: Term
  readonly lastIndex: LogIndex
  /**
   * After a loss of its log, the server votes again once it has an entry of this term or a later
   * one: see election.ts.
   */
  readonly rebuildTerm: Term
}

/** Records a peer's term, from a message that the peer sends only once that term is durable. */
export function recordTerm(raft: RaftState, id: ServerId, term: Term): void {
  if (isMember(raft.configuration, id))
    recordAcknowledged(raft, id, { term, matchIndex: 0, committed: [] })
}

/** Records the matchIndex of each peer when the leader steps down. */
export function recordMatchIndexes(raft: RaftState, leader: Leader): void {
  for (const id of leader.peers.keys()) {
    const matched = matchedStateOf(raft, leader, id)
    if (matched !== null) recordAcknowledged(raft, id, matched)
  }
}

/** Returns what the peer `id` has acknowledged to this server; null if nothing. */
export function acknowledgedBy(raft: RaftState, id: ServerId): AcknowledgedState | null {
  const { role, acknowledged } = raft
  const matched = role.kind === 'leader' ? matchedStateOf(raft, role, id) : null
  const before = acknowledged.get(id) ?? null
  return matched === null
    ? before
    : mergeStates(before, { ...matched, incarnation: configuredIncarnationOf(raft, id) })
}

/** Describes the acknowledged data that the server has lost; null if it has lost none. */
export function missingAcknowledgements(
  { term, matchIndex, committed }: AcknowledgedState,
  kept: RecoveredState,
): string | null {
  if (kept.term < term) return `term ${term}, and it has only heard of ${kept.term}`
  // The server has reported the loss of its log, and its rebuild term covers all it acknowledged.
  if (kept.rebuildTerm > term) return null
  // In a later term, uncommitted entries may have been truncated.
  const held = kept.term === term ? matchIndex : 0
  // Entries acknowledged before the server lost its log are not required. Later ones are.
  const needed = committed.reduce(
    (most, { term: since, index }) => (since >= kept.rebuildTerm ? Math.max(most, index) : most),
    held,
  )
  if (kept.lastIndex >= needed) return null
  return `entries through ${needed}, and its log ends with ${kept.lastIndex}`
}

type PeerMatch = Omit<AcknowledgedState, 'incarnation'>

function matchedStateOf(raft: RaftState, { peers, term }: Leader, id: ServerId): PeerMatch | null {
  const matchIndex = peers.get(id)?.matchIndex ?? 0
  if (matchIndex === 0) return null
  const index = Math.min(matchIndex, raft.commitIndex)
  return { term, matchIndex, committed: index === 0 ? [] : [{ term, index }] }
}

function recordAcknowledged(raft: RaftState, id: ServerId, promise: PeerMatch): void {
  const before = raft.acknowledged.get(id) ?? null
  raft.acknowledged.set(
    id,
    mergeStates(before, { ...promise, incarnation: configuredIncarnationOf(raft, id) }),
  )
}

function configuredIncarnationOf(raft: RaftState, id: ServerId): number | null {
  return incarnationOf(raft.configuration, id)
}

/** Combines two records. If the data directory differs, only the new record counts. */
function mergeStates(
  before: AcknowledgedState | null,
  promise: AcknowledgedState,
): AcknowledgedState {
  if (before === null || before.incarnation !== promise.incarnation) return promise
  const [low, high] = before.term > promise.term ? [promise, before] : [before, promise]
  const isSameTerm = low.term === high.term
  return {
    incarnation: high.incarnation,
    term: high.term,
    matchIndex: isSameTerm ? Math.max(low.matchIndex, high.matchIndex) : high.matchIndex,
    committed: newestFirst([...low.committed, ...high.committed]),
  }
}

/** Sorts by term, latest first, and drops each prefix that ends at or before a later term's. */
function newestFirst(all: readonly CommittedPrefix[]): CommittedPrefix[] {
  const sorted = all.toSorted((a, b) => b.term - a.term || b.index - a.index)
  const kept: CommittedPrefix[] = []
  for (const one of sorted) if (one.index > (kept.at(-1)?.index ?? 0)) kept.push(one)
  return kept
}
