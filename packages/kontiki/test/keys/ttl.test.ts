/** Reading and changing the expiry of a key, and keys that end during an update. */

import { openCluster } from '@kontiki/testing'
import { expect, onTestFinished, test } from 'vitest'

function open() {
  const cluster = openCluster(3, { store: true })
  onTestFinished(() => cluster.close())
  const [ada, bob] = [cluster.connect<number>('ada'), cluster.connect<number>('bob')]
  const secondsLeft = async (key: string) => {
    const entry = await bob.get(key)
    return entry && Math.round(((entry.expiresAt ?? Infinity) - cluster.nowMs) / 1000)
  }
  return { cluster, ada, bob, secondsLeft }
}

const addOne = (count = 0): number => count + 1

test('get, entries and observe show an expiry, and setTtl changes only that', async () => {
  const { cluster, ada, secondsLeft } = open()
  await ada.put('k', 7)
  expect(await ada.get('k')).not.toHaveProperty('expiresAt')
  expect([await ada.setTtl('k', '1m'), await secondsLeft('k')]).toEqual([true, 60])
  const entry = await ada.get('k')
  expect((await ada.entries({ prefix: '' }).next()).value).toEqual(entry)
  expect((await ada.observe('k').next()).value).toEqual([entry])
  expect([await ada.setTtl('k', null), await secondsLeft('k')]).toEqual([true, Infinity])
  await ada.setTtl('k', 1)
  expect((await ada.get('k'))?.value).toBe(7)
  await cluster.run(1000)
  expect([await ada.setTtl('k', null), await ada.setTtl('k', 5)]).toEqual([false, false])
  for (const ttl of [undefined, 0, -1, Number.NaN, 'soon', {}]) {
    await expect(ada.setTtl('k', ttl as never)).rejects.toThrow('ttl must be')
  }
})

test('the last update with a ttl sets the expiry, and the others keep it', async () => {
  const { ada, secondsLeft } = open()
  const refuse = (): number => {
    throw new Error('refused')
  }
  await Promise.allSettled([
    ...[10, 20, 30, undefined].map((ttl) => ada.update('k', addOne, { ttl })),
    ada.update('k', refuse, { ttl: 40 }),
  ])
  expect([await ada.update('k', addOne), await secondsLeft('k')]).toEqual([5, 30])
  await ada.update('k', addOne, { ttl: null })
  expect(await secondsLeft('k')).toBe(Infinity)
})

test('a key that expires during updates does not stay', async () => {
  const { cluster, ada } = open()
  let overlaps = 0
  for (let ms = 1; ms < 60; ms++) {
    await ada.put('k', 100, { ttl: `${ms}ms` })
    const seen: unknown[] = []
    await Promise.all([1, 2, 3].map(() => ada.update('k', (count) => seen.push(count))))
    if (seen[0] === undefined) continue
    if (seen.includes(undefined)) overlaps += 1
    await cluster.run(100)
    expect(await ada.get('k'), `ttl of ${ms} ms`).toBeNull()
  }
  expect(overlaps).toBeGreaterThan(2)
})

test('a key whose lease ends during an update does not stay, but a later one does', async () => {
  const { ada, secondsLeft } = open()
  const lease = await ada.lease('10s')
  await ada.put('k', 100, { lease })
  const change = (count?: number): number => {
    void lease.close()
    return addOne(count)
  }
  await Promise.all([ada.update('k', change), ada.update('k', change)])
  expect(await secondsLeft('k')).toBeNull()
  expect([await ada.update('k', addOne), await secondsLeft('k')]).toEqual([1, Infinity])
})

test('a refund keeps the expiry of a counter, and does not bring the counter back', async () => {
  const { cluster, ada, secondsLeft } = open()
  const refund = () => ada.increment('k', -1, { create: false })
  await ada.increment('k', 5, { ttl: 2 })
  expect([await refund(), await secondsLeft('k')]).toEqual([4, 2])
  await cluster.run(2000)
  expect([await refund(), await secondsLeft('k')]).toEqual([0, null])
})

test('a refund succeeds while another program increments the counter without a pause', async () => {
  const { ada, bob } = open()
  let [count, isOver] = [await ada.increment('k'), false]
  const loops = [1, 2, 3, 4].map(async (ms) => {
    for (await bob.sleep(ms); !isOver; count++)
      await bob.increment('k', 1, { timeoutMs: 9000 + ms })
  })
  for (let left = 5; left > 0; left--)
    await ada.increment('k', -1, { create: false, timeoutMs: 1000 })
  isOver = true
  await Promise.all(loops)
  expect((await ada.get('k'))?.value).toBe(count - 5)
  const mixed = [false, true, false].map((create) => ada.increment('new', 1, { create }))
  expect(await Promise.all(mixed)).toEqual([0, 1, 2])
})
