/** A leader that has paused answers while its client is already asking other servers. */
import { expect, test } from 'vitest'
import { FakeCluster } from './fake-cluster.ts'
import { type FakeServer, World } from './world.ts'

function setUp() {
  const world = new World()
  const addresses = ['a:1', 'b:1', 'c:1']
  const cluster = new FakeCluster(world, addresses)
  const [leader, ...others] = cluster.servers as [FakeServer, FakeServer, FakeServer]
  const client = world.client(addresses, { inFlightMax: 4 })
  client.request('first')
  world.run(200)
  return { world, cluster, leader, others, client }
}

test('a late answer does not repeat a command without a session that another server has', () => {
  const { world, cluster, leader, others, client } = setUp()
  const usual = leader.handle
  const resumesAt = world.now + 900
  leader.handle = (request, respond) =>
    usual(request, (response) => world.at(Math.max(world.now, resumesAt), () => respond(response)))
  for (const other of others) other.handle = () => {}
  client.query('begins the search', { timeoutMs: 600 })
  world.run(700)
  client.request('once', { session: false })
  const late = client.query('ends the search')
  world.run(300)
  expect(late.result?.error).toBeNull()
  const receivers = cluster.servers.filter(({ requests }) =>
    requests.some((one) => one.kind === 'clientRequest' && one.clientId === 0),
  )
  expect(receivers.map(({ address }) => address)).toEqual(['b:1'])
})

test('in each pause, the leader gets new queries, but no more than inFlightMax', () => {
  const { world, leader, client } = setUp()
  const usual = leader.handle
  for (let pause = 0; pause < 3; pause++) {
    const resumesAt = world.now + 900
    leader.handle = (request, respond) =>
      world.at(Math.max(world.now, resumesAt), () => usual(request, respond))
    client.query('begins the search')
    world.run(700)
    leader.requests.length = 0
    for (let left = 10; left > 0; left--) client.query('renewal')
    world.run(100)
    expect(leader.requests.filter(({ kind }) => kind === 'clientQueryRequest')).toHaveLength(4)
    world.run(1000)
  }
})
