/** The machine's disk and the lock on a data directory, for the programs that run servers. */
export {
  connectToLock,
  DirectoryError,
  DirectoryLock,
  directoryHolder,
  directoryProblem,
  exposureOf,
  lockDirectory,
  lockedBy,
  lockSockets,
} from './directory-lock.ts'
export { renameDurably, syncFile, syncPath } from './durable-names.ts'
export type { NodeDiskOptions } from './node-disk.ts'
export { later, NodeDisk, ReadOnlyDisk } from './node-disk.ts'
export type { Durability } from './node-file.ts'
export { withDescriptors } from './spare-descriptors.ts'
export { hasCode } from './system.ts'
export { decodeText, readTextFile, userPath } from './user-files.ts'
