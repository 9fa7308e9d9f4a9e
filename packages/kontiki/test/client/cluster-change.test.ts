/** A client whose addresses lead to another cluster than before. */
import { expect, test } from 'vitest'
import { channelsOver, noticeClusterChange } from '../../src/consensus/client/index.ts'
import { responseTo } from '../../src/consensus/wire/index.ts'
import { FakeCluster } from './fake-cluster.ts'
import { type FakeServer, type Pending, TestClient, World } from './world.ts'

/** Returns a client with a session in the cluster `old`, at the first of its two addresses. */
function setUp() {
  const world = new World()
  const [a, b] = [world.server('a:1'), world.server('b:1')]
  const network = { delayMs: 0, denies: false }
  const startAt = (server: FakeServer, clusterId: string) => {
    const fake = new FakeCluster(new World(), [server.address])
    const { handle } = fake.leader as FakeServer
    server.handle = (message, respond) => {
      const json = JSON.stringify({ cluster: { clusterId, leaderId: fake.hint()?.id ?? null } })
      world.after(network.delayMs, () => {
        if (network.denies) respond(responseTo(message, { status: 'denied' }))
        else if (message.kind === 'statusRequest') respond(responseTo(message, { json }))
        else handle(message, respond)
      })
    }
    return fake
  }
  const seen = { changes: 0 }
  const open = noticeClusterChange(channelsOver(world.dialer), (isOther) => {
    if (isOther === false) return
    seen.changes += 1
    client.core.expireSession()
  })
  const client: TestClient = new TestClient(world, ['a:1', 'b:1'], { attemptTimeoutMs: 100 }, open)
  const finish = (pending: Pending) => {
    world.runUntil(() => pending.result !== null)
    return pending.result
  }
  const old = startAt(a, 'old')
  finish(client.request('first'))
  const disconnect = () => {
    a.cut()
    world.run(10)
  }
  return { world, a, b, network, startAt, seen, client, finish, old, disconnect }
}

test('a forgotten member of the former cluster answers no stale query', () => {
  const { b, startAt, seen, client, finish, old } = setUp()
  old.leader = null
  startAt(b, 'new')
  for (const command of 'xy') finish(client.request(command))
  for (let n = 0; n < 3; n++) {
    expect(finish(client.query('q', { consistency: 'stale' }))).toMatchObject({ index: 3 })
  }
  expect(seen.changes).toBe(1)
})

test('a client follows its address back to the former cluster', () => {
  const { a, startAt, seen, client, finish, disconnect } = setUp()
  for (const clusterId of ['new', 'old']) {
    disconnect()
    const cluster = startAt(a, clusterId)
    const other = { lowestUnanswered: 1, responses: new Map() }
    cluster.sessions.set(1, other)
    finish(client.request('x'))
    expect([cluster.executed, other.responses.size]).toEqual([['x'], 0])
  }
  expect(seen.changes).toBe(2)
})

test('a server that has denied its status is asked again', () => {
  const { a, network, startAt, seen, client, finish, disconnect } = setUp()
  disconnect()
  startAt(a, 'new')
  network.denies = true
  expect(finish(client.query('q'))?.error?.code).toBe('DENIED')
  network.denies = false
  expect([finish(client.query('q'))?.error, seen.changes]).toEqual([null, 1])
})

test('the round trip of the check does not make a distant server look silent', () => {
  const { a, network, client, finish, disconnect } = setUp()
  disconnect()
  network.delayMs = 70
  expect([finish(client.query('q'))?.error, a.connectionsMade]).toEqual([null, 2])
})

test('a client stays with its leader if the held requests overflow the connection', () => {
  const { world, a, b, client, finish, disconnect } = setUp()
  disconnect()
  const query = client.query('q')
  world.runUntil(() => a.requests.at(-1)?.kind === 'statusRequest')
  const tried = b.connectionsMade
  for (const isFull of [true, false]) {
    for (const connection of a.connections) connection.isFull = isFull
    world.run(5)
  }
  expect([finish(query)?.error, b.connectionsMade]).toEqual([null, tried])
})

test('a client that closes during the check closes no session of the new cluster', () => {
  const { world, a, b, startAt, client, disconnect } = setUp()
  disconnect()
  const clusters = [startAt(a, 'new'), startAt(b, 'new')]
  for (const { sessions } of clusters)
    sessions.set(1, { lowestUnanswered: 1, responses: new Map() })
  client.query('q')
  world.runUntil(() => [a, b].some(({ requests }) => requests.at(-1)?.kind === 'statusRequest'))
  client.core.close()
  world.run(5000)
  expect(clusters.map(({ sessions }) => sessions.size)).toEqual([1, 1])
})
