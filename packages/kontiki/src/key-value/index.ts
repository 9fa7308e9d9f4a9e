/** The data of the first release's key-value state machine, and its migration to the store. */
export * from './commands.ts'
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
