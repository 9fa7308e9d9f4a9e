/** Requests whose size explains a late answer, and responses that arrive slowly. */
import { expect, test } from 'vitest'
import { FakeCluster } from './fake-cluster.ts'
import { World } from './world.ts'

const large = 'x'.repeat(100_000)

/** A client with a session, whose leader `a` answers commands after this time. */
function start(commandMs: number) {
  const world = new World()
  const cluster = new FakeCluster(world, ['a:1', 'b:1'])
  const client = world.client(['a:1', 'b:1'], { timeoutMs: 60_000 })
  client.request('first')
  world.run(100)
  const [a, b] = cluster.servers as [(typeof cluster.servers)[0], (typeof cluster.servers)[0]]
  const { handle } = a
  a.handle = (message, respond) => {
    const delayMs = message.kind === 'clientRequest' ? commandMs : 0
    world.after(delayMs, () => handle(message, respond))
  }
  a.requests.length = 0
  const copies = () => [...a.requests, ...b.requests].filter((one) => one.kind === 'clientRequest')
  return { world, cluster, client, a, b, copies }
}

test('a large command is sent once while its server shows signs of life', () => {
  const { world, client, copies } = start(3000)
  const pending = client.request(large)
  world.run(3100)
  expect(pending.result?.error).toBeNull()
  expect(copies()).toHaveLength(1)
})

/** Like {@link start}, with a client that knows only `a`, which answers queries after this time. */
function startWithQueries(queryMs: number) {
  const { world, cluster, a, b } = start(0)
  const { handle } = a
  a.handle = (message, respond) => {
    const delayMs = message.kind === 'clientQueryRequest' ? queryMs : 0
    world.after(delayMs, () => handle(message, respond))
  }
  const client = world.client(['a:1'], { timeoutMs: 60_000 })
  const copies = () => a.requests.filter((one) => one.kind === 'clientQueryRequest')
  return { world, cluster, client, a, b, copies }
}

test('the second attempt of a long query waits while its server shows signs of life', () => {
  const { world, client, copies } = startWithQueries(15_000)
  const pending = client.query('long')
  world.run(17_000)
  expect(pending.result?.error).toBeNull()
  expect(copies()).toHaveLength(2)
})

test('a long query goes to another server when its server falls silent', () => {
  const { world, cluster, client, a, b } = startWithQueries(15_000)
  client.core.useServers([b.address])
  const pending = client.query('long')
  world.run(3000)
  a.handle = () => {}
  cluster.leader = b
  world.run(3000)
  expect(pending.result?.error).toBeNull()
})

test('a long query is sent again in the end, since its response may be lost', () => {
  const { world, client, copies } = startWithQueries(100_000)
  client.query('long')
  world.run(25_000)
  expect(copies()).toHaveLength(3)
})

test('a long query as the first request of a client does not hold up the others', () => {
  const { world, client } = startWithQueries(15_000)
  client.query('long')
  // By then the client waits for the second attempt.
  world.run(3000)
  const command = client.request('short')
  world.run(100)
  expect(command.result?.error).toBeNull()
})

test('a query soon leaves a server that lags behind, although that server is alive', () => {
  const { world, cluster, client, a, b } = start(0)
  const { handle } = a
  a.handle = (message, respond) => {
    if (message.kind !== 'clientQueryRequest') handle(message, respond)
  }
  cluster.leader = b
  const pending = client.query('short')
  world.run(700)
  expect(pending.result?.error).toBeNull()
})

test('a client asks for signs of life with brief statuses, which leave the link free', () => {
  const { world, client, a } = start(3000)
  client.request(large)
  world.run(3100)
  const probes = a.requests.filter((one) => one.kind === 'statusRequest')
  expect(new Set(probes.map(({ isBrief }) => isBrief))).toEqual(new Set([true]))
})

test('a large command is repeated once the slowest link would have carried it', () => {
  const { world, client, copies } = start(60_000)
  client.request(large)
  world.run(4100)
  expect(copies()).toHaveLength(2)
})

test.each([0, 1000])('a server that falls silent after %i ms is left as soon as usual', (ms) => {
  const { world, cluster, client, a, b } = start(60_000)
  const pending = client.request(large)
  world.run(ms)
  a.state = 'silent'
  cluster.leader = b
  world.run(550)
  expect(pending.result?.error).toBeNull()
})
