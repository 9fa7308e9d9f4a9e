/** The parts of stable storage that other folders use. */
export type { ClusterRecord, Founder, Identity, StartRecord } from './directory-files.ts'
export {
  clusterRecordName,
  countStart,
  identityName,
  incarnationOfLog,
  readClusterRecord,
  readStartRecord,
  storedName,
  writeClusterRecord,
  writeIdentity,
} from './directory-files.ts'
export { defaultReserveSegments } from './disk-full.ts'
export type { StorageErrorCode } from './errors.ts'
export { diskFailed, StorageError } from './errors.ts'
export type { InspectedLog, Inspection } from './inspection.ts'
export { inspectDirectory, snapshotContent } from './inspection.ts'
export { MemorySnapshots, MemoryStorage } from './memory.ts'
export type { SegmentedLogOptions } from './open-log.ts'
export { defaultSegmentBytes, isUnused, openSegmentedLog } from './open-log.ts'
export type { SegmentedLog } from './segmented-log.ts'
