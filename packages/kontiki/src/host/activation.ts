/**
 * Activates new features of the state machine.
 * docs/decisions/0014-new-features-are-activated-by-the-log.md has the reasons.
 */
import type { ClusterMember } from '../member/index.ts'
import type { FeatureStatus } from '../state-machine/index.ts'
import type { AskStatus } from './comparison.ts'

/** On the leader: asks all members for their features, and activates those that all have. */
export function activateFeatures(member: ClusterMember, askStatus: AskStatus): void {
  const { replica } = member
  if (replica === null || !replica.hasInactiveFeatures) return
  const { addresses, features } = member.status()
  const others = Object.entries(addresses).filter(([id]) => id !== member.id)
  // The own status counts too, because it omits features that a worker of this member lacks.
  const answers: (FeatureStatus | null)[] = [features]
  if (others.length === 0) replica.activateFeatures(answers)
  for (const [id, address] of others) {
    askStatus(id, address, (status) => {
      answers.push(status?.features ?? null)
      if (answers.length > others.length) replica.activateFeatures(answers)
    })
  }
}
