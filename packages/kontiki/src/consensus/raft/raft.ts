/**
 * The Raft core. `step` takes one input; `takeEffects` returns the work that follows from it. Both
 * are synchronous, and depend only on the state, the inputs and the times passed in. The state
 * includes a seeded random generator. The rules are in the files to which this one dispatches.
 */

import { assert, broken, unreachable } from '../../base/assert.ts'
import { expireDelays, pauseCheckAt, recordDelay } from './adaptive-timeout.ts'
import { handleAppendEntriesRequest } from './append-entries.ts'
import { isMember } from './configuration.ts'
import { handleDiskSpace, handleSaved } from './disk.ts'
import type { Effects } from './effects.ts'
import {
  handlePreVoteRequest,
  handlePreVoteResponse,
  handleRequestVoteRequest,
  handleRequestVoteResponse,
  isDisruptive,
  refuseDisruptiveVote,
  timeout,
} from './election.ts'
import { resetElectionTimer } from './election-timer.ts'
import {
  checkStateMachineStall,
  extendApplyBacklog,
  recordApplyBacklog,
  recordPeerHealth,
  recordSuccessorApplyTime,
} from './impairment.ts'
import type { Input, Resume } from './input.ts'
import {
  chunkRead,
  chunkStored,
  handleInstallSnapshotRequest,
  handleInstallSnapshotResponse,
} from './install-snapshot.ts'
import { captureState, checkState, checkStep } from './invariants.ts'
import { applyStepDownRules, dropLease, quorumDeadline } from './leadership.ts'
import { reportCommittedConfiguration } from './log-changes.ts'
import { handleDisconnected } from './lost-leader.ts'
import { changeMembership, continueChange } from './membership.ts'
import { isAnswer, type Message } from './message.ts'
import { offerCommits, recordPeerDurableIndex } from './offers.ts'
import { takeOutbox } from './outbox.ts'
import {
  beginReadRound,
  handleRead,
  handleReadIndexRequest,
  handleReadIndexResponse,
  relayedReadsDeadline,
  requestConfirmations,
  requestReadIndex,
  settleReads,
  tickRelayedReads,
} from './reads.ts'
import {
  announceCommit,
  clientRequest,
  commitThrough,
  handleAppendEntriesResponse,
  heartbeat,
  replicate,
  takeCommitted,
} from './replication.ts'
import { becomeFollower, setTerm } from './role.ts'
import { handleArriving, recordDelayedAnswer } from './slow-link.ts'
import { type SnapshotPoint, snapshotPoint, snapshotTaken } from './snapshot.ts'
import { initialState, type RaftSetup, type RaftState } from './state.ts'
import { entriesRead, manageLogTail } from './tail.ts'
import {
  advanceTransfer,
  expireTransfer,
  handlePeerDisconnected,
  handleTimeoutNowRequest,
  handleTransfer,
  retryWaitingTransfers,
} from './transfer.ts'
import { trimLog } from './trimming.ts'
import type { LogIndex, Milliseconds } from './types.ts'

/**
 * One Raft server. The driver passes inputs to `step`, and carries out what `takeEffects` returns.
 */
export class Raft {
  /** Drivers, tests and tools may read the state. Only the code in this folder changes it. */
  readonly state: RaftState

  constructor(setup: RaftSetup) {
    this.state = initialState(setup)
  }

  /** Processes one input. `now` must never decrease. */
  step(input: Input, now: Milliseconds): void {
    const { state } = this
    if (now < state.now) broken(`time does not go back, from ${state.now} to ${now}`)
    state.now = now
    expireDelays(state)
    const before = state.options.verify ? captureState(state) : null
    dispatch(state, input)
    continueChange(state)
    reportCommittedConfiguration(state)
    if (before !== null) {
      checkState(state)
      checkStep(before, state, input)
    }
  }

  /**
   * Returns everything that the driver has to do after the steps since the last call. A leader
   * replicates new entries here, so that proposals processed together share an AppendEntries.
   */
  takeEffects(): Effects {
    const { state } = this
    checkStateMachineStall(state)
    runLeaderDuties(state)
    requestReadIndex(state)
    trimLog(state)
    manageLogTail(state)
    return takeOutbox(state, takeCommitted(state))
  }

  /**
   * Marks the entries from `index` on as not applied, so that a later batch returns them again. If
   * they wait for a snapshot, a leader hands over only to a voter that does not wait for its own.
   */
  takeBack(index: LogIndex, reason?: 'snapshot'): void {
    assert(index <= this.state.lastApplied, 'only entries that were returned are taken back')
    this.state.lastApplied = index - 1
    recordApplyBacklog(this.state)
    if (reason === 'snapshot') extendApplyBacklog(this.state)
  }

  /** The index, term and configuration for a snapshot at `lastApplied`. */
  get snapshotPoint(): SnapshotPoint {
    return snapshotPoint(this.state)
  }

  /** Whether committed entries remain that did not fit into the last batch. */
  get hasMore(): boolean {
    const { lastApplied, commitIndex, log } = this.state
    return lastApplied < commitIndex && log.isLoaded(lastApplied + 1)
  }

  /** The latest time at which `step` must be called with a tick. */
  get nextDeadline(): Milliseconds {
    const { role, electionDeadline, transfer } = this.state
    const roleDeadline =
      role.kind === 'leader'
        ? Math.min(role.heartbeatDeadline, role.announceAt, quorumDeadline(this.state, role))
        : Math.min(electionDeadline, relayedReadsDeadline(this.state), pauseCheckAt(this.state))
    return transfer === null ? roleDeadline : Math.min(roleDeadline, transfer.deadline)
  }
}

function dispatch(raft: RaftState, input: Input): void {
  switch (input.kind) {
    case 'tick':
      tick(raft)
      break
    case 'receive':
      receive(raft, input.message)
      break
    case 'propose':
      clientRequest(raft, input)
      break
    case 'read':
      handleRead(raft, input)
      break
    case 'changeMembership':
      changeMembership(raft, input)
      break
    case 'saved':
      handleSaved(raft, input)
      break
    case 'resume':
      resume(raft, input)
      break
    case 'snapshotTaken':
      snapshotTaken(raft, input.snapshot)
      break
    case 'committed':
      commitThrough(raft, input.index)
      break
    case 'chunkRead':
      chunkRead(raft, input)
      break
    case 'chunkStored':
      chunkStored(raft, input)
      break
    case 'entriesRead':
      entriesRead(raft, input)
      break
    case 'transfer':
      handleTransfer(raft, input)
      break
    case 'paused':
      dropLease(raft)
      recordDelay(raft, 'pause', input.forMs ?? 0)
      break
    case 'diskSpace':
      handleDiskSpace(raft, input)
      break
    case 'disconnected':
      handleDisconnected(raft, input)
      handlePeerDisconnected(raft, input.from)
      break
    case 'arriving':
      handleArriving(raft, input)
      break
    default:
      unreachable(input)
  }
}

function tick(raft: RaftState): void {
  expireTransfer(raft)
  tickRelayedReads(raft)
  const { role } = raft
  if (role.kind !== 'leader') {
    if (raft.now >= raft.electionDeadline) timeout(raft)
  } else if (raft.now >= quorumDeadline(raft, role)) {
    applyStepDownRules(raft, role, 'deadline')
  } else if (raft.now >= role.heartbeatDeadline) {
    heartbeat(raft)
    applyStepDownRules(raft, role, 'heartbeat')
  }
}

/**
 * Continues after a suspension as a follower with a new election timer. Otherwise this server could
 * depose a healthy leader.
 */
function resume(raft: RaftState, { rebuildTerm }: Resume): void {
  if (rebuildTerm !== undefined) {
    raft.rebuildTerm = rebuildTerm
    setTerm(raft, rebuildTerm)
    becomeFollower(raft, null, ['termAdvanced', 'it has lost data, and rebuilds its log'])
  }
  if (raft.role.kind !== 'follower') becomeFollower(raft, null, ['resumed', 'resumed'])
  else raft.role.reads.abandon(raft.outbox, raft.role.leaderId)
  // Restart any incoming snapshot: its last chunk may not have been stored.
  raft.receiving = null
  resetElectionTimer(raft)
}

/*
 * Receiving a message (raft.tla's Receive). The term rule (§3.3) is applied here, once, for every
 * message and in every role. After it, no handler sees a term later than ours, or an answer from an
 * earlier term. Pre-votes are exempt, since they are about a term that has not begun.
 */

/**
 * Applies the term rule and calls the message's handler. Requests are accepted from servers outside
 * of our configuration, which may be out of date: a new server receives entries before it knows the
 * members, and votes for candidates that it does not know (§4.1). Answers are accepted only from
 * servers that we ask. Any other answer comes from a server removed since, and its term must not
 * depose the leader.
 */
function receive(raft: RaftState, message: Message): void {
  const { from, to } = message
  if (to !== raft.id) broken(`a message to ${to} has come to ${raft.id}`)
  assert(from !== raft.id, 'no server sends messages to itself')
  if (isAnswer(message) && !isFromMember(raft, message)) return
  if (message.kind === 'requestVoteRequest' && isDisruptive(raft, message)) {
    refuseDisruptiveVote(raft, message)
    return
  }
  // The term in a pre-vote request has not begun, so it is not adopted.
  if (message.term > raft.currentTerm && message.kind !== 'preVoteRequest') {
    updateTerm(raft, message)
  }
  handle(raft, message)
}

function handle(raft: RaftState, message: Message): void {
  const isStale = message.term < raft.currentTerm
  switch (message.kind) {
    case 'requestVoteRequest':
      handleRequestVoteRequest(raft, message)
      break
    case 'appendEntriesRequest':
      handleAppendEntriesRequest(raft, message)
      break
    case 'requestVoteResponse':
      if (!isStale) handleRequestVoteResponse(raft, message)
      break
    case 'appendEntriesResponse':
      if (isStale) break
      recordDelayedAnswer(raft, message)
      recordPeerHealth(raft, message)
      recordPeerDurableIndex(raft, message)
      handleAppendEntriesResponse(raft, message)
      break
    case 'installSnapshotRequest':
      handleInstallSnapshotRequest(raft, message)
      break
    case 'installSnapshotResponse':
      if (!isStale) handleInstallSnapshotResponse(raft, message)
      break
    case 'preVoteRequest':
      handlePreVoteRequest(raft, message)
      break
    case 'preVoteResponse':
      handlePreVoteResponse(raft, message)
      break
    case 'readIndexRequest':
      handleReadIndexRequest(raft, message)
      break
    case 'readIndexResponse':
      if (!isStale) handleReadIndexResponse(raft, message)
      break
    case 'timeoutNowRequest':
      handleTimeoutNowRequest(raft, message)
      break
    default:
      unreachable(message)
  }
}

/**
 * Whether the answer comes from a member, or from a removed server to which this leader still
 * replicates. A removed server's later term is ignored.
 */
function isFromMember({ configuration, role, currentTerm }: RaftState, answer: Message): boolean {
  if (isMember(configuration, answer.from)) return true
  return role.kind === 'leader' && role.peers.has(answer.from) && answer.term <= currentTerm
}

/** Enters the message's later term as a follower (§3.3; raft.tla's UpdateTerm). */
function updateTerm(raft: RaftState, message: Message): void {
  setTerm(raft, message.term)
  becomeFollower(raft, null, ['termAdvanced', `${message.from} is in term ${message.term}`])
}

/* What a leader does once per batch, so that inputs processed together share their messages. */

/**
 * Serves reads, replicates entries and advances a leadership transfer. A leader that has lost
 * contact with its quorum sends nothing, not even new proposals: its messages would keep the
 * followers that still hear it from electing a new leader. The next tick makes it step down.
 */
function runLeaderDuties(raft: RaftState): void {
  const { role } = raft
  if (role.kind !== 'leader' || raft.now >= quorumDeadline(raft, role)) return
  settleReads(raft)
  const round = beginReadRound(raft)
  replicate(raft)
  if (round !== null) requestConfirmations(raft, round)
  // A leader that is a majority by itself needs no answers.
  if (round !== null) settleReads(raft)
  offerCommits(raft, role)
  announceCommit(raft, role)
  recordSuccessorApplyTime(raft, role)
  retryWaitingTransfers(raft, role)
  applyStepDownRules(raft, role, 'batch')
  advanceTransfer(raft)
}
