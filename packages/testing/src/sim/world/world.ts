/**
 * The simulated world of a cluster: one queue of events, one network, and a disk and a clock for
 * each server. It forwards the servers' messages and reports, and stops at the first failure.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import { noBytes } from 'kontiki/internal/base/bytes.js'
import { Random } from 'kontiki/internal/base/random.js'
import {
  type Answer,
  type Configuration,
  describeNotice,
  emptyConfiguration,
  entry,
  isVoter,
  type Message,
  type Milliseconds,
  type Notice,
  type ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import { StorageError } from 'kontiki/internal/consensus/storage/index.js'
import { Checkers } from '../checkers/index.ts'
import { SimDisk } from '../disk/disk.ts'
import type { SimConnections } from '../network/connections.ts'
import { RequestShortener, SimNetwork } from '../network/messages.ts'
import { Marks } from '../trace/coverage.ts'
import { Trace, type TraceEvent } from '../trace/trace.ts'
import { Clients, connectionsOf } from './clients.ts'
import { DamagePolicy } from './damage-policy.ts'
import { CheckedSimulation, failureOf } from './failure.ts'
import { Identities, initialConfigurationOf } from './identities.ts'
import { SimServer } from './machine.ts'
import { TrafficObserver } from './observers.ts'
import type { Counters, RunOptions } from './options.ts'
import type { ServerProcess } from './process.ts'
import { verify } from './rules.ts'
import { Workload } from './workload.ts'

export class World extends CheckedSimulation {
  readonly options: RunOptions
  /** Undefined for a new cluster. */
  readonly firstCounters: Counters | undefined
  readonly random: Random
  readonly serverIds: readonly ServerId[]
  readonly servers: readonly SimServer[]
  readonly network: SimNetwork
  readonly shortRequests: RequestShortener
  readonly damagePolicy: DamagePolicy
  readonly checkers: Checkers
  readonly identities: Identities = new Identities()
  readonly trace: Trace
  readonly marks: Marks = new Marks()
  readonly observer: TrafficObserver
  /** The simple clients, which propose commands without sessions. */
  readonly workload: Workload
  /** Clients with sessions; null if the run has none. */
  readonly clients: Clients | null
  readonly connections: SimConnections
  director: Director | null = null
  /** The server that most recently became leader. */
  leader: SimServer | null = null
  readonly #initialConfiguration: Configuration
  readonly #mayEmptyDisks: boolean
  readonly #placeById: ReadonlyMap<ServerId, number>

  constructor(
    seed: number,
    draw: (random: Random) => RunOptions,
    sink: ((event: TraceEvent) => void) | null,
    firstCounters?: Counters,
  ) {
    super()
    this.firstCounters = firstCounters
    this.random = new Random(seed)
    this.options = draw(this.random.fork('options'))
    const { servers, foreign, founders, network, workload } = this.options
    this.#mayEmptyDisks = this.options.faults.includes('emptiedDisks')
    this.serverIds = Array.from({ length: servers }, (_, place) => `s${place + 1}`)
    this.#placeById = new Map(this.serverIds.map((id, place) => [id, place]))
    const now = (): Milliseconds => this.now
    this.trace = new Trace(now, sink)
    this.observer = new TrafficObserver(this.trace, this.marks)
    this.workload = new Workload(workload, this.random.fork('workload'), this.marks, now)
    this.damagePolicy = new DamagePolicy(this, this.random.fork('atlas'))
    const networkRandom = this.random.fork('network')
    this.shortRequests = new RequestShortener(network.shortChance, networkRandom)
    this.network = new SimNetwork(
      servers,
      network,
      networkRandom,
      servers - foreign,
      (to, message, delayMs) => this.servers[to]?.deliver(message, delayMs),
    )
    this.connections = connectionsOf(this)
    const { clients } = this.options
    this.clients = clients === null ? null : new Clients(this, clients, this.random.fork('clients'))
    this.servers = this.serverIds.map((id, place) => this.#createServer(id, place))
    this.#initialConfiguration = initialConfigurationOf(this.servers.slice(0, founders), foreign)
    this.checkers = new Checkers(this.servers, {
      logCut: (id, from) => this.serverNamed(id).life?.cut(from),
      initialConfiguration: this.#initialConfiguration,
      start: firstCounters && entry(firstCounters.index, firstCounters.term, 'noop', noBytes),
    })
  }

  /** Whether either server imitates another implementation, with only the basic messages. */
  isForeignLink(from: ServerId, to: ServerId): boolean {
    const first = this.options.servers - this.options.foreign
    return [from, to].some((id) => (this.#placeById.get(id) as number) >= first)
  }

  /** The configuration a server starts with. It is empty for servers that wait to be added. */
  bootstrapOf({ id, isEmptied }: SimServer): Configuration {
    return isVoter(this.#initialConfiguration, id) && !isEmptied
      ? this.#initialConfiguration
      : emptyConfiguration
  }

  serverNamed(id: ServerId): SimServer {
    return this.servers[this.#placeById.get(id) as number] as SimServer
  }

  // Called when a server sends or reports something.

  send(owner: SimServer, given: Message): void {
    const to = this.#placeById.get(given.to) as number
    const { network, shortRequests, options, now } = this
    const message = network.isCalm(owner.place, to) ? given : shortRequests.shorten(given)
    this.checkers.sent(message)
    if (this.clients !== null) owner.readChecks.sent(message)
    if (this.#mayEmptyDisks) this.identities.stamp(owner, message)
    const isSwallowed = shortRequests.isAnsweredBy(message) && !network.isCut(owner.place, to)
    // After a lost TimeoutNow, its sender continues to lead, and must do so without leases.
    const mayLose = message.kind === 'timeoutNowRequest' && options.raft.leaseClockDriftMax != null
    const isIgnored = mayLose && options.faults.includes('loss') && now < options.safetyMs / 2
    const fate = isSwallowed || isIgnored ? 'lost' : network.send(owner.place, to, message)
    this.observer.sent(owner, message, fate)
  }

  answered(owner: SimServer, life: ServerProcess, answer: Answer): void {
    this.trace.add('answer', owner.place, answer)
    if ('changeId' in answer || 'transferId' in answer) {
      this.observer.answered(answer)
      return
    }
    assert('proposalId' in answer, 'reads are answered by the service')
    this.workload.answered(life, answer)
    if (answer.kind === 'accepted') this.director?.accepted(owner)
  }

  noticed(owner: SimServer, notice: Notice): void {
    this.observer.noticed(owner, notice)
    if (notice.kind === 'diskSpace') verify(this, 'a full disk stops no server', null)
    this.clients?.noticed(owner, notice)
    if (notice.kind === 'forgetfulPeer' && this.isForeignLink(owner.id, notice.peer)) {
      // With a peer of another implementation, a leader can only guess that entries were lost. A
      // wrong guess is no failure, because it only costs time.
      this.marks.hit('foreign server taken for a forgetful one')
    } else if (notice.kind === 'forgetfulPeer' && this.#isEmptiedNonVoter(owner, notice.peer)) {
      this.marks.hit('answer of an emptied server ignored')
    } else {
      const isWrong = notice.kind === 'forgetfulPeer' || notice.kind === 'contradiction'
      verify(
        this,
        'no server contradicts Raft',
        isWrong && `${owner.id}: ${describeNotice(notice)}`,
      )
    }
    if (notice.kind === 'roleChanged' && notice.role === 'leader') {
      this.leader = owner
      this.director?.becameLeader(owner)
    }
  }

  /** Handles a driver that has stopped, because of a disk fault or a failure. */
  stopped(owner: SimServer, error: Error): void {
    const { id, disk } = owner
    const code = error instanceof StorageError ? error.code : null
    if (code === 'FULL')
      verify(this, 'a full disk stops no server', `${id} stops: ${error.message}`)
    else if (code !== null && this.faults.has(id, 'failingDisks') && disk.injectedErrors > 0) {
      verify(this, 'a fault explains each failure of a storage', null)
      this.marks.hit('storage stopped the server')
      this.trace.add('fault', owner.place, `stops: ${error.message}`)
      // Run the checkers before the crash: entries appended in this event may be on disk already.
      this.checkers.afterEvent(owner.id)
      owner.crash('kill')
      this.director?.wentDown(owner)
    } else if (code === 'CORRUPT' && this.faults.mayHaveLostData(id)) {
      this.marks.hit('snapshot file damaged while it was read')
      this.trace.add('fault', owner.place, error.message)
      owner.isRetired = true
      owner.crash('kill')
    } else {
      this.failure ??= failureOf(error, this.now, owner.id)
    }
  }

  afterEvent(owner: SimServer): void {
    if (this.failure !== null) return
    if (owner.life !== null) this.checkers.snapshotDurable(owner.id, owner.life.coveredIndex)
    this.checkers.afterEvent(owner.id)
    this.observer.afterEvent(owner)
    if (this.clients !== null) owner.readChecks.afterEvent()
  }

  #isEmptiedNonVoter({ state }: SimServer, peer: ServerId): boolean {
    const isVoting = state !== null && isVoter(state.configuration, peer)
    return this.faults.has(peer, 'emptiedDisks', 0) && !isVoting
  }

  #createServer(id: ServerId, place: number): SimServer {
    const random = this.random.fork(id)
    const disk = new SimDisk(`disk of ${id}`, this.options.disk, random.fork('disk'))
    return new SimServer(this, id, place, disk, random)
  }
}

/** Injects and repairs faults. Its callbacks report critical moments, such as an election. */
export interface Director<S = SimServer> {
  /** Called when the server has stopped with an error, not by an injected crash. */
  wentDown(server: S): void
  /** Called when the server has become leader. */
  becameLeader(server: S): void
  /** Called when the server has accepted a proposal. */
  accepted(server: S): void
}
