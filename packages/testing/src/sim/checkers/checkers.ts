/**
 * Runs all checkers. The simulator or a scenario reports each event, and the first violated
 * guarantee throws an {@link InvariantError}. Each check looks only at what changed since the last
 * one, which makes it cheap enough to stay on.
 */
import type { Recovered, SaveBatch } from 'kontiki/internal/consensus/ports/index.js'
import {
  type Configuration,
  configuration as configurationOf,
  type Entry,
  incarnationOf,
  type Leader,
  type LogIndex,
  type Message,
  type RaftState,
  type ServerId,
  type Snapshot,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'
import {
  checkDurableBeforeSent,
  checkEarlyCommit,
  checkMatchIndex,
  checkOwnDurableIndex,
  DurabilityTracker,
} from './durability.ts'
import {
  CheckedState,
  CommittedLedger,
  checkLeaderAppendOnly,
  checkLogMatching,
  checkMonotonicState,
  ElectionSafety,
  entryLabel,
  KnownEntries,
  LeaderCompleteness,
  type LogChange,
  type LogView,
  LogWithDroppedEntries,
  requireCommitted,
  requireNoDecrease,
  requireQuorum,
  StateMachineSafety,
  VoteLedger,
} from './figure-3-2.ts'
import { checking, InvariantError } from './invariant-error.ts'
import { AppendedConfigurations, ConfigurationTracker, isQuorum } from './membership.ts'

/** The checkers' view of a server. */
export interface CheckedServer {
  readonly id: ServerId
  /** Null while the server is down. Each restart creates a new state. */
  readonly state: RaftState | null
}

interface CheckersOptions {
  /** Called when a server has truncated its log from this index on. */
  readonly logCut?: (id: ServerId, from: LogIndex) => void
  /** Set if the scenario forges messages. Votes then cannot be checked. */
  readonly mayForge?: boolean
  /** The first configuration. By default all servers vote. */
  readonly initialConfiguration?: Configuration
  /** The last entry of the snapshot with which the cluster begins, if it has one. */
  readonly start?: Entry | undefined
}

interface TrackedServer {
  readonly view: CheckedServer
  seen: CheckedState
  /** The configurations in the log of the running process. */
  configurations: ConfigurationTracker
  disk: DurabilityTracker
  /** The durability records of data directories that the server has lost, by incarnation. */
  readonly pastDisks: Map<number, DurabilityTracker>
}

export class Checkers {
  readonly #servers = new Map<ServerId, TrackedServer>()
  readonly #initialConfiguration: Configuration
  readonly #knownEntries = new KnownEntries()
  readonly #votes = new VoteLedger()
  readonly #stateMachineSafety: StateMachineSafety
  readonly ledger: CommittedLedger
  readonly appended: AppendedConfigurations = new AppendedConfigurations()
  readonly elections: ElectionSafety = new ElectionSafety()
  readonly #completeness: LeaderCompleteness
  readonly #diskOf = (id: ServerId, incarnation: number | null): DurabilityTracker => {
    const { disk, pastDisks } = this.#trackedServer(id)
    return pastDisks.get(incarnation ?? 0) ?? disk
  }

  readonly #leaderLogOf = (id: ServerId, term: Term): LogView | null => {
    const { state } = this.#trackedServer(id).view
    const leads = state?.role.kind === 'leader' && state.currentTerm === term
    return leads ? new LogWithDroppedEntries(id, state.log, this.ledger, this.#knownEntries) : null
  }
  readonly #options: CheckersOptions

  /** `views` lists every server of the cluster, running or not. */
  constructor(views: readonly CheckedServer[], options: CheckersOptions = {}) {
    this.#options = options
    this.#stateMachineSafety = new StateMachineSafety(options.start)
    this.ledger = new CommittedLedger(options.start)
    this.#completeness = new LeaderCompleteness(this.#knownEntries, this.ledger, this.elections)
    this.#initialConfiguration =
      options.initialConfiguration ?? configurationOf(views.map(({ id }) => id))
    for (const view of views) {
      const { id } = view
      const configurations = new ConfigurationTracker(id, this.#initialConfiguration)
      this.#servers.set(id, {
        view,
        seen: new CheckedState(id),
        configurations,
        disk: new DurabilityTracker(id, this.ledger),
        pastDisks: new Map(),
      })
    }
  }

  /** Records what the server asks its storage to save. */
  saving(id: ServerId, batches: readonly SaveBatch[]): void {
    this.#trackedServer(id).disk.saving(batches)
  }

  /** Records that the storage has acknowledged the save. Call it before the server is notified. */
  saved(id: ServerId): void {
    this.#trackedServer(id).disk.saved()
  }

  /** Checks that no acknowledged data is missing after a restart. */
  restarted(id: ServerId, recovered: Recovered): void {
    const wrong = this.booksDisagree(id, recovered)
    checking('restart', recovered.currentTerm > 0)
    if (wrong !== null) throw new InvariantError('durable data is kept', `on ${id}, ${wrong}`)
  }

  /** As {@link restarted}, for a disk that may be damaged. Returns what is wrong, or null. */
  booksDisagree(id: ServerId, recovered: Recovered): string | null {
    return this.#trackedServer(id).disk.restarted(recovered)
  }

  /** Records that the server's data directory, which had this incarnation, was emptied. */
  emptied(id: ServerId, incarnation: number): void {
    const tracked = this.#trackedServer(id)
    tracked.pastDisks.set(incarnation, tracked.disk)
    tracked.disk = tracked.disk.emptied()
    this.#votes.emptied(id)
  }

  /** Whether the server has discarded its log for a rebuild since the last restart. */
  readonly startsNewLog = (id: ServerId, recovered: Recovered): boolean =>
    this.#trackedServer(id).disk.startsNewLog(recovered)

  /** Checks a message when it is sent, whether or not it arrives. */
  sent(message: Message): void {
    const { from, to, term } = message
    const { disk } = this.#trackedServer(from)
    if (message.kind === 'requestVoteRequest') this.#votes.vote(from, term, from)
    if (message.kind === 'requestVoteResponse' && message.voteGranted) {
      this.#votes.vote(from, term, to)
    }
    checkDurableBeforeSent(message, disk, this.#leaderLogOf)
  }

  /** Checks an entry that the server applies to its state machine. */
  applied(id: ServerId, entry: Entry, machineDigest: number | null = null): void {
    this.#stateMachineSafety.applied(id, this.#observedState(id).applied, entry, machineDigest)
  }

  /** Checks a snapshot that the server's state machine has loaded. */
  restored(id: ServerId, { lastIndex, lastTerm }: Snapshot, machineDigest: number | null): void {
    const { applied } = this.#observedState(id)
    requireCommitted(id, lastIndex, lastTerm, this.ledger)
    this.#stateMachineSafety.restored(id, applied, lastIndex, machineDigest)
  }

  /** Records that the storage has a durable snapshot through this entry. */
  snapshotDurable(id: ServerId, lastIndex: LogIndex): void {
    const { disk } = this.#trackedServer(id)
    disk.snapshotIndex = Math.max(disk.snapshotIndex, lastIndex)
  }

  /** Records that the server's snapshot is damaged, so that a restart need not recover it. */
  snapshotLost(id: ServerId): void {
    this.#trackedServer(id).disk.snapshotIndex = 0
  }

  /** Checks a server after an event that changed only this server. */
  afterEvent(id: ServerId): void {
    const seen = this.#observedState(id)
    const { state } = seen
    if (state === null) return
    const { disk, configurations } = this.#trackedServer(id)
    checkMonotonicState(seen, state)
    const leader = state.role.kind === 'leader' ? state.role : null
    const log = new LogWithDroppedEntries(id, state.log, this.ledger, this.#knownEntries)
    checkSnapshot(seen, state, this.ledger)
    const change = seen.diffLog(log, state.log.tailIndex - 1)
    const added = change === null ? [] : this.#checkLogChange(seen, log, leader, change)
    if (leader !== null && seen.role !== leader) this.#checkElection(seen, state, log, leader)
    seen.role = state.role
    if (state.commitIndex > seen.commitIndex) this.#checkNewCommits(seen, state, log)
    for (const entry of added) {
      // Record entries of followers too: the leader that appended it may have just stepped down.
      this.appended.add(entry)
      const isOwn = leader !== null && entry.term === state.currentTerm
      if (isOwn) configurations.appended(entry, leader, this.ledger)
    }
    checkOwnDurableIndex(seen, state, log, disk)
    if (leader !== null) checkMatchIndex(seen, state, leader, log, this.#diskOf)
    checkEarlyCommit(state, log)
    disk.settle()
  }

  /** The newest committed configuration of the cluster. */
  committedConfiguration(): Configuration {
    return this.appended.committed(this.ledger) ?? this.#initialConfiguration
  }

  /** The committed configuration, and all later ones that may still be committed. */
  possibleConfigurations(): readonly Configuration[] {
    return [this.committedConfiguration(), ...this.appended.open(this.ledger)]
  }

  /** Returns the last observed state of the server's current process. */
  #observedState(id: ServerId): CheckedState {
    const tracked = this.#trackedServer(id)
    const { state } = tracked.view
    if (tracked.seen.state !== state) {
      tracked.seen = new CheckedState(id, state, this.ledger.offset)
      tracked.configurations = new ConfigurationTracker(id, this.#initialConfiguration)
    }
    return tracked.seen
  }

  /** Checks a changed log. Returns the configuration entries that were added. */
  #checkLogChange(
    seen: CheckedState,
    log: LogView,
    leader: Leader | null,
    change: LogChange,
  ): readonly Entry[] {
    checkLeaderAppendOnly(seen, leader === seen.role ? leader : null, change)
    for (const entry of change.removed) this.ledger.removed(seen.id, entry, log, change.from)
    checkLogMatching(this.#knownEntries, seen, log, change)
    if (change.removed.length > 0) this.#options.logCut?.(seen.id, change.from)
    return this.#trackedServer(seen.id).configurations.logChanged(log, change.from)
  }

  #checkElection(seen: CheckedState, state: RaftState, log: LogView, leader: Leader): void {
    const lastIndex = leader.firstIndexOfTerm - 1
    const election = {
      term: state.currentTerm,
      leaderId: seen.id,
      lastIndex,
      lastTerm: log.termAt(lastIndex),
    }
    seen.matchIndex.clear()
    this.elections.elected(election)
    if (this.#options.mayForge !== true) {
      const voters = this.#votes.votersFor(seen.id, state.currentTerm)
      const { configurations } = this.#trackedServer(seen.id)
      requireQuorum(election, voters, configurations.asOf(lastIndex))
    }
    this.#completeness.elected(election)
  }

  /** Checks the entries committed since the last check. */
  #checkNewCommits(seen: CheckedState, state: RaftState, log: LogView): void {
    let last: Entry | null = null
    const checkedTo = Math.max(seen.commitIndex, this.ledger.offset)
    for (let index = checkedTo + 1; index <= state.commitIndex; index++) {
      const entry = log.entryAt(index)
      if (this.ledger.commit(seen.id, entry, state.currentTerm)) last = entry
    }
    seen.commitIndex = state.commitIndex
    if (last === null) return
    this.#completeness.committed(state.currentTerm)
    this.#requireDurableOnQuorum(seen.id, last)
  }

  /**
   * Checks that a quorum has the newest committed entry on disk. By log matching, this covers all
   * entries before it.
   *
   * The entry was committed under the newest configuration that its leader had at that time, which
   * may come before or after the entry in the log.
   */
  #requireDurableOnQuorum(id: ServerId, entry: Entry): void {
    const { configurations } = this.#trackedServer(id)
    checking('committed on a majority')
    const before = configurations.asOf(entry.index)
    if (isQuorum(before, this.#serversHolding(entry, before))) return
    const holders = this.#serversHolding(entry, configurations.newest)
    if (isQuorum(configurations.newest, holders)) return
    const where = holders.size === 0 ? 'on no disk' : `on disk only on ${[...holders].join(', ')}`
    throw new InvariantError(
      'committed on a majority',
      `${id} regards ${entryLabel(entry)} as committed, but it is ${where}`,
    )
  }

  /** The servers that have the entry on disk. Only incarnations in the configuration count. */
  #serversHolding({ index, term }: Entry, configuration: Configuration): Set<ServerId> {
    const holds = (id: ServerId): boolean =>
      this.#diskOf(id, incarnationOf(configuration, id)).counts(index, term)
    return new Set([...this.#servers.keys()].filter(holds))
  }

  #trackedServer(id: ServerId): TrackedServer {
    const tracked = this.#servers.get(id)
    if (tracked === undefined) throw new Error(`${id} is not a server of this cluster`)
    return tracked
  }
}

/** Checks that a new snapshot covers only committed entries, and more than the previous one. */
function checkSnapshot(seen: CheckedState, { snapshot }: RaftState, ledger: CommittedLedger): void {
  const lastIndex = snapshot?.lastIndex ?? 0
  if (snapshot === null || lastIndex === seen.snapshotIndex) return
  requireNoDecrease(seen.id, 'the snapshot', seen.snapshotIndex, lastIndex)
  seen.snapshotIndex = lastIndex
  requireCommitted(seen.id, lastIndex, snapshot.lastTerm, ledger)
}
