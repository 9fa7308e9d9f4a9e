/**
 * The status of a server, for operators and tools, as plain data for JSON. It shows this server's
 * own view at one moment. Other servers may have another view of everything that is not committed.
 */
import { protocolVersion, releaseVersion } from '../../base/versions.ts'
import {
  type DelayKind,
  decisiveDelay,
  describeNotice,
  diskStalledAt,
  isAdaptive,
  isMember,
  isVoter,
  type LogIndex,
  leaderIdOf,
  type Milliseconds,
  type Notice,
  type Peer,
  type RaftState,
  type Role,
  type ServerId,
  type Term,
} from '../raft/index.ts'
import type { FeatureStatus, MachineStats } from '../state-machine/index.ts'

/** `stopped`: the server failed or was closed. */
export type ServerRole = Role['kind'] | 'stopped'

export interface ServerStatus {
  /** This server's name. */
  readonly id: ServerId
  /** This server's role in Raft. A learner has the role `follower`. */
  readonly role: ServerRole
  /** This server's current term. Each election begins a higher term. */
  readonly term: Term
  /** The server that has this server's vote in the current term; null if it has not voted. */
  readonly votedFor: ServerId | null
  /** The leader of the current term; null if this server knows none, or has stopped. */
  readonly leaderId: ServerId | null
  /** The address at which clients reach the leader; null if unknown. */
  readonly leaderAddress: string | null
  /** Index of the last entry that this server knows to be committed. */
  readonly commitIndex: LogIndex
  /** Index of the last entry that the state machine applied. */
  readonly lastApplied: LogIndex
  /** Index of the first entry in the log. A snapshot covers the entries before it. */
  readonly firstLogIndex: LogIndex
  /** Index of the last entry in this server's log. It may not be durable or committed yet. */
  readonly lastLogIndex: LogIndex
  /** Term of the entry at `lastLogIndex`. */
  readonly lastLogTerm: Term
  /** Index of the last entry that is durable on this server's disk. */
  readonly durableIndex: LogIndex
  /** Index of the last entry that the durable snapshot covers; 0 without a snapshot. */
  readonly snapshotIndex: LogIndex
  /** Size of the snapshot's content. */
  readonly snapshotBytes: number
  /** Why the server could not store its latest snapshot, or one for a backup or a transfer. */
  readonly snapshotFailure?: string | undefined
  /** The voters in this server's newest configuration; the new voters if it is joint. */
  readonly voters: readonly ServerId[]
  /** The old voters of a joint configuration; null in any other configuration. */
  readonly votersOld: readonly ServerId[] | null
  /** The members that receive the log, but do not vote. */
  readonly learners: readonly ServerId[]
  /** This server's membership in the cluster, as far as it knows. */
  readonly part: Part
  /** The servers' addresses, as far as this server knows them. */
  readonly addresses: Readonly<Record<ServerId, string>>
  /** This server's address in the configuration. Present only if it was started with another. */
  readonly configuredAddress?: string
  /** The progress of the other servers, on a leader; null on any other server. */
  readonly peers: readonly PeerStatus[] | null
  /** Number of open sessions. */
  readonly sessions: number
  /** The cluster's time after the last applied entry; see ApplyContext. */
  readonly clusterTimeMs: Milliseconds
  /** Time since this server was created. */
  readonly uptimeMs: Milliseconds
  /** The number of client proposals without an answer. `queriesWaiting`: the same for queries. */
  readonly requestsWaiting: number
  /** The number of client queries without an answer. */
  readonly queriesWaiting: number
  /** The watches of clients, workers and threads that wait here. */
  readonly watchesWaiting?: number
  /** Number of saves that are not durable yet. */
  readonly savesPending: number
  /**
   * `full`: the log, or an on-disk state machine such as a database, has no space.
   * `silent`: the disk has not completed a save for an election timeout, although one is waiting.
   */
  readonly disk: 'well' | 'full' | 'silent'
  /** Why full disks keep the whole cluster from writing. Absent if this server knows no reason. */
  readonly writesBlocked?: string
  /**
   * Why this server is not current: it is no member, or it has not caught up with a leader since it
   * started, lost data or came to need a copy. Absent if it is current.
   */
  readonly notCurrent?: string
  /** True until a restart's replay has passed its check, and a majority has the same state. */
  readonly checksReplay?: boolean
  /** Why a state machine refuses its calls: no majority has its state. Absent if none does. */
  readonly dispute?: string
  /** @internal True on a leader while the voters' results differ, and none has a majority. */
  readonly resultsDiffer?: boolean
  /** @internal Why this server may yet stop, because its peers may run too old a release. */
  readonly releaseDoubt?: string
  /** The other members that do not answer this server. Absent if there are none. */
  readonly missingMembers?: readonly ServerId[]
  /**
   * Digest of all outcomes up to lastApplied, in hex. If two servers have the same lastApplied and
   * different digests, their states differ.
   */
  readonly digest: string
  /**
   * Values that the store, the databases and other state machines report, such as their sizes. For
   * the keys, see "Status of the state machines" in docs/reference/monitoring.md.
   */
  readonly machine: MachineStats
  /** The release of Kontiki that the server runs, and the version of its protocol. */
  readonly versions: { readonly release: string; readonly protocol: number }
  /** The state machine's features; null unless it is the store or uses `defineMachine`. */
  readonly features: FeatureStatus | null
  /** The delays of the event loop; null if they are not measured. */
  readonly eventLoop: EventLoopStatus | null
  /** The server's cluster; null if servers have only addresses, as in the course project. */
  readonly cluster: ClusterStatus | null
  /**
   * Time since the last contact with a leader of any term; null if there was none, or if this
   * server leads.
   */
  readonly leaderContactMs: Milliseconds | null
  /** The range from which the election timeout is chosen. */
  readonly electionTimeoutMs: readonly [Milliseconds, Milliseconds]
  /** Why the election timeout has its range, as a phrase. */
  readonly electionTimeoutReason?: string
  /** The configured range. Present only while delays have lengthened the timeout. */
  readonly configuredElectionTimeoutMs?: readonly [Milliseconds, Milliseconds]
  /** The latest events on this server, oldest first. */
  readonly recent: readonly RecentEvent[]
  /** The queries that this server has answered since its start. Absent if unknown. */
  readonly reads?: number
  /** The completed writes of the log since the start, and their total time. Absent if unknown. */
  readonly syncs?: { readonly count: number; readonly totalMs: Milliseconds }
  /** When the server's certificate expires, in milliseconds since 1970. Absent without TLS. */
  readonly certificateExpiresAt?: number
  /**
   * The wall-clock time on a member of a store, and how far that is ahead of the time of the
   * majority. `aheadMs` is 0 for a correct clock, and null if the clocks have not been compared.
   */
  readonly clock?: { readonly dateMs: number; readonly aheadMs: Milliseconds | null }
}

/** Delays of the process's event loop. */
export interface EventLoopStatus {
  /** The longest delay of the last minute. */
  readonly longestDelayMs: Milliseconds
  /** Number of delays longer than an election timeout, since the start. */
  readonly pauses: number
}

/** The cluster to which a server belongs, and what prevents it from participating. */
export interface ClusterStatus {
  /** The id of the cluster; null if it is not known yet. */
  readonly clusterId: string | null
  /** Distinguishes clusters that were given the same id. Only their initial members report it. */
  readonly bootstrapId?: string | undefined
  /**
   * Identifies the server's data directory, in hex. Another value means that the server has lost
   * the data that it had acknowledged.
   */
  readonly incarnation: string
  /**
   * `member`: it belongs to a cluster. `founding`: it will create a cluster together with other
   * servers. `joining`: it will join an existing cluster.
   */
  readonly standing: 'member' | 'founding' | 'joining'
  /** What the server waits for before it participates; null if it does not wait. */
  readonly waiting: string | null
  /** Why this server and others reject each other's connections, one line each. */
  readonly refusals: readonly string[]
  /** Why this server cannot connect to the leader that it follows. Absent if it can. */
  readonly leaderUnreachable?: string
  /** The repairs of this server's files since its start. Absent if there were none. */
  readonly repairs?: {
    /** The number of repairs that have begun. */
    readonly count: number
    /** The damage that is not repaired yet; null if the server is intact. */
    readonly pending: string | null
    /** The damage that was found last. */
    readonly latest: string | null
  }
  /** True if the server runs with `discover`. */
  readonly discovers?: true
  /** With `discover`: the target number of voters while this server leads. */
  readonly size?: number
  /** With `discover`: whether `ready` has resolved since the start. */
  readonly wasReady?: boolean
  /** With `discover`: what this server has recently decided about the members, oldest first. */
  readonly decisions?: readonly { readonly agoMs: Milliseconds; readonly text: string }[]
}

/** `voter`, `learner`: a member. `joining`: not a member yet. `removed`: no longer a member. */
export type Part = 'voter' | 'learner' | 'joining' | 'removed'

export interface RecentEvent {
  /** Time since the event last happened. */
  readonly agoMs: Milliseconds
  /** The type of the event. */
  readonly kind: Notice['kind']
  /** The event as in a log line, without the server's name. */
  readonly text: string
  /** How often the same event happened recently. */
  readonly count: number
}

export interface PeerStatus {
  /** The peer's name. */
  readonly id: ServerId
  /** Index of the last entry that the peer has confirmed to this leader; 0 if there is none. */
  readonly matchIndex: LogIndex
  /** Index of the next entry that the leader will send to the peer. */
  readonly nextIndex: LogIndex
  /** Number of entries that the leader does not know to be on this server. */
  readonly lag: number
  /** Progress of the snapshot that is being sent to the peer; null if there is none. */
  readonly install: { readonly bytes: number; readonly bytesTotal: number } | null
  /** The age of the latest request that this peer has answered; null if it has answered none. */
  readonly contactMs: Milliseconds | null
  /** The server reports that its disk is full. */
  readonly diskIsFull: boolean
}

/** The values that {@link statusOf} cannot read from the core. */
export type DriverStatus = Pick<
  ServerStatus,
  | 'lastApplied'
  | 'leaderAddress'
  | 'sessions'
  | 'clusterTimeMs'
  | 'uptimeMs'
  | 'requestsWaiting'
  | 'queriesWaiting'
  | 'savesPending'
  | 'digest'
  | 'machine'
  | 'features'
  | 'cluster'
  | 'eventLoop'
  | 'snapshotFailure'
  | 'recent'
> & { readonly now: Milliseconds; readonly isStopped: boolean; readonly lacksSpace?: boolean }

export function statusOf(raft: RaftState, driver: DriverStatus): ServerStatus {
  const { id, role, currentTerm, votedFor, commitIndex, log, durableIndex, configuration } = raft
  const { now, isStopped, lacksSpace = raft.diskIsFull, ...reported } = driver
  return {
    id,
    role: isStopped ? 'stopped' : role.kind,
    term: currentTerm,
    votedFor,
    leaderId: isStopped ? null : leaderIdOf(raft),
    commitIndex,
    firstLogIndex: log.firstIndex,
    lastLogIndex: log.lastIndex,
    lastLogTerm: log.lastTerm,
    durableIndex,
    snapshotIndex: raft.snapshot?.lastIndex ?? 0,
    snapshotBytes: raft.snapshot?.size ?? 0,
    voters: configuration.voters,
    votersOld: configuration.votersOld,
    learners: configuration.learners,
    part: memberRoleOf(raft),
    addresses: Object.fromEntries(configuration.addresses),
    peers: role.kind === 'leader' && !isStopped ? peersOf(role, log.lastIndex, now) : null,
    // A full disk does not complete saves either, and the missing space is the cause to report.
    disk: lacksSpace ? 'full' : now >= diskStalledAt(raft) ? 'silent' : 'well',
    leaderContactMs: role.kind === 'leader' ? null : elapsedMsSince(raft.leaderContactAt, now),
    electionTimeoutMs: [raft.options.electionTimeoutMinMs, raft.options.electionTimeoutMaxMs],
    ...timeoutReasonOf(raft),
    versions: { release: releaseVersion, protocol: protocolVersion },
    ...reported,
  }
}

const delayTexts: Readonly<Record<DelayKind, string>> = {
  pause: 'its own pauses',
  heartbeat: "delays of the leader's heartbeats",
  roundTrip: 'round trips',
}

function timeoutReasonOf(
  raft: RaftState,
): Pick<ServerStatus, 'electionTimeoutReason' | 'configuredElectionTimeoutMs'> {
  const { configured, options } = raft
  if (configured.leaseClockDriftMax !== null) return { electionTimeoutReason: 'fixed for leases' }
  if (!isAdaptive(configured)) return { electionTimeoutReason: 'fixed by the settings' }
  const delay = decisiveDelay(raft)
  if (delay === null || options === configured)
    return { electionTimeoutReason: 'no repeated delays' }
  return {
    electionTimeoutReason: `${delayTexts[delay.kind]} of ${Math.round(delay.ms)} ms`,
    configuredElectionTimeoutMs: [configured.electionTimeoutMinMs, configured.electionTimeoutMaxMs],
  }
}

function memberRoleOf({ configuration, id, wasMember }: RaftState): Part {
  if (isVoter(configuration, id)) return 'voter'
  if (isMember(configuration, id)) return 'learner'
  return configuration.voters.length > 0 && wasMember ? 'removed' : 'joining'
}

function peersOf(
  role: Extract<Role, { kind: 'leader' }>,
  lastLogIndex: LogIndex,
  now: Milliseconds,
): PeerStatus[] {
  return [...role.peers.values()].map((peer) => ({
    id: peer.id,
    matchIndex: peer.matchIndex,
    nextIndex: peer.nextIndex,
    lag: lastLogIndex - peer.matchIndex,
    contactMs: elapsedMsSince(peer.contact.provenAt, now),
    install: installProgressOf(peer.install),
    diskIsFull: peer.health.diskIsFull,
  }))
}

function installProgressOf(install: Peer['install']): PeerStatus['install'] {
  return install === null ? null : { bytes: install.offset, bytesTotal: install.snapshot.size }
}

/** Returns whole milliseconds; null if `at` is infinite, because it never happened. */
function elapsedMsSince(at: Milliseconds, now: Milliseconds): Milliseconds | null {
  return Number.isFinite(at) ? Math.max(0, Math.round(now - at)) : null
}

/** Formats the digest as 8 hex digits. */
export function digestText(digest: number): string {
  return digest.toString(16).padStart(8, '0')
}

/*
 * Recent events, which help operators to find causes. An event that repeats, such as a failed
 * election, is stored once, with a count.
 */

/** The most events that are kept: as many as fit on a screen. The oldest is removed first. */
export const recentEventsMax = 32

interface StoredEvent {
  readonly kind: Notice['kind']
  readonly text: string
  readonly at: Milliseconds
  readonly count: number
}

export class RecentEvents {
  /** The events by their text, in the order in which they last happened. */
  readonly #events = new Map<string, StoredEvent>()

  add(notice: Notice, now: Milliseconds): void {
    const text = describeNotice(notice)
    const count = (this.#events.get(text)?.count ?? 0) + 1
    this.#events.delete(text)
    this.#events.set(text, { kind: notice.kind, text, at: now, count })
    if (this.#events.size <= recentEventsMax) return
    for (const oldest of this.#events.keys()) {
      this.#events.delete(oldest)
      return
    }
  }

  list(now: Milliseconds): RecentEvent[] {
    return [...this.#events.values()].map(({ kind, text, at, count }) => {
      return { agoMs: Math.max(0, Math.round(now - at)), kind, text, count }
    })
  }
}
