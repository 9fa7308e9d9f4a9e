/** The core, for the other folders. Programs import `kontiki/raft`, a part of it. */
export { Random } from '../base/random.ts'
export type { AcknowledgedState, RecoveredState } from './acknowledged.ts'
export { acknowledgedBy, missingAcknowledgements } from './acknowledged.ts'
export type { DelayKind } from './adaptive-timeout.ts'
export { decisiveDelay, isAdaptive } from './adaptive-timeout.ts'
export type { Configuration } from './configuration.ts'
export {
  configuration,
  configurationProblem,
  emptyConfiguration,
  incarnationOf,
  isJoint,
  isMember,
  isSameConfiguration,
  isVoter,
  makeConfiguration,
  serversOf,
  votersOf,
} from './configuration.ts'
export {
  configurationBytesMax,
  decodeConfiguration,
  encodeConfiguration,
} from './configuration-codec.ts'
export { ConfigurationHistory } from './configuration-history.ts'
export {
  describeConfiguration,
  describeEntry,
  describeMessage,
  describeNotice,
} from './describe.ts'
export { diskStalledAt } from './disk.ts'
export type {
  Answer,
  ChangeAnswer,
  ChangeRefusal,
  ChunkEffect,
  Effects,
  Notice,
  ProposalAnswer,
  ReadAnswer,
  ReadRefusal,
  Refusal,
  RoleChangeCause,
  Save,
  TransferAnswer,
} from './effects.ts'
export { isRebuilding } from './election.ts'
export type {
  Arriving,
  ChangeMembership,
  Disconnected,
  DiskSpace,
  Input,
  ProposalId,
  ProposalOrigin,
  Propose,
  ProposedKind,
  Read,
  ReadConsistency,
  ReadId,
  ReadOrigin,
  Receive,
  Resume,
  Saved,
  Tick,
  Transfer,
  TransferId,
} from './input.ts'
export { saved } from './input.ts'
export { LegacyCredit } from './legacy-peer.ts'
export { Log } from './log.ts'
export type {
  AppendEntriesRequest,
  AppendEntriesResponse,
  FollowerCondition,
  InstallSnapshotRequest,
  InstallSnapshotResponse,
  Message,
  PreVoteRequest,
  PreVoteResponse,
  ReadIndexRequest,
  ReadIndexResponse,
  Receipt,
  RequestVoteRequest,
  RequestVoteResponse,
  TimeoutNowRequest,
} from './message.ts'
export {
  appendEntriesAccepted,
  appendEntriesObsolete,
  appendEntriesRefused,
  appendEntriesRequest,
  installSnapshotRequest,
  installSnapshotResponse,
  preVoteRequest,
  preVoteResponse,
  readIndexRequest,
  readIndexResponse,
  requestVoteRequest,
  requestVoteResponse,
  timeoutNowRequest,
} from './message.ts'
export { readIndexOf } from './offers.ts'
export type { RaftOptions } from './options.ts'
export { defaultOptions, raftOptions } from './options.ts'
export type { Peer } from './peer.ts'
export { hasQuorum, majorityOf, reachedByMajority, reachedByQuorum } from './quorum.ts'
export { Raft } from './raft.ts'
export { damagedReadIdMin } from './reads.ts'
export type { Candidate, Follower, Leader, PreCandidate, Role } from './role.ts'
export { leaderIdOf } from './role.ts'
export { mayOvertakeEntries, slowestBytesPerMs } from './slow-link.ts'
export type { Snapshot, SnapshotPoint } from './snapshot.ts'
export { isSameSnapshot, snapshot } from './snapshot.ts'
export type { RaftSetup, RaftState } from './state.ts'
export type { EntriesRead, LogOutline, ReadEntries, TermRun } from './stored-entries.ts'
export { estimateEntryMemory } from './stored-entries.ts'
export type {
  Entry,
  EntryKind,
  LogIndex,
  Milliseconds,
  RequestId,
  ServerId,
  Term,
} from './types.ts'
export { entry, isSameEntry } from './types.ts'
