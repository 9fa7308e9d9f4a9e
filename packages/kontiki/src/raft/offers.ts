/**
 * Commit offers, with which a follower learns a commit one round trip earlier. Of three voters, the
 * leader and one follower are a majority. Once the leader has saved an entry for which a follower
 * waits, the leader offers that entry. The follower commits it when its own disk has it too.
 * docs/decisions/0060-followers-answer-their-own-calls.md has the argument for safety.
 */
import type { ProposalOrigin } from './input.ts'
import { isSettled } from './membership.ts'
import { appendEntriesRequest } from './message.ts'
import { sendNow } from './outbox.ts'
import type { Peer } from './peer.ts'
import { isQuorumOfTwo } from './quorum.ts'
import type { Leader } from './role.ts'
import type { RaftState } from './state.ts'
import type { LogIndex } from './types.ts'

/** Records on the leader that a follower waits for the entry at `index`. */
export function noteOrigin(leader: Leader, { id, ticket }: ProposalOrigin, index: LogIndex): void {
  const peer = leader.peers.get(id)
  if (peer === undefined) return
  peer.awaitedIndex = index
  peer.receipts.push({ ticket, index })
}

/** Sends the offers that are due. Called once per batch, after the entries have been sent. */
export function offerCommits(raft: RaftState, leader: Leader): void {
  for (const peer of leader.peers.values()) {
    const index = Math.min(peer.awaitedIndex, peer.nextIndex - 1, raft.durableIndex)
    const isNews = index > Math.max(peer.offeredIndex, peer.sentCommit, raft.log.baseIndex)
    if (isNews && mayOffer(raft, leader, peer)) {
      leader.offeredIndex = Math.max(leader.offeredIndex, index)
      offer(raft, peer, index)
    }
    // The leader's own answers to these proposals are on their way.
    while ((peer.receipts.first?.index ?? Infinity) <= raft.commitIndex) peer.receipts.shift()
  }
}

/**
 * Whether the peer's disk would complete a quorum. A settled leader has committed an entry of its
 * own term, so no offer commits an entry of an earlier term (§3.6.2).
 */
export function mayOffer(raft: RaftState, leader: Leader, peer: Peer): boolean {
  if (peer.awaitedIndex === 0 || !peer.streaming || peer.echoes !== true) return false
  return isSettled(raft, leader) && isQuorumOfTwo(raft.configuration, raft.id, peer.id)
}

/** The offer replaces the announcement of the commit. The next heartbeat repairs its loss. */
function offer(raft: RaftState, peer: Peer, index: LogIndex): void {
  const { id, currentTerm: term, log, commitIndex } = raft
  const receipts = []
  for (let next = peer.receipts.first; next && next.index <= index; next = peer.receipts.first) {
    receipts.push(next)
    peer.receipts.shift()
  }
  const [to, lastTerm, number] = [peer.id, log.termAt(index), peer.nextRequestId++]
  sendNow(
    raft,
    appendEntriesRequest(id, to, term, index, lastTerm, [], commitIndex, number, true, receipts),
  )
  peer.offeredIndex = index
  peer.sentCommit = Math.min(commitIndex, index)
}

/** Takes an offer of the current leader. The follower's log must match through `index`. */
export function takeOffer(raft: RaftState, index: LogIndex): void {
  const { role } = raft
  if (role.kind === 'follower') role.offeredIndex = Math.max(role.offeredIndex, index)
  commitOffered(raft)
}

/** Commits the offered entries that the follower's own disk has saved. */
export function commitOffered(raft: RaftState): void {
  const { role, durableIndex, commitIndex } = raft
  if (role.kind !== 'follower') return
  raft.commitIndex = Math.max(commitIndex, Math.min(role.offeredIndex, durableIndex))
}

/** Returns the last entry that any server may have applied, as far as this leader's term goes. */
export function readIndexOf({ commitIndex }: RaftState, leader: Leader): LogIndex {
  return Math.max(commitIndex, leader.offeredIndex)
}
