/** Keys with values of JavaScript: reads, writes, transactions, expiry and watches. */
export type { StoreEntry } from './entries.ts'
export { parseTtl } from './expiring.ts'
export { KeyWatch } from './key-watch.ts'
export {
  checkValueCodec,
  type DeleteSettings,
  type EntriesSettings,
  type IncrementSettings,
  type Keys,
  Keyspace,
  type ObserveSettings,
  optional,
  type PutSettings,
  type StoreChange,
  type StoreCondition,
  type StoreOperation,
  type StoreTransaction,
  type TransactionOutcome,
  type TransactionParts,
  transactionPartsOf,
  type UpdateSettings,
  type WatchSettings,
} from './keyspace.ts'
export { priorityAfterMs, UpdateTurns, yieldMaxMs } from './update-turns.ts'
