/** The member of `openStore` on a simulated host. */
import { EventEmitter } from 'node:events'
import { type OperationSettings, promised } from 'kontiki/internal/api/calls/index.js'
import type { Host } from 'kontiki/internal/cluster/host/index.js'
import type { ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { ServerStatus } from 'kontiki/internal/consensus/replica/index.js'
import { runnerOf } from 'kontiki/internal/consensus/state-machine/index.js'
import { type GuardSettings, StoreGuard } from 'kontiki/internal/store/access/index.js'
import type { StoreMachine } from 'kontiki/internal/store/machine/index.js'
import {
  type ByteServer,
  RunningStore,
  StoreRouter,
  type UpkeepLimits,
} from 'kontiki/internal/store/open-store/index.js'
import type { RunningHost, ServerProgram } from './sim/index.ts'
import { type ProgramWorld, SimulatedProgram } from './simulated-program.ts'
import type { SimulatedTime } from './simulated-time.ts'

/** A simulated `Host` with the promise and event API that `openServer` gives a real one. */
export class EmbeddedServer extends SimulatedProgram implements ByteServer, ServerProgram {
  readonly id: ServerId
  readonly running: RunningHost
  readonly host: Host
  readonly member: Host['member']
  /** Unused: only a real TCP port has connection slots. */
  readonly slots = null as never
  readonly #time: Pick<SimulatedTime, 'interrupt'> | null
  readonly #events = new EventEmitter().setMaxListeners(0)

  /** `time` is null if the simulation itself runs pending promises after each event. */
  constructor(world: ProgramWorld, time: SimulatedTime | null, running: RunningHost) {
    // A member always has a timer pending, so its waits must not make simulated time pass.
    const waits = { begin: () => {}, end: () => time?.interrupt() }
    super(world, waits, running.process, () => running.host.client)
    this.id = running.parts.plan.id
    this.running = running
    this.host = running.host
    this.member = running.host.member
    this.#time = time
  }

  get address(): string {
    return this.host.address
  }

  get leadsWithOldState(): boolean {
    return this.host.leadsWithOldState
  }

  readonly on: ByteServer['on'] = (name, listener) => void this.#events.on(name, listener)

  readonly off: ByteServer['off'] = (name, listener) => void this.#events.off(name, listener)

  readonly emit: ServerProgram['emit'] = (name, event) => {
    if (name !== 'error') this.#events.emit(name, event)
    // Let promises run: the event may end a wait of the program, or wake one of its watches.
    this.#time?.interrupt()
  }

  warn(code: string, text: string): void {
    this.running.parts.emit('warning', { code, text })
  }

  status(): ServerStatus {
    return this.member.status()
  }

  async ready({ timeoutMs = Infinity, signal }: OperationSettings = {}): Promise<void> {
    await promised((done) => this.host.ready(timeoutMs, done), signal)
  }

  override close(): Promise<void> {
    return new Promise((resolve) => this.soon(() => this.host.close(resolve)))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}

export class SimulatedMember extends RunningStore {
  declare readonly server: EmbeddedServer

  constructor(
    server: EmbeddedServer,
    machine: StoreMachine | StoreRouter,
    limits: UpkeepLimits,
    settings: GuardSettings = {},
  ) {
    const store = machine instanceof StoreRouter ? machine.store : machine
    const guard = new StoreGuard(server, store.access, settings, server)
    const disks = runnerOf(machine).diskRunners()
    super(server, store, limits, { guarded: server, guard, tls: undefined, disks }, server)
  }

  override soon(send: () => void): void {
    this.runtime.after(0, send)
  }
}
