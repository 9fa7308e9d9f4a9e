/**
 * Invariants of one server, checked after every step if `options.verify` is on. They concern a
 * single state, or two consecutive ones (as checkBasic and checkDelta in LogCabin). The simulator
 * checks the invariants across servers. The checks take about as long as the step.
 */
import { assert } from '../../base/assert.ts'
import { electionTimerRange } from './adaptive-timeout.ts'
import { isMember, isVoter, mayFollow, serversOf } from './configuration.ts'
import type { Input } from './input.ts'
import type { Peer } from './peer.ts'
import type { RaftState } from './state.ts'
import type { LogIndex, ServerId, Term } from './types.ts'

/** The parts of a state that are compared with the next state. */
interface CapturedState {
  readonly currentTerm: Term
  readonly votedFor: ServerId | null
  readonly role: string
  readonly leaderId: ServerId | null
  readonly commitIndex: LogIndex
  readonly lastApplied: LogIndex
  readonly lastIndex: LogIndex
  readonly lastTerm: Term
  readonly epoch: number
  readonly matchIndex: ReadonlyMap<Peer, LogIndex>
}

export function captureState(raft: RaftState): CapturedState {
  const { role, log } = raft
  return {
    currentTerm: raft.currentTerm,
    votedFor: raft.votedFor,
    role: role.kind,
    leaderId: role.kind === 'follower' ? role.leaderId : null,
    commitIndex: raft.commitIndex,
    lastApplied: raft.lastApplied,
    lastIndex: log.lastIndex,
    lastTerm: log.lastTerm,
    epoch: log.epoch,
    matchIndex: new Map(
      role.kind === 'leader' ? [...role.peers.values()].map((peer) => [peer, peer.matchIndex]) : [],
    ),
  }
}

/** Checks the invariants of a single state. */
export function checkState(raft: RaftState): void {
  const { log, role, outbox } = raft
  assert(log.lastTerm <= raft.currentTerm, 'no entry has a later term than the server')
  assert(raft.lastApplied <= raft.commitIndex, 'only committed entries are applied')
  assert(raft.commitIndex <= log.lastIndex, 'committed entries are in the log')
  assert(raft.durableIndex <= log.lastIndex, 'durable entries are in the log')
  assert(raft.durableTerm <= raft.currentTerm, 'the durable term is not later than currentTerm')
  checkSnapshot(raft)
  assert(outbox.savedIndex <= log.lastIndex, 'entries passed to the storage are in the log')
  assert(raft.durableIndex <= outbox.savedIndex, 'durable entries were passed to the storage')
  checkConfiguration(raft)
  switch (role.kind) {
    case 'follower':
      assert(role.leaderId !== raft.id, 'a follower does not follow itself')
      break
    case 'preCandidate':
      break
    case 'candidate':
      assert(raft.votedFor === raft.id, 'a candidate votes for itself')
      for (const voter of role.votesGranted) {
        assert(isVoter(raft.configuration, voter), 'only voters vote')
      }
      break
    case 'leader':
      checkLeader(raft)
      break
  }
}

function checkConfiguration({ configuration, configurations, log }: RaftState): void {
  assert(configuration === configurations.newest, 'the newest configuration is in use (§4.1)')
  assert(configurations.newestIndex <= log.lastIndex, 'the newest configuration is in the log')
  const { previous } = configurations
  // A joining server has an empty configuration until it receives its first one.
  if (previous === null || previous.voters.length === 0) return
  assert(mayFollow(previous, configuration), 'quorums of neighbouring configurations overlap')
}

function checkSnapshot({ log, snapshot, commitIndex, outbox }: RaftState): void {
  const coveredIndex = snapshot?.lastIndex ?? 0
  assert(coveredIndex <= commitIndex, 'a snapshot covers only committed entries (§5.1)')
  assert(log.baseIndex <= coveredIndex, 'the snapshot covers all trimmed entries')
  assert(log.baseIndex <= outbox.savedIndex, 'trimmed entries were passed to the storage')
  if (snapshot === null || !log.knowsTerm(coveredIndex)) return
  assert(
    log.termAt(coveredIndex) === snapshot.lastTerm,
    'the log has the same last entry as the snapshot',
  )
}

function checkLeader(raft: RaftState): void {
  const { role, log } = raft
  assert(role.kind === 'leader', 'the server is the leader')
  assert(raft.votedFor === raft.id, 'a leader voted for itself')
  assert(raft.durableTerm === raft.currentTerm, 'a leader was elected in a durable term')
  assert(log.lastTerm === raft.currentTerm, 'a leader has an entry of its term')
  const hasNoop = role.firstIndexOfTerm < log.baseIndex
  assert(
    hasNoop || log.termAt(role.firstIndexOfTerm) === raft.currentTerm,
    'the first entry of a leader has its term',
  )
  assert(role.uncommittedBytes >= 0, 'uncommittedBytes is not negative')
  for (const server of serversOf(raft.configuration)) {
    assert(server === raft.id || role.peers.has(server), 'a leader has a peer for every member')
  }
  for (const peer of role.peers.values()) {
    const isLeaving = !isMember(raft.configuration, peer.id)
    assert(isLeaving === (peer.departsAt !== null), 'a peer that is no member is being removed')
    assert(peer.matchIndex <= log.lastIndex, 'matchIndex is in the log of the leader')
    assert(peer.nextIndex >= 1, 'nextIndex is at least 1')
    assert(peer.nextIndex <= log.lastIndex + 1, 'nextIndex is at most one after the log')
    assert(peer.nextIndex > peer.matchIndex || peer.forgetful, 'nextIndex is after matchIndex')
    assert(
      peer.inflight.requests.length <= 2 * raft.options.inflightMessagesMax,
      'unanswered requests are limited',
    )
    const { nextId, firstId, refusalsFrom, matchKnownFrom, answeredThrough } = peer.requests
    const highestId = Math.max(firstId, refusalsFrom, matchKnownFrom, answeredThrough)
    assert(highestId <= nextId, 'no request id is above the next one')
    assert(peer.contact.provenAt <= peer.contact.at, 'a proven contact is a contact')
    const highestCommit = Math.max(peer.commit.known, peer.commit.sent)
    assert(highestCommit <= raft.commitIndex, 'a peer is only sent what is committed')
  }
}

/** Checks the invariants between the states before and after a step. */
export function checkStep(before: CapturedState, raft: RaftState, input: Input): void {
  assert(raft.currentTerm >= before.currentTerm, 'terms do not go back')
  assert(raft.commitIndex >= before.commitIndex, 'commitIndex does not go back')
  const isRestored = raft.outbox.restore !== null
  const hasApplied = raft.lastApplied !== before.lastApplied
  assert(isRestored || !hasApplied, 'only a snapshot moves lastApplied in a step')
  assert(raft.lastApplied >= before.lastApplied, 'lastApplied does not go back')
  const isSameTerm = raft.currentTerm === before.currentTerm
  if (before.role === 'leader' && isSameTerm) {
    assert(raft.log.epoch === before.epoch, 'a leader removes no entries (Leader Append-Only)')
  }
  // A follower counts replicas only for a commit offer (offers.ts), when its own save completes.
  const hasCounted = raft.role.kind === 'leader' || input.kind === 'saved'
  // The input `committed` reports an earlier commit, whose entry may have any term.
  if (raft.commitIndex > before.commitIndex && hasCounted && input.kind !== 'committed') {
    assert(
      raft.log.termAt(raft.commitIndex) === raft.currentTerm,
      'a leader counts only entries of its term (§3.6.2)',
    )
  }
  if (isSameTerm) checkSameTerm(before, raft)
  checkVote(before, raft)
  if (input.kind === 'tick') assert(raft.log.epoch === before.epoch, 'a tick removes no entries')
}

/** Checks that a server that votes, or asks for votes, restarts its election timer (§3.4). */
function checkVote(before: CapturedState, raft: RaftState): void {
  const { votedFor, role, currentTerm } = raft
  const isNew = votedFor !== before.votedFor || currentTerm !== before.currentTerm
  if (votedFor === null || !isNew || role.kind === 'leader') return
  const earliest = raft.now + electionTimerRange(raft).electionTimeoutMinMs
  assert(raft.electionDeadline >= earliest, 'a vote restarts the election timer')
}

function checkSameTerm(before: CapturedState, raft: RaftState): void {
  const { role } = raft
  if (before.votedFor !== null) {
    assert(raft.votedFor === before.votedFor, 'a server votes once in a term')
  }
  if (before.leaderId !== null && role.kind === 'follower' && role.leaderId !== null) {
    assert(role.leaderId === before.leaderId, 'a term has one leader')
  }
  if (before.role === 'leader') {
    assert(role.kind !== 'candidate', 'a leader does not campaign in its own term')
    if (role.kind !== 'leader') return
    for (const peer of role.peers.values()) {
      const index = before.matchIndex.get(peer) ?? 0
      assert(peer.matchIndex >= index, 'matchIndex does not go back')
    }
  }
}
