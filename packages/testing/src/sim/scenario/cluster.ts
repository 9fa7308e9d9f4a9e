/**
 * The cluster of a scenario on Raft, with disks controlled by commands, forged messages, and an
 * observer that checks every event.
 */
import {
  configuration,
  emptyConfiguration,
  type Message,
  type RaftState,
  type ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import { encodeMessage, sizeOfEntry } from 'kontiki/internal/consensus/wire/index.js'
import { messageIn } from '../network/wire-format.ts'
import { type DiskMode, type Expectation, isOfSort } from './commands.ts'
import { raftExpectationFailure } from './expectations.ts'
import { type Actions, ManualCluster } from './manual-cluster.ts'
import type { ClusterSetup } from './run.ts'
import { impossible, Problem } from './scenario.ts'
import { ScenarioServer } from './server.ts'
import { describeForTranscript, type ScenarioObserver, unobserved } from './transcript.ts'

function onEach<T>(items: readonly T[], cluster: ScenarioCluster, action: (item: T) => void): void {
  for (const item of items) cluster.turn(() => action(item))
}

/** The commands that only Raft has. */
const raftActions: Actions<ScenarioCluster> = {
  quorumCheck: (cluster, { id }) => cluster.quorumCheck(id),

  read: (cluster, { id, names, consistency }) =>
    onEach(names, cluster, (name) => cluster.server(id).read(name, consistency)),
  change: (cluster, { at, wanted, force }) =>
    cluster.turn(() => cluster.server(at).change(wanted, force)),
  transfer: (cluster, { at, to }) => cluster.turn(() => cluster.server(at).transfer(to)),
  forge: (cluster, { message }) => cluster.forge(message),
  disconnect: (cluster, { from, ids }) =>
    onEach(ids, cluster, (id) => cluster.server(id).disconnect(from)),

  wipe: (cluster, { ids }) => {
    for (const id of ids) cluster.wipe(id)
  },
  suspend: (cluster, { ids }) => onEach(ids, cluster, (id) => cluster.server(id).running.suspend()),
  resume: (cluster, { ids }) => onEach(ids, cluster, (id) => cluster.server(id).resume()),
  disk: (cluster, { ids, mode }) => {
    for (const id of ids) cluster.setDisk(id, mode)
  },
  diskSpace: (cluster, { ids, roomBytes }) =>
    onEach(ids, cluster, (id) => cluster.server(id).disk.fill(roomBytes)),
  save: (cluster, { id }) => cluster.save(id),
  snapshot: (cluster, { ids }) => onEach(ids, cluster, (id) => cluster.server(id).takeSnapshot()),
}

export class ScenarioCluster extends ManualCluster<Message, ScenarioServer> {
  protected readonly ownActions: Actions<ScenarioCluster> = raftActions
  #observer: ScenarioObserver = unobserved
  #violation: Problem | null = null
  /**
   * False once a message was forged or a disk was wiped. Servers may then report contradictions.
   */
  #isFreeOfTampering = true

  constructor(setup: ClusterSetup) {
    super(setup, isOfSort, describeForTranscript)
    const { ids } = setup
    const initialVoters = ids.filter((id) => !setup.joining.has(id))
    for (const [id, initial] of setup.disks) {
      const server = new ScenarioServer(id, initial, setup.foreign.has(id), {
        configuration: setup.joining.has(id) ? emptyConfiguration : configuration(initialVoters),
        options: { verify: true, sizeOfEntry, ...setup.options },
        tasks: this.tasks,
        transcript: this.transcript,
        observer: () => this.#observer,
        send: (to, bytes, afterSave) => this.network.send(messageIn(bytes, id, to), afterSave),
        broken: (error) => this.#recordViolation(error.message, error),
        contradicted: (notice) => {
          if (this.#isFreeOfTampering)
            this.#recordViolation(`${notice}, but no message was forged`, null)
        },
      })
      this.servers.set(id, server)
    }
    this.#observer = setup.observe([...this.servers.values()], initialVoters)
    for (const id of ids) {
      this.#registerInitialDisk(id)
      this.startServer(id)
    }
  }

  /** Registers the initial content of a disk with the observer, as if it had been saved before. */
  #registerInitialDisk(id: ServerId): void {
    this.#observer.saving(id, [{ ...this.server(id).durable(), truncateFrom: null }])
    this.#observer.saved(id)
  }

  /** Advances a leader's clock by the maximum election timeout, so that it checks its quorum. */
  quorumCheck(id: ServerId): void {
    const { role, options } = this.server(id).running.state
    if (role.kind !== 'leader') throw impossible(`${id} is not the leader`)
    this.fireTimerAt(id, this.server(id).clock.now() + options.electionTimeoutMaxMs)
  }

  /** Sends a message that no server has created. */
  forge(message: Message): void {
    this.#isFreeOfTampering = false
    const { from, to } = message
    this.network.send(messageIn(encodeMessage(message), from, to), false)
  }

  wipe(id: ServerId): void {
    const server = this.server(id)
    if (!server.isDown) throw impossible(`${id} is running`)
    server.disk.wipe()
    // Raft guarantees nothing to a cluster whose servers lose saved data (§3.8).
    this.#isFreeOfTampering = false
    this.#observer = unobserved
  }

  setDisk(id: ServerId, mode: DiskMode): void {
    const { disk } = this.server(id)
    disk.mode = mode
    if (mode !== 'holds' && disk.isBusy) this.turn(() => disk.release())
  }

  /** Completes the save in progress, or else the snapshot that waits to become durable. */
  save(id: ServerId): void {
    const { disk } = this.server(id)
    if (!disk.isBusy) throw impossible(`${id} has no save in progress`)
    this.turn(() => disk.finish())
  }

  protected receive(server: ScenarioServer, message: Message): void {
    server.running.receive(message)
  }

  /** The running servers whose logs are up to date enough to get votes from a majority (§3.6.1). */
  electable(): readonly ServerId[] {
    const up = this.running.map((id) => this.server(id).running.state)
    const isElectable = ({ log }: RaftState): boolean => {
      const voters = up.filter((voter) => voter.log.isNoNewerThan(log.lastTerm, log.lastIndex))
      return 2 * voters.length > this.ids.length
    }
    return up.filter(isElectable).map(({ id }) => id)
  }

  expectationFailure(expectation: Expectation): string | null {
    return raftExpectationFailure(this, expectation)
  }

  protected afterEvent(): void {
    for (const server of this.servers.values()) server.reportApplied()
    if (this.#violation !== null) throw this.#violation
    for (const id of this.ids) {
      const { latest } = this.server(id).disk.snapshots
      if (latest !== null) this.#observer.snapshotDurable(id, latest.lastIndex)
      this.#observer.afterEvent(id)
    }
  }

  #recordViolation(what: string, cause: Error | null): void {
    this.#violation ??= new Problem('INVARIANT', what, cause)
  }
}
