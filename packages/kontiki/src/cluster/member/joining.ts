/**
 * Decides about connections of servers that the configuration does not list with their data
 * directory: those with an invitation (base/invitation.ts), and those that claim to be new members.
 */
import { hasNewerView } from '../../base/incarnation.ts'
import { invitationFor, isInvitation, tokenHintOf } from '../../base/invitation.ts'
import type { Objection, ServerIdentity } from '../../consensus/ports/index.ts'
import {
  incarnationOf,
  leaderIdOf,
  type Milliseconds,
  type RaftState,
} from '../../consensus/raft/index.ts'

type Hash = (text: string) => string

/** On a joining server: returns a refusal if a member expects a join token that it lacks. */
export function joinTokenObjection(
  us: ServerIdentity,
  peer: ServerIdentity,
  wanted: number,
  token: string | undefined,
  hash: Hash,
): Objection | null {
  // A member that is behind may still ask for a join token that was already used.
  if (!isInvitation(wanted) || hasNewerView(us, peer)) return null
  if (token !== undefined && tokenHintOf(invitationFor(token, hash)) === wanted) return null
  const problem = `${us.serverId} has ${token === undefined ? 'no' : 'the wrong'} join token`
  return ['JOIN_TOKEN', `${problem}; start it with the --join-token of kontiki member add`]
}

/** Whether a server has presented the token of its invitation. */
export function hasValidToken(raft: RaftState, peer: ServerIdentity, hash: Hash): boolean {
  const { serverId, incarnation, joinToken } = peer
  if (joinToken === undefined || incarnation === 0 || isInvitation(incarnation)) return false
  return invitationFor(joinToken, hash) === incarnationOf(raft.configuration, serverId)
}

/**
 * On a member: whether a server must wait until the log lists it with its data directory.
 *
 * A server can claim that it was added by a later configuration. A member without a leader must
 * accept that, because it may need this server to catch up. A member with a leader ignores the
 * claim, and waits for the leader to send that configuration.
 */
export function waitsForLog(
  raft: RaftState,
  us: ServerIdentity,
  peer: ServerIdentity,
  now: Milliseconds,
): boolean {
  const { serverId, incarnation } = peer
  const expected = incarnationOf(raft.configuration, serverId)
  const isInvited = isInvitation(expected ?? 0)
  if (!hasNewerView(peer, us)) return isInvited
  const isListed =
    expected === null
      ? raft.configurations.involves(serverId, incarnation)
      : expected === incarnation && !isInvited
  return !isListed && us.isCurrentMember && hasLeader(raft, now) && leaderIdOf(raft) !== serverId
}

function hasLeader(raft: RaftState, now: Milliseconds): boolean {
  const { role, leaderContactAt, options } = raft
  if (leaderIdOf(raft) === null) return false
  return role.kind === 'leader' || now < leaderContactAt + options.electionTimeoutMinMs
}
