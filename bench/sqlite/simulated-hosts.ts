/**
 * Three programs in simulated time, each of which embeds a member with a database. No package
 * exports these parts of the simulator, so all imports name compiled files.
 */
import { jsonCodec } from '../../packages/kontiki/dist/index.js'
import { firstQuotaBytes, type StoreMachine } from '../../packages/kontiki/dist/store/index.js'
import { Store } from '../../packages/kontiki/dist/store-api/index.js'
import { type Database, defineDatabase } from '../../packages/sqlite/dist/index.js'
import { Cluster } from '../../packages/testing/dist/cluster.js'
import type { RunningHost } from '../../packages/testing/dist/sim/index.js'
import { EmbeddedServer, SimulatedMember } from '../../packages/testing/dist/simulated-member.js'
import { StoreSimulation } from '../../packages/testing/dist/store-cluster.js'

export interface SimulatedHosts {
  readonly databases: readonly Database[]
  nowMs(): number
  wait(ms: number): Promise<void>
  close(): Promise<void>
}

const timeoutMs = 5000
const limits = { historyMs: 300_000, historyRevisions: 0, quotaBytes: firstQuotaBytes }
const syncTimes = { syncMinMs: 0.5, syncMeanMs: 0.6 }
const withoutSnapshots = { snapshots: { logEntriesMax: 1e6 }, snapshotEveryEntries: Infinity }

/** `hopMs` is the delay of a message between two hosts. */
export async function openSimulatedHosts(hopMs: number, schema: string): Promise<SimulatedHosts> {
  const machines = { db: defineDatabase({ migrations: [schema] }) }
  const simulation = new StoreSimulation({ store: true, machines, timeoutMs, ...withoutSnapshots })
  const cluster = new Cluster(3, simulation.clusterSettings)
  cluster.supply(simulation.stamps)
  const databases = cluster.extend(
    (world, time) => {
      Object.assign(world.connections.options, { delayMs: () => hopMs })
      return world.servers.map((server) => {
        Object.assign(server.disk, { options: { ...server.disk.options, ...syncTimes } })
        const program = new EmbeddedServer(world, time, server.running as RunningHost)
        const machine = cluster.machine(server.id) as unknown as StoreMachine
        const member = new SimulatedMember(program, machine, limits)
        server.program = program
        const store = new Store(member, jsonCodec())
        return program.addMachines(store, member.bytes, machines, timeoutMs, member).machines.db
      })
    },
    () => {},
  )
  // The calls of a member do not make time pass. Closing the cluster ends this wait.
  cluster.run(3_600_000).catch(() => {})
  for (const db of databases) await db.ready()
  return {
    databases,
    nowMs: () => cluster.nowMs,
    wait: (ms) => cluster.run(ms),
    close: () => cluster.close(),
  }
}
