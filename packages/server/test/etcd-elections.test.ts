/** etcd's services `Lock` and `Election`, as clients see them. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { waitFor } from '../../../test/harness/waiting.ts'
import { bytesOf, EtcdClient, type EtcdServer, openMember, textOf } from './etcd-client.ts'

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

function lock(name: string, signal?: AbortSignal) {
  const types = ['LockRequest', 'LockResponse'] as const
  return client.call('/v3lockpb.Lock/Lock', types, { name: bytesOf(name) }, {}, signal)
}

async function unlock(key: Uint8Array): Promise<void> {
  await client.call('/v3lockpb.Lock/Unlock', ['UnlockRequest', 'UnlockResponse'], { key })
}

const keysBelow = async (name: string): Promise<number> => {
  return (await client.range({ key: bytesOf(`${name}/`), range_end: bytesOf(`${name}0`) })).count
}

test('a lock is given to one client after the other', async () => {
  const first = await lock('a')
  const order: string[] = []
  const second = lock('a').then(({ key }) => {
    order.push('locked')
    return key
  })
  await waitFor('the second client', async () => (await keysBelow('a')) === 2)
  order.push('unlocked')
  await unlock(first.key)
  await unlock(await second)
  expect(order).toEqual(['unlocked', 'locked'])
  expect(await keysBelow('a')).toBe(0)
})

test('a client that stops waiting for a lock does not get it', async () => {
  const { key } = await lock('b')
  const waiting = new AbortController()
  const second = lock('b', waiting.signal)
  await waitFor('the second client', async () => (await keysBelow('b')) === 2)
  waiting.abort()
  await expect(second).rejects.toMatchObject({ code: 1 })
  await waitFor('the end of its key', async () => (await keysBelow('b')) === 1)
  await unlock(key)
})

const election = (method: string): string => `/v3electionpb.Election/${method}`

async function grant(): Promise<bigint> {
  const types = ['LeaseGrantRequest', 'LeaseGrantResponse'] as const
  return (await client.call('Lease/LeaseGrant', types, { TTL: 60 })).ID
}

test('an election has one leader, which can change its value and resign', async () => {
  const name = bytesOf('c')
  const campaign = async (value: string) => {
    const request = { name, lease: await grant(), value: bytesOf(value) }
    const types = ['CampaignRequest', 'CampaignResponse'] as const
    return client.call(election('Campaign'), types, request)
  }
  const leader = async () => {
    const types = ['LeaderRequest', 'LeaderResponse'] as const
    return textOf((await client.call(election('Leader'), types, { name })).kv?.value)
  }
  const proclaim = (one: Awaited<ReturnType<typeof campaign>>, value: string) => {
    const types = ['ProclaimRequest', 'ProclaimResponse'] as const
    const request = { leader: one.leader, value: bytesOf(value) }
    return client.call(election('Proclaim'), types, request)
  }
  await expect(leader()).rejects.toMatchObject({ code: 2, details: 'election: no leader' })
  const first = await campaign('one')
  expect(await leader()).toBe('one')
  const second = campaign('two')
  await waitFor('the second candidate', async () => (await keysBelow('c')) === 2)
  await proclaim(first, 'ONE')
  expect(await leader()).toBe('ONE')
  const types = ['ResignRequest', 'ResignResponse'] as const
  await client.call(election('Resign'), types, { leader: first.leader })
  await second
  expect(await leader()).toBe('two')
  const deposed = { code: 2, details: 'election: not leader' }
  await expect(proclaim(first, 'again')).rejects.toMatchObject(deposed)
  const unnamed = { code: 2, details: '"leader" field must be provided' }
  await expect(client.call(election('Resign'), types, {})).rejects.toMatchObject(unnamed)
})

test('an observer receives every value, also those of one batch', async () => {
  await client.put('d/1', 'first')
  const observer = client.stream(election('Observe'), ['LeaderRequest', 'LeaderResponse'])
  observer.send({ name: bytesOf('d') })
  observer.end()
  expect((await observer.next())?.kv?.version).toBe(1)
  const versions = Array.from({ length: 20 }, (_, at) => at + 2)
  await Promise.all(versions.map(() => client.put('d/1', 'next')))
  for (const version of versions) expect((await observer.next())?.kv?.version).toBe(version)
  observer.cancel()
})

test('a repeated campaign changes its key only for another value', async () => {
  const lease = await grant()
  for (const value of ['one', 'one', 'two']) {
    const request = { name: bytesOf('e'), lease, value: bytesOf(value) }
    await client.call(election('Campaign'), ['CampaignRequest', 'CampaignResponse'], request)
  }
  const { kvs } = await client.range({ key: bytesOf(`e/${lease.toString(16)}`) })
  expect([textOf(kvs[0]?.value), kvs[0]?.version]).toEqual(['two', 2])
})
