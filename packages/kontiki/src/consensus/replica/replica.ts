/**
 * A complete server: the core, its driver, the state machine with its sessions, and the services
 * for clients and operators. The library, the command line, Maelstrom and the simulator all run
 * this class, each with its own ports.
 */
import type { Checksum } from '../../base/crc32.ts'
import type { Random } from '../../base/random.ts'
import type { Steps } from '../../base/steps.ts'
import type { Clock, SnapshotStore, Storage, Transport } from '../ports/index.ts'
import {
  type Answer,
  type Configuration,
  type Entry,
  isRebuilding,
  type LogIndex,
  leaderIdOf,
  type Message,
  type Milliseconds,
  type Notice,
  Raft,
  type RaftOptions,
  type RaftState,
  type Receipt,
  type ServerId,
  type Snapshot,
  type Term,
} from '../raft/index.ts'
import {
  type Activation,
  Applier,
  encodeSessionCommand,
  foreignFiles,
  type MachineStats,
  type Outcome,
  type Runnable,
  type Runner,
  runnerOf,
  SessionMachine,
} from '../state-machine/index.ts'
import {
  type ClientRequestMessage,
  type DigestReport,
  decodeFromReplica,
  encodeDigestReport,
  type Failure,
  MessageEncoder,
  type StateMessage,
  sizeOfEntry,
} from '../wire/index.ts'
import { Administration } from './admin-service.ts'
import { Currency } from './catch-up.ts'
import { ClientService, type GivenServiceOptions, serviceOptions } from './client-service.ts'
import { Commands } from './commands.ts'
import { DiskMachines } from './disk-machines.ts'
import { RaftDriver } from './driver.ts'
import { readEntries } from './entry-reads.ts'
import { Observations } from './observer.ts'
import { ReplayCheck } from './replay-check.ts'
import { replayDigests, watchClock } from './replay-digests.ts'
import { ReplayRecorder, type ReplayStorage } from './replay-recorder.ts'
import { encodeRecords } from './replay-records.ts'
import type { Reply } from './responses.ts'
import { SnapshotWait } from './snapshot-wait.ts'
import { type GivenSnapshotOptions, type SnapshotParts, snapshotOptions } from './snapshots.ts'
import { StateComparison } from './state-comparison.ts'
import {
  Digests,
  defaultDigestEveryEntries,
  mixedOrigin,
  versionedDigestEveryMs,
} from './state-digests.ts'
import { answerStateRequest, needsStateReadIdMin, StateFetch } from './state-fetch.ts'
import {
  type ClusterStatus,
  digestText,
  type EventLoopStatus,
  RecentEvents,
  type ServerRole,
  type ServerStatus,
  statusOf,
} from './status.ts'

export class Replica {
  readonly id: ServerId
  readonly counters: ReplicaCounters = { invalidMessages: 0, termLeaps: 0 }
  /** Fetches the on-disk state machines from the leader; null unless they were lost. */
  readonly fetch: StateFetch | null
  /** Checks the replay after a restart; null without a program's state machine or a storage. */
  readonly replay: ReplayRecorder | null
  /** Whether this server's copy of the state is current, and how far it can be used otherwise. */
  readonly currency: Currency
  readonly #parts: ReplicaParts
  readonly #events: Partial<ReplicaEvents>
  readonly #runner: Runner
  readonly #machine: SessionMachine
  readonly #applier: Applier
  /** The on-disk state machines; null if all state machines are in memory. */
  readonly #diskMachines: DiskMachines | null
  readonly #server: RaftDriver
  readonly #service: ClientService
  readonly #commands: Commands
  readonly #digests: Digests | null
  readonly #comparison: StateComparison | null
  readonly #snapshotWait: SnapshotWait
  readonly #administration: Administration
  readonly #observations: Observations
  readonly #recentEvents = new RecentEvents()
  readonly #createdAt: number
  #directReads = 0
  /** Whether a snapshot is partly restored, or not yet fetched. No entry is applied meanwhile. */
  #isRestoring = false
  #lastId = 0
  #leaderId: ServerId | null = null

  /** Recovers the state from the storage. Throws OptionError if an option is invalid. */
  constructor(parts: ReplicaParts) {
    this.id = parts.id
    this.#parts = parts
    this.#events = parts.events ?? {}
    this.#createdAt = parts.clock.now()
    this.#runner = runnerOf(parts.machine)
    this.#machine = new SessionMachine(parts.machine, parts.checksum, (error, index) => {
      this.#events.commandFailed?.(error, index)
    })
    this.#applier = new Applier(this.#machine)
    const options = serviceOptions(parts.service)
    this.#observations = new Observations({
      clock: parts.clock,
      state: () => this.state,
      isSuspended: () => this.isSuspended,
      describeCommand: this.#runner.describeCommand,
    })
    const { features } = this.#runner
    if (features !== undefined) {
      features.onSnapshotWanted = () => parts.clock.soon(() => this.takeSnapshot())
    }
    this.#diskMachines = this.#makeDiskMachines()
    this.#server = this.#makeServer()
    const store = parts.lacksState === true ? parts.snapshots?.store : undefined
    this.fetch = store === undefined ? null : new StateFetch(this.#server, parts.transport, store)
    this.#isRestoring = this.fetch !== null
    this.currency = this.#makeCurrency()
    this.#digests = this.#makeDigests()
    this.#comparison = this.#makeComparison()
    this.replay = this.#makeRecorder()
    this.#snapshotWait = new SnapshotWait(
      this.#runner,
      () => parts.clock.now(),
      (text) => this.#events.warned?.('SNAPSHOT_CONCURRENT', text),
    )
    const common = {
      server: this.#server,
      nextId: () => this.#nextId(),
      addressOf: (id: ServerId) => parts.openAddressOf?.(id) ?? this.#addressOf(id),
    }
    this.#administration = new Administration({
      ...common,
      listedAddressOf: (id) => this.#addressOf(id),
      disks: this.#diskMachines,
      observations: this.#observations,
    })
    this.#service = new ClientService({
      ...common,
      machine: this.#machine,
      currency: this.currency,
      waitsForSnapshot: () => this.#snapshotWait.isWaiting,
      isAdmitted: parts.isAdmitted,
      hasStamps: this.#runner.hasStamps,
      isUrgentQuery: (query) => this.#runner.isUrgentQuery(query),
      isSharedResponse: (response) => this.#runner.isSharedResponse(response),
      clock: parts.clock,
      status: (isBrief) => JSON.stringify(isBrief ? this.#briefStatus() : this.status()),
      admin: (request, reply) => this.#administration.handle(request, reply),
      warn: (code, text) => this.#events.warned?.(code, text),
      options,
    })
    this.#commands = new Commands({ ...common, runner: this.#runner, service: this.#service })
  }

  /** Starts the timers. */
  start(): void {
    this.#server.start()
    const stored = this.#diskMachines?.storedIndex ?? 0
    if (stored > this.state.log.lastIndex && !isRebuilding(this.state)) {
      this.#server.fail(foreignFiles(`have entry ${stored}, which the log lacks`))
    }
    if (!this.isStopped) this.#comparison?.started()
  }

  /**
   * Handles a message from another server. `from` is the sender, identified by its address or its
   * connection.
   */
  receive(bytes: Uint8Array, from: ServerId): void {
    const decoded = decodeFromReplica(bytes, from, this.id)
    if (decoded.kind === 'message') this.receiveMessage(decoded.message)
    else if (decoded.kind === 'digest') this.#receiveDigest(decoded.report, from)
    else if (decoded.kind === 'stateRequest' || decoded.kind === 'stateResponse') {
      this.#receiveState(decoded, from)
    } else this.counters.invalidMessages += 1
  }

  /** Handles a message that is already decoded. */
  receiveMessage(message: Message): void {
    if (this.fetch !== null && message.kind === 'readIndexRequest') {
      if (message.requestId >= needsStateReadIdMin) return
    }
    if (hasPlausibleTerm(message, this.#parts.clock.now())) {
      this.currency.received(message)
      if (message.kind === 'appendEntriesRequest' && message.offer !== undefined) {
        this.#events.offered?.(message.offer, message.term)
      }
      // A replica that fetches its state cannot replay its log.
      if (
        message.kind === 'installSnapshotRequest' &&
        this.replay !== null &&
        this.fetch === null
      ) {
        this.#server.receive(this.replay.postponeSnapshot(message))
      } else this.#server.receive(message)
      this.#observations.observer?.received(message)
    } else this.counters.termLeaps += 1
  }

  /**
   * Answers a request of a client, from the network or from this process. `reply` is called once,
   * possibly before this call returns. It is not called if the replica fails or is suspended, or if
   * its process ends.
   */
  handleClient(request: ClientRequestMessage, reply: Reply): void {
    if (this.#server.isSuspended) return
    if (request.kind === 'clientRequest') this.#commands.handle(request, reply)
    else this.#service.handle(request, reply)
  }

  /** See {@link ClientService.redirection}. */
  redirection(why: string): Failure {
    return this.#service.redirection(why)
  }

  /** Must be called when the connection that uses `reply` has ended. */
  connectionEnded(reply: Reply): void {
    this.#service.connectionEnded(reply)
  }

  /**
   * The driver, for proposals and changes that do not come from clients. `events.answered` receives
   * the results.
   */
  get driver(): Pick<RaftDriver, 'charge' | 'propose' | 'changeMembership' | 'transfer'> {
    return this.#server
  }

  /** Takes a snapshot now, if there are new entries and no snapshot is in progress. */
  takeSnapshot(): void {
    this.#server.takeSnapshot()
  }

  /**
   * Begins a snapshot before a shutdown, if that is quick and speeds up the next start. The
   * returned function reports whether the snapshot is still in progress.
   */
  snapshotForRestart(): () => boolean {
    const { snapshots } = this.#server
    const isAllowed = this.#runner.hasStableSnapshots() && !this.state.diskIsFull
    if (!isAllowed || snapshots?.wouldSpeedUpRestart !== true) return () => false
    this.takeSnapshot()
    return () => snapshots.isTaking || this.#isBehindCore
  }

  /** The core's state. Read only. */
  get state(): RaftState {
    return this.#server.state
  }

  get lastApplied(): LogIndex {
    return this.#applier.lastApplied
  }

  /** Digest of all applied entries. Servers with the same `lastApplied` have the same digest. */
  get digest(): number {
    return this.#machine.digest
  }

  get isStopped(): boolean {
    return this.#server.isStopped
  }

  /** Whether a save is not durable yet. */
  get isSaving(): boolean {
    return this.#server.pendingSaves > 0
  }

  get isSuspended(): boolean {
    return this.#server.isSuspended
  }

  /** Adds a direct read of the state machine, made without a query, to the status's `reads`. */
  countRead(): void {
    this.#directReads += 1
  }

  /** Whether the log or an on-disk state machine has no space. The log has a reserve. */
  get lacksSpace(): boolean {
    return this.state.diskIsFull || this.#diskMachines?.isWaitingForSpace === true
  }

  get machineStats(): MachineStats {
    return { ...this.#runner.describe(), ...(this.isStopped ? {} : this.#diskMachines?.describe()) }
  }

  status(): ServerStatus {
    const { isStopped } = this
    const leaderId = isStopped ? null : leaderIdOf(this.state)
    const { addresses } = this.state.configuration
    const snapshotFailure = this.#server.snapshotFailures.text
    const status = statusOf(this.state, {
      isStopped,
      lacksSpace: this.lacksSpace,
      lastApplied: this.#applier.lastApplied,
      leaderAddress: leaderId === null ? null : this.#addressOf(leaderId) || null,
      sessions: this.#machine.sessionCount,
      clusterTimeMs: this.#machine.timeMs,
      uptimeMs: Math.floor(this.#parts.clock.now() - this.#createdAt),
      requestsWaiting: this.#service.requestsWaiting,
      queriesWaiting: this.#service.queriesWaiting,
      savesPending: this.#server.pendingSaves,
      digest: digestText(this.#machine.digest),
      machine: this.machineStats,
      features: this.#runner.features?.status ?? null,
      cluster: this.#parts.cluster?.() ?? null,
      recent: this.#recentEvents.list(this.#parts.clock.now()),
      now: this.#parts.clock.now(),
      eventLoop: this.#parts.eventLoop?.() ?? null,
      ...(snapshotFailure !== undefined && { snapshotFailure }),
    })
    const reached = [...addresses].map(([id, address]) => [id, this.#addressOf(id) || address])
    const own = addresses.get(status.id)
    const moved = own && own !== this.#addressOf(status.id) ? { configuredAddress: own } : {}
    const measured = this.#parts.measured?.()
    const reads = this.#service.queriesServed + this.#directReads
    const replay = this.replay?.isPending === true && { checksReplay: true }
    const notCurrent = this.currency.problem
    return {
      ...status,
      ...(notCurrent !== null && { notCurrent: status.cluster?.waiting ?? notCurrent }),
      ...moved,
      ...measured,
      ...replay,
      ...(this.#digests?.isUndecided && { resultsDiffer: true }),
      reads,
      watchesWaiting: this.#service.watchesWaiting,
      addresses: Object.fromEntries(reached),
    }
  }

  #briefStatus(): { cluster: object; clock: ServerStatus['clock'] } {
    const { clusterId = null, bootstrapId, standing } = this.#parts.cluster?.() ?? {}
    const cluster = { clusterId, bootstrapId, standing, leaderId: leaderIdOf(this.state) }
    return { cluster, clock: this.#parts.measured?.().clock }
  }

  /** Proposes an entry that activates these features of the state machine. */
  activateFeatures(features: Activation): void {
    const { timeMs } = this.#machine
    const command = encodeSessionCommand({ kind: 'activate', timeMs, features })
    this.#server.propose(this.#nextId(), command, 'session')
  }

  /** See {@link Administration.admit}. */
  admit(id: ServerId, incarnation: number): void {
    this.#administration.admit(id, incarnation)
  }

  /**
   * Transfers leadership to another server, if this one leads. Call it before `close`. `done` is
   * called once, at the latest after an election timeout.
   */
  handOver(done: () => void): void {
    if (this.isStopped || this.isSuspended) done()
    else this.#administration.handOver(done)
  }

  /** Stops all communication as if the process had been stopped. Waiting requests get no reply. */
  suspend(): void {
    if (this.#server.isStopped) return
    this.#server.suspend()
    this.#administration.forget()
    this.#service.forget()
  }

  /** After data loss: becomes a follower that may not vote until it has an entry of this term. */
  rebuildFrom(rebuildTerm: Term): void {
    this.currency.lostData()
    this.#server.suspend()
    this.#server.resume(rebuildTerm)
  }

  /** Proposes an entry without effect. Returns false if this server does not lead. */
  appendEntry(): boolean {
    if (this.state.role.kind !== 'leader') return false
    const { timeMs } = this.#machine
    const command = encodeSessionCommand({ kind: 'close', timeMs, clientId: 0 })
    this.#server.propose(this.#nextId(), command, 'session')
    return true
  }

  /** Stops the replica because of an error that was found outside of it. */
  fail(error: Error): void {
    this.#server.fail(error)
  }

  /** Continues as a follower, with the same term, vote and log. */
  resume(): void {
    this.#server.resume()
  }

  /**
   * Stops the replica for good, and replies to waiting requests. The caller then closes the ports,
   * the storage last.
   */
  close(): void {
    const wasStopped = this.isStopped
    if (!wasStopped) this.replay?.close()
    this.#server.close()
    this.#administration.close()
    this.#service.close()
    if (!wasStopped) this.#roleChanged('stopped', this.state.currentTerm, null, 'it was closed')
  }

  /**
   * Stops the replica for good, while its server continues. Waiting requests are answered, so that
   * their clients try again. `beginRepair` must lead to a new replica.
   */
  retire(beginRepair: () => void): void {
    this.#server.close()
    this.#administration.close()
    this.#service.close()
    beginRepair()
    this.#roleChanged('follower', this.state.currentTerm, null, 'its data is being replaced')
  }

  #nextId(): number {
    this.#lastId += 1
    return this.#lastId
  }

  #makeServer(): RaftDriver {
    const { id, configuration, clock, storage, transport, random } = this.#parts
    const incarnation = this.#parts.incarnationOf?.(id) ?? null
    const recovered = storage.recover()
    const read = recovered.stored?.read
    const raft = new Raft({
      id,
      configuration,
      options: { sizeOfEntry, ...this.#parts.raft },
      random,
      now: clock.now(),
      // Spreading `recovered` would call its `entries` getter, which loads the whole log.
      recovered: Object.assign(recovered, { committed: this.#parts.committed ?? null }),
      ...(incarnation === null ? {} : { incarnation }),
    })
    const { encode } = new MessageEncoder()
    return new RaftDriver({
      raft,
      clock,
      storage: this.#diskMachines?.guarded(storage, (callback) => clock.soon(callback)) ?? storage,
      transport,
      encode: (message) => {
        this.#observations.observer?.sent(message)
        return encode(message)
      },
      apply: (entry) => this.#apply(entry),
      answer: (answer) => {
        if (this.#service.answer(answer) || this.#administration.answer(answer)) return
        this.#events.answered?.(answer)
      },
      notice: (notice) => this.#notice(notice),
      snapshots: this.#snapshotParts(),
      readEntries: (first, step) => readEntries(read, this.#server, first, step),
      ...(this.#parts.incarnationOf === undefined
        ? {}
        : { incarnationOf: this.#parts.incarnationOf }),
      fatal: (error) => this.#onFatalError(error),
    })
  }

  #onFatalError(error: Error): void {
    const beginRepair = this.#parts.repairFor?.(error) ?? null
    if (beginRepair !== null) {
      this.retire(beginRepair)
      return
    }
    this.#administration.forget()
    this.#service.forget()
    this.#service.close()
    this.#roleChanged('stopped', this.state.currentTerm, null, error.message)
    this.#events.stopped?.(error)
  }

  #makeDiskMachines(): DiskMachines | null {
    const { snapshots } = this.#parts
    const runners = this.#runner.diskRunners()
    if (runners.size === 0) return null
    return new DiskMachines({
      runners,
      machine: this.#runner,
      sessions: this.#machine,
      store: snapshots?.store ?? null,
      state: () => this.state,
      wake: () => this.#server.continueSoon(),
      propose: (command) => this.#server.propose(this.#nextId(), command, 'session'),
      lacksSpace: () => this.#events.machineLacksSpace?.(),
      fail: (error) => this.#server.soon(() => this.#server.fail(error)),
    })
  }

  #makeCurrency(): Currency {
    return new Currency({
      state: this.state,
      applier: this.#applier,
      lacksState: this.fetch !== null,
      now: () => this.#parts.clock.now(),
      changed: () => {
        if (this.currency.copy === 'current') this.#checkProgram()
        this.#events.currencyChanged?.()
      },
    })
  }

  /** Stops the server if its program does not fit the state that it is about to serve. */
  #checkProgram(): void {
    try {
      for (const [name, machine] of this.#runner.programMachines()) machine.checkProgram?.(name)
    } catch (error) {
      this.#server.fail(error as Error)
    }
  }

  #makeDigests(): Digests | null {
    const { digestEveryEntries: everyEntries = defaultDigestEveryEntries(), transport } =
      this.#parts
    if (everyEntries === null) return null
    return new Digests({
      state: this.state,
      everyEntries,
      everyMs: this.#runner.features === undefined ? Infinity : versionedDigestEveryMs,
      send: (to, report) => transport.send(to, encodeDigestReport(report)),
      diverged: (error) => this.#server.fail(error),
      undecided: (text) => this.#events.statesDiffer?.(text),
      coversState: (index) => this.#diskMachines?.checksumsCoverFilesAt(index) ?? true,
    })
  }

  #makeComparison(): StateComparison | null {
    const { digestEveryEntries: everyEntries = defaultDigestEveryEntries() } = this.#parts
    const { transport } = this.#parts
    const machine = this.#runner.compared
    if (everyEntries === null || machine === null) return null
    return new StateComparison({
      state: this.state,
      machine,
      everyEntries,
      send: (to, index, state) => {
        // The state's digest travels in a digest report, whose other fields must be valid.
        const origin = this.#digests?.origin ?? null
        const report = { index, digest: this.digest, isVerdict: false, origin, state }
        transport.send(to, encodeDigestReport(report))
      },
      diverged: (error) => this.#server.fail(error),
      differs: (text) => this.#events.statesDiffer?.(text),
    })
  }

  #makeRecorder(): ReplayRecorder | null {
    const { replayStorage: storage, snapshots, transport } = this.#parts
    if (storage === undefined || this.#runner.programMachines().length === 0) return null
    return new ReplayRecorder({
      state: this.state,
      machine: this.#machine,
      storage,
      digests: replayDigests(this.#runner, this.#comparison?.snapshots ?? null),
      watchClock: (isOn) => watchClock(this.#runner, isOn),
      now: () => this.#parts.clock.now(),
      // A program may not support two snapshots at once.
      isReadable: () => !(this.isStopped || this.#isChanging || this.#server.snapshots?.isTaking),
      send: (to, record) => {
        // The record travels in a digest report, whose other fields must be valid.
        const { index, results: digest } = record
        const report = { index, digest, isVerdict: false, origin: this.#digests?.origin ?? null }
        transport.send(to, encodeDigestReport({ ...report, replayRecord: encodeRecords([record]) }))
      },
      warn: (code, text) => this.#events.warned?.(code, text),
      stop: (error) => this.#server.fail(error),
      check: new ReplayCheck(this.#runner, snapshots?.options?.acceptChangedReplay),
    })
  }

  /** Whether an entry is partly applied, or a snapshot partly restored. */
  get #isChanging(): boolean {
    return this.#machine.isApplying || this.#isRestoring
  }

  /**
   * Whether the core has returned entries that are not applied yet, as in a callback of a batch. A
   * snapshot would get the core's index, and lack those entries.
   */
  get #isBehindCore(): boolean {
    return this.lastApplied < this.state.lastApplied
  }

  /** Whether snapshots wait, because they would make a changed replay final. */
  get #awaitsReplayCheck(): boolean {
    if (this.replay?.isUnchecked !== true) return false
    // A leader may have to copy its files to a voter before it can commit the rest of its log.
    const isStuck = this.state.role.kind === 'leader' && this.lastApplied === this.state.commitIndex
    return !(isStuck && this.#diskMachines !== null)
  }

  #receiveDigest(report: DigestReport, from: ServerId): void {
    if (report.replayRecord !== undefined) {
      if (!this.isStopped) this.replay?.received(report.replayRecord, from)
    } else if (report.state === undefined) this.#digests?.received(report, from)
    else if (!this.isStopped) this.#comparison?.received(report.index, report.state, from)
  }

  #receiveState(message: StateMessage, from: ServerId): void {
    if (this.isStopped) return
    const { transport } = this.#parts
    const parts = { driver: this.#server, transport, hasState: this.fetch === null }
    if (message.kind === 'stateRequest') {
      this.#diskMachines?.noteWaitingMember()
      answerStateRequest(parts, message, from)
    } else this.fetch?.received(message, from)
  }

  #snapshotParts(): SnapshotParts | null {
    const { snapshots } = this.#parts
    if (snapshots == null) return null
    const { snapshotFailed: threw } = this.#events
    return {
      ...(threw === undefined ? {} : { threw }),
      notStored: (text) => this.#events.snapshotNotStored?.(text),
      store: snapshots.store,
      options: snapshotOptions(snapshots.options),
      disks: this.#diskMachines,
      source: {
        take: () => this.#machine.snapshot(this.#digests?.origin ?? this.id),
        isApplying: () => this.#isChanging || this.#isBehindCore || this.#awaitsReplayCheck,
        taking: (isTaking) => {
          if (this.#comparison !== null) this.#comparison.isTakingSnapshot = isTaking
        },
        restore: (chunks, snapshot) => this.#restore(chunks, snapshot),
        nextBytes: () => this.#runner.nextSnapshotBytes(),
      },
    }
  }

  *#restore(chunks: Iterable<Uint8Array>, snapshot: Snapshot): Steps<void> {
    if (this.fetch !== null) return
    const read = this.#comparison?.restoring()
    const sender = leaderIdOf(this.state) ?? this.id
    this.#isRestoring = true
    this.#diskMachines?.restoring(snapshot)
    const origin = (yield* this.#machine.restoreInSteps(chunks, read)) ?? sender
    this.#diskMachines?.checkApplied(snapshot.lastIndex)
    this.#isRestoring = false
    this.#diskMachines?.restoring(null)
    const isMixed = origin !== this.id && this.#diskMachines?.didRestoreKeepFiles === true
    this.#digests?.restored(isMixed ? mixedOrigin : origin)
    this.#comparison?.restored(origin, snapshot.size)
    this.#applier.restored(snapshot.lastIndex, snapshot.lastTerm)
    this.currency.update()
    this.replay?.restored(snapshot.lastIndex)
    this.#events.restored?.(snapshot)
    this.#service.restored(snapshot.lastIndex)
  }

  #apply(entry: Entry): 'snapshot' | 'unfinished' | 'waiting' | 'finished' | 'settled' | undefined {
    const disks = this.#diskMachines
    if (this.#isRestoring) return disks === null ? 'unfinished' : 'waiting'
    const wasApplying = this.#machine.isApplying
    if (this.#snapshotWait.step()) return 'snapshot'
    this.#comparison?.beforeApply()
    const outcome = this.#applier.applyStep(entry)
    if (outcome === null) return disks?.consumeWaitFlag() === true ? 'waiting' : 'unfinished'
    disks?.checkApplied(entry.index)
    const settled = disks?.endsBatch(entry.index) ? 'settled' : undefined
    const progress = wasApplying ? 'finished' : settled
    this.replay?.applied(entry, outcome)
    // A changed replay must not outvote an intact member, or start a repair of this one.
    const isHeld = this.replay?.isUnchecked === true
    this.#digests?.applied(entry.index, this.#machine.digest, this.#machine.timeMs, isHeld)
    if (!isHeld && !this.isStopped) this.#comparison?.applied(entry.index)
    if (this.isStopped) return progress
    if (this.currency.copy !== 'current') this.currency.update()
    const mayBeWrong = disks?.mayBeWrong(entry, outcome) ?? false
    this.#events.applied?.(entry, outcome, mayBeWrong)
    this.#service.applied(entry, outcome, mayBeWrong)
    this.#observations.observer?.scheduleReport()
    return progress
  }

  #notice(notice: Notice): void {
    this.currency.update()
    this.#service.notice(notice)
    this.#events.noticed?.(notice)
    this.#recentEvents.add(notice, this.#parts.clock.now())
    this.#observations.observer?.scheduleReport()
    if (notice.kind === 'committedEntriesLost') this.#diskMachines?.lostEntries(notice.from)
    if (notice.kind !== 'roleChanged') return
    const { role, term, leaderId, why } = notice
    this.#roleChanged(role, term, leaderId, why)
  }

  #roleChanged(role: ServerRole, term: Term, leaderId: ServerId | null, why: string): void {
    this.#events.roleChanged?.(role, term, why)
    if (leaderId === this.#leaderId) return
    this.#leaderId = leaderId
    this.#events.leaderChanged?.(leaderId, term)
  }

  #addressOf(id: ServerId): string {
    return this.#parts.addressOf?.(id) ?? this.state.configuration.addresses.get(id) ?? ''
  }
}

/* The parts, events and counters of a replica. */

interface ReplicaParts {
  readonly id: ServerId
  /** The initial configuration, in use until the log contains one. */
  readonly configuration: Configuration
  readonly machine: Runnable
  readonly clock: Clock
  readonly storage: Storage
  readonly transport: Transport
  readonly random: Random
  readonly raft?: Partial<RaftOptions>
  readonly service?: GivenServiceOptions
  /**
   * Where snapshots are stored, and when one is due. If null or absent, the log grows without
   * limit.
   */
  readonly snapshots?: ReplicaSnapshots | null
  /**
   * Number of entries between two comparisons of the servers' states. Must be the same on all
   * servers. Null turns the comparison off. The default is 1024.
   */
  readonly digestEveryEntries?: number | null
  /** CRC-32 for the digest, if there is a faster one than the built-in function. */
  readonly checksum?: Checksum
  /** Returns a server's current address, which may be newer than that in the configuration. */
  readonly addressOf?: (id: ServerId) => string
  /** The address at which this server reaches another, for redirecting clients; null if unknown. */
  readonly openAddressOf?: (id: ServerId) => string | null
  /** Identifies the data directory of a connected server; null if unknown. */
  readonly incarnationOf?: (id: ServerId) => number | null
  /** Whether this server has accepted a peer's connection. Only such a peer gets commit offers. */
  readonly isAdmitted?: (id: ServerId) => boolean
  /** Delays of the event loop, if they are measured. */
  readonly eventLoop?: () => EventLoopStatus
  /** Returns the fields of the status that a simulated server does not have. */
  readonly measured?:
    | (() => Pick<ServerStatus, 'syncs' | 'certificateExpiresAt' | 'clock'>)
    | undefined
  /** The cluster's identity, if the servers have one. */
  readonly cluster?: () => ClusterStatus
  readonly events?: Partial<ReplicaEvents>
  /** An entry that was committed before the start, if one is known. Its loss is reported. */
  readonly committed?: { readonly index: LogIndex; readonly term: Term } | null
  /** Keeps what a replay must reproduce. The caller then calls `replay.tick` every second. */
  readonly replayStorage?: ReplayStorage | undefined
  /** The on-disk state machines are lost. The replica fetches a full snapshot first. */
  readonly lacksState?: boolean
  /** Returns a function that begins the repair after a failure; null if the server must stop. */
  readonly repairFor?: (error: Error) => (() => void) | null
}

/** Storage and options for snapshots, both this server's own and those received from a leader. */
interface ReplicaSnapshots {
  readonly store: SnapshotStore
  readonly options?: GivenSnapshotOptions
}

/** Events of a replica. Each is called as it happens, and must not throw. */
export interface ReplicaEvents {
  roleChanged(role: ServerRole, term: Term, why: string): void
  /** The leader changed, or is unknown now (null). */
  leaderChanged(leaderId: ServerId | null, term: Term): void
  /** The server has become current, or has ceased to be: see currency.ts. */
  currencyChanged(): void
  /** The leader of `term` has sent the log positions of commands that this server has forwarded. */
  offered(receipts: readonly Receipt[], term: Term): void
  /** The state machine applied an entry. If `mayBeWrong`, the result must not reach a client. */
  applied(entry: Entry, outcome: Outcome, mayBeWrong?: boolean): void
  /**
   * The state machine threw `error` for the command at `index`. `applied` follows, as for any
   * entry.
   */
  commandFailed(error: unknown, index: LogIndex): void
  /** The state machine threw `error` when asked for a snapshot. No snapshot was taken. */
  snapshotFailed(error: unknown): void
  /** The disk has failed to store a snapshot, as `text` describes. */
  snapshotNotStored(text: string): void
  /** An on-disk state machine has no space for a batch, which it will repeat. */
  machineLacksSpace(): void
  /** The state of another server differs from that of this one, as `text` describes. */
  statesDiffer(text: string): void
  /** Any other condition that an operator should look at. */
  warned(code: string, text: string): void
  /** A snapshot replaced the state machine's state, and the log entries that it covers. */
  restored(snapshot: Snapshot): void
  /** The core emitted a notice, such as a role change. */
  noticed(notice: Notice): void
  /** The core answered a request made through {@link Replica.driver}. */
  answered(answer: Answer): void
  /** The replica stopped for good, because its disk failed for example. No event follows. */
  stopped(error: Error): void
}

/** Numbers of messages from other servers that were dropped before they reached the core. */
interface ReplicaCounters {
  /** Messages that could not be decoded, or that servers do not send to each other. */
  invalidMessages: number
  /** Messages with an impossible term. */
  termLeaps: number
}

/*
 * Protection against impossible terms. Terms are safe integers, and each election needs a higher
 * one. If a damaged message or a faulty peer raised the term to the largest safe integer, the
 * cluster could never elect a leader again.
 *
 * An election takes at least a millisecond, so a cluster cannot have had more elections than
 * milliseconds have passed since 1970. This is the limit, and it rises faster than terms do. If the
 * servers' clocks differ by an hour, the servers may disagree about a term after such an attack,
 * for an hour at most.
 */

/** Added to the highest accepted term, for hosts whose clock starts at 0. Enough for years. */
const termLimitMargin: Term = 2 ** 32

/** Returns the highest term that a server accepts at this time of its clock. */
export function termMaxAt(now: Milliseconds): Term {
  return termLimitMargin + Math.floor(now)
}

export function hasPlausibleTerm({ term }: Message, now: Milliseconds): boolean {
  return term <= termMaxAt(now)
}
