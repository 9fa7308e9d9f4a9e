/** The parts of the core that `kontiki/raft` exported in version 0.1, some under former names. */
import {
  acknowledgedBy,
  Raft as Core,
  type Leader as CoreLeader,
  type Peer as CorePeer,
  type Role as CoreRole,
  type RaftState as CoreState,
  diskStalledAt,
  type Input,
  isRebuilding,
  type Log,
  type LogIndex,
  type Milliseconds,
  missingAcknowledgements,
  type RaftSetup,
  type RequestId,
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
  Paused,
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
  /** The index of the last committed entry that the server has acknowledged. */
  readonly committedIndex: LogIndex
}

/** @deprecated The state that a server reports to have found on its disk at startup. */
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

/** @deprecated Describes the acknowledged data that the server has lost; null if there is none. */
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

type CoreInstall = NonNullable<CorePeer['install']>

interface Install extends CoreInstall {
  /** @deprecated Use `isReading` and `sent`. Several chunks can be on their way. */
  readonly stage: 'idle' | 'reading' | 'sent'
  /** @deprecated Use `sent`. The id of the oldest chunk without an answer; 0 if there is none. */
  readonly requestId: RequestId
  /** @deprecated Use `sent`. When that chunk was sent; `heardAt` if there is none. */
  readonly sentAt: Milliseconds
}

const formerInstallFields: PropertyDescriptorMap = {
  stage: {
    get(this: CoreInstall) {
      if (this.sent.length > 0) return 'sent'
      return this.isReading ? 'reading' : 'idle'
    },
  },
  requestId: {
    get(this: CoreInstall) {
      return this.sent[0]?.requestId ?? 0
    },
  },
  sentAt: {
    get(this: CoreInstall) {
      return this.sent[0]?.sentAt ?? this.heardAt
    },
  },
}

/** What a leader knows about another server. */
export interface Peer extends CorePeer {
  install: Install | null
}

/** The state of a leader. */
export interface Leader extends CoreLeader {
  readonly peers: Map<ServerId, Peer>
}

/** The role of a server, with the state that only this role has. */
export type Role = Exclude<CoreRole, CoreLeader> | Leader

/** The state of one server (Figure 3.1). */
export interface RaftState extends CoreState {
  role: Role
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

  override step(input: Input, now: Milliseconds): void {
    super.step(input, now)
    this.#addFormerFields()
  }

  override takeEffects(): ReturnType<Core['takeEffects']> {
    const effects = super.takeEffects()
    this.#addFormerFields()
    return effects
  }

  #addFormerFields(): void {
    const { role } = this.state
    if (role.kind !== 'leader') return
    for (const { install } of role.peers.values()) {
      if (install !== null) Object.defineProperties(install, formerInstallFields)
    }
  }
}
