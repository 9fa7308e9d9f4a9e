/** Leases of etcd's API, as `@grpc/grpc-js` sees them. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Given, Message } from '../../src/etcd/protocol/messages.ts'
import { bytesOf, EtcdClient, type EtcdServer, openMember, textOf } from './client.ts'

let etcd: EtcdServer
let client: EtcdClient

beforeAll(async () => {
  etcd = await openMember()
  client = new EtcdClient(etcd.port)
})

afterAll(async () => {
  client.close()
  await etcd.server.close()
})

function grant(request: Given<'LeaseGrantRequest'>): Promise<Message<'LeaseGrantResponse'>> {
  return client.call('Lease/LeaseGrant', ['LeaseGrantRequest', 'LeaseGrantResponse'], request)
}

function revoke(ID: bigint): Promise<Message<'LeaseRevokeResponse'>> {
  return client.call('Lease/LeaseRevoke', ['LeaseRevokeRequest', 'LeaseRevokeResponse'], { ID })
}

function timeToLive(ID: bigint): Promise<Message<'LeaseTimeToLiveResponse'>> {
  const types = ['LeaseTimeToLiveRequest', 'LeaseTimeToLiveResponse'] as const
  return client.call('Lease/LeaseTimeToLive', types, { ID, keys: true })
}

test('a lease deletes its keys when it is revoked', async () => {
  const { ID, TTL, header } = await grant({ TTL: 60 })
  expect([ID > 0n, TTL]).toEqual([true, 60])
  for (const name of ['b', 'a', 'c']) await client.put(name, name, { lease: ID })
  // A put without the lease removes the key from it.
  await client.put('c', 'c')
  const lease = await timeToLive(ID)
  expect([lease.grantedTTL, lease.keys.map(textOf)]).toEqual([60, ['a', 'b']])
  expect(lease.TTL).toBeGreaterThan(0)
  expect(lease.TTL).toBeLessThanOrEqual(60)
  const { header: revoked } = await revoke(ID)
  expect(revoked?.revision).toBe((header?.revision ?? 0) + 5)
  const { kvs } = await client.range({ key: bytesOf('a'), range_end: bytesOf('d') })
  expect(kvs.map(({ key }) => textOf(key))).toEqual(['c'])
})

test('clients can choose the id, and list all leases', async () => {
  expect(await grant({ ID: -5n, TTL: 0 })).toMatchObject({ ID: -5n, TTL: 1 })
  const types = ['LeaseLeasesRequest', 'LeaseLeasesResponse'] as const
  const { leases } = await client.call('Lease/LeaseLeases', types, {})
  expect(leases).toContainEqual({ ID: -5n })
  const exists = { code: 9, details: 'etcdserver: lease already exists' }
  await expect(grant({ ID: -5n, TTL: 60 })).rejects.toMatchObject(exists)
})

test('invalid requests have the errors of etcd', async () => {
  const tooLarge = { code: 11, details: 'etcdserver: too large lease TTL' }
  await expect(grant({ TTL: 9_000_000_001 })).rejects.toMatchObject(tooLarge)
  const missing = { code: 5, details: 'etcdserver: requested lease not found' }
  await expect(revoke(404n)).rejects.toMatchObject(missing)
  expect(await timeToLive(404n)).toMatchObject({ ID: 404n, TTL: -1, grantedTTL: 0 })
})

test('renewals are answered in order, until the client ends the stream', async () => {
  const { ID } = await grant({ TTL: 30 })
  const types = ['LeaseKeepAliveRequest', 'LeaseKeepAliveResponse'] as const
  const renewals = client.stream('Lease/LeaseKeepAlive', types)
  for (const id of [ID, 404n, ID]) renewals.send({ ID: id })
  expect(await renewals.next()).toMatchObject({ ID, TTL: 30 })
  expect(await renewals.next()).toMatchObject({ ID: 404n, TTL: 0 })
  expect(await renewals.next()).toMatchObject({ ID, TTL: 30 })
  renewals.end()
  expect(await renewals.next()).toBeNull()
})
