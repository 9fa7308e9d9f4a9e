/** The store: its state machine, its requests and their encoding. */
export {
  BatchWriter,
  decodeStoreCommand,
  decodeStoreQuery,
  decodeStoreResult,
  encodeStoreRequest,
  encodeStoreResult,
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
  keysWithPrefix,
  problemOf,
  storeErrorCodes,
  wholeRange,
} from './requests.ts'
export type { StoreSizes } from './store-machine.ts'
export { firstFeatures, isPlainRange, StoreMachine } from './store-machine.ts'
export { PeriodicCompaction, StoreUpkeep } from './upkeep.ts'
export type { Change, WatchMessage, WatchRequest } from './watch.ts'
export { Watch, Watches, wholeWatch } from './watch.ts'
