/** The decisions of a host about warnings, readiness and closing, in simulated time. */
import { expect, test } from 'vitest'
import { Counter } from '../../../../test/harness/machines.ts'
import { warningsOf } from './identities.ts'
import { Cluster } from './simulated.ts'

test('a server warns once that it has no leader, and again after the next loss', async () => {
  const cluster = await Cluster.start(2)
  const a = await cluster.leader()
  const other = a.id === 'a' ? 'b' : 'a'
  const warnings = warningsOf(a)
  const count = () => warnings.filter((line) => line.startsWith('NO_LEADER')).length
  for (const expected of [1, 2]) {
    await cluster.close(other)
    await cluster.sleep(8000)
    expect(count()).toBe(expected - 1)
    await cluster.sleep(30_000)
    expect(count()).toBe(expected)
    await cluster.open(other)
    await a.ready()
    await cluster.sleep(2000)
  }
  expect(warnings.join('\n')).toContain('a majority of a=127.0.0.1:4001, b=127.0.0.1:4002 must run')
})

test('exceptions of the state machine cause one warning in ten seconds', async () => {
  const stateMachine = new Counter()
  stateMachine.apply = () => {
    throw new Error('no such account')
  }
  const cluster = await Cluster.start(1, { stateMachine })
  const a = await cluster.leader()
  const warnings = warningsOf(a)
  for (let second = 0; second < 15; second++) {
    await expect(a.propose({ add: 1 })).rejects.toMatchObject({ code: 'COMMAND_FAILED' })
    await cluster.sleep(1000)
  }
  const warning = expect.stringMatching(/^COMMAND_FAILED .* no such account/)
  expect(warnings).toEqual([warning, warning])
})

test('closing ends the wait for readiness, and emits closed once', async () => {
  const cluster = await Cluster.start(2, {}, 0)
  const a = await cluster.open('a')
  const events: string[] = []
  a.on('closed', () => events.push('closed'))
  const ready = a.ready().catch((error) => events.push(error.code))
  await cluster.sleep(5000)
  expect(events).toEqual([])
  await Promise.all([a.close(), a.close(), ready])
  expect(events).toEqual(['CLOSED', 'closed'])
})

test('a leader that closes leaves no command of a client with an unknown outcome', async () => {
  const cluster = await Cluster.start(3)
  const client = cluster.client()
  await client.propose({ add: 1 })
  const leader = await cluster.leader()
  const closed = cluster.close(leader.id)
  const sent: Promise<number>[] = []
  for (let ms = 0; ms < 40; ms++) {
    sent.push(client.propose({ add: 1 }, { session: false }))
    await cluster.sleep(1)
  }
  await closed
  expect(Math.max(...(await Promise.all(sent)))).toBe(41)
})

test('a server warns once of a member that was killed, and reports its return', async () => {
  const cluster = await Cluster.start(3)
  const leader = await cluster.leader()
  await leader.propose({ add: 1 })
  const warnings = warningsOf(leader)
  const id = leader.id === 'a' ? 'b' : 'a'
  cluster.kill(id)
  await cluster.sleep(8000)
  await cluster.open(id)
  await cluster.sleep(3000)
  expect(warnings).toEqual([
    expect.stringContaining(`MEMBER_LOST member ${id} is unreachable`),
    `MEMBER_BACK member ${id} is reachable again`,
  ])
})
