/**
 * The clients of the store in a run. Their results are checked as they arrive, and their whole
 * history at the end. This file also has the servers' side: it accepts client connections, and
 * periodically expires leases and compacts the store.
 */

import { noBytes, utf8Encode } from 'kontiki/internal/base/bytes.js'
import { crc32 } from 'kontiki/internal/base/crc32.js'
import type { Random } from 'kontiki/internal/base/random.js'
import {
  ClientCore,
  type ClientOptions,
  channelsOver,
  clientOptions,
  type RequestResult,
} from 'kontiki/internal/consensus/client/index.js'
import type {
  Entry,
  LogIndex,
  Message,
  Milliseconds,
  Notice,
} from 'kontiki/internal/consensus/raft/index.js'
import {
  clientListener,
  type GivenServiceOptions,
  type Reply,
} from 'kontiki/internal/consensus/replica/index.js'
import type { Outcome } from 'kontiki/internal/consensus/state-machine/index.js'
import {
  type ClientRequestMessage,
  type Consistency,
  clientQueryRequest,
  clientRequest,
  type RequestOf,
  responseTo,
} from 'kontiki/internal/consensus/wire/index.js'
import {
  checkpointsFeature,
  decodeStoreResult,
  encodeStoreRequest,
  type StoreCommand,
  type StoreQuery,
  type StoreResult,
  type StoreSizes,
  StoreUpkeep,
} from 'kontiki/internal/store/machine/index.js'
import { requestText } from '../../linearizability/index.ts'
import { SimConnections, type SimProcess } from '../network/connections.ts'
import { ClusterProcess } from '../time/process.ts'
import {
  type ClientRead,
  LeaseExpiryCheck,
  NumberedStoreMachine,
  SerialOracle,
} from './client-checks.ts'
import { HistoryRecorder, type ObservedServer, ServiceObserver } from './client-observers.ts'
import type { SimServer } from './machine.ts'
import type { ServerProcess } from './process.ts'
import { PromptReads } from './prompt-reads.ts'
import { verify } from './rules.ts'
import { addressOf, SimClient } from './sim-client.ts'
import { type StoreHost, startWatcher } from './watchers.ts'
import type { ProposalStatus } from './workload.ts'
import type { World } from './world.ts'

/** Highest port of a server. Membership changes give servers addresses with ports from 1 to 9. */
const portMax = 9

/** One write in this many makes the state machine throw. */
const writesPerThrow = 16

/** How often leases are expired and the history is compacted. Longer would end leases late. */
const upkeepIntervalMs: Milliseconds = 500

const diskFull = { status: 'diskFull', message: 'simulated' } as const
const outcomeFields = ['kind', 'index', 'response', 'message', 'clientId', 'why']

export class Clients {
  readonly oracle: SerialOracle
  readonly leases: LeaseExpiryCheck
  readonly #world: World
  readonly #options: ClientsOptions
  readonly #random: Random
  /** The outcome of each entry on the first server that has applied it. */
  readonly #outcomes = new Map<number, string>()
  readonly #history = new HistoryRecorder()
  readonly observer: ServiceObserver
  /** The running servers, by their ids. */
  readonly #hosts = new Map<string, StoreHost & ObservedServer>()
  readonly promptReads: PromptReads | null
  readonly #features: readonly string[]
  /** The commands that have reached a leader, by session and sequence number. */
  readonly #attempted = new Set<string>()
  #probeClient: ClientCore | null = null
  #probeCount = 0

  constructor(world: World, options: ClientsOptions, random: Random) {
    this.#world = world
    this.#options = options
    this.#random = random
    this.#features = random.chance(0.9) ? [checkpointsFeature] : []
    const { faults } = world.options
    this.leases = new LeaseExpiryCheck(world)
    this.oracle = new SerialOracle(this.leases, world)
    this.observer = new ServiceObserver(world)
    // Only some runs have these reads: their heartbeats replace lost messages and can hide bugs.
    const hasPromptReads = faults.includes('lags') || world.options.raft.leaseClockDriftMax != null
    this.promptReads = hasPromptReads ? new PromptReads(world) : null
  }

  /** The number of operations that clients have started so far. */
  get asked(): number {
    return this.#history.calls
  }

  // Servers.

  /** Creates the state machine of a server that starts. */
  machine({ id }: SimServer): NumberedStoreMachine {
    const { sizes } = this.#options
    // Vary the work per step, so that the servers split one request into different steps.
    const stepWork = this.#random.pick([1, 8, 40])
    const begin = this.oracle.begin.bind(this.oracle, id)
    const machine = new NumberedStoreMachine(begin, { ...sizes, stepWork })
    machine.features.restore({ version: 1, names: this.#features })
    return machine
  }

  /** Sometimes sends a leader a request in the turn in which a message deposes it. */
  beforeMessage(owner: SimServer, message: Message): void {
    const { state, readChecks } = owner
    readChecks.received(message)
    if (state?.role.kind !== 'leader' || message.term <= state.currentTerm) return
    const { now, options, events, firstCounters } = this.#world
    if (message.kind === 'preVoteRequest' || now >= options.safetyMs) return
    // No client has this session, so the entry has no effect.
    const clientId = firstCounters === undefined ? 2 ** 31 : 1
    if (this.#random.chance(0.5)) this.ask(owner, clientRequest(1, clientId, events, 1, noBytes))
  }

  /** Passes a request to a running server, and checks its response. */
  ask({ id }: SimServer, request: ClientRequestMessage, reply: Reply = () => {}): void {
    const host = this.#hosts.get(id) as StoreHost & ObservedServer
    host.life.replica.handleClient(request, this.observer.asked(host, request, reply))
  }

  /** Marks a request as forwarded by a follower, which may then commit it before the leader. */
  #asForwarded(owner: SimServer, request: ClientRequestMessage): ClientRequestMessage {
    const { id: origin, ticket = 0 } = owner.pickForwarder(request.requestId) ?? {}
    if (origin === undefined) return request
    if (request.kind === 'clientRequest') return { ...request, origin, ticket }
    const { state } = this.#world.serverNamed(origin)
    if (request.kind !== 'clientQueryRequest' || state?.role.kind !== 'follower') return request
    return { ...request, origin, originTerm: state.currentTerm }
  }

  /** Accepts client connections for a server in this process. */
  serve(
    owner: SimServer,
    life: ServerProcess,
    machine: NumberedStoreMachine,
    process: SimProcess,
  ): void {
    const { id } = owner
    const host = { owner, life, process, machine, state: life.state, answeredTo: 0 }
    this.#hosts.set(id, host)
    this.#startUpkeep(host)
    const listener = clientListener(() => ({
      id,
      connectionEnded: (reply) => life.replica.connectionEnded(reply),
      handleClient: (request, reply) => {
        const takes = request.kind === 'clientRequest' && life.state.role.kind === 'leader'
        if (request.kind === 'watchRequest') life.replica.handleClient(request, reply)
        else if (takes && this.#refusesRepeat(request)) reply(responseTo(request, diskFull))
        else this.ask(owner, this.#asForwarded(owner, request), reply)
        if (takes) this.#world.director?.accepted(owner)
      },
    }))
    for (let port = 1; port <= portMax; port++) {
      this.#world.connections.listen(`${id}:${port}`, process, listener)
    }
  }

  /** Decides to refuse an attempt for good, although an earlier one may be in the log. */
  #refusesRepeat({ clientId, sequenceNum }: RequestOf<'command'>): boolean {
    const isRepeat = clientId > 0 && this.#attempted.has(`${clientId} ${sequenceNum}`)
    this.#attempted.add(`${clientId} ${sequenceNum}`)
    const { faults, safetyMs } = this.#world.options
    const mayBeFull = this.#world.now < safetyMs && faults.includes('fullDisks')
    return isRepeat && mayBeFull && this.#random.chance(0.15)
  }

  /** Passes a server's role changes on to its state machine and to the lease checker. */
  noticed({ id }: SimServer, notice: Notice): void {
    if (notice.kind !== 'roleChanged') return
    const { role, term } = notice
    this.#hosts.get(id)?.machine.lead(role === 'leader' ? term : null)
    if (role === 'leader') this.leases.elected(term)
  }

  applied(owner: SimServer, entry: Entry, outcome: Outcome): void {
    const response = outcome.kind === 'applied' ? crc32(outcome.response, 0) : undefined
    const text = JSON.stringify({ ...outcome, response }, outcomeFields)
    const first = this.#outcomes.get(entry.index)
    if (first === undefined) {
      this.#outcomes.set(entry.index, text)
      this.observer.applied(entry, outcome)
      this.promptReads?.applied(owner, entry)
      return
    }
    const wrong =
      text !== first && `entry ${entry.index} gives ${text} on ${owner.id}, not ${first}`
    verify(this.#world, 'an entry has one outcome', wrong)
  }

  // Clients.

  begin(): void {
    for (let number = 1; number <= this.#options.watchers; number++) {
      const random = this.#random.fork(`watcher ${number}`)
      const { history } = this.oracle
      startWatcher({ world: this.#world, name: `w${number}`, hosts: this.#hosts, history, random })
    }
    for (let number = 1; number <= this.#options.clients; number++) {
      const random = this.#random.fork(`client ${number}`)
      const client = new SimClient(this.#world, `c${number}`, this, random)
      this.#sendBursts(client, random)
    }
  }

  /** Sends a command that must succeed, from a separate client, to test liveness. */
  probe(): Probe {
    this.#probeClient ??= longTimeoutClient(this.#world, 'prober', this.#random.fork('prober'))
    this.#probeCount += 1
    const key = utf8Encode(`probe${this.#probeCount}`)
    const probe = { askedAt: this.#world.now, status: 'accepted' as ProposalStatus, index: 0 }
    const put = { kind: 'put', key, leaseId: 0n, withPrevious: false } as const
    const draw = (serial: number) => ({ ...put, value: utf8Encode(`${serial},`) })
    const { command, done } = this.write('prober', draw, true)
    this.#probeClient.request(command, { timeoutMs: Number.POSITIVE_INFINITY }, (result) => {
      done(result)
      probe.status = result.error === null ? 'committed' : 'lost'
      probe.index = result.error === null ? result.index : 0
    })
    return probe
  }

  /** Checks the whole history of all clients. */
  check(): void {
    // The checker's model begins at revision 1. The oracle has checked each answer in any case.
    if (this.#world.firstCounters !== undefined) return
    this.#history.check(this.#world, this.oracle.history)
  }

  /** Records a write of a client. `done` records its result, and returns the answer if any. */
  write(
    client: string,
    draw: (serial: number) => StoreCommand,
    hasSession: boolean,
  ): {
    readonly request: StoreCommand
    readonly command: Uint8Array
    readonly done: (result: RequestResult) => StoreResult | null
  } {
    const { oracle } = this
    const request = draw(oracle.nextSerial)
    const throws = oracle.nextSerial % writesPerThrow === 0 && client !== 'prober'
    const { write, command } = oracle.ask(request, this.#world.now, throws)
    const what = `write ${write.serial}`
    this.#trace(client, `${what}: ${requestText(request)}${hasSession ? '' : ', no session'}`)
    const recorded = this.#history.call(client, request, this.#timeText())
    const done = (result: RequestResult): StoreResult | null => {
      this.#trace(client, `${what}: ${describeResult(result)}`)
      this.observer.settled(result)
      const outcome = result.error?.outcome ?? 'applied'
      if (result.error === null) oracle.acknowledged(write, result.index, result.response)
      else if (outcome === 'applied') oracle.failed(write)
      else if (outcome === 'unknown') write.status = 'unknown'
      else oracle.notApplied(write)
      // If the state machine threw, the history gets the result that it computed before throwing.
      const answer = outcome === 'applied' ? decodeStoreResult(write.response ?? noBytes) : null
      recorded(result, answer, this.#timeText())
      return answer
    }
    return { request, command, done }
  }

  /** Records a read of a client. `done` records its result, and returns the answer if any. */
  read(
    client: string,
    query: StoreQuery,
    consistency: Consistency,
  ): { readonly done: (result: RequestResult) => StoreResult | null } {
    const { oracle } = this
    const read: ClientRead = { query, consistency, floor: oracle.highestAcknowledgedIndex }
    const what = `${consistency} read`
    this.#trace(client, `${what}: ${requestText(query)}`)
    const recorded =
      consistency === 'stale' ? null : this.#history.call(client, query, this.#timeText())
    const done = (result: RequestResult): StoreResult | null => {
      this.#trace(client, `${what}: ${describeResult(result)}`)
      if (result.error === null) oracle.read(read, result.index, result.response)
      const answer = result.error === null ? decodeStoreResult(result.response) : null
      recorded?.(result, answer, this.#timeText())
      return answer
    }
    return { done }
  }

  /** Records a renewal. `done` records its result, and returns whether the lease has ended. */
  renew(client: string, leaseId: bigint): { readonly done: (result: RequestResult) => boolean } {
    const askedAt = this.#world.now
    const done = (result: RequestResult): boolean => {
      this.#trace(client, `renewal of lease ${leaseId}: ${describeResult(result)}`)
      const answer = result.error === null ? decodeStoreResult(result.response) : null
      if (answer?.kind === 'lease') {
        this.leases.renewed(leaseId, askedAt)
        this.#world.marks.hit('lease renewed')
      }
      return answer?.kind === 'error' && answer.code === 'leaseNotFound'
    }
    return { done }
  }

  /** Revokes expired leases, and compacts the history, as `openStore` does. */
  #startUpkeep(host: StoreHost): void {
    const { owner, life, process, machine } = host
    const world = this.#world
    const { historyMs, quotaBytes } = this.#options
    const upkeep = new StoreUpkeep(machine, historyMs, quotaBytes)
    const timers: Parameters<StoreUpkeep['start']>[0] = {
      now: () => owner.clock.now(),
      after: (ms, action) => {
        process.at(world.now + ms, action)
        // No timer is ever cancelled: the upkeep runs until its process ends.
        return () => {}
      },
      // Stop after the safety phase, or the liveness check would count compactions as progress.
      isLeader: () => life.state.role.kind === 'leader' && world.now < world.options.safetyMs,
      propose: (request, done) => {
        if (request.kind !== 'checkpoint' || timers.isLeader()) this.#propose(host, request)
        done()
      },
    }
    upkeep.start(timers, upkeepIntervalMs)
  }

  /** Sends a command of a server's upkeep to the leader, after a delay that allows an election. */
  #propose({ owner }: StoreHost, request: StoreCommand): void {
    const world = this.#world
    if (request.kind === 'revokeLease') this.#renewTooLate(owner, request.leaseId)
    const { command } = this.oracle.ask(request, world.now, false)
    this.#trace(owner.id, requestText(request))
    if (request.kind !== 'checkpoint') this.#history.call(owner.id, request, this.#timeText())
    const { electionTimeoutMaxMs = 0 } = world.options.raft
    const delayMs = this.#random.pick([0, 0, this.#random.float() * 2 * electionTimeoutMaxMs])
    world.later(delayMs, () => {
      const leader = this.#hosts.get((world.leader ?? owner).id)
      if (leader?.owner.isActive !== true) return
      leader.life.replica.handleClient(clientRequest(1, 0, 0, 0, command), () => {})
    })
  }

  /** Sends a renewal that races with the revocation of its lease. At most one may succeed. */
  #renewTooLate(owner: SimServer, leaseId: bigint): void {
    this.#world.marks.hit('lease ended after its time')
    if (this.#world.now >= this.#world.options.safetyMs) return
    const { done } = this.renew(owner.id, leaseId)
    const query = encodeStoreRequest({ kind: 'renewLease', leaseId })
    this.ask(owner, clientQueryRequest(1, 'linearizable', query), (answer) => {
      if (answer.status === 'ok' && 'response' in answer) done({ ...answer, error: null })
    })
  }

  /** Sends one burst of operations after another until the safety phase ends. */
  #sendBursts(client: SimClient, random: Random): void {
    const { everyMs, burstMax } = this.#options
    const world = this.#world
    world.later(-everyMs * Math.log(1 - random.float()), () => {
      if (world.now >= world.options.safetyMs) {
        this.#closeWhenIdle(client)
        return
      }
      for (let count = random.integer(1, burstMax); count > 0; count--) client.ask()
      this.#sendBursts(client, random)
    })
  }

  /** Closes the client once all its operations are settled, which their timeouts guarantee. */
  #closeWhenIdle(client: SimClient): void {
    if (client.outstanding === 0) client.close()
    else this.#world.later(this.#options.timeoutMs, () => this.#closeWhenIdle(client))
  }

  #trace(client: string, what: string): void {
    this.#world.trace.add('client', -1, what, client)
  }

  #timeText(): string {
    return `${this.#world.now.toFixed(3)} ms`
  }
}

function describeResult({ error, ...result }: RequestResult): string {
  if (error !== null) return `${error.code}, ${error.outcome}`
  return 'index' in result ? `done, at ${result.index}` : 'done'
}

// The options of a run's clients and of the service for them, drawn from the seed.

export interface ClientsOptions {
  readonly clients: number
  /** Mean time between two bursts of a client. */
  readonly everyMs: Milliseconds
  readonly burstMax: number
  readonly keys: number
  /** Number of programs that watch the store. */
  readonly watchers: number
  /** How long the history of the store is kept. */
  readonly historyMs: Milliseconds
  readonly quotaBytes: number
  /** The sizes of the store's blocks and tree nodes. Most runs use small ones, which fill soon. */
  readonly sizes: StoreSizes
  /** Largest number of bytes added to a value after its serial number. */
  readonly paddingMax: number
  /** Chance that an operation is a read. Some clients only read, and some almost never. */
  readonly readChance: number
  /** The consistency levels of reads. One is picked at random for each read. */
  readonly consistencies: readonly Consistency[]
  /** Chance that a command is sent without a session. */
  readonly sessionlessChance: number
  /**
   * Chance that the caller cancels an operation, and chance that an operation has a short timeout.
   */
  readonly abortChance: number
  readonly hurryChance: number
  /** Chance that a client ends after an operation. A new one replaces it. */
  readonly endChance: number
  readonly timeoutMs: Milliseconds
  readonly client: Partial<ClientOptions>
  readonly service: GivenServiceOptions
  /** The chance, for each frame, that its connection breaks. */
  readonly breakChance: number
  readonly halfOpenChance: number
}

const consistencyMixes: readonly (readonly Consistency[])[] = [
  ['linearizable'],
  ['linearizable', 'lease'],
  ['lease'],
  ['linearizable', 'lease', 'stale'],
]

export function drawClients(
  random: Random,
  timeoutMs: Milliseconds,
  drawBreakChance: () => number,
): ClientsOptions {
  const burstMax = random.pick([1, 1, 4, 10])
  const clients = random.integer(1, 5)
  return {
    clients,
    // The total rate ranges from one operation per two election timeouts to 100 per second. High
    // rates are needed to hit the short moments of a leader change.
    everyMs: (Math.max(10, 2 * timeoutMs * 0.01 ** random.float()) * (1 + burstMax) * clients) / 2,
    burstMax,
    keys: random.integer(1, 6),
    watchers: random.integer(0, 3),
    historyMs: random.pick([1000, 5000, 1e9]),
    quotaBytes: random.pick([2 ** 31, 2 ** 31, 2 ** 31, 3000]),
    sizes: { blockUnits: random.pick([40, 100, 8192]), leafKeys: random.pick([2, 128]) },
    paddingMax: random.pick([0, 10, 300]),
    readChance: random.pick([0.2, 0.5, 0.8]),
    consistencies: random.pick(consistencyMixes),
    sessionlessChance: random.pick([0, 0, 0.1, 1]),
    abortChance: random.pick([0, 0.02]),
    hurryChance: random.pick([0, 0.1, 0.5]),
    endChance: random.pick([0, 0.01, 0.05]),
    timeoutMs: timeoutMs * random.pick([10, 40]),
    client: drawClient(random, timeoutMs),
    service: drawService(random, timeoutMs),
    breakChance: drawBreakChance(),
    halfOpenChance: random.pick([0, 0.3, 0.8]),
  }
}

function drawClient(random: Random, timeoutMs: Milliseconds): Partial<ClientOptions> {
  const backoffFirstMs = timeoutMs * random.pick([0.01, 0.1, 0.5])
  return {
    // Some timeouts are shorter than a round trip, so that nearly everything is sent twice.
    attemptTimeoutMs: timeoutMs * random.pick([0.1, 1, 1, 4]),
    connectTimeoutMs: 2 * timeoutMs,
    backoffFirstMs,
    backoffMostMs: backoffFirstMs * random.pick([1, 10]),
    inFlightMax: random.pick([1, 4, 1024]),
    sequenceSpanMax: random.pick([2, 8, 1024]),
    closeTimeoutMs: timeoutMs,
  }
}

function drawService(random: Random, timeoutMs: Milliseconds): GivenServiceOptions {
  const sessionTimeoutMs = Math.max(100, Math.ceil(timeoutMs * random.pick([2, 10, 100])))
  return {
    followerReads: random.chance(0.7),
    requestsMax: random.pick([2, 1000, 1000]),
    queriesMax: random.pick([2, 1000, 1000]),
    repeatsMax: random.pick([1, 16]),
    sessions: {
      // Sometimes there are fewer sessions than clients, so that one client's session replaces
      // another's.
      sessionsMax: random.pick([1, 3, 100, 100]),
      sessionTimeoutMs,
      responsesMax: random.pick([2, 1024]),
      responsesBytesMax: random.pick([200, 1024 * 1024]),
    },
  }
}

// Creates the client processes and the connections of a run.

/** Maximum number of bytes in flight from one end of a connection. */
const bufferBytesMax = 64 * 1024

export function connectionsOf(world: World): SimConnections {
  const { clients, network } = world.options
  const random = world.random.fork('connections')
  return new SimConnections(
    {
      delayMs: () => network.delayMinMs - network.delayMeanMs * Math.log(1 - random.float()),
      breakChance: clients?.breakChance ?? 0,
      halfOpenChance: clients?.halfOpenChance ?? 0,
      bufferBytesMax,
    },
    random,
    world,
  )
}

/** Creates the process of a client, whose clock is exact. */
export function clientProcess(world: World, host: string): ClusterProcess {
  return new ClusterProcess(world, host, 1, 0, world.now)
}

/** Creates a client with long timeouts, so that its requests normally get an answer. */
export function longTimeoutClient(world: World, name: string, random: Random): ClientCore {
  const timeoutMs = world.options.raft.electionTimeoutMaxMs as Milliseconds
  const process = clientProcess(world, name)
  return new ClientCore({
    openChannel: channelsOver(world.connections.dialer(process)),
    clock: process,
    random,
    servers: world.serverIds.map((id) => ({ id, address: addressOf(id) })),
    options: clientOptions({
      attemptTimeoutMs: 2 * timeoutMs,
      connectTimeoutMs: timeoutMs,
      backoffFirstMs: timeoutMs / 10,
      backoffMostMs: timeoutMs,
      // No keep-alives: the liveness check would count their entries as progress.
      keepAliveIntervalMs: 1e9,
    }),
  })
}

/** A command that is sent to test whether the cluster makes progress. */
export interface Probe {
  readonly askedAt: Milliseconds
  readonly status: ProposalStatus
  /** The index at which the command was committed; 0 until then. */
  readonly index: LogIndex
}
