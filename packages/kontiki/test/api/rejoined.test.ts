/** Servers that join again under a name whose former data directory others remember. */
import { expect, test } from 'vitest'
import { warningsOf } from './identities.ts'
import type { CounterServer } from './servers.ts'
import { Cluster } from './simulated.ts'

test('a server that was away while another joined again follows that one as leader', async () => {
  const cluster = await Cluster.start(4)
  const [a] = [...cluster.running.values()] as [CounterServer]
  expect(await a.propose({ add: 1 })).toBe(1)
  await cluster.close('a')
  const admin = cluster.admin()
  await admin.removeServer('b')
  await cluster.close('b')
  cluster.diskOf('b').wipe()
  await cluster.open('b', { join: true })
  await admin.addServer('b', cluster.addresses.b as string)
  await admin.transferLeadership('b')
  const b = cluster.running.get('b') as CounterServer
  const back = await cluster.open('a')
  const warnings = [back, b].map(warningsOf)
  await cluster.waitFor('it to be brought up to date', () => {
    const { lastApplied, leaderId } = back.status()
    return leaderId === 'b' && lastApplied >= b.status().commitIndex
  })
  expect(b.status().role).toBe('leader')
  expect(warnings.flat()).toEqual([])
  // Its vote and its acknowledgements count for that one: with d closed, all three servers left are
  // needed.
  await cluster.close('d')
  expect(await back.propose({ add: 1 })).toBe(2)
})
