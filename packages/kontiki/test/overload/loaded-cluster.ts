/** Three members with default settings in simulated time, whose state machine takes CPU time. */
import { defineMachine, jsonCodec } from 'kontiki'
import { bytesCodecs } from 'kontiki/internal/api/calls/index.js'
import { Random } from 'kontiki/internal/base/random.js'
import {
  MemberStore,
  memberMachine,
  Store,
  storeServerSettings,
} from 'kontiki/internal/store/open-store/index.js'
import { requestBytesMax } from 'kontiki/internal/store/protocol/index.js'
import { ClusterProcess } from '../../../testing/src/sim/time/process.ts'
import { SimulatedMember } from '../../../testing/src/simulated-member.ts'
import {
  SimulatedConnection,
  SimulatedProgram,
  untrackedWaits,
} from '../../../testing/src/simulated-program.ts'
import { serverPlan } from '../../src/api/open-server/options.ts'
import { Cluster } from '../api/simulated.ts'
import { StoreHost } from '../degraded/simulated-service.ts'

export const timeoutMs = 5000

export type LoadedCluster = Awaited<ReturnType<typeof startCluster>>
export type Instance = ReturnType<LoadedCluster['connect']>

function machinesOf(block: (ms: number) => void) {
  const work = defineMachine({
    version: 1,
    state: () => ({ done: [] as number[] }),
    commands: {
      run(state, { ms, id }: { ms: number; id: number }) {
        block(ms)
        state.done.push(id)
      },
    },
    queries: {
      think(_state, ms: number) {
        block(ms)
        return ms
      },
      done: (state) => state.done,
    },
  })
  return { work }
}

/** Returns a function that blocks the event loop of a process, whose clock shows that at once. */
function blockerOf(world: Cluster, process: ClusterProcess): (ms: number) => void {
  const readClock = process.now.bind(process)
  let busyUntil = 0
  let lastReading = 0
  process.now = () => {
    lastReading = Math.max(lastReading, readClock() + Math.max(0, busyUntil - world.now))
    return lastReading
  }
  return (ms) => {
    if (ms === 0) return
    busyUntil = Math.max(busyUntil, world.now) + ms
    process.pause()
    world.at(busyUntil, () => world.now >= busyUntil && process.resume())
  }
}

/** Starts the members `a`, `b` and `c`, and makes `a` the leader. */
export async function startCluster(seed: number | string = process.env.SEED ?? 1) {
  const random = new Random(seed)
  const world = Object.assign(await Cluster.start(3, {}, 0), { random })
  const warnings = new Set<string>()
  const members = Object.keys(world.addresses).map((id) => {
    const cpu = { slowness: 1 }
    const machines = machinesOf((ms) => block(ms * cpu.slowness))
    const stateMachine = memberMachine(machines)
    const plan = serverPlan({
      ...storeServerSettings({}),
      id,
      servers: world.addresses,
      bootstrap: true,
      insecure: true,
      dataDir: id,
      segmentBytes: 2 ** 22,
      client: { requestBytesMax },
      stateMachine,
      codecs: bytesCodecs,
    } as never)
    const host = new StoreHost(world, id)
    const server = host.open(plan)
    const block = blockerOf(world, server.running.process)
    server.on('warning', ({ code }) => warnings.add(code))
    const upkeep = { historyMs: 300_000, historyRevisions: 0, quotaBytes: 2 ** 28 }
    const member = new SimulatedMember(server, stateMachine, upkeep)
    const keys = new MemberStore(member, jsonCodec())
    const store = server.addMachines(keys, member.bytes, machines, timeoutMs, member)
    return { id, host, cpu, block, store }
  })
  for (const { store } of members) await store.ready()
  await world.admin().transferLeadership('a')
  for (const { store } of members) await store.machines.work.commands.run({ ms: 0, id: -1 })
  const connect = () => {
    const core = world.core(world.addresses, { timeoutMs, requestBytesMax })
    const process = new ClusterProcess(world, 'client', 1)
    const program = new SimulatedProgram(world, untrackedWaits, process, () => core)
    const store = new Store(new SimulatedConnection(program), jsonCodec())
    const machines = machinesOf(() => {})
    return program.addMachines(store, program, machines, timeoutMs)
  }
  return { world, members, warnings, connect }
}
