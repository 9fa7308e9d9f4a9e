/**
 * The package entry `kontiki/client`: clients of a cluster with any state machine, and
 * of the replicated store.
 *
 * @module kontiki/client
 */

export { OptionError } from '../base/options.ts'
export type { ClientEvent, ClientOptions, KontikiErrorCode, Outcome } from '../client/index.ts'
export { describeClientEvent, KontikiError } from '../client/index.ts'
export * from '../deprecated/key-value-store.ts'
export type { ServerStatus } from '../server/index.ts'
export type {
  Codec,
  MachineCodecs,
} from '../state-machine/index.ts'
export { bytesCodec, jsonCodec, textCodec } from '../state-machine/index.ts'
export type { TlsFiles } from '../transport/index.ts'
export type { Consistency } from '../wire/index.ts'
export type { ConnectedStoreSettings } from './connect-store.ts'
export { connectStore } from './connect-store.ts'
export type {
  CommandContext,
  Machine,
  MachineCalls,
  MachineDefinition,
  QueryContext,
} from './define-machine.ts'
export { defineMachine } from './define-machine.ts'
export type { EverySettings, Slot } from './every.ts'
export { MissedRunsError } from './every.ts'
export { Lease } from './lease.ts'
export type {
  CampaignSettings,
  ElectedLeader,
  HeldLock,
  Leadership,
  LockSettings,
} from './locks.ts'
export { Election } from './locks.ts'
export type {
  Client,
  ClientSettings,
  MachineClient,
  MachineClientSettings,
  ServerReport,
} from './open-client.ts'
export { openClient } from './open-client.ts'
export type {
  ByteClient,
  GivenCodecs,
  OperationSettings,
  ProposeSettings,
  QuerySettings,
} from './operations.ts'
export { bytesCodecs } from './operations.ts'
export type { Login, LoginSetting, ServerList, TlsSetting } from './options.ts'
export type {
  EntriesSettings,
  Keys,
  PutSettings,
  StoreChange,
  StoreCondition,
  StoreEntry,
  StoreOperation,
  StoreTransaction,
  TransactionOutcome,
  WatchSettings,
} from './store.ts'
export { Keyspace, Store } from './store.ts'
export { StoreError } from './store-error.ts'
export type { Telemetry } from './telemetry.ts'
