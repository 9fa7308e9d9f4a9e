/** The operations of a server object reach only the cluster to which the server belongs. */
import { expect, test } from 'vitest'
import { value } from '../../../../test/harness/machines.ts'
import { identityOf } from './identities.ts'
import type { CounterServer } from './servers.ts'
import { Cluster } from './simulated.ts'

/** Returns a cluster with the addresses of `a` and `b`, of which `members` run. */
function start(members: number, settings = {}): Promise<Cluster> {
  return Cluster.start(2, settings, members)
}

/** Proposes until the command succeeds, or fails with `reason`. Returns the result or the error. */
function attempt(cluster: Cluster, server: CounterServer, reason: string): Promise<unknown> {
  return cluster.waitFor('an answer of the other server', () => {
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
    const b = await cluster.open('b', settings)
    expect(await attempt(cluster, b, 'b belongs to no cluster yet')).toMatchObject({
      outcome: 'notApplied',
    })
    expect(await a.query(value)).toBe(0)
  },
)

test('a server does not write into another cluster at the address of a member', async () => {
  const cluster = await start(2)
  await (await cluster.leader()).ready()
  await Promise.all([cluster.close('a'), cluster.close('b')])
  const servers = { c: cluster.addresses.a as string }
  const c = await cluster.open('c', { servers })
  await c.ready()
  const b = await cluster.open('b')
  const reason = `belongs to cluster ${identityOf(c).clusterId}`
  expect(await attempt(cluster, b, reason)).toMatchObject({ outcome: 'notApplied' })
  expect(await c.query(value)).toBe(0)
})

test('a command of a server that waits to join is applied once it is added', async () => {
  const cluster = await start(1)
  const b = await cluster.open('b', { join: true })
  const admin = cluster.admin()
  const [result] = await Promise.all([b.propose({ add: 1 }), admin.addServer('b', b.address)])
  expect(result).toBe(1)
})
