/** The store as programs use it, and what `kontiki serve` needs from a running one. */
export type { SubscribeSettings } from './channels/channel.ts'
export { Channel, createMessageSpace } from './channels/channel.ts'
export { messageBytesMax } from './channels/outbox.ts'
export type { MessageSpace } from './channels/space.ts'
export type { ChannelMessage, ChannelSubscription } from './channels/subscription.ts'
export type { ConnectedStoreSettings, WatchingClient } from './connect-store.ts'
export { connectStore, RemoteConnection, StoreClient } from './connect-store.ts'
export { StoreConnection } from './connection/connection.ts'
export { lockLeaseId, queuesPrefix, tasksPrefix } from './connection/internal-keys.ts'
export { Lease } from './connection/lease.ts'
export type { PutCaller } from './connection/put-batches.ts'
export type { StoreRuntime } from './connection/runtime.ts'
export { randomLeaseId } from './connection/runtime.ts'
export { whenActive } from './connection/when-active.ts'
export type { GuardSettings } from './guard.ts'
export { certifiedUser, StoreGuard } from './guard.ts'
export { parseTtl } from './keys/expiring.ts'
export type {
  DeleteSettings,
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
} from './keys/keyspace.ts'
export { Keyspace } from './keys/keyspace.ts'
export { LinkedConnection } from './linked-connection.ts'
export type { ByteServer, UpkeepLimits } from './local-connection.ts'
export { decodeHolder } from './locks/holder.ts'
export type { Place } from './locks/lock-queue.ts'
export { exists, LockQueue } from './locks/lock-queue.ts'
export type {
  CampaignSettings,
  ElectedLeader,
  HeldLock,
  Leadership,
  LockHandle,
  LockSettings,
} from './locks/locks.ts'
export { Election, LockBusyError, LockLostError } from './locks/locks.ts'
export type { OtherHasher } from './logins.ts'
export { hashPassword, newSecret } from './logins.ts'
export type { StoreMachines, WithMachines } from './machines.ts'
export { checkMachines, memberMachine, withMachines } from './machines.ts'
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
export { StoreError } from './protocol/errors.ts'
export { putOf, requestBytesMax, unexpected } from './protocol/requests.ts'
export { bytesOf, textOf } from './protocol/text.ts'
export type { JobRun } from './queues/attempt.ts'
export { PermanentError, RetryLater } from './queues/attempt.ts'
export { announcementOf } from './queues/audit.ts'
export type { AddResult, NewJob } from './queues/bulk.ts'
export { AddAllError } from './queues/bulk.ts'
export type { Job, JobState, QueueReader } from './queues/jobs.ts'
export {
  clearableStates,
  jobStates,
  listQueues,
  oldestDueJob,
  readJob,
  retryJob,
} from './queues/jobs.ts'
export type { JobPriority } from './queues/layout.ts'
export { QueueKeys } from './queues/layout.ts'
export { countJobs, jobFilters, listJobs } from './queues/listing.ts'
export { Queue } from './queues/queue.ts'
export type { StoreReader } from './queues/requests.ts'
export type {
  Backoff,
  CountJobsSettings,
  DoneAttempt,
  FailedAttempt,
  FinishedJobsSettings,
  GetJobSettings,
  JobFilter,
  JobSettings,
  ListJobsSettings,
  QueueSettings,
  WorkSettings,
} from './queues/settings.ts'
export { checkIdentifier } from './queues/settings.ts'
export type { QueueFigures, QueueSurvey } from './queues/survey.ts'
export { queueGauges, surveyQueues } from './queues/survey.ts'
export { Store } from './store.ts'
export { machinePrefix, StoreRouter } from './store-router.ts'
export type { EverySettings, Slot } from './tasks/every.ts'
export { MissedRunsError } from './tasks/every.ts'
export { scheduleOf } from './tasks/schedule.ts'
export { earliestSlotAfter } from './tasks/schedule-change.ts'
export type { TaskRun, TaskStatus } from './tasks/task-status.ts'
export { decodeTaskStatus, lostRun, taskKeys } from './tasks/task-status.ts'
export { ConnectionWatches } from './watches/connection-watches.ts'
