/**
 * `openCluster`: runs a whole cluster in simulated time, to test a state machine. The servers, the
 * client and the storage are the production code. The clock, the network and the disks are
 * simulated, and all randomness comes from a seed.
 */

import type { Database, DatabaseDefinition } from '@kontiki/sqlite'
import { SimulatedDatabase, simulatedCalls } from '@kontiki/sqlite/internal'
import { copyError } from 'kontiki/internal/base/errors.js'
import { checkNames, checkSwitch, OptionError } from 'kontiki/internal/base/options.js'
import { checkTime, KontikiError } from 'kontiki/internal/client'
import {
  bytesCodecs,
  type CodecsForBytes,
  checkMachine,
  codecsOf,
  type GivenCodecs,
  hasMachine,
  type Machine,
  type MachineCalls,
  machineOf,
  Operations,
  type OperationsCore,
  ownClientOptions,
  type ProposeSettings,
  type QuerySettings,
  replicaOptions,
  type Synchronous,
} from 'kontiki/internal/library'
import type { RaftOptions, ServerId } from 'kontiki/internal/raft'
import type {
  GivenServiceOptions,
  GivenSnapshotOptions,
  ServerStatus,
} from 'kontiki/internal/replica'
import {
  type ByteMachine,
  featuresToActivate,
  type StateMachine,
} from 'kontiki/internal/state-machine'
import type { WithMachines } from 'kontiki/internal/store-api'
import { RandomFaults, TestCluster, type TestClusterOptions } from './sim/index.ts'
import { SimulatedStamps } from './simulated-stamps.ts'
import { SimulatedTime } from './simulated-time.ts'
import {
  type SimulatedMachines,
  type StoreCluster,
  type StoreClusterSettings,
  type StoreMachinesSettings,
  StoreSimulation,
} from './store-cluster.ts'

/**
 * Creates a simulated cluster of 1 to 9 servers to test a state machine, in one process and without
 * real disks or sockets. The same seed repeats the same run.
 *
 * Throws an {@link OptionError} if a setting is invalid. If the servers' state machines disagree,
 * all promises of the cluster reject with a {@link ClusterError}. Servers with a deterministic
 * state machine never disagree.
 *
 * @example
 * ```ts
 * const cluster = openCluster(3, { machine: seats, seed: 7 }) // see defineMachine
 * await cluster.commands.take({ seat: '12A', name: 'Ada' })
 * cluster.crash('s1')
 * await cluster.queries.owner('12A') // the other two servers are a majority
 * await cluster.settle() // restarts s1 and compares all state machines
 * await cluster.close()
 * ```
 */
export function openCluster<Commands, Queries>(
  servers: number,
  settings: MachineClusterSettings<Commands, Queries>,
): MachineCluster<Commands, Queries>
/**
 * Creates a simulated cluster with the store, to test programs that use it. With `machines`, its
 * clients also have the calls of these state machines.
 *
 * @example
 * ```ts
 * const cluster = openCluster(3, { store: true, faults: true })
 * const [ada, bob] = [cluster.connect('ada'), cluster.connect('bob')]
 * await ada.election('scheduler').campaign()
 * ada.crash()
 * await bob.election('scheduler').campaign() // after ten simulated seconds
 * await cluster.close()
 * ```
 */
export function openCluster<Machines extends SimulatedMachines>(
  servers: number,
  settings: StoreClusterSettings & StoreMachinesSettings<Machines>,
): StoreCluster<WithMachines<Machines>>
/** Creates a simulated cluster with the store, and no state machines beside it. */
export function openCluster(servers: number, settings: StoreClusterSettings): StoreCluster
/**
 * Creates a simulated cluster with a SQLite database in memory.
 *
 * @example
 * ```ts
 * const cluster = openCluster(3, { database: { migrations, procedures }, faults: true })
 * await cluster.db.run('INSERT INTO seats VALUES (?, ?)', ['12A', 'Ada'])
 * await cluster.settle() // compares the contents of all servers
 * await cluster.close()
 * ```
 */
export function openCluster(servers: number, settings: DatabaseClusterSettings): DatabaseCluster
/** Creates a simulated cluster with a `StateMachine`, an interface without versions. */
export function openCluster<Command = unknown, Query = unknown, Result = unknown, Answer = Result>(
  servers: number,
  settings: ClusterSettings<Command, Query, Result, Answer>,
): SimulatedCluster<Command, Query, Result, Answer>
export function openCluster(
  servers: number,
  settings:
    | ClusterSettings
    | MachineClusterSettings<unknown, unknown>
    | StoreClusterSettings
    | DatabaseClusterSettings,
): unknown {
  if (hasDatabase(settings)) return openDatabaseCluster(servers, settings)
  if (hasStore(settings)) return openStoreCluster(servers, settings)
  if (!hasMachine(settings)) return new Cluster(servers, settings)
  const { machine, machineOn = () => machine, ...others } = settings
  const stamps = new SimulatedStamps()
  const stateMachine = (id: ServerId) => machineOf(machineOn(id)).create(stamps)
  const isDeploy = settings.machineOn !== undefined
  const cluster = new Cluster(servers, { ...others, stateMachine }, isDeploy)
  cluster.supply(stamps)
  const { timeoutMs = clusterTimeoutMs } = settings
  const time = { timeoutMs, now: () => cluster.nowMs, pause: (ms: number) => cluster.run(ms) }
  return Object.assign(cluster, machineOf(machine).callsOf(cluster, time))
}

function hasDatabase(settings: unknown): settings is DatabaseClusterSettings {
  return (settings as Partial<DatabaseClusterSettings> | null)?.database !== undefined
}

function openDatabaseCluster(servers: number, settings: DatabaseClusterSettings): DatabaseCluster {
  const { database, ...others } = settings
  const stateMachine = () => new SimulatedDatabase(database, settings.seed ?? 1)
  const cluster = new Cluster(servers, { ...others, stateMachine, codecs: bytesCodecs })
  return Object.assign(cluster, { db: simulatedCalls(cluster, database) })
}

function hasStore(settings: unknown): settings is StoreClusterSettings {
  return (settings as Partial<StoreClusterSettings> | null)?.store !== undefined
}

function openStoreCluster(servers: number, settings: StoreClusterSettings): StoreCluster {
  const store = new StoreSimulation(settings)
  const cluster = new Cluster(servers, store.clusterSettings, store.isDeploy)
  cluster.supply(store.stamps)
  return Object.assign(cluster, { connect: cluster.runStore(store) })
}

class Cluster<Command, Query, Result, Answer>
  implements SimulatedCluster<Command, Query, Result, Answer>
{
  readonly seed: number | string
  readonly serverIds: readonly ServerId[]
  readonly #world: TestCluster
  readonly #machines = new Map<ServerId, StateMachine<Command, Query, Result, Answer>>()
  readonly #operations: Operations<Command, Query, Result, Answer>
  readonly #time: SimulatedTime
  readonly #faults: RandomFaults | null
  /** Rejects or resolves the pending `run`, `until` and `settle` calls. */
  readonly #waits = new Set<(error: Error) => void>()
  #failure: ClusterError | null = null
  #isClosed = false

  constructor(
    servers: number,
    settings: ClusterSettings<Command, Query, Result, Answer>,
    isDeploy = false,
  ) {
    const options = testClusterOptions(servers, settings, (id, machine) => {
      this.#machines.set(id, machine)
    })
    this.seed = options.seed
    this.#time = new SimulatedTime(() => this.#step())
    this.#world = new TestCluster({
      ...options,
      ...(isDeploy && { checkEveryMs: featuresEveryMs }),
      ...(isDeploy && settings.snapshots === undefined && { snapshotsOn }),
    })
    this.serverIds = this.#world.servers.map(({ id }) => id)
    this.#operations = new Operations(this.#timedCore(), codecsOf(settings.codecs), true)
    this.#faults = settings.faults === true ? new RandomFaults(this.#world) : null
    this.#noticeFailure()
  }

  get nowMs(): number {
    return this.#world.now
  }

  get leader(): ServerId | null {
    let leader: ServerStatus | null = null
    for (const { replica, isPaused } of this.#world.servers) {
      const status = isPaused || replica === null ? null : replica.status()
      if (status?.role !== 'leader') continue
      if (leader === null || status.term > leader.term) leader = status
    }
    return leader?.id ?? null
  }

  propose(command: Command, settings?: ProposeSettings): Promise<Result> {
    return this.#named(this.#operations.propose(command, settings))
  }

  query(query: Query, settings?: QuerySettings): Promise<Answer> {
    return this.#named(this.#operations.query(query, settings))
  }

  status(id: ServerId): ServerStatus | null {
    return this.#server(id).replica?.status() ?? null
  }

  machine(id: ServerId): StateMachine<Command, Query, Result, Answer> | null {
    return this.#server(id).isUp ? (this.#machines.get(id) ?? null) : null
  }

  crash(id: ServerId, how: 'power' | 'kill' = 'power'): void {
    if (how !== 'power' && how !== 'kill') {
      throw new OptionError('how', `must be power or kill; it is ${String(how)}`)
    }
    this.#server(id).crash(how)
  }

  restart(id: ServerId): void {
    const server = this.#server(id)
    if (server.isUp) server.crash('power')
    if (!this.#isClosed) server.start()
    this.#noticeFailure()
  }

  pause(id: ServerId): void {
    this.#server(id).pause()
  }

  resume(id: ServerId): void {
    this.#server(id).resume()
  }

  partition(...groups: readonly (readonly string[])[]): void {
    const names = groups.flat()
    for (const name of names) if (!this.#world.clientHosts.includes(name)) this.#server(name)
    if (new Set(names).size < names.length) {
      throw new OptionError('partition', 'must have each server in one group at most')
    }
    this.#world.partition(groups)
  }

  heal(): void {
    this.#world.heal()
  }

  run(ms: number): Promise<void> {
    checkTime('ms', ms)
    return this.#wait((done) => this.#world.later(ms, () => done(null)))
  }

  until(condition: () => boolean, timeoutMs: number = clusterTimeoutMs): Promise<void> {
    checkTime('timeoutMs', timeoutMs)
    const start = (done: (error: Error | null) => void): void => {
      if (holds(condition, done)) return
      const look = (): void => {
        if (this.#failure !== null || holds(condition, done)) this.#time.unwatch(look)
      }
      this.#time.watch(look)
      this.#world.later(timeoutMs, () => {
        this.#time.unwatch(look)
        const problem = `the condition was not met within ${timeoutMs} ms`
        done(new KontikiError('TIMEOUT', 'notApplied', `${problem} ${this.#where()}`))
      })
    }
    return this.#wait(start)
  }

  async settle(): Promise<void> {
    const { servers } = this.#world
    this.#faults?.end()
    this.heal()
    for (const server of servers) {
      if (!server.isUp) this.restart(server.id)
      if (server.isPaused) server.resume()
    }
    await this.until(() => {
      const { leader } = this
      return leader !== null && this.#haveSettled() && !this.#awaitsActivation(leader)
    })
    for (const server of servers) server.look()
    this.#noticeFailure()
    if (this.#failure !== null) throw this.#failure
  }

  close(): Promise<void> {
    if (!this.#isClosed) {
      this.#isClosed = true
      this.#faults?.end()
      this.#world.client.fail('CLOSED', 'the cluster was closed')
      for (const { id } of this.#world.servers) this.#server(id).crash('kill')
      const closed = new KontikiError('CLOSED', 'notApplied', 'the cluster was closed')
      for (const end of [...this.#waits]) end(closed)
    }
    return Promise.resolve()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** Runs a store until the cluster is closed or fails. Returns the function that adds clients. */
  runStore(store: StoreSimulation): StoreCluster['connect'] {
    this.#waits.add((error) => store.end(error))
    return store.start(this.#world, this.#time, this.#machines)
  }

  /** Gives the state machines their time and random numbers. */
  supply(stamps: SimulatedStamps): void {
    stamps.world = this.#world
  }

  /** Whether the leader has still to activate features that all servers have. */
  #awaitsActivation(leaderId: ServerId): boolean {
    const own = this.#machines.get(leaderId)?.features?.offered
    if (own === undefined) return false
    const all = this.serverIds.map((id) => this.status(id)?.features ?? null)
    return featuresToActivate(own, all) !== null
  }

  /** True if every server has applied its whole log, and all logs end at the same index. */
  #haveSettled(): boolean {
    const statuses = this.serverIds.map((id) => this.status(id))
    const [first] = statuses
    return statuses.every((status) => {
      const applied = status?.lastApplied
      return applied === first?.lastApplied && applied === status?.lastLogIndex
    })
  }

  #timedCore(): OperationsCore {
    const { client } = this.#world
    const time = this.#time
    return {
      request: (command, options, done) => {
        time.begin()
        return client.request(command, options, (result) => {
          time.end()
          done(result)
        })
      },
      query: (query, options, done) => {
        time.begin()
        return client.query(query, options, (result) => {
          time.end()
          done(result)
        })
      },
    }
  }

  /** Adds the seed and the simulated time to the message of a failed operation. */
  async #named<T>(operation: Promise<T>): Promise<T> {
    try {
      return await operation
    } catch (error) {
      if (this.#failure !== null) throw this.#failure
      if (!(error instanceof KontikiError)) throw error
      throw copyError(error, `${error.message} ${this.#where()}`)
    }
  }

  #wait(start: (done: (error: Error | null) => void) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== null) throw this.#failure
      if (this.#isClosed) throw new KontikiError('CLOSED', 'notApplied', 'the cluster was closed')
      const done = (error: Error | null): void => {
        if (!this.#waits.delete(done)) return
        this.#time.end()
        if (error === null) resolve()
        else reject(error)
      }
      this.#waits.add(done)
      this.#time.begin()
      start(done)
    })
  }

  #step(): void {
    if (!this.#world.step()) this.#world.problem('nothing happens any more')
    this.#noticeFailure()
  }

  #noticeFailure(): void {
    const { failure, now } = this.#world
    if (failure === null || this.#failure !== null) return
    this.#failure = new ClusterError(failure.problem, this.seed, now, failure.cause)
    this.#world.client.fail('SERVER_FAILED', failure.problem)
    for (const end of [...this.#waits]) end(this.#failure)
  }

  #server(id: ServerId): TestCluster['servers'][number] {
    const server = this.#world.server(id)
    if (server !== null) return server
    const names = this.serverIds.join(', ')
    throw new OptionError('id', `must be one of the servers (${names}); it is ${String(id)}`)
  }

  #where(): string {
    return whereabouts(this.seed, this.nowMs)
  }
}

/**
 * Returns true if the condition holds or throws. If it throws, the wait rejects with that error.
 */
function holds(condition: () => boolean, done: (error: Error | null) => void): boolean {
  try {
    if (!condition()) return false
    done(null)
  } catch (error) {
    done(error instanceof Error ? error : new Error(String(error)))
  }
  return true
}

/* The settings of `openCluster`. They are checked once, before the cluster is created. */

/**
 * The settings of `openCluster`. `codecs` is required if the state machine uses `Uint8Array` for
 * commands, queries, results or answers.
 */
export type ClusterSettings<
  Command = unknown,
  Query = unknown,
  Result = unknown,
  Answer = Result,
> = UncheckedClusterSettings<Command, Query, Result, Answer> &
  CodecsForBytes<Command, Query, Result, Answer> &
  Synchronous<Result, Answer>

/** The settings of `openCluster` for a machine that was defined with `defineMachine`. */
export type MachineClusterSettings<Commands, Queries> = Omit<
  UncheckedClusterSettings<unknown, unknown, unknown, unknown>,
  'stateMachine' | 'codecs'
> & {
  /** The machine that the client calls. */
  readonly machine: Machine<Commands, Queries>
  /**
   * Returns the machine of a server that starts, to test servers with different programs. Default:
   * `machine` on all servers. With this setting, every other server restarts from a snapshot of its
   * former program, and the rest replay their whole logs.
   */
  readonly machineOn?: (id: ServerId) => Machine<unknown, unknown>
}

/** The settings of `openCluster` for a SQLite database. */
export type DatabaseClusterSettings = Omit<
  UncheckedClusterSettings<unknown, unknown, unknown, unknown>,
  'stateMachine' | 'codecs'
> & {
  /** The migrations and the procedures, as for `openDatabase`. */
  readonly database: DatabaseDefinition
}

export interface UncheckedClusterSettings<Command, Query, Result, Answer> {
  /**
   * Creates a new, empty state machine. It is called for each start of a server, and for some
   * additional machines that check snapshots.
   */
  readonly stateMachine: (id: ServerId) => StateMachine<Command, Query, Result, Answer>
  /** Converts commands, queries, results and answers to bytes and back. Default: JSON. */
  readonly codecs?: GivenCodecs<Command, Query, Result, Answer>
  /**
   * The seed of all randomness. The same program with the same seed repeats the same run. Default:
   * 1.
   */
  readonly seed?: number | string
  /**
   * Injects random faults until the cluster is closed: servers crash and restart, pause, or are
   * partitioned, and messages and connections are lost. A majority is up at any time. Default:
   * false.
   */
  readonly faults?: boolean
  /**
   * After this number of applied entries, snapshots are taken, compared between the servers, and
   * restored. Default: 16. Infinity: never.
   */
  readonly snapshotEveryEntries?: number
  /** Timeout of operations that set none themselves, in simulated time. Default: 30 s. */
  readonly timeoutMs?: number
  /** Receives one line of text for each event: server starts, elections, partitions. */
  readonly trace?: (line: string) => void
  /** Options of the Raft algorithm, such as the election timeout. */
  readonly raft?: Partial<Omit<RaftOptions, 'sizeOfEntry'>>
  /** Limits for the requests and sessions of clients. */
  readonly service?: GivenServiceOptions
  /** When servers take snapshots and trim their logs. By default far sooner than in production. */
  readonly snapshots?: GivenSnapshotOptions
}

/**
 * Small enough that, after a few hundred commands, servers restart from snapshots or receive one.
 */
const trailingEntriesMax = 16
const snapshotDefaults: GivenSnapshotOptions = { logEntriesMax: 48 }

/**
 * In the test of a deploy, s1, s3 and so on restart from a snapshot of their former program. The
 * other servers replay their logs from the first entry.
 */
function snapshotsOn(id: ServerId): GivenSnapshotOptions {
  return { logEntriesMax: Number(id.slice(1)) % 2 === 1 ? 1 : Number.MAX_SAFE_INTEGER }
}

/** Simulated servers cost time and memory, and a cluster rarely needs more voters than this. */
const clusterServersMax = 9

/** Long enough for several elections with faults. Simulated time costs little real time. */
const clusterTimeoutMs = 30_000

const snapshotEveryEntriesDefault = 16

/** How often a leader looks for new features in a deploy: tests are shorter than real deploys. */
const featuresEveryMs = 10

/** Checks the settings. `made` is called with each state machine that a server is started with. */
function testClusterOptions<Command, Query, Result, Answer>(
  servers: number,
  settings: ClusterSettings<Command, Query, Result, Answer>,
  made: (id: ServerId, machine: StateMachine<Command, Query, Result, Answer>) => void,
): TestClusterOptions {
  checkNames('openCluster', settings, settingNames)
  const options = replicaOptions(settings, {
    raft: { trailingEntriesMax },
    snapshots: snapshotDefaults,
  })
  checkSwitch('faults', settings.faults)
  const { stateMachine, codecs, seed = 1, timeoutMs = clusterTimeoutMs, faults } = settings
  if (!Number.isSafeInteger(servers) || servers < 1 || servers > clusterServersMax) {
    const problem = `must be a whole number from 1 to ${clusterServersMax}; it is ${servers}`
    throw new OptionError('servers', problem)
  }
  if (typeof stateMachine !== 'function') {
    throw new OptionError('stateMachine', 'must be a function that makes a state machine')
  }
  if (typeof seed !== 'string' && !Number.isSafeInteger(seed)) {
    throw new OptionError('seed', `must be a whole number or a text; it is ${String(seed)}`)
  }
  return {
    seed,
    servers,
    ...options,
    client: ownClientOptions({ timeoutMs }),
    snapshotEveryEntries: checkedEvery(settings.snapshotEveryEntries),
    isLossy: faults ?? false,
    makeMachine: (id) => {
      const machine = stateMachine(id)
      const checked = checkMachine(machine, codecs) as ByteMachine
      made(id, machine)
      return checked
    },
    anotherMachine: () => checkMachine(stateMachine('s1'), codecs) as ByteMachine,
    trace: settings.trace ?? null,
  }
}

const settingNames = Object.keys({
  stateMachine: 0,
  codecs: 0,
  seed: 0,
  faults: 0,
  snapshotEveryEntries: 0,
  timeoutMs: 0,
  trace: 0,
  raft: 0,
  service: 0,
  snapshots: 0,
} satisfies Record<keyof ClusterSettings<unknown, unknown, unknown, unknown>, 0>)

function checkedEvery(given: number = snapshotEveryEntriesDefault): number {
  const isNever = given === Number.POSITIVE_INFINITY
  if (isNever || (Number.isSafeInteger(given) && given >= 1)) return given
  const problem = `must be a whole number from 1 up, or Infinity; it is ${String(given)}`
  throw new OptionError('snapshotEveryEntries', problem)
}

/* The public interface of a simulated cluster, and its error. */

/**
 * Reports that the state machine broke a rule, such as being deterministic, or that a server
 * failed.
 */
export class ClusterError extends KontikiError<'CLUSTER_FAILED'> {
  static override readonly brand: string = 'kontiki.ClusterError'
  override readonly name = 'ClusterError'
  declare readonly code: 'CLUSTER_FAILED'
  /** The seed that repeats this failure. */
  readonly seed: number | string
  /** The simulated time of the failure, in milliseconds since the cluster was opened. */
  readonly atMs: number

  constructor(problem: string, seed: number | string, atMs: number, cause: unknown) {
    super('CLUSTER_FAILED', 'unknown', `${problem} ${whereabouts(seed, atMs)}`, cause ?? undefined)
    this.seed = seed
    this.atMs = atMs
  }
}

/**
 * A cluster in simulated time, returned by `openCluster`. Its servers are named `s1`, `s2`, and so
 * on.
 *
 * Simulated time passes only while the program awaits a promise of this object. While an operation
 * is in progress, do not await anything else (a timer, a file): the run could no longer be
 * repeated. `crash`, `partition` and the other faults take effect immediately.
 */
export interface SimulatedCluster<
  Command = unknown,
  Query = unknown,
  Result = unknown,
  Answer = Result,
> {
  /** The seed of this run. */
  readonly seed: number | string
  /** The names of all servers: `s1`, `s2`, and so on. */
  readonly serverIds: readonly ServerId[]
  /** The simulated time, in milliseconds since the cluster was opened. */
  readonly nowMs: number
  /**
   * The running server that considers itself leader, in the highest term; null if there is none.
   */
  readonly leader: ServerId | null
  /** Replicates a command and applies it exactly once. Resolves with the state machine's result. */
  propose(command: Command, settings?: ProposeSettings): Promise<Result>
  /** Reads from the state machine. Linearizable by default. */
  query(query: Query, settings?: QuerySettings): Promise<Answer>
  /** Returns the status that the server reports of itself; null if it is down. */
  status(id: ServerId): ServerStatus | null
  /** Returns the server's state machine, for inspection; null if the server is down. */
  machine(id: ServerId): StateMachine<Command, Query, Result, Answer> | null
  /**
   * Ends the server's process. `power` (the default) also loses all data that was not synced to
   * disk.
   */
  crash(id: ServerId, how?: 'power' | 'kill'): void
  /** Starts the server with the data on its disk. A running server is crashed first. */
  restart(id: ServerId): void
  /** Suspends the server's process until `resume`. */
  pause(id: ServerId): void
  /** Continues a paused server. */
  resume(id: ServerId): void
  /**
   * Splits the network: only servers in the same group reach each other. Servers that are in no
   * group form one more group. The client reaches every server, unless a group contains the name
   * `client`. The same holds for the clients of a store, by their names.
   */
  partition(...groups: readonly (readonly string[])[]): void
  /** Ends all partitions. */
  heal(): void
  /** Lets the given simulated time pass. */
  run(ms: number): Promise<void>
  /**
   * Lets simulated time pass until the condition holds. The condition is checked after each event.
   * Rejects after `timeoutMs`; default: 30 s.
   */
  until(condition: () => boolean, timeoutMs?: number): Promise<void>
  /**
   * Ends all faults, starts stopped servers, waits until all servers have applied the same log, and
   * compares their state machines.
   */
  settle(): Promise<void>
  /** Stops the cluster. Operations in progress fail with the code `CLOSED`. */
  close(): Promise<void>
  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>
}

/** A simulated cluster whose machine was defined with `defineMachine`. */
export type MachineCluster<Commands, Queries> = Omit<SimulatedCluster, 'propose' | 'query'> &
  MachineCalls<Commands, Queries>

/** A simulated cluster with a SQLite database. */
export type DatabaseCluster = Omit<SimulatedCluster, 'propose' | 'query' | 'machine'> & {
  readonly db: Database
}

/** Returns the end of an error message: the seed and the simulated time. */
function whereabouts(seed: number | string, atMs: number): string {
  return `(seed ${seed}, at ${atMs.toFixed(1)} ms)`
}
