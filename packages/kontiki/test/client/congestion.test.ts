/** Commands that wait for room in the congestion window. test/overload has whole clusters. */
import { expect, test } from 'vitest'
import { withBacklog } from '../../src/consensus/wire/index.ts'
import { FakeCluster } from './fake-cluster.ts'
import { type FakeServer, type Pending, World } from './world.ts'

/** Returns a client with a session, whose leader reports `backlogMs` in each response. */
function setUp(backlogMs = 0, othersBacklogMs = 0, inFlightMin = 1) {
  const world = new World()
  const cluster = new FakeCluster(world, ['a:1'])
  const leader = cluster.leader as FakeServer
  const usual = leader.handle
  leader.handle = (request, respond) => {
    usual(request, (response) => respond(withBacklog(response, { backlogMs, othersBacklogMs })))
  }
  const client = world.client(['a:1'], { inFlightMin })
  const settle = (calls: Pending[]) => {
    world.runUntil(() => calls.every(({ result }) => result !== null))
    return calls.flatMap(({ result }) => result?.error ?? [])
  }
  settle([client.request('first')])
  const burst = (length: number, padding = '') =>
    Array.from({ length }, (_, place) => client.request(`${place}${padding}`))
  const sent = () => leader.requests.filter(({ kind }) => kind === 'clientRequest').length - 1
  return { world, cluster, leader, client, settle, burst, sent }
}

test.each([
  ['no backlog', 0, 0, 32],
  ['a backlog of a tenth of the target', 50, 0, 11],
  ['a backlog at the target', 500, 0, 2],
  ['no backlog, with large commands', 0, 200_000, 3],
])('the commands in flight after %s', (_name, backlogMs, bytes, expected) => {
  const { world, cluster, burst, sent } = setUp(backlogMs)
  cluster.answers = () => false
  burst(100, 'x'.repeat(bytes))
  world.run(100)
  expect(sent()).toBe(expected)
})

test('the backlog of other clients does not shrink the window', () => {
  const { world, cluster, burst, sent } = setUp(800, 799)
  cluster.answers = () => false
  burst(100)
  world.run(100)
  expect(sent()).toBe(32)
})

test('inFlightMin overrides the limits of the number and of the bytes', () => {
  const { world, cluster, burst, sent } = setUp(800, 0, 70)
  cluster.answers = () => false
  burst(100, 'x'.repeat(10_000))
  world.run(100)
  expect(sent()).toBe(70)
})

test('a burst of cheap commands takes few round trips, and the window shrinks when idle', () => {
  const { world, cluster, burst, settle, sent } = setUp()
  const start = world.now
  expect(settle(burst(2000))).toEqual([])
  expect(world.now - start).toBeLessThan(6 * 2 * world.delayMaxMs)

  world.run(2000)
  cluster.answers = () => false
  burst(100)
  world.run(100)
  expect(sent()).toBe(2000 + 32)
})

test('an idle client forgets an earlier backlog', () => {
  const { world, cluster, burst, sent } = setUp(600)
  world.run(2000)
  cluster.answers = () => false
  burst(100)
  world.run(100)
  expect(sent()).toBe(32)
})

test('commands that are aborted together do not make room for each other', () => {
  const { world, burst, settle, sent } = setUp()
  const calls = burst(100)
  for (const call of calls) call.cancel()
  world.run(100)
  expect(sent()).toBe(32)
  expect(settle(calls).filter(({ outcome }) => outcome === 'notApplied')).toHaveLength(68)
  expect(settle(burst(100))).toEqual([])
})

test('a query overtakes the waiting commands', () => {
  const { cluster, client, burst, settle, sent } = setUp()
  cluster.answers = ({ kind }) => kind !== 'clientRequest'
  burst(100)
  expect(settle([client.query('renewal')])).toEqual([])
  expect(sent()).toBe(32)
})

test('closing sends the commands that the program has not awaited', () => {
  const { world, cluster, client, burst } = setUp()
  burst(100)
  client.core.close()
  world.run(100)
  expect(cluster.times('99')).toBe(1)
})

test('an outage is no overload: each call that outlasts it succeeds', () => {
  const { world, leader, burst, settle } = setUp()
  leader.crash()
  const callsBySecond = Array.from({ length: 8 }, () => {
    const calls = burst(100)
    world.run(1000)
    return calls
  })
  leader.state = 'up'
  expect(settle(callsBySecond.slice(4).flat())).toEqual([])
  const errors = settle(callsBySecond.flat())
  expect(errors).toHaveLength(400)
  expect(errors.join()).not.toMatch('overloaded')
})

test.each([
  [3, false],
  [30, true],
])('with %i calls behind slow answers, the error names an overload: %s', (length, isNamed) => {
  const { world, leader, client, settle } = setUp(5000)
  const usual = leader.handle
  leader.handle = (request, respond) => {
    usual(request, (response) => world.after(300, () => respond(response)))
  }
  const call = () => client.request('call', { timeoutMs: 400 })
  const errors = settle(Array.from({ length: length + 2 }, call)).join()
  expect(errors).toMatch('never sent')
  expect(errors.includes('overloaded')).toBe(isNamed)
})
