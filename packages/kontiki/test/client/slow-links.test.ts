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
