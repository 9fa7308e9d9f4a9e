/** State machines: the interface, client sessions, codecs and the command log. */

export { Applier, ApplyError } from './applier.ts'
export { ClusterClock } from './cluster-clock.ts'
export * from './codecs.ts'
export * from './command-gate.ts'
export type { LineSink } from './command-log.ts'
export { CommandLog, entryLine } from './command-log.ts'
export * from './disk-port.ts'
export * from './disk-runner.ts'
export type {
  Activation,
  ActivationHooks,
  FeatureStatus,
  Features,
  FeatureUse,
  InitialStates,
  MigrationTrial,
} from './features.ts'
export {
  ActiveFeatures,
  canRun,
  commonStatus,
  featuresOfMachine,
  featuresToActivate,
  includesFeatures,
  markAllUsed,
  neededFeatures,
  ProgramOutdated,
  qualifiedFeatures,
} from './features.ts'
export type { ClockWatch, PendingQuery, ProgramMachine, ReplayDigest, Runnable } from './runner.ts'
export { hashedSnapshotBytesMax, Runner, runnerOf } from './runner.ts'
export type { SessionCommand } from './session-encoding.ts'
export {
  decodeSessionCommand,
  encodeSessionCommand,
  encodeSessionRequest,
  firstChunkOf,
  readFeatures,
  requestOverheadMax,
  SectionReader,
  SnapshotError,
  snapshotPause,
  writeFeatures,
  writeSection,
} from './session-encoding.ts'
export type { SessionRules } from './session-machine.ts'
export {
  defaultSessionRules,
  primeChunks,
  SessionMachine,
  sequenceWindowMax,
  sessionRules,
  textOf,
  timeLeapMaxMs,
} from './session-machine.ts'
export type { SnapshotReads } from './snapshot-reads.ts'
export type {
  ApplyContext,
  ByteMachine,
  DiskCall,
  MachineStats,
  Outcome,
  Response,
  StateDigest,
  StateMachine,
  WaitingQuery,
} from './state-machine.ts'
export { AnswerTooLarge, CommandRefused, isLocalFailure, LocalFailure } from './state-machine.ts'
export { activationOf, isFeatureListed } from './unused-features.ts'
