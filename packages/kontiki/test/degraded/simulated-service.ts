/** A service in simulated time, whose members can freeze, and whose disks can fill. */
import { type Admin, jsonCodec } from 'kontiki'
import { bytesCodecs } from 'kontiki/internal/api/calls/index.js'
import { Random } from 'kontiki/internal/base/random.js'
import { runnerOf } from 'kontiki/internal/consensus/state-machine/index.js'
import {
  MemberStore,
  memberMachine,
  Store,
  storeServerSettings,
} from 'kontiki/internal/store/open-store/index.js'
import { requestBytesMax } from 'kontiki/internal/store/protocol/index.js'
import { onTestFinished } from 'vitest'
import {
  type GivenParts,
  type RunningHost,
  SimHost,
} from '../../../testing/src/sim/hosts/sim-host.ts'
import { ClusterProcess } from '../../../testing/src/sim/time/process.ts'
import { SimulatedFiles } from '../../../testing/src/simulated-files.ts'
import { EmbeddedServer, SimulatedMember } from '../../../testing/src/simulated-member.ts'
import {
  ProcessRuntime,
  type ProgramWorld,
  SimulatedConnection,
  SimulatedProgram,
  untrackedWaits,
} from '../../../testing/src/simulated-program.ts'
import { isUsingFiles } from '../../../testing/src/simulated-time.ts'
import { type ServerPlan, serverPlan } from '../../src/api/open-server/options.ts'
import { Cluster } from '../api/simulated.ts'
import { type Caller, limits, type Member, machinesOf, Service, type Start } from './service.ts'

const { timeoutMs, quotaBytes } = limits
const disk = { syncMinMs: 1, syncMeanMs: 1, writeMs: 0.1, loss: { keepChance: 1, tearChance: 0 } }

export class SimulatedService extends Service {
  readonly addresses: Readonly<Record<string, string>>
  readonly admin: Admin
  readonly #world: Cluster & ProgramWorld
  readonly #hosts = new Map<string, StoreHost>()

  static async create(): Promise<SimulatedService> {
    return new SimulatedService(await Cluster.start(4, {}, 0))
  }

  private constructor(cluster: Cluster) {
    super()
    const step = cluster.step.bind(cluster)
    const random = new Random(process.env.SEED ?? 1)
    // SQLite's files are real, and their operations must take no simulated time.
    this.#world = Object.assign(cluster, { random, step: () => !isUsingFiles() && step() })
    this.addresses = cluster.addresses
    this.admin = cluster.admin()
    onTestFinished(async () => {
      for (const host of this.#hosts.values()) host.crash('kill')
      for (const host of this.#hosts.values()) await host.files.closed
    })
  }

  host(id: string): StoreHost {
    const host = this.#hosts.get(id) ?? new StoreHost(this.#world, id)
    this.#hosts.set(id, host)
    return host
  }

  freeze(id: string): void {
    this.frozen = id
    this.host(id).pause()
  }

  thaw(): void {
    this.host(this.frozen as string).unpause()
    this.frozen = null
  }

  sleep(ms: number): Promise<void> {
    return this.#world.sleep(ms)
  }

  connect(addresses = this.addresses): Caller {
    const world = this.#world
    const process = new ClusterProcess(world, 'client', 1)
    const core = world.core(addresses, { timeoutMs, requestBytesMax })
    const program = new SimulatedProgram(world, untrackedWaits, process, () => core)
    const store = new Store(new SimulatedConnection(program), jsonCodec())
    return program.addMachines(store, program, machinesOf(), timeoutMs)
  }

  protected async openMember(id: string, start: Start): Promise<Member> {
    const machines = start.withoutMachines ? undefined : machinesOf()
    const stateMachine = memberMachine(machines)
    const plan = serverPlan({
      ...this.placeOf(id, start),
      ...storeServerSettings({}),
      ...{ dataDir: id, timeoutMs, segmentBytes: 2 ** 18, client: { requestBytesMax } },
      ...{ stateMachine, codecs: bytesCodecs, insecure: true },
    } as never)
    const server = this.host(id).open(plan, start)
    const upkeep = { historyMs: 300_000, historyRevisions: 0, quotaBytes }
    const member = new SimulatedMember(server, stateMachine, upkeep)
    const store = new MemberStore(member, jsonCodec())
    return server.addMachines(store, member.bytes, machines, timeoutMs, member)
  }

  protected async stopMember(id: string): Promise<void> {
    this.host(id).crash('kill')
  }
}

export class StoreHost extends SimHost {
  readonly files = new SimulatedFiles(this.disk)
  readonly #world: ProgramWorld
  #next!: Partial<Start> & { readonly plan: ServerPlan }
  #server: EmbeddedServer | null = null

  constructor(world: Cluster & ProgramWorld, id: string) {
    super(world, id, world.random.fork(id), { disk, clockDriftMax: 0.001 })
    this.#world = world
    this.address = world.addresses[id] as string
  }

  open(plan: ServerPlan, start: Partial<Start> = {}): EmbeddedServer {
    this.#next = { ...start, plan }
    this.start()
    this.#server = new EmbeddedServer(this.#world, null, this.running as RunningHost)
    return this.#server
  }

  protected prepare(process: ClusterProcess, random: Random): GivenParts {
    const { plan, isPrevious } = this.#next
    this.files.open(
      runnerOf(plan.machine),
      new ProcessRuntime(this.#world, untrackedWaits, process),
    )
    return {
      plan,
      servers: plan.servers,
      data: { ...this.openData(process, plan, random), ...(isPrevious && { isNewCluster: false }) },
      emit: (name, event) => this.#server?.emit(name, event),
      observer: { applied: (entry) => this.#server?.emit('commit', entry) },
    }
  }

  protected override ended(): void {
    this.files.close('kill')
    this.#server?.crash()
    this.#server = null
  }

  protected override failed(error: Error): void {
    throw error
  }
}
