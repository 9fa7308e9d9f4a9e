/** The operations of a server object reach only the cluster to which the server belongs. */
import { expect, onTestFinished, test } from 'vitest'
import { value } from '../../../../test/harness/machines.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { openAdmin } from '../../src/index.ts'
import { brisk, identityOf } from './identities.ts'
import { Cluster, type CounterServer } from './servers.ts'

/** Returns a cluster with the addresses of `a` and `b`, of which `members` run. */
async function start(members: number, settings = {}): Promise<Cluster> {
  const cluster = await Cluster.start(2, { ...brisk, ...settings }, members)
  onTestFinished(() => cluster.end())
  return cluster
}

/** Proposes until the command succeeds, or fails with `reason`. Returns the result or the error. */
function attempt(server: CounterServer, reason: string): Promise<unknown> {
  return waitFor('an answer of the other server', () => {
    return server.propose({ add: 1 }, { timeoutMs: 300 }).catch((error: Error) => {
      return error.message.includes(reason) && error
    })
  })
}

test.each([{}, { clusterId: 'orders' }])(
  'a server that a cluster has rejected does not write into it (%o)',
  async (settings) => {
    const cluster = await start(1, settings)
    const a = await cluster.leader()
    const b = await cluster.open('b', { ...brisk, ...settings })
    expect(await attempt(b, 'b belongs to no cluster yet')).toMatchObject({ outcome: 'notApplied' })
    expect(await a.query(value)).toBe(0)
  },
)

test('a server does not write into another cluster at the address of a member', async () => {
  const cluster = await start(2)
  await (await cluster.leader()).ready()
  await Promise.all([cluster.close('a'), cluster.close('b')])
  const servers = { c: cluster.addresses.a as string }
  const c = await cluster.open('c', { ...brisk, servers })
  await c.ready()
  const b = await cluster.open('b', brisk)
  const reason = `belongs to cluster ${identityOf(c).clusterId}`
  expect(await attempt(b, reason)).toMatchObject({ outcome: 'notApplied' })
  expect(await c.query(value)).toBe(0)
})

test('a command of a server that waits to join is applied once it is added', async () => {
  const cluster = await start(1)
  const b = await cluster.open('b', { ...brisk, join: true })
  const admin = openAdmin({ servers: cluster.addresses.a as string })
  onTestFinished(() => admin.close())
  const [result] = await Promise.all([b.propose({ add: 1 }), admin.addServer('b', b.address)])
  expect(result).toBe(1)
})
