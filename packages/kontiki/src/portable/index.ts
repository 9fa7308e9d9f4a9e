/** `openReplica`: a member over the storage and the transport of a program, on any runtime. */
export type { CheckStorageSettings, StorageRule } from './check-storage.ts'
export { checkStorage, StorageCheckError } from './check-storage.ts'
export * from './interfaces.ts'
export type { MemoryNetwork } from './memory.ts'
export { memoryNetwork, memoryStorage } from './memory.ts'
export { openReplica } from './open-replica.ts'
export { type RecoveredLog, type RecoverSettings, recoverReplica } from './recover.ts'
export type { ReplicaSettings } from './settings.ts'
