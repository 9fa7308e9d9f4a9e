/**
 * Commit offers, with which a follower learns a commit one round trip earlier. Of three voters, the
 * leader and one follower are a majority. Once the leader has saved an entry for which a follower
 * waits, the leader offers that entry. The follower commits it when its own disk has it too.
 * docs/internals/safety.md#commit-offers has the argument for safety.
 */
import { isVoter } from './configuration.ts'
import type { ProposalOrigin } from './input.ts'
import { isInContact } from './leadership.ts'
import { isSettled } from './membership.ts'
import { type AppendEntriesResponse, appendEntriesRequest } from './message.ts'
import { sendNow } from './outbox.ts'
import type { Peer } from './peer.ts'
import { isQuorumOfTwo } from './quorum.ts'
import { hasCommittedInTerm, type Leader } from './role.ts'
import type { RaftState } from './state.ts'
import type { LogIndex, RequestId, ServerId } from './types.ts'

/** Records on the leader that a follower waits for the entry at `index`. */
export function recordForwardedProposal(
  leader: Leader,
  { id, ticket }: ProposalOrigin,
  index: LogIndex,
): void {
  const peer = leader.peers.get(id)
  if (peer === undefined) return
  peer.commit.awaited = index
  peer.commit.receipts.push({ ticket, index })
}

/** Sends the commit offers that are due. Called once per batch, after the entries were sent. */
export function offerCommits(raft: RaftState, leader: Leader): void {
  for (const peer of leader.peers.values()) {
    const index = Math.min(peer.commit.awaited, peer.nextIndex - 1, raft.durableIndex)
    const isNews = index > Math.max(peer.commit.offered, peer.commit.sent, raft.log.baseIndex)
    if (isNews && mayOfferCommit(raft, leader, peer)) {
      leader.offeredIndex = Math.max(leader.offeredIndex, index)
      leader.offeredTo.add(peer)
      sendCommitOffer(raft, peer, index)
    }
    // Committed proposals need no offer: the leader answers them itself.
    while ((peer.commit.receipts.first?.index ?? Infinity) <= raft.commitIndex)
      peer.commit.receipts.shift()
  }
}

/** Whether a commit offer to the peer is useful and safe. */
function mayOfferCommit(raft: RaftState, leader: Leader, peer: Peer): boolean {
  if (!raft.options.offerCommits || !acceptsOffers(peer) || !votersCanSave(raft, leader))
    return false
  // The follower commits each offered entry as soon as it has saved it. For an entry of an earlier
  // term, two copies are not enough: a later leader could still replace it (§3.6.2, Figure 3.7).
  if (!hasCommittedInTerm(raft, leader)) return false
  // The two disks must be a quorum, in a configuration that can no longer be reverted.
  return isSettled(raft) && isQuorumOfTwo(raft.configuration, raft.id, peer.id)
}

/** Whether the peer has forwarded a command, and its log is known to match the leader's. */
export function acceptsOffers(peer: Peer): boolean {
  return peer.commit.awaited > 0 && peer.streaming && peer.echoes === true
}

/**
 * Whether every other voter is in contact, has disk space, and saves within an election timeout.
 * Reads may wait for an offered entry's commit, so either follower must be able to save the entry.
 */
function votersCanSave(raft: RaftState, leader: Leader): boolean {
  for (const peer of leader.peers.values()) {
    if (!isVoter(raft.configuration, peer.id)) continue
    if (!isInContact(raft, peer) || peer.health.diskIsFull || peer.install !== null) return false
    const unsavedSince = peer.inflight.sentAtOf(peer.matchIndex + 1) ?? raft.now
    if (raft.now >= unsavedSince + raft.options.electionTimeoutMaxMs) return false
  }
  return true
}

/** Sends a commit offer through `index`. If it is lost, a later heartbeat carries the commit. */
function sendCommitOffer(raft: RaftState, peer: Peer, index: LogIndex): void {
  const { id, currentTerm: term, log, commitIndex } = raft
  const receipts = []
  for (
    let next = peer.commit.receipts.first;
    next && next.index <= index;
    next = peer.commit.receipts.first
  ) {
    receipts.push(next)
    peer.commit.receipts.shift()
  }
  const [to, lastTerm, number] = [peer.id, log.termAt(index), peer.requests.nextId++]
  sendNow(
    raft,
    appendEntriesRequest(id, to, term, index, lastTerm, [], commitIndex, number, true, receipts),
  )
  peer.commit.offered = index
  peer.commit.sent = Math.min(commitIndex, index)
}

/** Accepts a commit offer of the current leader. The follower's log must match through `index`. */
export function acceptCommitOffer(raft: RaftState, index: LogIndex): void {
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

/** Returns the last entry that any server may have applied: committed, or offered in this term. */
export function readIndexOf({ commitIndex }: RaftState, leader: Leader): LogIndex {
  return Math.max(commitIndex, leader.offeredIndex)
}

/** On the leader, records the last index that a follower reports as durable. */
export function recordPeerDurableIndex({ role }: RaftState, response: AppendEntriesResponse): void {
  const { from, requestId, durableIndex } = response
  const peer = role.kind === 'leader' ? role.peers.get(from) : undefined
  if (peer === undefined || durableIndex === undefined) return
  if (requestId <= peer.commit.durableAsOf || requestId >= peer.requests.nextId) return
  peer.commit.durableIndex = durableIndex
  peer.commit.durableAsOf = requestId
}

/**
 * Whether no follower had applied beyond the leader's commitIndex when a read began. A follower
 * applies only saved entries. So this holds if each follower with an open commit offer has answered
 * a request later than its id in `after`, and reported no saved entry beyond commitIndex.
 */
export function noOfferWasApplied(
  { commitIndex }: RaftState,
  leader: Leader,
  after: ReadonlyMap<ServerId, RequestId>,
): boolean {
  for (const { id, forgetful, commit } of leader.offeredTo) {
    const { offered, durableAsOf, durableIndex } = commit
    if (offered <= commitIndex) continue
    if (durableAsOf <= (after.get(id) ?? Number.POSITIVE_INFINITY)) return false
    if (durableIndex > commitIndex || forgetful) return false
  }
  return true
}
