/** The data of the first release's key-value state machine, and its migration to the store. */
export type {
  KvCommand,
  KvEntries,
  KvEntry,
  KvError,
  KvErrorCode,
  KvExpectation,
  KvResult,
  KvRevision,
} from './commands.ts'
export { executeKvCommand, keyBytesMax, kvErrorCodes, valueBytesMax } from './commands.ts'
export {
  decodeKvCommand,
  encodeKvResult,
  kvCommandCodes,
  kvResultCodes,
  readKvEntry,
  readKvRevision,
  readKvSnapshot,
  writeKvEntry,
  writeKvSnapshot,
} from './encoding.ts'
export { MigratingStore, migrationCommand } from './migrating-store.ts'
