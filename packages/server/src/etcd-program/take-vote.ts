/** Promotes a server that etcd's API has added as a voter, since it starts as a learner. */
import { setTimeout as delay } from 'node:timers/promises'
import type { ServerStatus } from 'kontiki'

/** The pause between two attempts to become a voter. */
const voteRetryMs = 1000

/**
 * Calls `promote` until the server is a voter, or has stopped. After a crash, the next start
 * resumes the attempts. A server that was really removed stops soon, which ends the loop.
 */
export async function promoteUntilVoter(
  status: () => Pick<ServerStatus, 'part' | 'role'>,
  promote: () => Promise<unknown>,
  retryMs: number = voteRetryMs,
): Promise<void> {
  for (let now = status(); now.part !== 'voter' && now.role !== 'stopped'; now = status()) {
    // A server that restarts from a snapshot older than its addition looks removed at first.
    if (now.part !== 'removed') await promote()
    await delay(retryMs)
  }
}
