/** Three members of a store, in simulated time, with a delay between them. */

import { Cluster } from '@kontiki/testing/internal/cluster.js'
import type { RunningHost } from '@kontiki/testing/internal/sim/index.js'
import { EmbeddedServer, SimulatedMember } from '@kontiki/testing/internal/simulated-member.js'
import { StoreSimulation } from '@kontiki/testing/internal/store-cluster.js'
import { defineMachine } from 'kontiki'
import { jsonCodec } from 'kontiki/internal/consensus/state-machine/index.js'
import { firstQuotaBytes, type StoreMachine } from 'kontiki/internal/store/machine/index.js'
import { Store } from 'kontiki/internal/store/open-store/index.js'
import { onTestFinished } from 'vitest'

export const delayMs = 50
const limits = { historyMs: 60_000, historyRevisions: 0, quotaBytes: firstQuotaBytes }
const raft = { electionTimeoutMinMs: 3000, electionTimeoutMaxMs: 6000, heartbeatIntervalMs: 500 }
const tally = defineMachine({
  version: 1,
  state: () => ({ count: 0 }),
  commands: { add: (state) => ++state.count },
  queries: { count: (state) => state.count },
})

/** Returns the stores of three members. Each has its session, and all features are active. */
export async function openMembers() {
  const simulation = new StoreSimulation({ store: true, seed: 1, raft, machines: { tally } })
  const cluster = new Cluster(3, simulation.clusterSettings)
  onTestFinished(() => cluster.close())
  cluster.supply(simulation.stamps)
  const stores = cluster.extend(
    (world, time) => {
      Object.assign(world.connections.options, { delayMs: () => delayMs })
      return world.servers.map((server) => {
        const program = new EmbeddedServer(world, time, server.running as RunningHost)
        const machine = cluster.machine(server.id) as unknown as StoreMachine
        const member = new SimulatedMember(program, machine, limits)
        server.program = program
        const store = Object.assign(new Store(member, jsonCodec<number>()), {
          id: server.id,
          member: program.member,
        })
        return program.addMachines(store, member.bytes, { tally }, 60_000, member)
      })
    },
    () => {},
  )
  /** Lets time pass until a call has ended. */
  const finish = async <Result>(call: Promise<Result>): Promise<Result> => {
    let hasEnded = false
    void Promise.allSettled([call]).then(() => {
      hasEnded = true
    })
    while (!hasEnded) await cluster.run(20)
    return call
  }
  await cluster.until(() => cluster.leader !== null)
  for (const store of stores) {
    await finish(
      Promise.all([store.increment('n', 1, { ttl: '1h' }), store.machines.tally.commands.add()]),
    )
  }
  type Member = (typeof stores)[number]
  const leader = stores.find(({ id }) => id === cluster.leader) as Member
  const [follower, other] = stores.filter((one) => one !== leader) as [Member, Member]
  return { cluster, finish, leader, follower, other }
}
