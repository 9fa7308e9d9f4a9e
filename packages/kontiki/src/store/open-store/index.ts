/** `openStore` and `connectStore`, which join the store's features to a member or a client. */
export {
  type ConnectedStoreSettings,
  connectStore,
  RemoteConnection,
  StoreClient,
  type WatchingClient,
} from './connect-store.ts'
export { LinkedConnection } from './linked-connection.ts'
export type { ByteServer, UpkeepLimits } from './local-connection.ts'
export {
  checkMachines,
  memberMachine,
  type StoreMachines,
  type WithMachines,
  withMachines,
} from './machines.ts'
export {
  defaultHistoryMs,
  MemberStore,
  memberOf,
  openStore,
  openStoreMember,
  RunningStore,
  type StoreLimits,
  type StoreMemberSettings,
  type StoreSettings,
  storeServerSettings,
} from './open-store.ts'
export { Store } from './store.ts'
export { machinePrefix, StoreRouter, splitMachineName } from './store-router.ts'
export { hasAdditionalMachines } from './stored-machines.ts'
