/**
 * Membership changes by joint consensus (§4.3), on the leader: whether a requested change may
 * begin, its two entries, and what follows once they are committed. The log is the only record of a
 * change. Any leader continues from the configuration in its log, so that a crash at any step loses
 * nothing.
 */
import { assert } from '../../base/assert.ts'
import { CatchUpRounds } from './catch-up-rounds.ts'
import {
  type Configuration,
  configurationProblem,
  incarnationOf,
  isJoint,
  isMember,
  isSameConfiguration,
  isSameGroup,
  isVoter,
  serversOf,
  withIncarnations,
} from './configuration.ts'
import { decodeConfiguration, encodeConfiguration, fitsEncoding } from './configuration-codec.ts'
import { hasRoomToPropose } from './disk.ts'
import type { ChangeRefusal } from './effects.ts'
import type { ChangeMembership } from './input.ts'
import { appendToLog } from './log-changes.ts'
import { Peer } from './peer.ts'
import { hasQuorum } from './quorum.ts'
import { advanceCommitIndex, heartbeat } from './replication.ts'
import { becomeFollower, hasCommittedInTerm, type Leader, leaderIdOf } from './role.ts'
import type { RaftState } from './state.ts'
import { isTransferring } from './transfer.ts'
import { entry, type LogIndex, type Milliseconds, type ServerId } from './types.ts'

/** Why a change is refused, and which servers are the reason. */
interface RefusalReason {
  readonly refusal: ChangeRefusal
  readonly servers: readonly ServerId[]
}

/** Begins or refuses a requested change of the configuration. It is answered in this batch. */
export function changeMembership(raft: RaftState, change: ChangeMembership): void {
  const { changeId } = change
  const { role, outbox } = raft
  const target = targetConfiguration(change, raft.configuration)
  const reason = checkChange(raft, target, change.force)
  if (reason !== null || role.kind !== 'leader') {
    const { refusal, servers } = reason ?? refuseBecause('notLeader')
    const leaderId = leaderIdOf(raft)
    outbox.answers.push({ kind: 'changeRefused', changeId, refusal, servers, leaderId })
    return
  }
  const next = firstConfiguration(raft.configuration, target)
  const index = appendConfiguration(raft, role, next)
  outbox.answers.push({ kind: 'changeAccepted', changeId, index, term: raft.currentTerm })
}

function targetConfiguration(change: ChangeMembership, current: Configuration): Configuration {
  const { voters, learners, addresses } = change
  const simple: Configuration = { voters, votersOld: null, learners, addresses }
  return { ...simple, ...withIncarnations(incarnationsOf(simple, change, current)) }
}

/**
 * Returns the incarnations for the new configuration. Only a learner's incarnation may be replaced:
 * a voter that has lost its data would vote and acknowledge as if it had not. It must leave, and
 * join again as a learner.
 */
function incarnationsOf(
  target: Configuration,
  { incarnations: told = new Map() }: ChangeMembership,
  current: Configuration,
): Map<ServerId, number> {
  const known = new Map<ServerId, number>()
  for (const id of serversOf(target)) {
    const before = incarnationOf(current, id)
    const after = isVoter(current, id) ? (before ?? told.get(id)) : (told.get(id) ?? before)
    if (typeof after === 'number') known.set(id, after)
  }
  return known
}

/**
 * Returns the first new configuration of a change. If the voters change, it is a joint one, in
 * which both groups must agree. Any other change is a single step.
 */
function firstConfiguration(current: Configuration, target: Configuration): Configuration {
  if (isSameGroup(current.voters, target.voters)) return target
  const joint = { ...target, votersOld: current.voters }
  const addresses = new Map<ServerId, string>()
  const known = new Map<ServerId, number>()
  for (const id of serversOf(joint)) {
    const address = target.addresses.get(id) ?? current.addresses.get(id)
    if (address !== undefined) addresses.set(id, address)
    const incarnation = incarnationOf(target, id) ?? incarnationOf(current, id)
    if (incarnation !== null) known.set(id, incarnation)
  }
  return { ...joint, addresses, ...withIncarnations(known) }
}

/** Returns the configuration that follows a joint one (C-new after C-old,new). */
function finalConfiguration({
  voters,
  learners,
  addresses,
  incarnations,
}: Configuration): Configuration {
  const simple: Configuration = { voters, votersOld: null, learners, addresses: new Map() }
  const staying = [...addresses].filter(([id]) => isMember(simple, id))
  const known = [...(incarnations ?? [])].filter(([id]) => isMember(simple, id))
  return { ...simple, addresses: new Map(staying), ...withIncarnations(new Map(known)) }
}

function checkChange(raft: RaftState, target: Configuration, force: boolean): RefusalReason | null {
  const { role, configuration } = raft
  if (role.kind !== 'leader') return refuseBecause('notLeader')
  // Before it has committed an entry of its own term, a leader does not know whether its
  // configuration is committed. A change could then start from the wrong one (the bug found in 2015
  // in single-server changes).
  if (!hasCommittedInTerm(raft, role)) return refuseBecause('notReady')
  if (!isSettled(raft) || isTransferring(raft)) return refuseBecause('changeUnderWay')
  // With `force` the change is made even if disks are full. Its entry takes only one sector.
  if (!force && !hasRoomToPropose(raft, role)) return refuseBecause('diskFull')
  if (target.voters.length === 0) return refuseBecause('noVoter')
  if (configurationProblem(target) !== null) return refuseBecause('invalid')
  if (isSameConfiguration(configuration, target)) return refuseBecause('unchanged')
  const next = firstConfiguration(configuration, target)
  if (!fitsEncoding(next)) return refuseBecause('tooLarge')
  const bytes = encodeConfiguration(next)
  if (bytes.length > raft.options.commandBytesMax) return refuseBecause('tooLarge')
  // Names that are not valid Unicode are decoded as other names, and may then occur twice.
  const readBack = decodeConfiguration(bytes)
  if (readBack === null || !isSameConfiguration(readBack, next)) return refuseBecause('invalid')
  if (isSameGroup(configuration.voters, target.voters)) return null
  return voterChangeRefusalOf(raft, role, target, force)
}

function voterChangeRefusalOf(
  raft: RaftState,
  leader: Leader,
  target: Configuration,
  force: boolean,
): RefusalReason | null {
  const { configuration, now, options } = raft
  const { voters } = target
  const isNew = (id: ServerId): boolean => !isVoter(configuration, id)
  const unknown = voters.filter((id) => isNew(id) && !isMember(configuration, id))
  if (unknown.length > 0) return refuseBecause('unknownServer', unknown)
  const behind = voters.filter((id) => {
    const catchUp = leader.peers.get(id)?.catchUp ?? null
    return isNew(id) && catchUp?.isCaughtUp(now, options.electionTimeoutMaxMs) !== true
  })
  if (behind.length > 0) return refuseBecause('notCaughtUp', behind)
  const heard = new Set(voters.filter((id) => isInContact(raft, leader, id)))
  if (force || hasQuorum(target, heard)) return null
  return refuseBecause(
    'wouldLoseQuorum',
    voters.filter((id) => !heard.has(id)),
  )
}

function refuseBecause(refusal: ChangeRefusal, servers: readonly ServerId[] = []): RefusalReason {
  return { refusal, servers }
}

/** Whether the server has answered within an election timeout. */
function isInContact(raft: RaftState, leader: Leader, id: ServerId): boolean {
  if (id === raft.id) return true
  const contactAt = leader.peers.get(id)?.contact.at ?? Number.NEGATIVE_INFINITY
  return contactAt + raft.options.electionTimeoutMaxMs > raft.now
}

/** Whether no change is under way: the newest configuration is committed, and is not joint. */
export function isSettled({ commitIndex, configuration, configurations }: RaftState): boolean {
  return commitIndex >= configurations.newestIndex && !isJoint(configuration)
}

/** Whether the newest configuration and an entry of this leader's own term are committed. */
function isConfigurationCommitted(raft: RaftState, leader: Leader): boolean {
  return raft.commitIndex >= raft.configurations.newestIndex && hasCommittedInTerm(raft, leader)
}

function appendConfiguration(raft: RaftState, leader: Leader, next: Configuration): LogIndex {
  assert(isConfigurationCommitted(raft, leader), 'at most one configuration is uncommitted')
  const index = raft.log.lastIndex + 1
  const bytes = encodeConfiguration(next)
  leader.uncommittedBytes += bytes.length
  appendToLog(raft, entry(index, raft.currentTerm, 'configuration', bytes))
  return index
}

/**
 * Continues a change once the newest configuration is committed. After a joint configuration, the
 * leader appends the final one. If the leader has no vote in the final one, it steps down (§4.2.2).
 * Otherwise servers that know of their removal are sent nothing more. Called after each step, since
 * any step may commit entries.
 */
export function continueChange(raft: RaftState): void {
  const { role } = raft
  if (role.kind !== 'leader' || !isConfigurationCommitted(raft, role)) return
  if (isJoint(raft.configuration)) {
    appendConfiguration(raft, role, finalConfiguration(raft.configuration))
    // The old voters' majority is no longer needed, so more entries may now be committed.
    advanceCommitIndex(raft)
  } else if (!isVoter(raft.configuration, raft.id)) {
    stepDownAsRemoved(raft)
  } else {
    dropRemovedPeers(raft, role)
  }
}

/** Steps down as the leader of a cluster in which this server no longer votes (§4.2.2). */
function stepDownAsRemoved(raft: RaftState): void {
  // Send the final commitIndex. Otherwise the next leader learns it only by committing its no-op.
  heartbeat(raft)
  const index = raft.configurations.newestIndex
  becomeFollower(raft, null, ['removed', `configuration ${index} leaves it without a vote`])
}

/*
 * The servers to which a leader replicates: all other members, and for a while those that were just
 * removed, so that they learn of their removal and start no elections.
 */

/**
 * How long a removed server is still sent entries, in maximum election timeouts. After that it may
 * be gone for good. If it returns, the rules for votes keep it from disturbing the cluster.
 */
const removedPeerTimeouts = 10

/** Creates a new leader's peers: all members, and those that the newest configuration removes. */
export function initializePeers(raft: RaftState, leader: Leader): void {
  const nextIndex = raft.log.lastIndex + 1
  syncPeers(raft, leader, nextIndex)
  // The previous leader may not have informed the removed servers yet.
  const { previous } = raft.configurations
  for (const server of previous === null ? [] : serversOf(previous)) {
    if (server === raft.id || leader.peers.has(server)) continue
    markDeparting(raft, addPeer(raft, leader, server, nextIndex))
  }
}

/**
 * Updates the peers for a new configuration. New servers are sent the log, from `nextIndex` as a
 * first guess. Removed servers are still sent the entry that removes them.
 */
export function syncPeers(raft: RaftState, leader: Leader, nextIndex: LogIndex): void {
  const { configuration } = raft
  for (const peer of leader.peers.values()) {
    if (!isMember(configuration, peer.id)) markDeparting(raft, peer)
  }
  for (const server of serversOf(configuration)) {
    if (server === raft.id) continue
    const incarnation = incarnationOf(configuration, server)
    const known = leader.peers.get(server)
    // A removed server that joins again may have lost its data in between. One with another data
    // directory certainly has. What it acknowledged before no longer counts.
    if (known !== undefined && (known.departsAt !== null || known.incarnation !== incarnation)) {
      dropPeer(leader, known)
    }
    const peer = leader.peers.get(server) ?? addPeer(raft, leader, server, nextIndex)
    peer.incarnation = incarnation
    if (isVoter(configuration, server)) peer.catchUp = null
    else peer.catchUp ??= new CatchUpRounds(raft.log.lastIndex, raft.now)
  }
}

/** Stops sending to removed servers that know of their removal, or whose time is up. */
function dropRemovedPeers(raft: RaftState, leader: Leader): void {
  const index: LogIndex = raft.configurations.newestIndex
  for (const peer of leader.peers.values()) {
    if (peer.departsAt === null) continue
    if (peer.commit.known >= index || raft.now >= peer.departsAt) dropPeer(leader, peer)
  }
}

function addPeer(raft: RaftState, leader: Leader, server: ServerId, nextIndex: LogIndex): Peer {
  const peer = new Peer(server, nextIndex, raft.now, leader.freshRequestId)
  leader.peers.set(server, peer)
  return peer
}

function markDeparting({ now, options }: RaftState, peer: Peer): void {
  const departureMs: Milliseconds = removedPeerTimeouts * options.electionTimeoutMaxMs
  peer.departsAt ??= now + departureMs
  peer.catchUp = null
}

/** Removes a peer. Its late answers must not be taken for those of a later peer with its name. */
function dropPeer(leader: Leader, peer: Peer): void {
  leader.freshRequestId = Math.max(leader.freshRequestId, peer.requests.nextId)
  leader.peers.delete(peer.id)
}
