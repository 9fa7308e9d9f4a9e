/**
 * Lets the leader check the rights of the console's user. Other servers trust the member
 * credential, but this member's own users can be outdated: it may be behind, removed, or out of
 * disk space.
 */
import { StoreError } from 'kontiki'
import type { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { anonymous, type Principal } from 'kontiki/internal/store/machine/index.js'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'

/** The interval at which the leader confirms the rights of the animation's viewer. */
const recheckEveryMs = 1000

/** An open animation ends after this time without a confirmation. An election takes less. */
const unconfirmedMsMax = 10_000

/** Returns the store with the permissions of a user. */
export function storeOf(member: RunningStore, user: Principal): StoreConnection {
  // A store without users would reject the user named in a certificate, so act anonymously.
  return member.actingFor(member.guard.access.users.size > 0 ? user : anonymous)
}

/** Whether the member has a credential. Without one, each server checks its requests itself. */
export function hasCredential({ guard }: RunningStore): boolean {
  return guard.tokens.memberProof !== ''
}

/** Rejects with a `StoreError` if the leader denies the right, and otherwise if none answers. */
export async function requireAtLeader(
  member: RunningStore,
  user: Principal,
  needed: 'user' | 'root',
  timeoutMs: number,
): Promise<void> {
  await storeOf(member, user).ask({ kind: needed === 'root' ? 'users' : 'stats' }, { timeoutMs })
}

/**
 * Authorizes a viewer of the animation, which shows the other members' logs. Returns a function
 * that is true as long as the leader confirms the role root.
 */
export async function authorizeViewer(
  member: RunningStore,
  user: Principal,
  timeoutMs: number,
): Promise<() => boolean> {
  const isOpenToAll = (): boolean => {
    return !hasCredential(member) || (member.copy === 'current' && !member.guard.access.isEnabled)
  }
  if (!isOpenToAll()) await requireAtLeader(member, user, 'root', timeoutMs)
  let isDenied = false
  let checkedAt = Number.NEGATIVE_INFINITY
  let confirmedAt = performance.now()
  const recheck = async (): Promise<void> => {
    checkedAt = performance.now()
    try {
      await requireAtLeader(member, user, 'root', recheckEveryMs)
      confirmedAt = performance.now()
    } catch (error) {
      isDenied ||= error instanceof StoreError
    }
  }
  return () => {
    const now = performance.now()
    if (hasCredential(member) && now >= checkedAt + recheckEveryMs) void recheck()
    if (isOpenToAll()) confirmedAt = now
    return !isDenied && now < confirmedAt + unconfirmedMsMax
  }
}
