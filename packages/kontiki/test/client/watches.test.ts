/** A client frees its watches on their servers, and keeps them out of the way of other calls. */
import { expect, test } from 'vitest'
import type { ClientOptions } from '../../src/consensus/client/index.ts'
import { type Failure, responseTo, type WatchFlags } from '../../src/consensus/wire/index.ts'
import { FakeCluster } from './fake-cluster.ts'
import { type FakeServer, World } from './world.ts'

function setUp(options: Partial<ClientOptions> = {}) {
  const world = new World()
  const addresses = ['a:1', 'b:1', 'c:1']
  const cluster = new FakeCluster(world, addresses)
  const client = world.client(addresses, options)
  const behaviour: { answer: Failure | { changes: Uint8Array } | null } = { answer: null }
  for (const server of cluster.servers) {
    const usual = server.handle
    server.handle = (request, respond) => {
      if (request.kind !== 'watchRequest') usual(request, respond)
      else if (behaviour.answer !== null) respond(responseTo(request, behaviour.answer))
    }
  }
  client.request('first')
  world.run(200)
  const outcomes: string[] = []
  const watch = (flags: WatchFlags = {}) => {
    const fields = { query: Uint8Array.of(1), ...flags }
    return client.core.call('watch', fields, { timeoutMs: Infinity }, ({ error }) => {
      outcomes.push(error?.code ?? 'ok')
    })
  }
  const received = (servers = cluster.servers) => {
    return servers.flatMap(({ requests }) => requests.filter((one) => one.kind === 'watchRequest'))
  }
  const cancellations = () => received().filter(({ query }) => query.length === 0)
  const parts = { world, cluster, client, behaviour }
  return { ...parts, outcomes, watch, received, cancellations }
}

test('an aborted watch is cancelled, and an answered one is not', () => {
  const { world, watch, received, cancellations, behaviour, outcomes } = setUp()
  watch().cancel()
  world.run(10)
  expect(cancellations()).toMatchObject([{ requestId: received()[0]?.requestId }])
  behaviour.answer = { changes: Uint8Array.of(1) }
  watch()
  world.run(10)
  expect([outcomes, cancellations().length]).toEqual([['ABORTED', 'ok'], 1])
})

test('cancellations wait for space in a full connection', () => {
  const { world, cluster, watch, cancellations } = setUp()
  const watches = [watch(), watch(), watch()]
  world.run(10)
  const connections = cluster.servers.flatMap((server) => [...server.connections])
  for (const connection of connections) connection.isFull = true
  for (const one of watches) one.cancel()
  world.run(100)
  expect(cancellations()).toHaveLength(0)
  for (const connection of connections) connection.isFull = false
  world.run(100)
  expect(cancellations()).toHaveLength(3)
})

test('watches do not count towards outstandingMax', () => {
  const { world, client, watch, outcomes } = setUp({ outstandingMax: 2 })
  for (let left = 5; left > 0; left--) watch()
  const command = client.request('write')
  world.run(100)
  expect([outcomes, command.result?.error]).toEqual([[], null])
})

test('a burst of watches is sent gradually, and an urgent one goes ahead', () => {
  const { world, watch, received } = setUp()
  for (let left = 5000; left > 0; left--) watch()
  watch({ isUrgent: true })
  world.run(200)
  expect(received()).toHaveLength(5001)
  expect(received().findIndex(({ isUrgent }) => isUrgent)).toBe(1024)
})

test('a server that reads slowly gets no further watches, unless its answers are lost', () => {
  const { world, cluster, watch, received } = setUp()
  for (const server of cluster.servers) server.handle = () => {}
  for (let left = 5000; left > 0; left--) watch()
  world.run(900)
  expect(received()).toHaveLength(1024)
  world.run(200)
  expect(received()).toHaveLength(2048)
})

test('the watches of a killed server move without waiting for its answers', () => {
  const { world, cluster, watch, received } = setUp()
  for (let left = 3000; left > 0; left--) watch()
  world.run(200)
  const first = cluster.servers.find((server) => received([server]).length > 0) as FakeServer
  first.crash()
  world.run(500)
  expect(received(cluster.servers.filter((server) => server !== first))).toHaveLength(3000)
})

test('a move is paced too, begins with the newest watches, and lets a new one pass', () => {
  const { world, cluster, client, watch, received } = setUp()
  for (let left = 5000; left > 0; left--) watch()
  const send = (marker: number) => {
    client.core.call('watch', { query: Uint8Array.of(marker) }, { timeoutMs: Infinity }, () => {})
  }
  send(2)
  world.run(200)
  const first = cluster.servers.find((server) => received([server]).length > 0) as FakeServer
  const others = cluster.servers.filter((server) => server !== first)
  for (const server of others) server.handle = () => {}
  first.crash()
  world.run(500)
  const markers = () => received(others).map(({ query }) => query[0])
  expect(markers().length).toBeLessThanOrEqual(1024)
  expect(markers()[0]).toBe(2)
  send(3)
  world.run(2000)
  expect(markers()).toContain(3)
  expect(markers().length).toBeLessThan(4000)
})

test('closing ends the watches that have not been sent', () => {
  const { client, watch, outcomes } = setUp()
  for (let left = 1100; left > 0; left--) watch()
  client.core.close()
  expect(outcomes).toEqual(Array(1100).fill('CLOSED'))
})

test('a final refusal ends a watch, and any other delays it', () => {
  const { world, watch, behaviour, outcomes } = setUp()
  behaviour.answer = { status: 'overloaded' }
  watch({ isFirst: true })
  world.run(2000)
  behaviour.answer = { changes: Uint8Array.of(1) }
  world.run(1000)
  behaviour.answer = { status: 'overloaded', isFinal: true }
  watch({ isFirst: true })
  world.run(10)
  expect(outcomes).toEqual(['ok', 'OVERLOADED'])
})

test('a watch that moves to another server is not new there', () => {
  const { world, cluster, watch, received } = setUp()
  watch({ isFirst: true })
  world.run(10)
  const first = cluster.servers.find((server) => received([server]).length > 0) as FakeServer
  first.crash()
  world.run(1000)
  const others = cluster.servers.filter((server) => server !== first)
  expect([received([first]), received(others)]).toMatchObject([
    [{ isFirst: true }],
    [{ isFirst: false }],
  ])
})

test('a late answer to a cancelled request does not end a watch that has moved', () => {
  const { world, cluster, client, watch, outcomes, received } = setUp()
  const [leader] = cluster.servers as [FakeServer]
  const usual = leader.handle
  leader.handle = (request, respond) => {
    const isCancellation = request.kind === 'watchRequest' && request.query.length === 0
    if (isCancellation) respond(responseTo(request, { changes: Uint8Array.of(0) }))
    else if (request.kind === 'watchRequest') usual(request, respond)
  }
  watch()
  world.run(10)
  expect(received([leader])).toHaveLength(1)
  // A command without a session keeps the connection to the silent leader in use.
  client.core.request(Uint8Array.of(1), { session: false }, () => {})
  world.run(2000)
  expect(received([leader]).some(({ query }) => query.length === 0)).toBe(true)
  expect(outcomes).toEqual([])
})
