/** The parts of stable storage that other folders use. */
export type { CommittedEntry } from './committed.ts'
export {
  committedName,
  copySegments,
  mayBeLiveCopy,
  readCommitted,
  readReplayRecords,
  withOnlyReplayRecords,
  writeCommitted,
} from './committed.ts'
export type {
  ClusterRecord,
  Identity,
  InitialMember,
  StartRecord,
  TermBound,
  TermLimit,
} from './directory-files.ts'
export {
  clusterRecordName,
  countStart,
  decodeIdentity,
  identityName,
  incarnationOfLog,
  readClusterRecord,
  readStartRecord,
  readTermBound,
  startRecordName,
  termBoundName,
  termMargin,
  writeClusterRecord,
  writeIdentity,
} from './directory-files.ts'
export { defaultReserveSegments } from './disk-full.ts'
export type { StorageErrorCode } from './errors.ts'
export { diskFailed, isDamage, isFull, isUnreadable, problemOf, StorageError } from './errors.ts'
export type { RepairNeeds } from './file-repair.ts'
export { FileRepair } from './file-repair.ts'
export type { InspectedLog, Inspection } from './inspection.ts'
export { inspectDirectory, snapshotContent } from './inspection.ts'
export { MemorySnapshots, MemoryStorage } from './memory.ts'
export type { SegmentedLogOptions } from './open-log.ts'
export {
  checkLogSizes,
  defaultSegmentBytes,
  isUnused,
  knownLogId,
  openSegmentedLog,
} from './open-log.ts'
export {
  isLogDamage,
  isUnusableLog,
  markLogDiscarded,
  quarantineRedundant,
  quarantineSnapshots,
  removeQuarantined,
  termBoundAfterRebuild,
} from './quarantine.ts'
export type { SalvagedEntry, SalvagedLog } from './salvage.ts'
export { salvageLog } from './salvage.ts'
export type { SegmentedLog } from './segmented-log.ts'
export { segmentName } from './segments.ts'
export * from './small-files.ts'
