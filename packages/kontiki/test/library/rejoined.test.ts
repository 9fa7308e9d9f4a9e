/** Servers that join again under a name whose former data directory others remember. */
import { afterEach, expect, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { openAdmin } from '../../src/index.ts'
import { empty, servers, warningsOf } from './identities.ts'
import { Cluster, type CounterServer, steady } from './servers.ts'

const opened: Cluster[] = []

afterEach(async () => {
  await Promise.all(opened.splice(0).map((cluster) => cluster.end()))
})

test('a server that was away while another joined again follows that one as leader', async () => {
  const cluster = await Cluster.start(4, steady)
  opened.push(cluster)
  const [a] = servers(cluster) as [CounterServer]
  expect(await a.propose({ add: 1 })).toBe(1)
  await cluster.close('a')
  const admin = openAdmin({ servers: cluster.addresses })
  try {
    await admin.removeServer('b')
    await cluster.close('b')
    empty(cluster, 'b')
    await cluster.open('b', { ...steady, join: true })
    await admin.addServer('b', cluster.addresses.b as string)
    await admin.transferLeadership('b')
  } finally {
    await admin.close()
  }
  const b = cluster.running.get('b') as CounterServer
  const back = await cluster.open('a', steady)
  const warnings = [back, b].map(warningsOf)
  await waitFor('it to be brought up to date', () => {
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
