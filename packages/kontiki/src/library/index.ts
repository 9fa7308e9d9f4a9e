/**
 * The package entry `kontiki`: runs a Raft server inside a Node.js program. It also has the client,
 * the administration of a cluster, and a replicated store.
 *
 * @module kontiki
 */
export { keyValueMachine } from '../deprecated/key-value-machine.ts'
export { DirectoryError } from '../disk/index.ts'
export type { ApplyContext, ByteMachine, StateMachine } from '../state-machine/index.ts'
export {
  ApplyError,
  CommandRefused,
  LocalFailure,
  ProgramOutdated,
} from '../state-machine/index.ts'
export type { StorageErrorCode } from '../storage/index.ts'
export { StorageError } from '../storage/index.ts'
export { TransportError } from '../transport/index.ts'
export type { Member, MemberPart, MembersAnswer, SnapshotAnswer } from '../wire/index.ts'
export type {
  AddSettings,
  Admin,
  AdminSettings,
  ChangeSettings,
  GuideSettings,
  RemoveSettings,
} from './admin.ts'
export { openAdmin } from './admin.ts'
export type { BackupSettings } from './backup.ts'
export * from './client.ts'
export type { KontikiServer, MachineServer, ServerEvents } from './open-server.ts'
export { openServer } from './open-server.ts'
export type { StoreSettings } from './open-store.ts'
export { MemberStore, openStore } from './open-store.ts'
export type { MachineServerSettings, ServerSettings } from './options.ts'
