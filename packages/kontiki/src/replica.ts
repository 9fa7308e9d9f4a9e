/**
 * A member of a Raft cluster over your own storage and transport. This entry imports nothing from
 * Node.js, so it also runs in browsers.
 *
 * @module kontiki/replica
 */

export { bytesCodecs } from './api/calls/index.ts'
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
} from './api/open-replica/index.ts'
export {
  checkStorage,
  memoryNetwork,
  memoryStorage,
  openReplica,
  recoverReplica,
  StorageCheckError,
} from './api/open-replica/index.ts'
export { KontikiError } from './base/errors.ts'
export { OptionError } from './base/options.ts'
export { ReplayChanged } from './consensus/replica/index.ts'
export type { ApplyContext, Codec, StateMachine } from './consensus/state-machine/index.ts'
export {
  bytesCodec,
  CommandRefused,
  jsonCodec,
  LocalFailure,
  textCodec,
} from './consensus/state-machine/index.ts'
export { StorageError } from './consensus/storage/index.ts'
