/** etcd's services `Lock` and `Election`, as clients see them. */
import { KontikiError } from 'kontiki'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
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

function lock(name: string, signal?: AbortSignal, lease = 0n) {
  const types = ['LockRequest', 'LockResponse'] as const
  return client.call('/v3lockpb.Lock/Lock', types, { name: bytesOf(name), lease }, {}, signal)
}

async function unlock(key: Uint8Array): Promise<void> {
  await client.call('/v3lockpb.Lock/Unlock', ['UnlockRequest', 'UnlockResponse'], { key })
}

const keysBelow = async (name: string): Promise<number> => {
  return (await client.range({ key: bytesOf(`${name}/`), range_end: bytesOf(`${name}0`) })).count
}

async function grant(): Promise<bigint> {
  const types = ['LeaseGrantRequest', 'LeaseGrantResponse'] as const
  return (await client.call('Lease/LeaseGrant', types, { TTL: 60 })).ID
}

/** Returns -1 if the lease has ended. */
async function secondsLeft(ID: bigint): Promise<number> {
  const types = ['LeaseTimeToLiveRequest', 'LeaseTimeToLiveResponse'] as const
  return (await client.call('Lease/LeaseTimeToLive', types, { ID })).TTL
}

/** Resolves with the lease of the second client of a lock, when it waits. */
function leaseOfSecond(name: string): Promise<bigint> {
  const keys = { key: bytesOf(`${name}/`), range_end: bytesOf(`${name}0`) }
  const byCreation = { sort_order: 1, sort_target: 2 }
  return waitFor('the second client', async () => {
    return (await client.range({ ...keys, ...byCreation })).kvs[1]?.lease
  })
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

test.each([true, false])('a client can stop waiting (its own lease: %s)', async (hasLease) => {
  const { key } = await lock('b')
  const waiting = new AbortController()
  const second = lock('b', waiting.signal, hasLease ? await grant() : 0n)
  const lease = await leaseOfSecond('b')
  waiting.abort()
  await expect(second).rejects.toMatchObject({ code: 1 })
  await waitFor('the end of its key', async () => (await keysBelow('b')) === 1)
  await unlock(key)
  if (hasLease) expect(await secondsLeft(lease)).not.toBe(-1)
  else await waitFor('the end of its lease', async () => (await secondsLeft(lease)) === -1, 45_000)
})

test('a waiting client learns of the end of its lease while the lock is still held', async () => {
  const { key } = await lock('expired')
  const second = lock('expired', undefined, await grant())
  const refused = expect(second).rejects.toMatchObject({ details: 'mutex: session is expired' })
  const types = ['LeaseRevokeRequest', 'LeaseRevokeResponse'] as const
  await client.call('Lease/LeaseRevoke', types, { ID: await leaseOfSecond('expired') })
  await refused
  await unlock(key)
})

test('a lock without a lease leaves no key if the answer to its put is lost', async () => {
  const propose = etcd.server.propose.bind(etcd.server)
  const losing = vi.spyOn(etcd.server, 'propose').mockImplementation(async (command, settings) => {
    const result = await propose(command, settings)
    if (!textOf(command).includes('lost/')) return result
    throw new KontikiError('ANSWER_LOST', 'unknown', 'the leader has changed')
  })
  onTestFinished(() => losing.mockRestore())
  await expect(lock('lost')).rejects.toMatchObject({ code: 14 })
  // The lease would end by itself after 60 s.
  await waitFor('the end of its key', async () => (await keysBelow('lost')) === 0, 45_000)
})

test('a holder that repeats its call keeps the lock, also if reads fail', async () => {
  const lease = await grant()
  const { key } = await lock('again', undefined, lease)
  const timeout = new KontikiError('TIMEOUT', 'notApplied', 'the leader has changed')
  const failing = vi.spyOn(etcd.server, 'query').mockRejectedValue(timeout)
  const repeated = await lock('again', undefined, lease).finally(() => failing.mockRestore())
  expect(repeated.key).toEqual(key)
  expect(await keysBelow('again')).toBe(1)
})

test('the lease of a lock is renewed while its client waits, and when it gets it', async () => {
  const { key } = await lock('f')
  const intervals = vi.spyOn(globalThis, 'setInterval')
  onTestFinished(() => intervals.mockRestore())
  const second = lock('f')
  const lease = await leaseOfSecond('f')
  const expectRenewal = async (cause: () => unknown): Promise<void> => {
    // Only a renewal lets the lease outlast one that was granted later.
    const later = await grant()
    await waitFor('a second to pass', async () => (await secondsLeft(later)) < 59)
    await cause()
    await waitFor('the renewal', async () => {
      const other = await secondsLeft(later)
      return other > 0 && (await secondsLeft(lease)) > other
    })
  }
  const [after20Seconds] = intervals.mock.calls.find(([, ms]) => ms === 20_000) ?? []
  await expectRenewal(() => after20Seconds?.())
  await expectRenewal(() => unlock(key))
  await unlock((await second).key)
})

const election = (method: string): string => `/v3electionpb.Election/${method}`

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

test('a campaign needs neither a lease nor a value', async () => {
  const types = ['CampaignRequest', 'CampaignResponse'] as const
  const { leader } = await client.call(election('Campaign'), types, { name: bytesOf('g') })
  expect(textOf(leader?.key)).toBe(`g/${leader?.lease.toString(16)}`)
})
