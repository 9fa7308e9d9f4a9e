/** Locks and elections: a queue of keys, each of which is attached to its holder's lease. */
export { decodeHolder, encodeHolder, type LockHolder, ownLockHolder } from './holder.ts'
export type { HeldLocks, LockSettings } from './lock-acquisition.ts'
export { exists, LockQueue, type Place } from './lock-queue.ts'
export {
  type CampaignSettings,
  type ElectedLeader,
  Election,
  type HeldLock,
  holdLock,
  type Leadership,
  type LockHandle,
  runLocked,
} from './locks.ts'
