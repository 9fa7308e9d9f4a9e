/**
 * A store on three servers: every member can be used, and leases and watches survive the end of a
 * server.
 */
import { afterEach, beforeEach, expect, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { connectStore, type MemberStore, openStore } from '../../src/index.ts'

let stores: MemberStore<number>[] = []

beforeEach(async () => {
  const names = ['a', 'b', 'c']
  const ports = await freePorts(names.length)
  const addresses = names.map((id, at) => [id, `127.0.0.1:${ports[at]}`])
  const servers: Record<string, string> = Object.fromEntries(addresses)
  const open = (id: string) => {
    return openStore<number>({ id, servers, storage: 'memory', timeoutMs: 60_000 })
  }
  stores = await Promise.all(names.map(open))
  await Promise.all(stores.map((store) => store.ready()))
})

afterEach(() => Promise.all(stores.map((store) => store.close())))

const leads = (store: MemberStore<number>) => store.server.status().role === 'leader'

test('a change at one member is reported by the watches of all', async () => {
  const watches = stores.map((store) => store.watch({ prefix: 'shared/' }))
  for (const [at, store] of stores.entries()) await store.put(`shared/${at}`, at)
  for (const watch of watches) {
    const found: string[] = []
    for await (const change of watch) {
      found.push(change.kind === 'put' ? change.entry.key : change.kind)
      if (found.length === stores.length) break
    }
    expect(found).toEqual(['shared/0', 'shared/1', 'shared/2'])
  }
})

test('the watch of a client continues on another server after its own has stopped', async () => {
  const addresses = stores.map(({ server }) => server.address)
  const [first = '', ...others] = addresses
  const client = connectStore<number>({ servers: addresses, preferred: first })
  const found: number[] = []
  const watching = (async () => {
    for await (const change of client.watch('moved')) {
      if (change.kind === 'put') found.push(change.entry.value)
      if (found.length === 3) return
    }
  })()
  await client.put('moved', 1)
  await waitFor('the first change', () => found.length === 1)
  await stores.shift()?.close()
  const other = connectStore<number>({ servers: others })
  await other.put('moved', 2)
  await waitFor('the second change', () => found.length === 2)
  await other.put('moved', 3)
  await watching
  expect(found).toEqual([1, 2, 3])
  await Promise.all([client.close(), other.close()])
})

test('leases and elections continue after the leader of the cluster has stopped', async () => {
  const leader = await waitFor('a leader', () => stores.find(leads))
  const [holder, other] = stores.filter((store) => store !== leader) as [
    MemberStore<number>,
    MemberStore<number>,
  ]
  const lease = await holder.lease(5)
  await holder.put('held', 1, { lease })
  const first = await leader.election('job').campaign({ ttl: 1 })
  const next = holder.election('job').campaign({ candidate: 'next' })
  await leader.close()
  expect(first.signal.aborted).toBe(true)
  await waitFor('another leader', () => [holder, other].some(leads))
  const began = performance.now()
  await waitFor('twice its time to live', () => performance.now() - began > 10_000)
  expect(lease.signal.aborted).toBe(false)
  expect(await other.get('held')).not.toBeNull()
  const { fencingToken } = await next
  expect(fencingToken).toBeGreaterThan(first.fencingToken)
  expect(await other.election('job').leader()).toEqual({ candidate: 'next', fencingToken })
})
