/** `openServer`: a host of cluster/host with real sockets, a real data directory and promises. */
export { ownName } from './discovery-options.ts'
export { portOf } from './disk-states.ts'
export { openDiskServer, openDiskThread } from './disk-thread.ts'
export { readMachineSection } from './machine-kind.ts'
export { hasMigratedStore, hasStore, markStore } from './machine-record.ts'
export {
  type GuardedServer,
  type MachineServer,
  openGuardedServer,
  openServer,
  refuseOverridden,
} from './open-server.ts'
export {
  checkMachine,
  type DiskServerSettings,
  type MachineServerSettings,
  type ServerSettings,
} from './options.ts'
