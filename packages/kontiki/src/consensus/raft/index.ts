/**
 * The Raft algorithm as a pure state machine: inputs go in, and effects come out. Programs import
 * a part of it as `kontiki/raft`. Figure 2 of the paper is in state.ts, raft.ts, election.ts,
 * append-entries.ts and replication.ts.
 */
export {
  type AcknowledgedState,
  acknowledgedBy,
  missingAcknowledgements,
  type RecoveredState,
} from './acknowledged.ts'
export { type DelayKind, decisiveDelay, isAdaptive } from './adaptive-timeout.ts'
export {
  type Configuration,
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
export { CourseCredit } from './course-peer.ts'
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
export { InflightWindow } from './inflight.ts'
export {
  type Arriving,
  type ChangeMembership,
  type Disconnected,
  type DiskSpace,
  type Input,
  type ProposalId,
  type ProposalOrigin,
  type Propose,
  type ProposedKind,
  type Read,
  type ReadConsistency,
  type ReadId,
  type ReadOrigin,
  type Receive,
  type Resume,
  type Saved,
  saved,
  type Tick,
  type Transfer,
  type TransferId,
} from './input.ts'
export { Log } from './log.ts'
export {
  type AppendEntriesRequest,
  type AppendEntriesResponse,
  appendEntriesAccepted,
  appendEntriesObsolete,
  appendEntriesRefused,
  appendEntriesRequest,
  type FollowerCondition,
  type InstallSnapshotRequest,
  type InstallSnapshotResponse,
  installSnapshotRequest,
  installSnapshotResponse,
  type Message,
  type PreVoteRequest,
  type PreVoteResponse,
  preVoteRequest,
  preVoteResponse,
  type ReadIndexRequest,
  type ReadIndexResponse,
  type Receipt,
  type RequestVoteRequest,
  type RequestVoteResponse,
  readIndexRequest,
  readIndexResponse,
  requestVoteRequest,
  requestVoteResponse,
  type TimeoutNowRequest,
  timeoutNowRequest,
} from './message.ts'
export { readIndexOf } from './offers.ts'
export { defaultOptions, type RaftOptions, raftOptions } from './options.ts'
export { Peer } from './peer.ts'
export { hasQuorum, majorityOf, reachedByMajority, reachedByQuorum } from './quorum.ts'
export { Raft } from './raft.ts'
export { damagedReadIdMin } from './reads.ts'
export {
  type Candidate,
  type Follower,
  type Leader,
  leaderIdOf,
  type PreCandidate,
  type Role,
} from './role.ts'
export { mayOvertakeEntries, slowestBytesPerMs } from './slow-link.ts'
export { isSameSnapshot, type Snapshot, type SnapshotPoint, snapshot } from './snapshot.ts'
export type { RaftSetup, RaftState } from './state.ts'
export {
  type EntriesRead,
  estimateEntryMemory,
  type LogOutline,
  type ReadEntries,
  type TermRun,
} from './stored-entries.ts'
export {
  type Entry,
  type EntryKind,
  entry,
  isSameEntry,
  type LogIndex,
  type Milliseconds,
  type RequestId,
  type ServerId,
  type Term,
} from './types.ts'
