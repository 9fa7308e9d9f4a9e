/**
 * Programs in simulated processes, with the production code of `connectStore`. Their clocks, timers
 * and connections are those of a simulation.
 */

import { type Runtime, withRuntime } from '@kontiki/sqlite/internal'
import {
  type ByteClient,
  bytesCodecs,
  type CallClock,
  type ProposeSettings,
  type QuerySettings,
  sendWatch,
  sleep,
  type WatchDone,
} from 'kontiki/internal/api/calls/index.js'
import { DiskMachine } from 'kontiki/internal/api/machines/index.js'
import { Operations, realClock } from 'kontiki/internal/api/runtime/index.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { Cancel, ClientCore } from 'kontiki/internal/consensus/client/index.js'
import type { WatchFlags } from 'kontiki/internal/consensus/wire/index.js'
import type { StoreRuntime } from 'kontiki/internal/store/connection/index.js'
import {
  RemoteConnection,
  type StoreMachines,
  type WatchingClient,
  type WithMachines,
  withMachines,
} from 'kontiki/internal/store/open-store/index.js'
import { requestBytesMax } from 'kontiki/internal/store/protocol/index.js'
import type { ClusterProcess, CrashKind, SimConnections, TestCluster } from './sim/index.ts'
import type { SimulatedTime } from './simulated-time.ts'

type WaitTracker = Pick<SimulatedTime, 'begin' | 'end'>

/** For background processes: waiting in them does not make simulated time advance. */
export const untrackedWaits: WaitTracker = { begin: () => {}, end: () => {} }

/** The parts of a simulation that a simulated program uses. */
export interface ProgramWorld {
  readonly now: number
  readonly startDateMs?: number
  readonly random: Random
  readonly connections: SimConnections
}

/** The calls allowed at one simulated instant. Further calls are delayed by a millisecond. */
const callsPerInstantMax = 1000

/** The clocks and random numbers of a process. Simulated time passes while it waits for a timer. */
export class ProcessRuntime implements StoreRuntime, Runtime {
  readonly isSimulated = true
  readonly process: ClusterProcess
  /** Called before the program sends a command, and with null before a query. */
  onRequest: (command: Uint8Array | null) => void = () => {}
  /** How far this process's wall clock is ahead of the simulation's wall clock. */
  aheadMs = 0
  readonly #world: ProgramWorld
  readonly #time: WaitTracker
  readonly #random: Random
  readonly #pendingWaits = new Set<() => boolean>()
  #callsAtInstant = { at: -1, calls: 0, next: null as Promise<void> | null }

  constructor(world: ProgramWorld, time: WaitTracker, process: ClusterProcess) {
    this.process = process
    this.#world = world
    this.#time = time
    this.#random = world.random.fork(`leases of ${process.host}`)
  }

  pause(): void {
    this.process.pause()
  }

  resume(): void {
    this.process.resume()
  }

  crash(kind: CrashKind = 'kill'): void {
    this.process.isGone = true
    this.#world.connections.ended(this.process, kind)
    for (const end of this.#pendingWaits) end()
  }

  now(): number {
    return this.#world.now
  }

  /** Code takes no simulated time. */
  cpuMs(): number {
    return 0
  }

  wallClock(): number {
    return (this.#world.startDateMs ?? 0) + Math.floor(this.#world.now) + this.aheadMs
  }

  after(ms: number, action: () => void, isBackground = false): () => void {
    const end = this.beginWait(isBackground)
    this.process.at(this.#world.now + ms, () => {
      if (end()) action()
    })
    return end
  }

  leaseId(): bigint {
    return (BigInt(this.#random.uint32()) << 31n) | BigInt(this.#random.uint32() >>> 1) | 1n
  }

  newId(): string {
    return this.leaseId().toString(16)
  }

  soon(action: () => void): void {
    this.after(0, action)
  }

  /** Delays a call if too many happen at one instant, so that a busy loop lets time pass. */
  readonly pace = (): Promise<void> | null => {
    if (this.process.isGone) return realClock.pace?.() ?? null
    const now = this.now()
    if (this.#callsAtInstant.at !== now) this.#callsAtInstant = { at: now, calls: 0, next: null }
    if (++this.#callsAtInstant.calls <= callsPerInstantMax) return null
    this.#callsAtInstant.next ??= sleep(this, 1)
    return this.#callsAtInstant.next
  }

  /** Returns the clock and the default timeout for the calls of a state machine. */
  timeOfCalls(timeoutMs: number): CallClock & { readonly timeoutMs: number } {
    return { timeoutMs, now: () => this.now(), after: this.after.bind(this), pace: this.pace }
  }

  /** Adds the calls of state machines and databases to a store of this process. */
  addMachines<Target extends object, Machines extends StoreMachines>(
    store: Target,
    client: ByteClient,
    machines: Machines | undefined,
    timeoutMs: number,
    member?: Parameters<typeof withMachines>[4],
  ): Target & WithMachines<Machines> {
    const own = Object.entries(machines ?? {}).map(([name, machine]) => {
      return [name, machine instanceof DiskMachine ? withRuntime(machine, this) : machine]
    })
    const time = this.timeOfCalls(timeoutMs)
    withMachines(store, client, machines && Object.fromEntries(own), timeoutMs, member, time)
    return store as Target & WithMachines<Machines>
  }

  /** Starts a wait. The returned function ends it, and returns false if the process has crashed. */
  protected beginWait(isBackground = false): () => boolean {
    if (this.process.isGone) return () => false
    const end = (): boolean => {
      if (!this.#pendingWaits.delete(end)) return false
      // `end()` pauses time for a turn, but needs a `begin()`, which a background wait skipped.
      if (isBackground) this.#time.begin()
      this.#time.end()
      return !this.process.isGone
    }
    this.#pendingWaits.add(end)
    if (!isBackground) this.#time.begin()
    return end
  }
}

/** A simulated process with a client. Simulated time also passes while it awaits an answer. */
export class SimulatedProgram extends ProcessRuntime implements WatchingClient {
  readonly #core: ClientCore
  readonly #operations: Operations<Uint8Array, Uint8Array, Uint8Array, Uint8Array>

  /** Starts a program that connects to the servers of a test cluster. */
  static connect(world: TestCluster, time: WaitTracker, name: string): SimulatedProgram {
    const process = world.makeProcess(name)
    return new SimulatedProgram(world, time, process, () =>
      world.makeClient(process, { requestBytesMax }),
    )
  }

  constructor(
    world: ProgramWorld,
    time: WaitTracker,
    process: ClusterProcess,
    openCore: () => ClientCore,
  ) {
    super(world, time, process)
    const core = openCore()
    this.#core = core
    this.#operations = new Operations(
      {
        request: (command, options, done) => core.request(command, options, this.#withWait(done)),
        query: (query, options, done) => core.query(query, options, this.#withWait(done)),
      },
      bytesCodecs,
      true,
    )
  }

  propose(command: Uint8Array, settings?: ProposeSettings): Promise<Uint8Array> {
    this.onRequest(command)
    return this.#operations.propose(command, settings)
  }

  query(query: Uint8Array, settings?: QuerySettings): Promise<Uint8Array> {
    this.onRequest(null)
    return this.#operations.query(query, settings)
  }

  watch(query: Uint8Array, flags: WatchFlags, done: WatchDone): Cancel {
    return sendWatch(this.#core, query, flags, this.#withWait(done))
  }

  async close(problem = 'the store was closed'): Promise<void> {
    this.process.resume()
    this.#core.fail('CLOSED', problem)
  }

  override crash(kind?: CrashKind): void {
    super.crash(kind)
    this.#core.fail('CLOSED', 'the program has crashed')
  }

  #withWait<Result>(done: (result: Result) => void): (result: Result) => void {
    const end = this.beginWait()
    return (result) => {
      if (end()) done(result)
    }
  }
}

/** The connection that `connectStore` uses, in a simulated process. */
export class SimulatedConnection extends RemoteConnection {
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
