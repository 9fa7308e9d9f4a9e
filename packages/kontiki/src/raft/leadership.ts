/**
 * The conditions under which a leader continues to lead: contact with a quorum (§6.2) and a disk
 * that responds. Leases (§6.4.1) are based on the same contact.
 */
import { isLongDelay, noteDelay } from './adaptive-timeout.ts'
import { isVoter } from './configuration.ts'
import { diskBusySince, diskPatienceMs } from './disk.ts'
import { reachedByQuorum } from './quorum.ts'
import { becomeFollower, type Leader } from './role.ts'
import type { RaftState } from './state.ts'
import type { Milliseconds, ServerId } from './types.ts'

/**
 * Returns the latest time at which a quorum was in contact. Each answered request counts from when
 * it was sent (§6.2). The leader itself always counts as present.
 */
export function quorumContactAt(raft: RaftState, leader: Leader): Milliseconds {
  return contactAt(raft, leader, raft.now)
}

/** Measures the answer to a request sent at `sentAt`, unless a quorum has answered faster. */
export function noteRoundTrip(raft: RaftState, from: ServerId, sentAt: Milliseconds): void {
  const { role, now, configuration } = raft
  if (role.kind !== 'leader' || !isLongDelay(raft, now - sentAt)) return
  if (isVoter(configuration, from) && quorumContactAt(raft, role) < sentAt) {
    noteDelay(raft, 'roundTrip', now - sentAt)
  }
}

function contactAt(raft: RaftState, leader: Leader, ownContactAt: Milliseconds): Milliseconds {
  const valueAt = (id: ServerId): Milliseconds =>
    id === raft.id ? ownContactAt : (leader.peers.get(id)?.contactAt ?? Number.NEGATIVE_INFINITY)
  return reachedByQuorum(raft.configuration, valueAt)
}

/**
 * Returns when the leader must step down: after an election timeout without answers from a quorum,
 * or when its disk has been silent for too long. Without a quorum, another leader may have been
 * elected, and clients should look for that one (§6.2). A leader that is a majority by itself never
 * loses its quorum.
 */
export function quorumDeadline(raft: RaftState, leader: Leader): Milliseconds {
  const { electionTimeoutMaxMs } = raft.options
  const quorumIsLostAt = contactAt(raft, leader, Number.POSITIVE_INFINITY) + electionTimeoutMaxMs
  return Math.min(quorumIsLostAt, diskDeadline(raft, leader))
}

/**
 * Returns when the leader must step down because of its disk. With a silent disk it can neither
 * shorten its log nor read a snapshot for a follower. Yet followers that hear it elect no other
 * leader. A leader without peers waits for its disk.
 */
function diskDeadline(raft: RaftState, { peers }: Leader): Milliseconds {
  if (peers.size === 0) return Number.POSITIVE_INFINITY
  let since = diskBusySince(raft)
  for (const { install } of peers.values()) {
    // A disk that does not answer reads will not save entries either.
    if (install?.isReading === true) since = Math.min(since, install.askedAt)
  }
  return since + diskPatienceMs(raft)
}

/** Steps down, because the deadline for the quorum or the disk has passed. */
export function loseQuorum(raft: RaftState): void {
  const { role, now } = raft
  const isSilent = role.kind === 'leader' && now >= diskDeadline(raft, role)
  becomeFollower(
    raft,
    null,
    isSilent
      ? ['diskStalled', 'its own disk is silent']
      : ['quorumLost', 'no majority answered within an election timeout'],
  )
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
    const at = leader.peers.get(id)?.provenContactAt ?? Number.NEGATIVE_INFINITY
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
