/**
 * The stored commands and snapshots of the key-value state machine, which came before the store.
 * Servers must recognize that data, and the store converts it.
 */
export { executeKvCommand, type KvEntry } from './commands.ts'
export {
  decodeKvCommand,
  encodeKvResult,
  kvSnapshotCount,
  readKvSnapshot,
  writeKvSnapshot,
} from './encoding.ts'
export { migrationCommand } from './migration.ts'
