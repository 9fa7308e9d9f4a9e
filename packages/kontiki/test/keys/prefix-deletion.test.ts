/** The deletion of a prefix removes the keys that `entries` lists, and no others. */
import type { Store } from 'kontiki'
import { expect, test } from 'vitest'
import { all, contentsOf, numbers, open } from '../../../../test/harness/queues.ts'

const everything = { prefix: '' }

/** Opens a store with a job, a task, a message, a held lock, and data keys around all of those. */
async function openWithAllKinds() {
  const opened = open()
  const { cluster, ada, bob, queue } = opened
  await queue.add(1)
  await ada.channel('c').publish(1)
  void ada.every('task', '1d', () => {})
  void bob.lock('orders/17', () => new Promise(() => {}))
  await cluster.run(1000)
  const internalKeys = Object.keys(await contentsOf(ada))
  const lease = await ada.lease('1h')
  const keys = ['A', '_kontiki/d', '_kontiki/queues0', 'every', 'every0', 'orders/16', 'orders/18']
  for (const key of keys) await ada.put(key, 1)
  await ada.put(`orders/17/${lease.id.toString(16)}`, 'data', { lease })
  return { ...opened, internalKeys }
}

test.each<[string, (store: Store) => Promise<unknown>]>([
  ['delete', async (store) => expect(await store.delete(everything)).toHaveProperty('deleted', 8)],
  ['a transaction', (store) => store.transaction({ do: [{ delete: everything }] })],
  [
    'a job',
    async (store) => {
      const [queue, stop] = [store.queue('wipe', { keep: false }), new AbortController()]
      await queue.add(1)
      const settings = { signal: stop.signal, onDone: () => stop.abort() }
      await queue.work((_, { changes }) => changes.push({ delete: everything }), settings)
    },
  ],
])('%s removes all data, and no internal key', async (_, remove) => {
  const { ada, internalKeys } = await openWithAllKinds()
  await remove(ada)
  expect(Object.keys(await contentsOf(ada))).toEqual(internalKeys)
})

test('a transaction with the most operations can delete prefixes', async () => {
  const { ada } = open()
  for (const key of ['users/0/a', 'users/127/a', 'users/128/a']) await ada.put(key, 1)
  await ada.transaction({ do: numbers(128).map((n) => ({ delete: { prefix: `users/${n}/` } })) })
  expect(Object.keys(await contentsOf(ada))).toEqual(['users/128/a'])
})

test('delete counts the keys of a prefix without internal keys', async () => {
  const { ada } = open()
  for (const key of ['users/a', 'users/b', 'users0']) await ada.put(key, 1)
  expect(await ada.delete({ prefix: 'users/' })).toMatchObject({ deleted: 2 })
  expect(Object.keys(await contentsOf(ada))).toEqual(['users0'])
})

test('a lock below a deleted prefix stays with its holder', async () => {
  const { ada } = await openWithAllKinds()
  expect(await ada.typed('orders/').delete(everything)).toMatchObject({ deleted: 3 })
  const second = ada.lock('orders/17', () => {}, { wait: false })
  await expect(second).rejects.toMatchObject({ code: 'LOCK_BUSY' })
  expect(await all(ada.entries(everything))).toHaveLength(5)
})

test('no lock is lost while its prefix is deleted again and again', async () => {
  const { ada, bob } = open()
  let isLocking = true
  const locks = Promise.all(numbers(40).map((n) => bob.lock(`k/${n % 4}`, () => bob.sleep(20))))
  void locks.finally(() => (isLocking = false)).catch(() => {})
  while (isLocking) await ada.delete({ prefix: 'k/' })
  await expect(locks).resolves.toHaveLength(40)
})

test("a queue's own prefix, and `internal`, delete internal keys", async () => {
  const { ada, queue } = await openWithAllKinds()
  await ada.delete({ prefix: '_kontiki/queues/q/' })
  expect(await queue.counts()).toMatchObject({ waiting: 0 })
  await ada.transaction({ do: [{ delete: { prefix: 'orders/' }, internal: true }] })
  await ada.lock('orders/17', () => {}, { wait: false })
  await ada.delete(everything, { internal: true })
  expect(await contentsOf(ada)).toEqual({})
})

test.each<[string, (store: Store) => Promise<unknown>]>([
  ['put', (store) => store.put('every/monday', 1)],
  ['putIfAbsent', (store) => store.typed('_kontiki/').putIfAbsent('queues/a', 1)],
  ['increment', (store) => store.increment('_kontiki/channels/a')],
  ['update', (store) => store.update('every/monday', () => 1)],
  ['a transaction', (store) => store.transaction({ else: [{ put: 'every/monday', value: 1 }] })],
  ['add', (store) => store.queue('q').add(1, { do: [{ put: 'every/monday', value: 1 }] })],
])('%s refuses a key that listings would omit', async (_, write) => {
  const { ada } = open()
  await expect(write(ada)).rejects.toMatchObject({ code: 'INVALID_OPTION' })
  expect(await contentsOf(ada)).toEqual({})
})

test('a key that is already stored below a reserved prefix can be read and deleted', async () => {
  const { ada } = open()
  await ada.put('every/monday', 'gym', { internal: true })
  expect(await all(ada.entries({ prefix: 'every/' }))).toMatchObject([{ value: 'gym' }])
  expect(await ada.get('every/monday')).toMatchObject({ value: 'gym' })
  expect(await ada.delete('every/monday')).toMatchObject({ deleted: 1 })
})
