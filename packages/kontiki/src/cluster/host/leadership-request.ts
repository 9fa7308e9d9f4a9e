/**
 * A leader of the last release activates the features that were new in it only while all members
 * answer. This release relies on them. So if a member is down, a member of this release takes over,
 * and activates them.
 */
import type { AdminQuestion } from '../../consensus/wire/index.ts'
import type { ActivatingHost, ActivatingMember } from './activation-parts.ts'

const transferTimeoutMs = 2000

/** Returns the function that a follower calls regularly while established features are lacking. */
export function leadershipRequest(member: ActivatingMember, host: ActivatingHost): () => void {
  return () => {
    const { id, leaderId, leaderAddress: address, notCurrent, voters, versions } = member.status()
    if (leaderId === null || address === null) return
    if (notCurrent !== undefined || !voters.includes(id)) return
    host.statusOf(leaderId, address, (leader) => {
      if (leader?.missingMembers === undefined || leader.versions.release === versions.release)
        return
      const json = JSON.stringify({ kind: 'transfer', to: id } satisfies AdminQuestion)
      // After a failure, the next check asks again.
      host.client.call('admin', { json }, { address, timeoutMs: transferTimeoutMs }, () => {})
    })
  }
}
