/** The store: its state machine, its requests and their encoding. */
export type {
  AccessAction,
  AccessChange,
  AccessState,
  Permission,
  Principal,
  User,
} from './access.ts'
export {
  AccessControl,
  accessFeature,
  anonymous,
  clusterMember,
  permissionTypes,
  root,
} from './access.ts'
export {
  BatchWriter,
  decodeStoreCommand,
  decodeStoreQuery,
  decodeStoreResult,
  encodeStoreRequest,
  encodeStoreResult,
  hasPrincipal,
  PrincipalPrefix,
  splitPrincipal,
} from './encoding.ts'
export type {
  ChangesRequest,
  ChangesResult,
  Comparison,
  Condition,
  DeleteRequest,
  HistoryPosition,
  KeyRange,
  KeyValue,
  List,
  ListedResult,
  Operation,
  PutOutcome,
  PutRequest,
  RangeRequest,
  RangeResult,
  SortTarget,
  StoreCommand,
  StoreErrorCode,
  StoreQuery,
  StoreResult,
  StoreStats,
  TransactionRequest,
} from './requests.ts'
export {
  contains,
  defaultOperationsMax,
  everyKey,
  firstQuotaBytes,
  firstRevision,
  keysWithPrefix,
  leasePageMax,
  problemOf,
  storeErrorCodes,
  ttlSecondsMax,
  wholeRange,
} from './requests.ts'
export type { SnapshotHeader } from './snapshot.ts'
export { readStoreSnapshot, writeStoreSnapshot } from './snapshot.ts'
export type { StoreSizes } from './store-machine.ts'
export { firstFeatures, isPlainRange, StoreMachine } from './store-machine.ts'
export { PeriodicCompaction, StoreUpkeep } from './upkeep.ts'
export type { Change, WatchMessage, WatchRequest } from './watch.ts'
export { bytesOfChange, Watch, Watches, wholeWatch } from './watch.ts'
