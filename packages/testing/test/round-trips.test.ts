/** Counts the round trips of a member's calls, in simulated time, with a delay between members. */
import { defineMachine } from 'kontiki'
import { jsonCodec } from 'kontiki/internal/state-machine'
import { firstQuotaBytes, type StoreMachine } from 'kontiki/internal/store'
import { Store } from 'kontiki/internal/store-api'
import { expect, onTestFinished, test } from 'vitest'
import { Cluster } from '../src/cluster.ts'
import type { RunningHost } from '../src/sim/index.ts'
import { EmbeddedServer, SimulatedMember } from '../src/simulated-member.ts'
import { StoreSimulation } from '../src/store-cluster.ts'

const delayMs = 50
const limits = { historyMs: 60_000, historyRevisions: 0, quotaBytes: firstQuotaBytes }
const raft = { electionTimeoutMinMs: 3000, electionTimeoutMaxMs: 6000, heartbeatIntervalMs: 500 }
const tally = defineMachine({
  version: 1,
  state: () => ({ count: 0 }),
  commands: { add: (state) => ++state.count },
  queries: { count: (state) => state.count },
})

/** Returns the stores of three members. Each has its session, and all features are active. */
async function openMembers() {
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
        const store = Object.assign(new Store(member, jsonCodec<number>()), { id: server.id })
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

test.each(['leader', 'follower'] as const)(
  'each call takes one round trip at the %s',
  async (role) => {
    const { cluster, finish, [role]: store } = await openMembers()
    const now = () => cluster.nowMs
    const calls: Record<string, () => Promise<number>> = {
      put: () => store.put('stock', 1).then(now),
      'put without a session': () => store.put('stock', 2, { session: false }).then(now),
      increment: () => store.increment('n').then(now),
      get: () => store.get('stock').then(now),
      entries: () => store.entries({ prefix: 'stock' }).next().then(now),
      update: () => store.update('stock', (n = 0) => n + 1).then(now),
      'update that throws': () => store.update('stock', () => expect.fail()).then(now, now),
      'lock with a new lease': () => store.lock('l', now),
      'lock with a renewed lease': () => store.lock('l', now),
      'command of a machine': () => store.machines.tally.commands.add().then(now),
      'query of a machine': () => store.machines.tally.queries.count().then(now),
    }
    for (const [name, call] of Object.entries(calls)) {
      await cluster.run(1500)
      const beganAt = now()
      const trips = Math.round(((await finish(call())) - beganAt) / (2 * delayMs))
      expect.soft(trips, name).toBe(1)
    }
  },
)

test('every member reads a write as soon as a follower has answered it', async () => {
  const { finish, leader, follower, other } = await openMembers()
  const read = () =>
    Promise.all([leader, follower, other].map(async (store) => (await store.get('stock'))?.value))
  for (const value of [1, 2, 3]) {
    expect(await finish(follower.put('stock', value).then(read))).toEqual([value, value, value])
  }
})

test.each(['a value', 'an error'])('%s from an old copy does not end an update', async (kind) => {
  const { cluster, finish, leader, follower, other } = await openMembers()
  await finish(follower.put('stock', 1))
  cluster.partition([leader.id, other.id], [follower.id])
  await finish(leader.put('stock', 10))
  const seen: unknown[] = []
  const updated = follower.update('stock', (n = 0) => {
    seen.push(n)
    if (n === 1 && kind === 'an error') throw new Error('too little')
    return n + 1
  })
  await cluster.run(1)
  cluster.heal()
  expect([await finish(updated), seen]).toEqual([11, [1, 10]])
})
