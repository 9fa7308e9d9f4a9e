/**
 * The conditions under which a leader continues to lead: contact with a quorum (§6.2), and its own
 * health. Leases (§6.4.1) are based on the same contact. Figure 3.1 needs none of these rules.
 */

import { isLongDelay, recordDelay } from './adaptive-timeout.ts'
import { isVoter } from './configuration.ts'
import {
  brokenDiskTimeoutMs,
  diskBusySince,
  diskIsStalled,
  hasFasterDisk,
  isKnownToHaveRoom,
} from './disk.ts'
import type { RoleChangeReason } from './effects.ts'
import { extendElectionTimer } from './election-timer.ts'
import {
  hasAppliedBacklog,
  hasBrokenStateMachine,
  hasSlowStateMachine,
  isFit,
  pausesTooOften,
} from './impairment.ts'
import type { Peer } from './peer.ts'
import { reachedByQuorum } from './quorum.ts'
import { becomeFollower, type Leader } from './role.ts'
import { hasBlockedLinks } from './slow-link.ts'
import type { RaftState } from './state.ts'
import { handOver } from './transfer.ts'
import type { Milliseconds, ServerId } from './types.ts'

interface StepDownRule {
  readonly applies: (raft: RaftState, leader: Leader) => boolean
  readonly leave: (raft: RaftState, leader: Leader) => void
}

/** When a step-down rule is checked: at `quorumDeadline`, after a heartbeat, or after a batch. */
type CheckTrigger = 'deadline' | 'heartbeat' | 'batch'

/** The reasons for which a leader gives up leadership, in the order of their checks. */
const stepDownRules: Readonly<Record<CheckTrigger, readonly StepDownRule[]>> = {
  deadline: [
    {
      applies: (raft, leader) => raft.now >= diskDeadline(raft, leader),
      leave: stepDown('diskStalled', 'its own disk is silent'),
    },
    {
      applies: (raft, leader) => raft.now >= quorumDeadline(raft, leader),
      leave: stepDown('quorumLost', 'no majority answered within an election timeout'),
    },
  ],
  heartbeat: [
    {
      applies: hasBlockedLinks,
      leave(raft) {
        becomeFollower(raft, null, ['quorumLost', 'its entries do not reach a majority'])
        extendElectionTimer(raft)
      },
    },
  ],
  batch: [
    { applies: (raft) => raft.diskIsFull, leave: handOverTo(isKnownToHaveRoom) },
    {
      applies: (raft) => raft.options.tolerateSlowDisks && diskIsStalled(raft),
      leave: handOverTo((raft, peer) => isKnownToHaveRoom(raft, peer) && hasFasterDisk(raft, peer)),
    },
    { applies: hasSlowStateMachine, leave: handOverTo(hasAppliedBacklog) },
    {
      applies: hasBrokenStateMachine,
      // Choose a peer without `tolerateSlowDisks`: it reports no health, and will not hand back.
      leave: handOverTo((raft, peer) => isKnownToHaveRoom(raft, peer) && !peer.health.condition),
    },
    { applies: pausesTooOften, leave: handOverTo(isFit) },
  ],
}

function stepDown(...reason: RoleChangeReason): StepDownRule['leave'] {
  return (raft) => becomeFollower(raft, null, reason)
}

function handOverTo(isSuccessor: (raft: RaftState, peer: Peer) => boolean): StepDownRule['leave'] {
  return (raft, leader) => handOver(raft, leader, (peer) => isSuccessor(raft, peer))
}

/** Steps down or begins a transfer, if one of the rules for this trigger applies. */
export function applyStepDownRules(raft: RaftState, leader: Leader, occasion: CheckTrigger): void {
  for (const { applies, leave } of stepDownRules[occasion]) {
    if (raft.role === leader && applies(raft, leader)) leave(raft, leader)
  }
}

/**
 * Returns the latest time at which a quorum was in contact. Each answered request counts from when
 * it was sent (§6.2). The leader itself always counts as present.
 */
export function quorumContactAt(raft: RaftState, leader: Leader): Milliseconds {
  return contactAt(raft, leader, raft.now)
}

/** Whether the peer has answered within an election timeout, and has not disconnected since. */
export function isInContact({ now, options }: RaftState, peer: Peer): boolean {
  return (
    peer.contact.at > peer.contact.disconnectedAt &&
    now < peer.contact.at + options.electionTimeoutMaxMs
  )
}

/** Records a slow round trip as a delay, unless a quorum has answered since `sentAt`. */
export function recordRoundTrip(raft: RaftState, from: ServerId, sentAt: Milliseconds): void {
  const { role, now, configuration } = raft
  if (role.kind !== 'leader' || !isLongDelay(raft, now - sentAt)) return
  if (isVoter(configuration, from) && quorumContactAt(raft, role) < sentAt) {
    recordDelay(raft, 'roundTrip', now - sentAt)
  }
}

function contactAt(raft: RaftState, leader: Leader, ownContactAt: Milliseconds): Milliseconds {
  const valueAt = (id: ServerId): Milliseconds =>
    id === raft.id ? ownContactAt : (leader.peers.get(id)?.contact.at ?? Number.NEGATIVE_INFINITY)
  return reachedByQuorum(raft.configuration, valueAt)
}

/**
 * Returns when the leader must step down: after an election timeout without answers from a quorum,
 * or when its disk has been stalled for too long. Without a quorum, another leader may have been
 * elected, and clients should look for that one (§6.2). A leader that is a majority by itself never
 * loses its quorum.
 */
export function quorumDeadline(raft: RaftState, leader: Leader): Milliseconds {
  const { electionTimeoutMaxMs } = raft.options
  const quorumIsLostAt = contactAt(raft, leader, Number.POSITIVE_INFINITY) + electionTimeoutMaxMs
  return Math.min(quorumIsLostAt, diskDeadline(raft, leader))
}

/**
 * Returns when the leader must step down because of its disk. With a stalled disk it can neither
 * shorten its log nor read a snapshot for a follower. But while it sends heartbeats, the followers
 * elect no other leader. A leader without peers waits for its disk.
 */
function diskDeadline(raft: RaftState, { peers }: Leader): Milliseconds {
  if (peers.size === 0) return Number.POSITIVE_INFINITY
  let since = diskBusySince(raft)
  for (const { install } of peers.values()) {
    // A disk that does not answer reads will not save entries either.
    if (install?.isReading === true) since = Math.min(since, install.askedAt)
  }
  return since + brokenDiskTimeoutMs(raft)
}

/*
 * Leases (§6.4.1), if `leaseClockDriftMax` is set: the leader answers reads by its clock, without a
 * round of heartbeats. A server that has heard a leader does not vote for another within the
 * shortest election timeout (election.ts). So after a quorum has answered, no other leader can be
 * elected within that time, counted from when the requests were sent, minus the possible drift of
 * the clocks.
 *
 * Leases are off by default, because no server can check that the clocks stay within the bound. A
 * lease ends early if the process was suspended, since its clock may have been, too. And after a
 * TimeoutNow there are no leases for the rest of the term: voters accept the election that it
 * causes, and the message may arrive at any time.
 */

/** Returns the time until which the leader may answer reads without asking other servers. */
export function leaseDeadline(raft: RaftState, leader: Leader): Milliseconds {
  const { leaseClockDriftMax, electionTimeoutMinMs } = raft.options
  if (leaseClockDriftMax === null || raft.transfer !== null) return Number.NEGATIVE_INFINITY
  const contactAt = (id: ServerId): Milliseconds => {
    if (id === raft.id) return Number.POSITIVE_INFINITY
    const at = leader.peers.get(id)?.contact.provenAt ?? Number.NEGATIVE_INFINITY
    return at >= leader.leaseFrom ? at : Number.NEGATIVE_INFINITY
  }
  const quorumContactAt = reachedByQuorum(raft.configuration, contactAt)
  return quorumContactAt + electionTimeoutMinMs / (1 + leaseClockDriftMax)
}

/** Ends the current lease, because the process was suspended. Answers to new requests renew it. */
export function dropLease(raft: RaftState): void {
  const { role } = raft
  if (role.kind === 'leader') role.leaseFrom = Math.max(role.leaseFrom, raft.now)
}

/** Rules out leases for the rest of this term. */
export function renounceLeases(leader: Leader): void {
  leader.leaseFrom = Number.POSITIVE_INFINITY
}
