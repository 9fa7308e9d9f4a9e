/** Leases of etcd's API whose keys or ids do not fit into a message between servers. */
import { openStoreMember } from 'kontiki/internal/store/open-store/index.js'
import { putOf } from 'kontiki/internal/store/protocol/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { serveEtcd } from '../../src/etcd/index.ts'
import { bytesOf, EtcdClient } from './client.ts'

/** With a single server, the tests can fill its store without the log. */
async function open() {
  const place = { id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' } as const
  const member = await openStoreMember({ ...place, raft: { diskStallTimeoutMs: 60_000 } })
  const clients = [{ host: '127.0.0.1', port: 0 }]
  const client = new EtcdClient(await serveEtcd(member, { clients, onError: () => {} }))
  onTestFinished(() => {
    client.close()
    return member.close()
  })
  await member.ready({})
  const grant = (leaseId: bigint) => {
    member.machine.execute({ kind: 'grantLease', leaseId, ttlSeconds: 3600 }, 1)
  }
  return { machine: member.machine, client, grant }
}

test('a lease with 25,000 keys has a time to live, with its keys or without', async () => {
  const { machine, client, grant } = await open()
  grant(7n)
  for (let at = 0; at < 25_000; at++) {
    machine.execute(putOf(bytesOf(String(at).padStart(100, '0')), bytesOf(''), 7n), 1)
  }
  const types = ['LeaseTimeToLiveRequest', 'LeaseTimeToLiveResponse'] as const
  for (const keys of [false, true]) {
    const lease = await client.call('Lease/LeaseTimeToLive', types, { ID: 7n, keys })
    expect([lease.grantedTTL, lease.keys.length]).toEqual([3600, keys ? 25_000 : 0])
  }
})

test('300,000 leases are listed in the order of their grants', async () => {
  const { client, grant } = await open()
  const ids = Array.from({ length: 300_000 }, (_, at) => (BigInt(at - 1000) << 44n) + 2n ** 31n)
  for (const id of ids.toReversed()) grant(id)
  const types = ['LeaseLeasesRequest', 'LeaseLeasesResponse'] as const
  const { leases } = await client.call('Lease/LeaseLeases', types, {})
  expect(leases.length).toBe(ids.length)
  expect(leases.find(({ ID }, at) => ID !== ids.at(-1 - at))).toBeUndefined()
})
