/** The host's disk and the lock on a data directory, for the programs that run servers. */
export { removeAbandoned } from './abandoned-files.ts'
export {
  DirectoryError,
  directoryProblem,
  lockedBy,
  permissionWarningOf,
} from './directory-errors.ts'
export { DirectoryLock, directoryHolder, lockDirectory } from './directory-lock.ts'
export {
  removeFileSync,
  removePath,
  renameDurably,
  retryWhileInUse,
  syncFile,
  syncPath,
} from './durable-names.ts'
export { incompleteName, isIncomplete, requireComplete } from './incomplete-directory.ts'
export { connectToLock, lockSockets } from './lock-socket.ts'
export { freeBytesIn, later, NodeDisk, ReadOnlyDisk } from './node-disk.ts'
export type { Durability } from './node-file.ts'
export { newPartialPath, requireReplaceable } from './output-file.ts'
export { closeToOthers } from './permissions.ts'
export { withDescriptors } from './spare-descriptors.ts'
export { cgroupBytes, hasCode, isWindows } from './system.ts'
export {
  decodeText,
  readTextFile,
  UndecodableText,
  UserTextDecoder,
  userPath,
} from './user-files.ts'
