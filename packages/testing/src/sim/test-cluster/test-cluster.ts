/**
 * A cluster for testing state machines: the real servers and a real client in simulated time. Its
 * owner runs it event by event. Unlike the simulator, it is not meant to find bugs in Raft, and its
 * faults happen only on request.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import { crc32 } from 'kontiki/internal/base/crc32.js'
import { Random } from 'kontiki/internal/base/random.js'
import {
  ClientCore,
  type ClientOptions,
  channelsOver,
  type OpenChannel,
} from 'kontiki/internal/client'
import type { SnapshotStore } from 'kontiki/internal/ports'
import {
  type Configuration,
  type Entry,
  type Milliseconds,
  makeConfiguration,
  type RaftOptions,
  type ServerId,
  type Term,
} from 'kontiki/internal/raft'
import {
  clientListener,
  type GivenServiceOptions,
  type GivenSnapshotOptions,
  Replica,
  type ServerRole,
} from 'kontiki/internal/replica'
import { type ByteMachine, runnerOf } from 'kontiki/internal/state-machine'
import { openSegmentedLog, type SegmentedLog } from 'kontiki/internal/storage'
import { type CrashKind, type Schedule, SimDisk } from '../disk/disk.ts'
import { DiskSession } from '../disk/session.ts'
import { SimConnections } from '../network/connections.ts'
import { faultless, type Link, SimNetwork } from '../network/messages.ts'
import { ClusterProcess } from '../time/process.ts'
import { Simulation } from '../time/simulation.ts'
import { Agreement, Examiner } from './examiner.ts'

export interface TestClusterOptions {
  readonly seed: number | string
  readonly servers: number
  readonly raft: Partial<RaftOptions>
  readonly service: GivenServiceOptions
  readonly snapshots: GivenSnapshotOptions
  /** Returns the options of one server that differ from `snapshots`. */
  readonly snapshotsOn?: (id: ServerId) => GivenSnapshotOptions
  readonly client: ClientOptions
  /** Number of entries between two checks of the snapshots; see Examiner. */
  readonly snapshotEveryEntries: number
  /** Whether messages and connections are sometimes lost. */
  readonly isLossy: boolean
  /** Creates the state machine of a server that starts. */
  readonly makeMachine: (id: ServerId) => ByteMachine
  /** Creates a machine that is used only for comparison. */
  readonly anotherMachine: () => ByteMachine
  /** Receives a line for each event. */
  readonly trace: ((line: string) => void) | null
}

/** The program around a server: it shares the server's process, and so its faults. */
export interface ServerProgram {
  roleChanged(role: ServerRole, term: Term, why: string): void
  leaderChanged(leaderId: ServerId | null, term: Term): void
  applied(entry: Entry): void
  crash(kind: CrashKind): void
  pause(): void
  resume(): void
}

/** The client's host name. */
export const clientHost = 'client'

/** As for the TCP connections of a client. */
const silenceMaxMs = 15_000

interface Packet {
  readonly from: ServerId
  readonly bytes: Uint8Array
}

export class TestCluster extends Simulation {
  readonly random: Random
  readonly servers: readonly TestServer[]
  readonly client: ClientCore
  readonly connections: SimConnections
  readonly configuration: Configuration
  readonly options: TestClusterOptions
  /** The first failure. */
  failure: { readonly problem: string; readonly cause: Error | null } | null = null
  /** The hosts of the clients, which a partition can name. */
  readonly clientHosts: string[] = [clientHost]
  /** Called after each start of a server. */
  onStart: (server: TestServer) => void = () => {}
  readonly #network: SimNetwork<Packet>
  #agreement: Agreement
  readonly #places = new Map<ServerId, number>()
  #cutLinks: Link[] = []
  #blocked: [string, string][] = []

  constructor(options: TestClusterOptions) {
    super()
    this.options = options
    const { seed, servers, isLossy } = options
    this.random = new Random(seed)
    const ids = Array.from({ length: servers }, (_, place) => `s${place + 1}`)
    for (const [place, id] of ids.entries()) this.#places.set(id, place)
    const addresses = new Map(ids.map((id) => [id, `${id}:1`]))
    this.configuration = makeConfiguration(ids, null, [], addresses)
    this.#network = this.#makeNetwork(isLossy)
    this.connections = this.#makeConnections(isLossy)
    this.#agreement = new Agreement((problem) => this.problem(problem))
    this.servers = ids.map((id) => new TestServer(this, id, this.random.fork(id)))
    this.client = this.makeClient(this.makeProcess(clientHost))
    for (const server of this.servers) server.start()
  }

  /** Runs the next event. Returns false if there is none. An error becomes the failure. */
  override step(): boolean {
    try {
      return super.step()
    } catch (error) {
      const cause = error instanceof Error ? error : new Error(String(error))
      this.problem(cause.message, cause)
      return true
    }
  }

  server(id: ServerId): TestServer | null {
    return this.servers[this.#places.get(id) ?? -1] ?? null
  }

  /**
   * Splits the cluster into groups that cannot reach each other. A client may be in one group; if
   * it is in none, it reaches all servers.
   */
  partition(groups: readonly (readonly string[])[]): void {
    this.heal()
    const groupOf = (name: string): number => groups.findIndex((group) => group.includes(name))
    for (const { id } of this.servers) {
      for (const other of this.servers) {
        if (groupOf(id) === groupOf(other.id)) continue
        this.#cutLinks.push(this.#link(id, other.id))
        this.#blocked.push([id, other.id])
      }
      for (const host of this.clientHosts) {
        if (groupOf(host) < 0 || groupOf(host) === groupOf(id)) continue
        this.#blocked.push([host, id], [id, host])
      }
    }
    this.#network.cut(this.#cutLinks)
    for (const [from, to] of this.#blocked) this.connections.block(from, to)
    this.told(`partitioned: ${groups.map((group) => group.join(' ')).join(' | ')}`)
  }

  heal(): void {
    if (this.#cutLinks.length === 0 && this.#blocked.length === 0) return
    this.#network.mend(this.#cutLinks)
    for (const [from, to] of this.#blocked) this.connections.unblock(from, to)
    this.#cutLinks = []
    this.#blocked = []
    this.told('healed')
  }

  /** Forgets the servers' results and messages. Call it when they become a new cluster. */
  forgetCluster(): void {
    this.#agreement = new Agreement((problem) => this.problem(problem))
  }

  /** Creates the process of a client. */
  makeProcess(host: string): ClusterProcess {
    return new ClusterProcess(this, host, 1)
  }

  makeClient(process: ClusterProcess, limits: Partial<ClientOptions> = {}): ClientCore {
    const own = this.server(process.host)
    return new ClientCore({
      openChannel: this.#channelsOf(process),
      clock: process,
      random: this.random.fork(process.host),
      servers: [...this.configuration.addresses].map(([id, address]) => ({ id, address })),
      options: { ...this.options.client, ...limits },
      ...(own === null ? {} : { preferred: own.address }),
    })
  }

  /** Creates the checks of a server that starts. */
  examine(id: ServerId, machine: ByteMachine): Examiner {
    return new Examiner({
      id,
      machine: runnerOf(machine),
      agreement: this.#agreement,
      another: () => runnerOf(this.options.anotherMachine()),
      snapshotEveryEntries: this.options.snapshotEveryEntries,
      problem: (problem) => this.problem(problem),
    })
  }

  send(from: ServerId, to: ServerId, bytes: Uint8Array): void {
    const places = [this.#places.get(from), this.#places.get(to)] as [number, number]
    this.#network.send(...places, { from, bytes })
  }

  /** Reports an event to the trace. */
  told(line: string): void {
    this.options.trace?.(`${this.now.toFixed(3)} ms: ${line}`)
  }

  problem(problem: string, cause: Error | null = null): void {
    if (this.failure !== null) return
    this.failure = { problem, cause }
    this.told(problem)
  }

  #makeNetwork(isLossy: boolean): SimNetwork<Packet> {
    const { servers } = this.options
    const delays = { delay: 'exponential', delayMinMs: 0.2, delayMeanMs: 1 } as const
    const losses = { lossChance: 0.01, repeatChance: 0.01, detourChance: 0.01, detourMaxMs: 100 }
    const options = { ...faultless, ...delays, ...(isLossy ? losses : {}) }
    return new SimNetwork<Packet>(
      servers,
      options,
      this.random.fork('network'),
      servers,
      (to, { from, bytes }, delayMs) => {
        const agreement = this.#agreement
        this.later(delayMs, () => {
          if (agreement === this.#agreement) this.servers[to]?.receive(bytes, from)
        })
      },
    )
  }

  #makeConnections(isLossy: boolean): SimConnections {
    const random = this.random.fork('connections')
    const options = {
      delayMs: () => random.between(0.2, 2),
      breakChance: isLossy ? 0.002 : 0,
      halfOpenChance: 0.2,
      bufferBytesMax: 16 * 1024 * 1024,
    }
    return new SimConnections(options, random, this)
  }

  /**
   * Real connections detect a dead server with pings, and watches depend on that. Simulated ones
   * have no pings, so they end after the same time of silence, and the client connects again.
   */
  #channelsOf(process: ClusterProcess): OpenChannel {
    const open = channelsOver(this.connections.dialer(process))
    return (address, events) => {
      let endsAt = this.now + silenceMaxMs
      const channel = open(address, {
        ...events,
        message: (message) => {
          endsAt = this.now + silenceMaxMs
          events.message(message)
        },
      })
      const check = (): void => {
        if (this.now < endsAt) process.at(endsAt, check)
        else {
          events.closed(null)
          channel.close()
        }
      }
      check()
      return channel
    }
  }

  #link(from: ServerId, to: ServerId): Link {
    const places = [this.#places.get(from), this.#places.get(to)]
    assert(!places.includes(undefined), `${from} and ${to} are servers`)
    return { from: places[0] as number, to: places[1] as number }
  }
}

// A server: a disk that stays, and while the server is up, a process with the real replica and
// storage.

/** Maximum drift of the servers' clocks. Real clocks are more accurate. */
const clockDriftMax = 0.001

/** Small segments, because tests have many small logs. */
const segmentBytes = 256 * 1024

export class TestServer {
  readonly id: ServerId
  readonly address: string
  /** Null while the server is down, or if it runs alone. */
  program: ServerProgram | null = null
  /** Additional delay of the messages from other servers. */
  lagMs: Milliseconds = 0
  readonly #world: TestCluster
  readonly #random: Random
  readonly #disk: SimDisk
  #process: ClusterProcess | null = null
  #replica: Replica | null = null
  #examiner: Examiner | null = null
  #snapshots: SnapshotStore | null = null
  #lives = 0

  constructor(world: TestCluster, id: ServerId, random: Random) {
    this.id = id
    this.address = world.configuration.addresses.get(id) as string
    this.#world = world
    this.#random = random
    const options = {
      syncMinMs: 0.5,
      syncMeanMs: 0.5,
      writeMs: 0.05,
      loss: { keepChance: 0.5, tearChance: 0.1 },
    }
    this.#disk = new SimDisk(`disk of ${id}`, options, random.fork('disk'))
  }

  /** Null while the server is down. */
  get replica(): Replica | null {
    return this.#replica
  }

  /** Null while the server is down. */
  get snapshots(): SnapshotStore | null {
    return this.#snapshots
  }

  get isUp(): boolean {
    return this.#replica !== null
  }

  get isPaused(): boolean {
    return this.#process?.isPaused ?? false
  }

  start(): void {
    assert(this.#process === null, 'a server that is started is down')
    const world = this.#world
    this.#lives += 1
    const random = this.#random.fork(`life ${this.#lives}`)
    const rate = 1 + random.between(-clockDriftMax, clockDriftMax)
    const process = new ClusterProcess(world, this.id, rate)
    this.#process = process
    this.#replica = this.#makeReplica(process, random)
    world.connections.listen(
      this.address,
      process,
      clientListener(() => this.#replica),
    )
    world.told(`${this.id} starts`)
    this.#replica.start()
    world.onStart(this)
  }

  /** Handles a message from another server. */
  receive(bytes: Uint8Array, from: ServerId): void {
    this.#process?.at(this.#world.now + this.lagMs, () => this.#replica?.receive(bytes, from))
  }

  /** Ends the process at once. If the power fails, unsynced data is lost too. */
  crash(kind: CrashKind): void {
    const process = this.#process
    if (process === null) return
    process.isGone = true
    this.#process = null
    this.#replica = null
    this.#examiner = null
    this.#snapshots = null
    this.program?.crash(kind)
    this.program = null
    this.#world.connections.ended(process, kind)
    this.#disk.crash(kind)
    this.#world.told(`${this.id} ${kind === 'kill' ? 'is killed' : 'loses power'}`)
  }

  pause(): void {
    if (this.#process === null) return
    this.#process.pause()
    this.program?.pause()
    this.#world.told(`${this.id} is paused`)
  }

  resume(): void {
    if (this.#process === null) return
    this.#process.resume()
    this.program?.resume()
    this.#world.told(`${this.id} continues`)
  }

  /** Compares the server's current state with that of the others. */
  look(): void {
    if (this.#replica !== null) this.#examiner?.look(this.#replica.lastApplied)
  }

  /** Deletes all files of a server that is down. */
  wipe(): void {
    assert(this.#process === null, 'a server whose files are deleted is down')
    this.#disk.wipe()
  }

  /** Opens the log, for the server itself or for a tool while the server is down. */
  openLog(later: Schedule, soon: (callback: () => void) => void, random: Random): SegmentedLog {
    return openSegmentedLog(new DiskSession(this.#disk, later), {
      identity: { serverId: this.id, servers: [...this.#world.configuration.voters] },
      checksum: crc32,
      random,
      soon,
      segmentBytes,
    })
  }

  #makeReplica(process: ClusterProcess, random: Random): Replica {
    const world = this.#world
    const { id } = this
    const { raft, service } = world.options
    const snapshots = { ...world.options.snapshots, ...world.options.snapshotsOn?.(id) }
    const later = (delayMs: number, callback: () => void): void => {
      process.at(world.now + delayMs, callback)
    }
    const soon = (callback: () => void): void => process.soon(callback)
    const storage = this.openLog(later, soon, random.fork('storage'))
    this.#snapshots = storage.snapshots
    const machine = world.options.makeMachine(id)
    const examiner = world.examine(id, machine)
    this.#examiner = examiner
    return new Replica({
      id,
      configuration: world.configuration,
      machine,
      clock: process,
      storage,
      transport: { send: (to, bytes) => world.send(id, to, bytes) },
      random: random.fork('raft'),
      raft,
      service,
      snapshots: { store: storage.snapshots, options: snapshots },
      events: {
        applied: (entry, outcome) => {
          examiner.applied(entry, outcome)
          this.program?.applied(entry)
        },
        restored: ({ lastIndex }) => {
          world.told(`${id} restores a snapshot through index ${lastIndex}`)
          examiner.restored()
        },
        roleChanged: (role, term, why) => {
          world.told(`${id} is ${role} in term ${term}`)
          this.program?.roleChanged(role, term, why)
        },
        leaderChanged: (leaderId, term) => this.program?.leaderChanged(leaderId, term),
        stopped: (error) => world.problem(`${id} has stopped: ${error.message}`, error),
      },
    })
  }
}

// Random faults for a test cluster: servers crash and restart, are paused, or are cut off. A
// majority is always running, so that commands succeed in the end.

/** Mean time between two faults, about two or three elections. */
const everyMs = 1500

export class Unrest {
  readonly #cluster: TestCluster
  readonly #random: Random
  readonly #pace: number
  #isOver = false

  /** `pace` is the factor of all times. */
  constructor(cluster: TestCluster, pace: number = 1) {
    this.#cluster = cluster
    this.#pace = pace
    this.#random = cluster.random.fork('unrest')
    this.#wait()
  }

  /** Stops causing faults. Servers that are down, paused or cut off stay so. */
  end(): void {
    this.#isOver = true
  }

  #wait(): void {
    this.#later(-everyMs * Math.log(1 - this.#random.float()), () => {
      this.#strike()
      this.#wait()
    })
  }

  #strike(): void {
    const { servers } = this.#cluster
    const well = servers.filter((server) => server.isUp && !server.isPaused)
    if (servers.length > 1 && this.#random.chance(0.3)) {
      this.#part()
    } else if (2 * (well.length - 1) > servers.length) {
      const victim = this.#random.pick(well)
      if (this.#random.chance(0.3)) this.#pause(victim)
      else this.#crash(victim)
    }
  }

  #crash(server: TestServer): void {
    server.crash(this.#random.chance(0.5) ? 'power' : 'kill')
    this.#later(this.#random.between(50, 3000), () => {
      if (!server.isUp) server.start()
    })
  }

  #pause(server: TestServer): void {
    server.pause()
    this.#later(this.#random.between(50, 3000), () => {
      if (server.isPaused) server.resume()
    })
  }

  #part(): void {
    const names = this.#random.shuffle(this.#cluster.servers.map(({ id }) => id))
    const size = this.#random.integer(1, names.length - 1)
    this.#cluster.partition([names.slice(0, size), names.slice(size)])
    this.#later(this.#random.between(50, 2000), () => this.#cluster.heal())
  }

  #later(delayMs: Milliseconds, action: () => void): void {
    this.#cluster.later(delayMs * this.#pace, () => {
      if (!this.#isOver) action()
    })
  }
}
