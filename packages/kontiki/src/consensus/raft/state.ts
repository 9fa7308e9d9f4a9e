/**
 * The state of one server, grouped as in raft.tla, and its initial value. It is the box "State" of
 * the paper's Figure 2, which is Figure 3.1 of the dissertation. Only this folder changes it.
 */

import { assert } from '../../base/assert.ts'
import type { Random } from '../../base/random.ts'
import type { AcknowledgedState } from './acknowledged.ts'
import type { Delay } from './adaptive-timeout.ts'
import {
  type Configuration,
  configuration,
  emptyConfiguration,
  isNamedIn,
} from './configuration.ts'
import { type ConfigurationHistory, configurationHistoryOf } from './configuration-history.ts'
import { setFirstElectionTimer } from './election-timer.ts'
import type { ApplyBacklog } from './impairment.ts'
import type { Receiving } from './install-snapshot.ts'
import { Log } from './log.ts'
import type { RefusedPreVote } from './lost-leader.ts'
import { type RaftOptions, raftOptions } from './options.ts'
import { Outbox } from './outbox.ts'
import { RelayedReads } from './reads.ts'
import type { Role } from './role.ts'
import { configurationOf, type Snapshot } from './snapshot.ts'
import type { LogOutline } from './stored-entries.ts'
import type { PendingTransfer } from './transfer.ts'
import type { Entry, LogIndex, Milliseconds, RequestId, ServerId, Term } from './types.ts'

export interface RaftState {
  readonly id: ServerId
  /** Identifies the data directory (see {@link Configuration.incarnations}); null if unknown. */
  readonly incarnation: number | null
  /**
   * Whether this server, with its current data, has ever been a member. True from the start if the
   * recovered data contains a snapshot, or a configuration that includes this server.
   */
  wasMember: boolean
  /** The newest of `configurations`, committed or not (§4.1). */
  configuration: Configuration
  readonly configurations: ConfigurationHistory
  /** Index of the newest configuration reported as committed. */
  reportedConfigurationIndex: LogIndex
  /** The options with which the server was started. */
  readonly configured: RaftOptions
  /** The effective options. Their election timeouts may be longer: see adaptive-timeout.ts. */
  options: RaftOptions
  /** The long delays that this server has measured lately, oldest first. */
  readonly delays: Delay[]
  readonly random: Random
  /** The time of the current step. */
  now: Milliseconds

  // raft.tla's serverVars. The first two are persistent.
  currentTerm: Term
  votedFor: ServerId | null
  role: Role
  /** When a server that does not lead starts the next election. Not used on the leader. */
  electionDeadline: Milliseconds
  /** When this server last heard a leader of any term (§4.2.3). Kept when the term changes. */
  leaderContactAt: Milliseconds
  /** When the leader's connection closed; minus infinity if a leader was known since. */
  leaderLostAt: Milliseconds
  /** The latest request for a pre-vote that this server has refused: see lost-leader.ts. */
  refusedPreVote: RefusedPreVote | null
  /** The number of the latest round of pre-votes. */
  preVoteRound: RequestId
  /** The id of the latest ReadIndexRequest; null before the first. */
  lastReadRequestId: RequestId | null
  transfer: PendingTransfer | null
  /** When a leader last asked this server to take over. */
  tookOverAt: Milliseconds

  // raft.tla's logVars. The log is persistent.
  readonly log: Log
  commitIndex: LogIndex
  /** Index of the last entry returned to the driver for application. */
  lastApplied: LogIndex
  /** The committed entries that wait for a slow state machine, or null: see impairment.ts. */
  applyBacklog: ApplyBacklog | null
  machineIsStalled: boolean
  /** Entries through this index were committed before the start: see lost-entries.ts. */
  committedBeforeStart: LogIndex

  // Snapshots (§5.1).
  /** The newest snapshot. It covers all entries dropped from the log, and maybe some others. */
  snapshot: Snapshot | null
  /** Entries through this index may be dropped from the log: see trimming.ts. */
  trimTo: LogIndex
  receiving: Receiving | null

  /**
   * After a loss of the log, this server votes again once it has an entry of this term or a later
   * one: see election.ts.
   */
  rebuildTerm: Term

  // What our own disk has acknowledged.
  /** Entries through this index are durable. The leader uses it as its own matchIndex (§10.2.1). */
  durableIndex: LogIndex
  durableTerm: Term
  /** Whether the disk has no space for more of the log (see disk.ts). */
  diskIsFull: boolean
  /** Bytes of entries that still fit on a full disk; infinity if the disk is not full. */
  diskRoomBytes: number

  /** What other servers have acknowledged since this process started: see acknowledged.ts. */
  readonly acknowledged: Map<ServerId, AcknowledgedState>

  readonly outbox: Outbox
}

/** The arguments for a new server. */
export interface RaftSetup {
  readonly id: ServerId
  /** See {@link Configuration.incarnations}; omitted if unknown. */
  readonly incarnation?: number
  /** Short form of `configuration`: these servers vote, and this server is one of them. */
  readonly voters?: readonly ServerId[]
  /**
   * The configuration in use until the log or a snapshot contains another. It must be the same on
   * all servers that start a cluster together, and is `emptyConfiguration` on a server that joins
   * later.
   */
  readonly configuration?: Configuration
  readonly options?: Partial<RaftOptions>
  /** Chooses the election timeouts and the first id for read requests. */
  readonly random: Random
  readonly now: Milliseconds
  /** The data recovered from disk. On the first start the term is 0 and there are no entries. */
  readonly recovered: {
    readonly currentTerm: Term
    readonly votedFor: ServerId | null
    /** The entries after the snapshot. */
    readonly entries: readonly Entry[]
    /** Set by a driver that performs `Effects.reads`. The core uses it instead of `entries`. */
    readonly stored?: LogOutline
    readonly snapshot?: Snapshot | null
    /** An entry known to be committed before the start. Used only to report its loss. */
    readonly committed?: { readonly index: LogIndex; readonly term: Term } | null
    /** After a lost log: no voting until the log has an entry of this term or later. Default 0. */
    readonly rebuildTerm?: Term
  }
}

/** Creates the state of a server that has just started. It always starts as a follower (§3.4). */
export function initialState(setup: RaftSetup): RaftState {
  const { id, random, now, recovered } = setup
  const options = raftOptions(setup.options)
  const covered = recovered.snapshot ?? null
  const coveredIndex = covered?.lastIndex ?? 0
  const { stored } = recovered
  const log = new Log(stored?.tail ?? recovered.entries, coveredIndex, covered?.lastTerm, stored)
  const initial = initialConfig(setup)
  const base = covered === null ? initial : configurationOf(covered, initial ?? emptyConfiguration)
  const configurations = configurationHistoryOf(
    base,
    coveredIndex,
    stored?.configurations ?? recovered.entries,
  )
  assert(log.lastTerm <= recovered.currentTerm, 'no entry has a later term than the server')
  assert(recovered.votedFor === null || recovered.currentTerm > 0, 'no vote is cast in term 0')
  const incarnation = setup.incarnation ?? null
  const { committed } = recovered
  const isKnown = (held: Configuration) => isNamedIn(held, id, incarnation)
  const raft: RaftState = {
    id,
    incarnation,
    wasMember: covered !== null || configurations.all.some(isKnown),
    configuration: configurations.newest,
    configurations,
    reportedConfigurationIndex: 0,
    configured: options,
    options,
    delays: [],
    random,
    now,
    currentTerm: recovered.currentTerm,
    votedFor: recovered.votedFor,
    role: { kind: 'follower', leaderId: null, reads: new RelayedReads(), offeredIndex: 0 },
    electionDeadline: 0,
    leaderContactAt: firstLeaderContactAt(options, recovered.currentTerm, now),
    leaderLostAt: Number.NEGATIVE_INFINITY,
    refusedPreVote: null,
    preVoteRound: 0,
    lastReadRequestId: null,
    transfer: null,
    tookOverAt: Number.NEGATIVE_INFINITY,
    log,
    // A snapshot covers only committed entries, and the state machine starts from it.
    commitIndex: coveredIndex,
    lastApplied: coveredIndex,
    applyBacklog: null,
    machineIsStalled: false,
    committedBeforeStart:
      committed && log.matches(committed.index, committed.term) ? committed.index : 0,
    snapshot: covered,
    trimTo: 0,
    receiving: null,
    rebuildTerm: recovered.rebuildTerm ?? 0,
    durableIndex: log.lastIndex,
    durableTerm: recovered.currentTerm,
    acknowledged: new Map(),
    diskIsFull: false,
    diskRoomBytes: Number.POSITIVE_INFINITY,
    outbox: new Outbox(recovered.currentTerm, recovered.votedFor, log.lastIndex),
  }
  setFirstElectionTimer(raft)
  return raft
}

/**
 * Returns when a starting server counts as having last heard a leader. With leases enabled that is
 * now: before the restart it may have answered a leader that still relies on a lease (§6.4.1). In
 * term 0 it cannot have heard a leader.
 */
function firstLeaderContactAt(
  { leaseClockDriftMax }: RaftOptions,
  currentTerm: Term,
  now: Milliseconds,
): Milliseconds {
  return leaseClockDriftMax !== null && currentTerm > 0 ? now : Number.NEGATIVE_INFINITY
}

/** Returns the initial configuration from either of its two forms; null if there is none. */
function initialConfig({ id, voters, configuration: given }: RaftSetup): Configuration | null {
  if (voters === undefined) return given ?? null
  assert(given === undefined, 'only one of voters and configuration is set')
  assert(voters.includes(id), `${id} is one of the servers of its configuration`)
  return configuration(voters)
}
