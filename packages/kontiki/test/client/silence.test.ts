/** A server that sends nothing may have paused or frozen, or its connection may be broken. */
import { expect, test } from 'vitest'
import { FakeCluster } from './fake-cluster.ts'
import { type FakeServer, World } from './world.ts'

function setUp() {
  const world = new World()
  const addresses = ['a:1', 'b:1', 'c:1']
  const cluster = new FakeCluster(world, addresses)
  const [leader, second] = cluster.servers as [FakeServer, FakeServer]
  const client = world.client(addresses)
  client.request('first')
  world.run(200)
  let resumesAt = 0
  const usual = leader.handle
  leader.handle = (request, respond) => {
    if (request.kind === 'watchRequest') return
    world.at(Math.max(world.now, resumesAt), () => usual(request, respond))
  }
  const pauseLeader = (ms: number) => {
    resumesAt = world.now + ms
  }
  const watch = () => {
    client.core.call('watch', { query: new Uint8Array(1) }, { timeoutMs: Infinity }, () => {})
  }
  return { world, cluster, leader, second, client, pauseLeader, watch }
}

test("a paused leader's late answers count, also for a query that began during the search", () => {
  const { world, cluster, client, pauseLeader } = setUp()
  for (const follower of cluster.servers.slice(1)) follower.state = 'silent'
  pauseLeader(1200)
  const command = client.request('early')
  world.run(800)
  const query = client.query('renewal')
  world.run(400 + world.delayMaxMs)
  expect([command.result?.error, query.result?.error]).toEqual([null, null])
  expect(cluster.times('early')).toBe(1)
})

test('repeated pauses leave one connection and one copy of a watch', () => {
  const { world, cluster, leader, client, pauseLeader, watch } = setUp()
  watch()
  for (let left = 10; left > 0; left--) {
    pauseLeader(1500)
    client.query('renewal')
    world.run(2000)
  }
  const requests = cluster.servers.flatMap((server) => server.requests)
  expect(requests.filter(({ kind }) => kind === 'watchRequest')).toHaveLength(1)
  expect(leader.connections.size).toBe(1)
})

test('the connection to a frozen leader ends as soon as its successor has answered', () => {
  const { world, cluster, leader, second, client } = setUp()
  leader.state = 'silent'
  world.after(1100, () => (cluster.leader = second))
  const call = client.request('call')
  world.run(1250)
  expect(call.result?.error).toBeNull()
  expect(leader.connections.size).toBe(0)
})

test('a connection that loses everything is replaced, if the server answers on another', () => {
  const { world, leader, client } = setUp()
  for (const connection of leader.connections) connection.send = () => true
  const call = client.request('call', { timeoutMs: 1000 })
  world.run(1000)
  expect(call.result?.error).toBeNull()
})

test.each(['closes', 'waits'])(
  'a client that %s leaves no connection to a silent server',
  (how) => {
    const { world, leader, client } = setUp()
    leader.state = 'silent'
    client.query('call', { timeoutMs: 700 })
    world.run(800)
    if (how === 'closes') client.core.close()
    world.run(how === 'closes' ? 600 : 5000)
    expect(leader.connections.size).toBe(0)
  },
)
