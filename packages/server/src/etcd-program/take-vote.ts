/** A voter that etcd's API has added begins as a learner, and requests its promotion. */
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
    // A server that restarts with a snapshot from before its addition counts as removed at first.
    if (now.part !== 'removed') await promote()
    await delay(retryMs)
  }
}
