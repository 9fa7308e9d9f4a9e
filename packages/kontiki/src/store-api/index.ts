/** The store as programs use it, and what `kontiki serve` needs from a running one. */
export type { ConnectedStoreSettings, WatchingClient } from './connect-store.ts'
export { connectStore, RemoteConnection, StoreClient } from './connect-store.ts'
export type { StoreRuntime } from './connection.ts'
export {
  bytesOf,
  putOf,
  randomLeaseId,
  requestBytesMax,
  StoreConnection,
  textOf,
  unexpected,
} from './connection.ts'
export { StoreError } from './errors.ts'
export type { EverySettings, Slot } from './every.ts'
export { MissedRunsError } from './every.ts'
export { parseTtl } from './expiring.ts'
export type { GuardSettings } from './guard.ts'
export { certifiedUser, StoreGuard } from './guard.ts'
export type { LockHolder } from './holder.ts'
export { decodeHolder, encodeHolder, ownHolder } from './holder.ts'
export { isInternal, isTaskKey, lockLeaseId, tasksPrefix } from './internal-keys.ts'
export type {
  EntriesSettings,
  IncrementSettings,
  Keys,
  ObserveSettings,
  PutSettings,
  StoreChange,
  StoreCondition,
  StoreEntry,
  StoreOperation,
  StoreTransaction,
  TransactionOutcome,
  UpdateSettings,
  WatchSettings,
} from './keyspace.ts'
export { Keyspace } from './keyspace.ts'
export { Lease } from './lease.ts'
export { LinkedConnection } from './linked-connection.ts'
export type { ByteServer, MemberServer, UpkeepLimits } from './local-connection.ts'
export { LocalConnection } from './local-connection.ts'
export type { Place } from './lock-queue.ts'
export { exists, LockQueue } from './lock-queue.ts'
export type {
  CampaignSettings,
  ElectedLeader,
  HeldLock,
  Leadership,
  LockHandle,
  LockSettings,
} from './locks.ts'
export { Election, LockBusyError, LockLostError } from './locks.ts'
export type { OtherHashes } from './logins.ts'
export { hashPassword, newSecret } from './logins.ts'
export type { StoreMachines, WithMachines } from './machines.ts'
export { checkMachines, storeWith, withMachines } from './machines.ts'
export type { StoreLimits, StoreMemberSettings, StoreSettings } from './open-store.ts'
export {
  defaultHistoryMs,
  MemberStore,
  markStore,
  memberOf,
  openStore,
  openStoreMember,
  RunningStore,
  storeServerSettings,
} from './open-store.ts'
export type { PutCaller } from './put-batches.ts'
export { scheduleOf } from './schedule.ts'
export { Store } from './store.ts'
export { machinePrefix, StoreRouter } from './store-router.ts'
export type { EndedRun, TaskRun, TaskStatus } from './task-status.ts'
export { decodeTaskStatus, lostRun, taskKeys } from './task-status.ts'
