/**
 * Programs in simulated processes, with the production code of `connectStore` and of `openStore`.
 * Their clocks, timers and connections are those of a test cluster.
 */
import { EventEmitter } from 'node:events'
import type { Random } from 'kontiki/internal/base/random.js'
import type { ClientCore } from 'kontiki/internal/client'
import type { Host } from 'kontiki/internal/host'
import {
  bytesCodecs,
  call,
  Operations,
  type ProposeSettings,
  type QuerySettings,
} from 'kontiki/internal/library'
import type { ServerId } from 'kontiki/internal/raft'
import type { ServerStatus } from 'kontiki/internal/replica'
import type { StoreMachine } from 'kontiki/internal/store'
import {
  LocalConnection,
  type MemberServer,
  RemoteConnection,
  requestBytesMax,
  type StoreRuntime,
  type UpkeepLimits,
  type WatchingClient,
} from 'kontiki/internal/store-api'
import type { CrashKind, RunningHost, ServerProgram, TestCluster, TestServer } from './sim/index.ts'
import type { SimulatedTime } from './simulated-time.ts'

type Waits = Pick<SimulatedTime, 'begin' | 'end'>

/** The connection of `connectStore`. */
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

/** A process with a client. Simulated time passes while it waits for an answer or a timer. */
export class SimulatedProgram implements WatchingClient, StoreRuntime {
  readonly process: ReturnType<TestCluster['makeProcess']>
  /** Called before the program sends a command, and with null before a query. */
  onRequest: (command: Uint8Array | null) => void = () => {}
  readonly #world: TestCluster
  readonly #time: Waits
  readonly #random: Random
  readonly #core: ClientCore
  readonly #operations: Operations<Uint8Array, Uint8Array, Uint8Array, Uint8Array>
  readonly #waits = new Set<() => boolean>()

  /** A program with a server has the process and the client of that server. */
  constructor(world: TestCluster, time: Waits, name: string, server?: RunningHost) {
    this.#world = world
    this.#time = time
    this.#random = world.random.fork(`leases of ${name}`)
    this.process = server?.process ?? world.makeProcess(name)
    const core = server?.host.client ?? world.makeClient(this.process, { requestBytesMax })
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
    this.onRequest(command)
    return this.#operations.propose(command, settings)
  }

  query(query: Uint8Array, settings?: QuerySettings): Promise<Uint8Array> {
    this.onRequest(null)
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

  pause(): void {
    this.process.pause()
  }

  resume(): void {
    this.process.resume()
  }

  crash(kind: CrashKind = 'kill'): void {
    this.process.isGone = true
    this.#world.connections.ended(this.process, kind)
    this.#core.fail('CLOSED', 'the program has crashed')
    for (const end of this.#waits) end()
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

/** The member of `openStore`. */
export class SimulatedMember extends LocalConnection<EmbeddedServer> {
  /** Starts the member of a server that has just started. It ends with that server. */
  static start(
    world: TestCluster,
    time: SimulatedTime,
    server: TestServer,
    machine: StoreMachine,
    limits: UpkeepLimits,
  ): SimulatedMember {
    const program = new EmbeddedServer(world, time, server)
    server.program = program
    const member = new SimulatedMember(program, machine, limits, program)
    member.useHost((server.running as RunningHost).host)
    return member
  }

  override soon(send: () => void): void {
    this.runtime.after(0, send)
  }
}

/** A host with the promises and the listeners that `openServer` adds to it. */
class EmbeddedServer extends SimulatedProgram implements MemberServer, ServerProgram {
  readonly id: ServerId
  readonly #host: Host
  readonly #time: SimulatedTime
  readonly #events = new EventEmitter()

  constructor(world: TestCluster, time: SimulatedTime, server: TestServer) {
    const running = server.running as RunningHost
    // A member always has a timer. That alone must not let time pass.
    super(world, { begin: () => {}, end: () => time.interrupt() }, server.id, running)
    this.id = server.id
    this.#host = running.host
    this.#time = time
  }

  readonly on: MemberServer['on'] = (name, listener) => {
    this.#events.on(name, listener)
  }

  readonly off: MemberServer['off'] = (name, listener) => {
    this.#events.off(name, listener)
  }

  status(): ServerStatus {
    return this.#host.member.status()
  }

  readonly emit: ServerProgram['emit'] = (name, event) => {
    if (name !== 'error') this.#events.emit(name, event)
    // The event may end a wait of the program, or give one of its watches a change to report.
    this.#time.interrupt()
  }

  override close(): Promise<void> {
    return new Promise((resolve) => this.#host.close(resolve))
  }
}
