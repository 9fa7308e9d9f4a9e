/**
 * The store on a simulated cluster. Its clients are those of `connectStore`, each in a simulated
 * process that can crash or pause. Leases, locks and periodic tasks use the simulated time.
 */

import { type Database, SqlError } from '@kontiki/sqlite'
import { isDatabase } from '@kontiki/sqlite/internal'
import { bytesCodecs } from 'kontiki/internal/api/calls/index.js'
import { DiskMachine, type Machine } from 'kontiki/internal/api/machines/index.js'
import { checkName } from 'kontiki/internal/api/settings/index.js'
import { checkCount, OptionError } from 'kontiki/internal/base/options.js'
import { checkTime } from 'kontiki/internal/consensus/client/index.js'
import type { ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { type Codec, jsonCodec } from 'kontiki/internal/consensus/state-machine/index.js'
import { firstQuotaBytes, type StoreMachine } from 'kontiki/internal/store/machine/index.js'
import {
  checkMachines,
  defaultHistoryMs,
  memberMachine,
  Store,
  type StoreLimits,
  storeServerSettings,
  type UpkeepLimits,
} from 'kontiki/internal/store/open-store/index.js'
import type { ClusterSettings, UncheckedClusterSettings } from './cluster-settings.ts'
import type { SimulatedCluster } from './cluster-types.ts'
import type { RunningHost, TestCluster } from './sim/index.ts'
import { EmbeddedServer, SimulatedMember } from './simulated-member.ts'
import { SimulatedConnection, SimulatedProgram } from './simulated-program.ts'
import { SimulatedStamps } from './simulated-stamps.ts'
import type { SimulatedTime } from './simulated-time.ts'

/** The settings of `openCluster` for the store. */
export type StoreClusterSettings = Omit<
  UncheckedClusterSettings<unknown, unknown, unknown, unknown>,
  'stateMachine' | 'codecs'
> &
  Pick<StoreLimits, 'historyMs' | 'quotaBytes'> & {
    /** Runs the store on all servers. */
    readonly store: true
  }

/** The state machines that can run beside a simulated store, by their names. */
export type SimulatedMachines = Readonly<
  Record<string, Machine<unknown, unknown> | DiskMachine<Database>>
>

/** The settings of `openCluster` for additional state machines. */
export interface StoreMachinesSettings<Machines> {
  /** The results of `defineMachine` and `defineDatabase` that the clients call. */
  readonly machines: Machines
  /** For testing a deploy: returns a server's state machines at each start. Default: `machines`. */
  readonly machinesOn?: ((id: ServerId) => SimulatedMachines) | undefined
}

/** A simulated cluster with the store. Close it, or watches and leases keep it running. */
export interface StoreCluster<Additions = unknown>
  extends Omit<SimulatedCluster, 'propose' | 'query' | 'machine'> {
  /** Starts a client with a new name, which elections show and `partition` accepts. */
  connect<Value = unknown>(name: string, values?: Codec<Value>): SimulatedStore<Value> & Additions
}

/** The store as one simulated program uses it, returned by `cluster.connect`. */
export interface SimulatedStore<Value = unknown> extends Store<Value> {
  /** Waits `ms` of simulated time, to imitate real work. Rejects when `close` is called. */
  sleep(ms: number): Promise<void>
  /** Ends the program: its leases are not renewed, and its promises never settle. */
  crash(): void
  /** Suspends the program. It receives no answers, and its timers do not fire. */
  pause(): void
  /** Continues a paused program. */
  resume(): void
}

/** Runs the store's member on each server of a simulated cluster, and creates its clients. */
export class StoreSimulation {
  readonly clusterSettings: ClusterSettings<Uint8Array, Uint8Array, Uint8Array, Uint8Array>
  readonly stamps: SimulatedStamps = new SimulatedStamps()
  /** Whether the servers can run different programs. */
  readonly isDeploy: boolean
  readonly #machines: SimulatedMachines | undefined
  readonly #limits: UpkeepLimits
  readonly #connections: SimulatedConnection[] = []
  /** The additional state machines of each started server, keyed by the server's state machine. */
  readonly #additionalMachines = new WeakMap<object, SimulatedMachines | undefined>()
  /** One client for each database, used by `compareDatabases`. */
  #databaseClients: readonly Database[] = []
  readonly #failedMigrations = new Map<ServerId, SqlError>()
  #endError: Error | null = null

  constructor(settings: StoreClusterSettings & Partial<StoreMachinesSettings<SimulatedMachines>>) {
    const {
      store,
      machines,
      machinesOn = () => machines,
      historyMs = defaultHistoryMs,
      quotaBytes = firstQuotaBytes,
      ...others
    } = settings
    if (store !== true) throw new OptionError('store', `must be true; it is ${String(store)}`)
    checkTime('historyMs', historyMs)
    checkCount('quotaBytes', quotaBytes)
    this.#limits = { historyMs, historyRevisions: 0, quotaBytes }
    this.#machines = checkedMachines(machines)
    this.isDeploy = settings.machinesOn !== undefined
    this.clusterSettings = {
      // Without additional state machines, skip the snapshot checks: they would test only the
      // store.
      ...(machines === undefined ? { snapshotEveryEntries: Infinity } : {}),
      ...others,
      ...storeServerSettings(others),
      codecs: bytesCodecs,
      stateMachine: (id) => {
        const own = checkedMachines(machinesOn(id))
        const machine = memberMachine(own, this.stamps)
        this.#additionalMachines.set(machine, own)
        // With additional state machines this is a router, which `checkMachine` accepts too.
        return machine as StoreMachine
      },
    }
  }

  /** Starts the members. Returns the function that adds clients. */
  start(
    world: TestCluster,
    time: SimulatedTime,
    machineOn: (id: ServerId) => unknown,
  ): StoreCluster['connect'] {
    const { timeoutMs } = world.options.client
    world.onStart = (server) => {
      const machine = machineOn(server.id) as StoreMachine
      const program = new EmbeddedServer(world, time, server.running as RunningHost)
      const member = new SimulatedMember(program, machine, this.#limits)
      server.program = program
      // `addMachines` also starts each database's write lock and its comparison of the copies.
      const own = this.#additionalMachines.get(machine)
      const { machines } = program.addMachines({}, member.bytes, own, timeoutMs, member)
      const databases = machines as Record<string, Database>
      const failed = (error: unknown): void => {
        if (error instanceof SqlError) this.#failedMigrations.set(server.id, error)
      }
      this.#failedMigrations.delete(server.id)
      for (const [name, one] of Object.entries((this.isDeploy && own) || {})) {
        // `ready` runs the migrations of this server's version of the program.
        if (one instanceof DiskMachine) databases[name]?.ready().catch(failed)
      }
    }
    for (const server of world.servers) world.onStart(server)
    const databases = Object.entries(this.#machines ?? {}).filter(
      ([, one]) => one instanceof DiskMachine,
    )
    if (databases.length > 0) {
      const client = SimulatedProgram.connect(world, time, 'client')
      this.#connections.push(new SimulatedConnection(client))
      const { machines } = client.addMachines({}, client, Object.fromEntries(databases), timeoutMs)
      this.#databaseClients = Object.values(machines) as Database[]
    }
    return (name, values = jsonCodec()) => this.#connect(world, time, name, values)
  }

  /** Makes the servers compare their databases. Throws the error of any failed migration. */
  async compareDatabases(): Promise<void> {
    // Ignore `NOT_ACTIVE`: in the middle of a deploy, a new database has no contents yet.
    const unlessInactive = (error: { code?: string }) =>
      error.code === 'NOT_ACTIVE' || Promise.reject(error)
    for (const db of this.#databaseClients) await db.compare().catch(unlessInactive)
    for (const error of this.#failedMigrations.values()) throw error
  }

  /** Ends all clients, because the cluster was closed or has failed. */
  end(error: Error): void {
    this.#endError ??= error
    for (const connection of this.#connections) connection.end(error.message)
  }

  #connect<Value>(
    world: TestCluster,
    time: SimulatedTime,
    name: string,
    values: Codec<Value>,
  ): SimulatedStore<Value> {
    if (this.#endError !== null) throw this.#endError
    checkName('name', name)
    if (world.clientHosts.includes(name) || world.server(name) !== null) {
      throw new OptionError('name', `must differ from those of servers and clients; it is ${name}`)
    }
    world.clientHosts.push(name)
    const program = SimulatedProgram.connect(world, time, name)
    const connection = new SimulatedConnection(program)
    this.#connections.push(connection)
    const { timeoutMs } = world.options.client
    if (timeoutMs !== connection.timeoutMs) connection.timeoutMs = timeoutMs
    const pause = (ms: number) => connection.sleep(ms, connection.closed)
    const store = new Store(connection, values)
    program.addMachines(store, program, this.#machines, timeoutMs)
    return Object.assign(store, {
      sleep: (ms: number) => {
        checkTime('ms', ms)
        return pause(ms)
      },
      crash: () => {
        program.crash()
        world.told(`${name} is killed`)
      },
      pause: () => program.pause(),
      resume: () => program.resume(),
    })
  }
}

function checkedMachines(machines: SimulatedMachines | undefined): SimulatedMachines | undefined {
  checkMachines(machines)
  const onDisk = Object.entries(machines ?? {}).find(
    ([, one]) => one instanceof DiskMachine && !isDatabase(one),
  )
  if (onDisk === undefined) return machines
  const problem = 'has its state on disk, which openCluster simulates only for SQLite'
  throw new OptionError(`machines.${onDisk[0]}`, `${problem}: test it with openStore`)
}
