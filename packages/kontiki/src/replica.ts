/**
 * A member of a Raft cluster over your own storage and transport. This entry imports nothing from
 * Node.js, so it also runs in browsers.
 *
 * @module kontiki/replica
 */

export { KontikiError } from './base/errors.ts'
export { OptionError } from './base/options.ts'
export { bytesCodecs } from './calls/index.ts'
export type {
  CheckStorageSettings,
  KontikiReplica,
  LogRecord,
  MachineReplica,
  MachineReplicaSettings,
  MemoryNetwork,
  RecoveredLog,
  RecoverSettings,
  ReplicaSettings,
  ReplicaStorage,
  ReplicaTransport,
  StorageRule,
} from './portable/index.ts'
export {
  checkStorage,
  memoryNetwork,
  memoryStorage,
  openReplica,
  recoverReplica,
  StorageCheckError,
} from './portable/index.ts'
export { ReplayChanged } from './replica/index.ts'
export type { ApplyContext, Codec, StateMachine } from './state-machine/index.ts'
export {
  bytesCodec,
  CommandRefused,
  jsonCodec,
  LocalFailure,
  textCodec,
} from './state-machine/index.ts'
export { StorageError } from './storage/index.ts'
