/**
 * The store on a simulated cluster. Its clients are those of `connectStore`, each in a simulated
 * process that can crash or pause. Leases, locks and periodic tasks use the simulated time.
 */

import type { Random } from 'kontiki/internal/base/random.js'
import { type ClientCore, checkTime } from 'kontiki/internal/client'
import { RemoteConnection, type WatchingClient } from 'kontiki/internal/library/connect-store.js'
import { defaultHistoryMs, type StoreLimits } from 'kontiki/internal/library/open-store.js'
import {
  bytesCodecs,
  call,
  Operations,
  type ProposeSettings,
  type QuerySettings,
} from 'kontiki/internal/library/operations.js'
import { checkName } from 'kontiki/internal/library/options.js'
import { Store } from 'kontiki/internal/library/store.js'
import { requestBytesMax, type StoreRuntime } from 'kontiki/internal/library/store-connection.js'
import { checkCount, OptionError, type ServerId } from 'kontiki/internal/raft'
import { type Codec, jsonCodec } from 'kontiki/internal/state-machine'
import {
  encodeStoreRequest,
  firstQuotaBytes,
  StoreMachine,
  StoreUpkeep,
} from 'kontiki/internal/store'
import type {
  ClusterSettings,
  SimulatedCluster,
  SimulatedTime,
  UncheckedClusterSettings,
} from './open-cluster.ts'
import type { TestCluster } from './sim/index.ts'

/** The settings of `openCluster` for the store. */
export type StoreClusterSettings = Omit<
  UncheckedClusterSettings<unknown, unknown, unknown, unknown>,
  'stateMachine' | 'codecs'
> &
  Pick<StoreLimits, 'historyMs' | 'quotaBytes'> & {
    /** Runs the store on all servers. */
    readonly store: true
  }

/** A simulated cluster with the store. Close it: open watches and leases keep its time running. */
export interface StoreCluster extends Omit<SimulatedCluster, 'propose' | 'query' | 'machine'> {
  /** Starts a client with a new name, which elections show and `partition` accepts. */
  connect<Value = unknown>(name: string, values?: Codec<Value>): SimulatedStore<Value>
}

/** The store as one simulated program uses it, returned by `cluster.connect`. */
export interface SimulatedStore<Value = unknown> extends Store<Value> {
  /** Resolves after this simulated time. Use it in place of the work of the program. */
  sleep(ms: number): Promise<void>
  /** Ends the program: its leases are not renewed, and its promises never settle. */
  crash(): void
  /** Suspends the program. It receives no answers, and its timers do not fire. */
  pause(): void
  /** Continues a paused program. */
  resume(): void
}

/** How often the servers look for leases and history whose time is over. */
const tickMs = 250

/** The client that sends the commands of the servers themselves. No other name has a space. */
const upkeepHost = 'the upkeep'

/** What `openStore` adds to the servers of a cluster, and the clients. */
export class StoreSimulation {
  readonly clusterSettings: ClusterSettings<Uint8Array, Uint8Array, Uint8Array, Uint8Array>
  readonly #upkeeps = new WeakMap<StoreMachine, StoreUpkeep>()
  readonly #connections: SimulatedConnection[] = []
  #ended: Error | null = null

  constructor(settings: StoreClusterSettings) {
    const {
      store,
      historyMs = defaultHistoryMs,
      quotaBytes = firstQuotaBytes,
      ...others
    } = settings
    if (store !== true) throw new OptionError('store', `must be true; it is ${String(store)}`)
    checkTime('historyMs', historyMs)
    checkCount('quotaBytes', quotaBytes)
    this.clusterSettings = {
      // The snapshots of the store are not what its users test.
      snapshotEveryEntries: Infinity,
      ...others,
      raft: { commandBytesMax: requestBytesMax + 1024, ...others.raft },
      service: { ...others.service, followerReads: false },
      codecs: bytesCodecs,
      stateMachine: () => {
        const machine = new StoreMachine()
        this.#upkeeps.set(machine, new StoreUpkeep(machine, historyMs, quotaBytes))
        return machine
      },
    }
  }

  /** `machines` has the latest machine of each server. Returns the function that adds clients. */
  start(
    world: TestCluster,
    time: SimulatedTime,
    machines: ReadonlyMap<ServerId, unknown>,
  ): StoreCluster['connect'] {
    const machineOf = (id: ServerId) => machines.get(id) as StoreMachine
    world.onLead = (id, term) => machineOf(id).lead(term)
    const client = world.makeClient(world.makeProcess(upkeepHost))
    const tick = (): void => {
      for (const { id, replica, isPaused } of world.servers) {
        if (replica === null || isPaused) continue
        const upkeep = this.#upkeeps.get(machineOf(id)) as StoreUpkeep
        for (const command of upkeep.tick(world.now, replica.status().role === 'leader')) {
          client.request(encodeStoreRequest(command), { session: false }, () => {})
        }
      }
      world.later(tickMs, tick)
    }
    tick()
    return (name, values = jsonCodec()) => this.#connect(world, time, name, values)
  }

  /** Ends all clients, because the cluster was closed or has failed. */
  end(error: Error): void {
    this.#ended ??= error
    for (const connection of this.#connections) connection.end(error.message)
  }

  #connect<Value>(
    world: TestCluster,
    time: SimulatedTime,
    name: string,
    values: Codec<Value>,
  ): SimulatedStore<Value> {
    if (this.#ended !== null) throw this.#ended
    checkName('name', name)
    if (world.clientHosts.includes(name) || world.server(name) !== null) {
      throw new OptionError('name', `must differ from those of servers and clients; it is ${name}`)
    }
    world.clientHosts.push(name)
    const program = new SimulatedProgram(world, time, name)
    const connection = new SimulatedConnection(program)
    this.#connections.push(connection)
    return Object.assign(new Store(connection, values), {
      sleep: (ms: number) => {
        checkTime('ms', ms)
        return connection.sleep(ms, connection.closed)
      },
      crash: () => program.crash(),
      pause: () => program.process.pause(),
      resume: () => program.process.resume(),
    })
  }
}

class SimulatedConnection extends RemoteConnection {
  readonly name: string
  override readonly runtime: SimulatedProgram

  constructor(program: SimulatedProgram) {
    super(program)
    this.name = program.process.host
    this.runtime = program
  }

  end(problem: string): void {
    if (this.runtime.process.isGone) return
    this.ended(problem)
    void this.runtime.close(problem)
  }
}

/** A process with a client. Simulated time passes while it waits for an answer or a timer. */
class SimulatedProgram implements WatchingClient, StoreRuntime {
  readonly process: ReturnType<TestCluster['makeProcess']>
  readonly #world: TestCluster
  readonly #time: SimulatedTime
  readonly #random: Random
  readonly #core: ClientCore
  readonly #operations: Operations<Uint8Array, Uint8Array, Uint8Array, Uint8Array>
  readonly #waits = new Set<() => boolean>()

  constructor(world: TestCluster, time: SimulatedTime, name: string) {
    this.#world = world
    this.#time = time
    this.#random = world.random.fork(`leases of ${name}`)
    this.process = world.makeProcess(name)
    const core = world.makeClient(this.process, { requestBytesMax })
    this.#core = core
    this.#operations = new Operations(
      {
        request: (command, options, done) => core.request(command, options, this.#awaited(done)),
        query: (query, options, done) => core.query(query, options, this.#awaited(done)),
      },
      bytesCodecs,
      true,
    )
  }

  propose(command: Uint8Array, settings?: ProposeSettings): Promise<Uint8Array> {
    return this.#operations.propose(command, settings)
  }

  query(query: Uint8Array, settings?: QuerySettings): Promise<Uint8Array> {
    return this.#operations.query(query, settings)
  }

  async watch(query: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    const awaited: ClientCore['call'] = (method, fields, options, done) => {
      return this.#core.call(method, fields, options, this.#awaited(done))
    }
    const endless = { timeoutMs: Infinity, signal }
    return (await call({ call: awaited }, 'watch', { query }, endless)).changes
  }

  async close(problem = 'the store was closed'): Promise<void> {
    this.process.resume()
    this.#core.fail('CLOSED', problem)
  }

  crash(): void {
    this.process.isGone = true
    this.#world.connections.ended(this.process, 'kill')
    this.#core.fail('CLOSED', 'the program has crashed')
    for (const end of this.#waits) end()
    this.#world.told(`${this.process.host} is killed`)
  }

  now(): number {
    return this.#world.now
  }

  date(): number {
    return Math.floor(this.#world.now)
  }

  after(ms: number, action: () => void): () => void {
    const end = this.#beginWait()
    this.process.at(this.#world.now + ms, () => {
      if (end()) action()
    })
    return end
  }

  leaseId(): bigint {
    return (BigInt(this.#random.uint32()) << 31n) | BigInt(this.#random.uint32() >>> 1) | 1n
  }

  #awaited<Result>(done: (result: Result) => void): (result: Result) => void {
    const end = this.#beginWait()
    return (result) => {
      if (end()) done(result)
    }
  }

  /** Returns the function that ends the wait. That returns whether the program continues. */
  #beginWait(): () => boolean {
    if (this.process.isGone) return () => false
    const end = (): boolean => {
      if (!this.#waits.delete(end)) return false
      this.#time.end()
      return !this.process.isGone
    }
    this.#waits.add(end)
    this.#time.begin()
    return end
  }
}
