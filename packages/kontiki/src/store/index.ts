/** The store: its state machine, its requests and their encoding. */

export type { AccessChange, AccessState, Permission, Principal, User } from './access.ts'
export {
  AccessControl,
  accessFeature,
  anonymous,
  clusterMember,
  permissionTypes,
  root,
} from './access.ts'
export { hasPrincipal, PrincipalPrefix, splitPrincipal } from './access-encoding.ts'
export { addToCounter, encodeCounter } from './counters.ts'
export {
  BatchWriter,
  batchBytesMax,
  decodeStoreCommand,
  decodeStoreQuery,
  encodeStoreRequest,
} from './encoding.ts'
export { expiryFeature } from './expiries.ts'
export { asksForTimestamp } from './expiry-clock.ts'
export * from './internal-keys.ts'
export { checkpointsFeature } from './lease-checkpoints.ts'
export { quotaShares, type Shortage, shortageOf, shortageTexts } from './quota-warnings.ts'
export { isPlainRange } from './ranges.ts'
export type {
  ChangesRequest,
  Comparison,
  Condition,
  DeleteRequest,
  HistoryPosition,
  IncrementRequest,
  KeyRange,
  KeyValue,
  List,
  ListedResult,
  Operation,
  PageRequest,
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
  defaultRange,
  everyKey,
  firstQuotaBytes,
  firstRevision,
  keysWithPrefix,
  leasePageMax,
  needsEtcdRules,
  problemOf,
  rangeWithExpiries,
  transactionPartsMax,
  ttlSecondsMax,
} from './requests.ts'
export { decodeStoreResult, encodeInSteps, encodeStoreResult } from './result-encoding.ts'
export { withArrays } from './results.ts'
export type { SnapshotHeader } from './snapshot.ts'
export { readStoreSnapshot, writeStoreSnapshot } from './snapshot.ts'
export type { StoreSizes } from './store-machine.ts'
export { initialStoreFeatures, StoreMachine } from './store-machine.ts'
export { hasTimestampPrefix, needsTimestamp } from './timestamps.ts'
export {
  decodeTransactionResults,
  decodeTransactions,
  encodeTransactions,
  transactionBatchesFeature,
} from './transaction-batches.ts'
export { rangesMax } from './transactions.ts'
export { PeriodicCompaction, StoreUpkeep } from './upkeep.ts'
export type { Change, WatchMessage, WatchRequest } from './watch.ts'
export { bytesOfChange, defaultWatch, Watch, Watches } from './watch.ts'
