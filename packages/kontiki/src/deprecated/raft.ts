/** The parts of the core that `kontiki/raft` exported in version 0.1, some under former names. */
import {
  acknowledgedBy,
  Raft as Core,
  type RaftState as CoreState,
  diskStalledAt,
  isRebuilding,
  type Log,
  type LogIndex,
  missingAcknowledgements,
  type RaftSetup,
  type ServerId,
  type Term,
} from '../raft/index.ts'

export { checkNames, checkSwitch } from '../base/options.ts'
export type {
  Candidate,
  ChangeId,
  ChangeMembership,
  ChangeRefusal,
  ChunkRead,
  ChunkStored,
  DiskSpace,
  Follower,
  Leader,
  Paused,
  Peer,
  PreCandidate,
  ProposalId,
  Propose,
  ProposedKind,
  Read,
  ReadConsistency,
  ReadId,
  ReadRefusal,
  Receive,
  Refusal,
  RequestId,
  Resume,
  Role,
  SaveId,
  SnapshotPoint,
  SnapshotTaken,
  Tick,
  Transfer,
  TransferId,
  TransferRefusal,
} from '../raft/index.ts'
export {
  appendEntriesAccepted,
  appendEntriesObsolete,
  appendEntriesRefused,
  appendEntriesRequest,
  ConfigurationHistory,
  configurationBytesMax,
  configurationProblem,
  decodeConfiguration,
  describeConfiguration,
  describeEntry,
  emptyConfiguration,
  encodeConfiguration,
  hasQuorum,
  incarnationOf,
  installSnapshotRequest,
  installSnapshotResponse,
  isJoint,
  isMember,
  isSameConfiguration,
  isSameSnapshot,
  isVoter,
  LegacyCredit,
  Log,
  leaderIdOf,
  majorityOf,
  makeConfiguration,
  mayFollow,
  preVoteRequest,
  preVoteResponse,
  raftOptions,
  reachedByMajority,
  reachedByQuorum,
  readIndexRequest,
  readIndexResponse,
  requestVoteRequest,
  requestVoteResponse,
  serversOf,
  snapshot,
  timeoutNowRequest,
  votersOf,
} from '../raft/index.ts'

/** @deprecated What one server has acknowledged. `openServer` checks this itself. */
export interface Promised {
  readonly incarnation: number | null
  readonly term: Term
  readonly matchIndex: LogIndex
  /** The last committed entry that it has acknowledged. */
  readonly committedIndex: LogIndex
}

/** @deprecated The state that a server reports from its start. */
export interface Kept {
  readonly term: Term
  readonly lastIndex: LogIndex
  readonly refillTerm: Term
}

/** @deprecated Returns what the server has acknowledged to this one; null if nothing. */
export function promisedBy(raft: CoreState, id: ServerId): Promised | null {
  const acknowledged = acknowledgedBy(raft, id)
  if (acknowledged === null) return null
  const { committed, ...rest } = acknowledged
  return { ...rest, committedIndex: committed.at(-1)?.index ?? 0 }
}

/** @deprecated Describes what the server has lost of what it had acknowledged; null if nothing. */
export function missingOf(promised: Promised, kept: Kept): string | null {
  const committed = [{ term: promised.term, index: promised.committedIndex }]
  return missingAcknowledgements(
    { ...promised, committed },
    { ...kept, rebuildTerm: kept.refillTerm },
  )
}

/** @deprecated Returns whether a server that has lost its log may not vote yet. */
export function isRefilling(
  state: CoreState | { readonly log: Log; readonly refillTerm: Term },
): boolean {
  const rebuildTerm = 'rebuildTerm' in state ? state.rebuildTerm : state.refillTerm
  return isRebuilding({ log: state.log, rebuildTerm })
}

/** @deprecated Returns when the disk counts as stalled. `diskStallTimeoutMs` sets the time. */
export const diskSilentAt: typeof diskStalledAt = diskStalledAt

/** The state of one server (Figure 3.1). */
export interface RaftState extends CoreState {
  /** @deprecated Use `reportedConfigurationIndex`. */
  readonly configurationNotedIndex: LogIndex
  /** @deprecated Use `rebuildTerm`. */
  readonly refillTerm: Term
  /** @deprecated Use `acknowledged`. */
  readonly promised: ReadonlyMap<ServerId, Promised>
}

const formerFields: PropertyDescriptorMap = {
  configurationNotedIndex: {
    get(this: CoreState) {
      return this.reportedConfigurationIndex
    },
  },
  refillTerm: {
    get(this: CoreState) {
      return this.rebuildTerm
    },
  },
  promised: {
    get(this: CoreState) {
      return new Map([...this.acknowledged.keys()].map((id) => [id, promisedBy(this, id)]))
    },
  },
}

/** One server's part of the Raft algorithm. Its `state` also has the fields of version 0.1. */
export class Raft extends Core {
  declare readonly state: RaftState

  constructor(setup: RaftSetup) {
    super(setup)
    Object.defineProperties(this.state, formerFields)
  }
}
