// Keyv's own test suite, and the libraries that use Keyv, with the adapter on a real member.
import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite'
import { createCache } from 'cache-manager'
import Keyv from 'keyv'
import Keyv6 from 'keyv6'
import { openStore } from 'kontiki'
import { KeyvKontiki } from 'kontiki/keyv'
import * as vitest from 'vitest'

const { expect, test, vi } = vitest
const store = await openStore({ id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' })
await store.ready()

keyvTestSuite(vitest, Keyv, () => new KeyvKontiki(store))
keyvIteratorTests(vitest, Keyv, () => new KeyvKontiki(store))

test('cache-manager computes a value once', async () => {
  const compute = vi.fn(() => ({ eur: 1.08 }))
  for (let instance = 0; instance < 2; instance++) {
    const cache = createCache({ stores: [new Keyv({ store: new KeyvKontiki(store) })] })
    expect(await cache.wrap('rates', compute, 3_600_000)).toEqual({ eur: 1.08 })
  }
  expect(compute).toHaveBeenCalledOnce()
})

test('Keyv 6 keeps its namespaces apart', async () => {
  const [one, other] = ['one', 'other'].map((namespace) => {
    return new Keyv6({ store: new KeyvKontiki(store, { prefix: 'six/' }), namespace })
  })
  await one.set('key', 1)
  await other.set('key', 2, 3_600_000)
  expect([await one.get('key'), await other.has('key')]).toEqual([1, true])
  await one.clear()
  const left = []
  for await (const entry of other.iterator()) left.push(entry)
  expect([await one.get('key'), left]).toEqual([undefined, [['key', 2]]])
  expect(await store.delete({ prefix: 'six/' })).toMatchObject({ deleted: 1 })
})

test('Keyv 6 without a namespace neither lists nor clears the other namespaces', async () => {
  const [plain, named] = [undefined, 'named'].map((namespace) => {
    return new Keyv6({ store: new KeyvKontiki(store, { prefix: 'plain/' }), namespace })
  })
  // Earlier releases have stored the entry in this form.
  await store.put('plain//named::key', '{"value":1}')
  await plain.set('user:1', 2)
  const listed = []
  for await (const entry of plain.iterator()) listed.push(entry)
  await plain.clear()
  expect(listed).toEqual([['user:1', 2]])
  expect([await plain.get('user:1'), await named.get('key')]).toEqual([undefined, 1])
})

test.each([
  [5, Keyv, false],
  [6, Keyv6, [true, false]],
])('cache-manager on Keyv %i writes many keys with few commands', async (n, Class, deleted) => {
  const keyv = new Class({ store: new KeyvKontiki(store), namespace: `many${n}` })
  const cache = createCache({ stores: [keyv] })
  const keys = Array.from({ length: 600 }, (_, at) => `key${at}`)
  const before = store.server.status().commitIndex
  await cache.mset(keys.map((key) => ({ key, value: key, ttl: 3_600_000 })))
  expect(store.server.status().commitIndex - before).toBeLessThan(60)
  expect(await cache.mget([...keys, 'none'])).toEqual([...keys, undefined])
  expect(await keyv.deleteMany(['key0', 'none'])).toEqual(deleted)
  expect(await keyv.hasMany(['key0', 'key1'])).toEqual([false, true])
})
