/**
 * The clusters of servers.ts in simulated time, for tests of decisions. Each server is the `Host`
 * of `openServer` with the plan of its settings. Time passes by itself until the test ends, and the
 * test continues between two events, so each run is the same.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, onTestFinished } from 'vitest'
import { Counter } from '../../../../test/harness/machines.ts'
import type { CrashKind } from '../../../testing/src/sim/disk/disk.ts'
import { type GivenParts, SimHost } from '../../../testing/src/sim/hosts/sim-host.ts'
import { SimConnections } from '../../../testing/src/sim/network/connections.ts'
import { SimServerConnections } from '../../../testing/src/sim/network/server-connections.ts'
import { ClusterProcess } from '../../../testing/src/sim/time/process.ts'
import { Simulation } from '../../../testing/src/sim/time/simulation.ts'
import { codecsOf, promised } from '../../src/api/calls/index.ts'
import { ClusterAdmin } from '../../src/api/open-client/admin.ts'
import { type ServerPlan, serverPlan } from '../../src/api/open-server/options.ts'
import { Operations } from '../../src/api/runtime/operations.ts'
import { ServerEmitter } from '../../src/api/runtime/server-events.ts'
import { Random } from '../../src/base/random.ts'
import type { Host } from '../../src/cluster/host/index.ts'
import {
  ClientCore,
  type ClientOptions,
  channelsOver,
  clientOptions,
} from '../../src/consensus/client/index.ts'
import type { Admin, ServerSettings } from '../../src/index.ts'
import type { CounterServer, Settings } from './servers.ts'

const disk = { syncMinMs: 1, syncMeanMs: 1, writeMs: 0.1, loss: { keepChance: 1, tearChance: 0 } }

type Adapt = (parts: GivenParts, process: ClusterProcess) => GivenParts

export class Cluster extends Simulation {
  readonly addresses: Readonly<Record<string, string>>
  readonly running = new Map<string, CounterServer>()
  readonly machines = new Map<string, Counter>()
  readonly connections: SimConnections
  readonly lines: SimServerConnections
  /** Can change the parts of each process. */
  adapt: Adapt = (parts) => parts
  readonly #random = new Random(1)
  readonly #servers = new Map<string, Server>()
  #lastPort = 4000

  private constructor(count: number) {
    super()
    const random = this.#random.fork('network')
    const delayMs = () => random.between(0.2, 2)
    const network = { delayMs, breakChance: 0, halfOpenChance: 0, bufferBytesMax: 2 ** 24 }
    this.connections = new SimConnections(network, random, this)
    this.lines = new SimServerConnections(this.connections, () => {})
    const ids = [...'abcdef'].slice(0, count)
    this.addresses = Object.fromEntries(ids.map((id) => [id, this.newAddress()]))
    void this.#run()
  }

  /**
   * `count` servers have addresses, and the first `members` of them run and bootstrap a cluster.
   */
  static async start(count: number, settings: Partial<Settings> = {}, members = count) {
    const cluster = new Cluster(count)
    const servers = Object.fromEntries(Object.entries(cluster.addresses).slice(0, members))
    for (const id of Object.keys(servers)) await cluster.open(id, { servers, ...settings })
    return cluster
  }

  newAddress(): string {
    return `127.0.0.1:${++this.#lastPort}`
  }

  async open(id: string, settings: Partial<Settings> = {}): Promise<CounterServer> {
    const stateMachine = new Counter()
    this.machines.set(id, stateMachine)
    const defaults = { id, servers: this.addresses, dataDir: id, timeoutMs: 60_000, stateMachine }
    const given = { ...defaults, bootstrap: settings.join !== true, ...settings }
    const server = this.#serverOf(id).open(serverPlan(given as ServerSettings), this.adapt)
    this.running.set(id, server)
    return server
  }

  async close(id: string): Promise<void> {
    await this.running.get(id)?.close()
    this.running.delete(id)
  }

  kill(id: string, kind: CrashKind = 'kill'): void {
    this.#serverOf(id).crash(kind)
    this.running.delete(id)
  }

  /** The disk of a server, which outlasts its processes. */
  diskOf(id: string) {
    return this.#serverOf(id).disk
  }

  core(servers = this.addresses, options: Partial<ClientOptions> = {}): ClientCore {
    const process = new ClusterProcess(this, 'client', 1)
    return new ClientCore({
      openChannel: channelsOver(this.connections.dialer(process)),
      clock: process,
      random: this.#random.fork('client'),
      servers: Object.entries(servers).map(([id, address]) => ({ id, address })),
      options: clientOptions({ timeoutMs: 60_000, ...options }),
    })
  }

  client(): Pick<CounterServer, 'propose' | 'query'> {
    return new Operations(this.core(), codecsOf(), true)
  }

  admin(servers = this.addresses): Admin {
    const after = (ms: number, action: () => void) => {
      const due = new Set([action])
      this.later(ms, () => due.has(action) && action())
      return () => due.clear()
    }
    return new ClusterAdmin(this.core(servers), { now: () => this.now, after })
  }

  leader(): Promise<CounterServer> {
    return this.waitFor('a leader', () => {
      return [...this.running.values()].find((server) => server.status().role === 'leader')
    })
  }

  readonly sleep = (ms: number) => new Promise<void>((resolve) => this.later(ms, resolve))

  /** Resolves with the first result that is not false, null or undefined. */
  async waitFor<Found>(
    what: string,
    look: () => Promise<Found | false | null | undefined> | Found | false | null | undefined,
  ): Promise<Found> {
    for (const deadline = this.now + 60_000; this.now < deadline; await this.sleep(10)) {
      const found = await look()
      if (found !== false && found != null) return found
    }
    return expect.fail(`not so after a simulated minute: ${what}`)
  }

  tell(): void {}

  /** The event `error` reports the failure to the test. */
  stopped(): void {}

  #serverOf(id: string): Server {
    const options = { disk, clockDriftMax: 0.001 }
    const server = this.#servers.get(id) ?? new Server(this, id, this.#random.fork(id), options)
    this.#servers.set(id, server)
    return server
  }

  async #run(): Promise<void> {
    let isOver = false
    onTestFinished(() => {
      isOver = true
    })
    for (await nextTurn(); !isOver; await nextTurn()) this.step()
  }
}

class Server extends SimHost {
  #plan!: ServerPlan
  #adapt!: Adapt
  #events = new Events()

  open(plan: ServerPlan, adapt: Adapt): CounterServer {
    this.#adapt = adapt
    this.#plan = plan
    this.address = plan.servers.get(plan.id) as string
    this.#events = new Events()
    this.start()
    const host = this.running?.host as Host
    if (host.failure !== null) throw host.failure
    const operations = new Operations<never, never, number, number>(host.client, codecsOf(), true)
    const close = async () => {
      if (this.running?.host === host) await new Promise<void>((ended) => this.close(ended))
    }
    return Object.assign(this.#events, {
      id: host.id,
      address: host.address,
      propose: operations.propose.bind(operations),
      query: operations.query.bind(operations),
      status: () => host.member.status(),
      ready: async () => void (await promised((done) => host.ready(Infinity, done), undefined)),
      close,
      [Symbol.asyncDispose]: close,
    }) as unknown as CounterServer
  }

  protected prepare(process: ClusterProcess, random: Random): GivenParts {
    const [plan, events] = [this.#plan, this.#events]
    const data = this.openData(
      process,
      { ...plan, segmentBytes: plan.segmentBytes ?? 64 * 1024 },
      random,
    )
    return this.#adapt({ plan, servers: plan.servers, data, emit: events.forward }, process)
  }
}

class Events extends ServerEmitter {
  readonly forward: NonNullable<GivenParts['emit']> = (name, event) => this.emit(name, event)
}
