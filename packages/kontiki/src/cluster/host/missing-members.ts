/** The members that do not answer a server, for its status and for the errors of its calls. */

import { type Milliseconds, type ServerId, serversOf } from '../../consensus/raft/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { ClusterMember } from '../member/index.ts'

/** A leader judges by the answers to its heartbeats, and a follower by its connections. */
export function missingMembersOf(member: ClusterMember, now: Milliseconds): ServerId[] {
  if (member.replica === null) return []
  const { role, configuration, options } = member.replica.state
  return serversOf(configuration).filter((id) => {
    if (id === member.id) return false
    const peer = role.kind === 'leader' ? role.peers.get(id) : undefined
    const isSilent = peer !== undefined && now > peer.contact.at + options.electionTimeoutMaxMs
    return isSilent || member.transport.connectedAs(id) === null
  })
}

/** Returns the end of a message that names the missing members; '' if there are none. */
export function missingMembersText({
  missingMembers: ids = [],
}: Pick<ServerStatus, 'missingMembers'>): string {
  if (ids.length === 0) return ''
  return `; ${ids.join(', ')} ${ids.length === 1 ? 'does' : 'do'} not answer`
}
