/** `openReplica`: a member over the storage and the transport of a program, on any runtime. */
export {
  type CheckStorageSettings,
  checkStorage,
  StorageCheckError,
  type StorageRule,
} from './check-storage.ts'
export type {
  KontikiReplica,
  LogRecord,
  MachineReplica,
  ReplicaStorage,
  ReplicaTransport,
} from './interfaces.ts'
export { Journal } from './journal.ts'
export { type MemoryNetwork, memoryNetwork, memoryStorage } from './memory.ts'
export { openReplica, openReplicaOn } from './open-replica.ts'
export {
  type RecoveredLog,
  type RecoverSettings,
  recoverReplica,
  recoverReplicaOn,
} from './recover.ts'
export type { Runtime } from './runtime.ts'
export type { MachineReplicaSettings, ReplicaSettings } from './settings.ts'
