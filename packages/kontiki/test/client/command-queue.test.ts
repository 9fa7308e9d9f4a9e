/** The order of the commands that wait in a client, and the places that they free. */
import { expect, test } from 'vitest'
import { FakeCluster } from './fake-cluster.ts'
import { type FakeServer, type Pending, World } from './world.ts'

/** Returns a client with a session. */
function setUp() {
  const world = new World()
  const cluster = new FakeCluster(world, ['a:1'])
  const client = world.client(['a:1'])
  const settle = (calls: Pending[]) => {
    world.runUntil(() => calls.every(({ result }) => result !== null))
  }
  settle([client.request('first')])
  return { world, cluster, client, settle }
}

const numbers = Array.from({ length: 100 }, (_, place) => `${place}`)

test('a call that follows an answer does not overtake the waiting commands', () => {
  const { cluster, client, settle } = setUp()
  const calls: Pending[] = []
  client.core.request(Buffer.from('early'), {}, () => calls.push(client.request('late')))
  calls.push(...numbers.map((number) => client.request(number)))
  settle(calls)
  expect(cluster.executed).toEqual(['first', 'early', ...numbers, 'late'])
})

test('commands that the leader keeps refusing leave room for one that it accepts', () => {
  const { world, cluster, client } = setUp()
  cluster.refuse = (request) =>
    request.kind === 'clientRequest' && request.command.length > 100 ? 'overloaded' : null
  for (const number of numbers) client.request(number.padEnd(1000))
  const small = client.request('small')
  world.run(1000)
  expect(small.result).toMatchObject({ error: null })
})

test('closing ends a command that was skipped for lack of time', () => {
  const { world, cluster, client, settle } = setUp()
  const leader = cluster.leader as FakeServer
  const usual = leader.handle
  leader.handle = (request, respond) => {
    usual(request, (response) => world.after(200, () => respond(response)))
  }
  settle([client.request('measured')])
  const earlier = numbers.map((number) => client.request(number))
  const hurried = client.request('hurried', { timeoutMs: 280 })
  for (const number of numbers) client.request(`later ${number}`)
  settle(earlier.slice(0, 1))
  world.run(50)
  expect(cluster.times('later 0')).toBe(1)
  expect(hurried.result).toBeNull()

  client.core.close()
  expect(hurried.result?.error).toMatchObject({ code: 'CLOSED', outcome: 'notApplied' })
})
