/** Simulated stores in which one member has a wrong wall-clock time, and the warnings of stores. */

import { openCluster } from '@kontiki/testing'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { hourMs, listen, open } from './wrong-clocks.ts'

describe.each([2 * hourMs, -2 * hourMs])('a clock that is %i ms ahead', (ms) => {
  test.each(['leader', 'follower'] as const)('on the %s causes only a warning', async (role) => {
    const { cluster, ahead, expectRightTime, warnings, [role]: wrong } = await open()
    expect(warnings()).toEqual([])
    await expectRightTime(() => ahead.set(wrong, ms))
    const text = `the clock of ${wrong} is 7200 s ${ms > 0 ? 'ahead of' : 'behind'} the majority`
    expect(warnings()).toEqual(Array(3).fill(expect.stringContaining(text)))
    expect(cluster.status(wrong)?.clock?.aheadMs).toBeCloseTo(ms, -2)
    await expectRightTime(() => ahead.clear())
    expect(cluster.status(wrong)?.clock?.aheadMs).toBe(0)
  })
})

test('two members whose clocks differ both warn, while the third is down', async () => {
  const { cluster, ahead, follower, third, warnings } = await open()
  cluster.crash(third)
  ahead.set(follower, hourMs)
  await cluster.run(7000)
  const text = expect.stringContaining(`the clock of ${follower} is 3600 s ahead of`)
  expect(warnings()).toEqual([text, text])
})

test('each member warns once before the store is full, and once when it is', async () => {
  const warnings = [listen('STORE_NEARLY_FULL'), listen('STORE_FULL')]
  const cluster = openCluster(3, { store: true, quotaBytes: 100_000 })
  onTestFinished(() => cluster.close().then(() => void vi.restoreAllMocks()))
  const store = cluster.connect('ada')
  const countsAfter = async (keys: string) => {
    for (const key of keys) {
      await store.put(key, 'x'.repeat(9000)).catch(() => {})
      await cluster.run(1000)
    }
    return warnings.map((list) => list().length)
  }
  expect(await countsAfter('abcdefgaaaaa'), 'the history does not count').toEqual([0, 0])
  expect(await countsAfter('hij')).toEqual([3, 0])
  expect(await countsAfter('klmn')).toEqual([3, 3])
})

test('keys follow at once when all clocks are set', async () => {
  const { cluster, store, ahead, warnings } = await open()
  for (const id of cluster.serverIds) ahead.set(id, 2 * hourMs)
  const put = store.put('new', 1, { ttl: '1m' })
  expect(await store.get('session')).toBeNull()
  await put
  await cluster.run(3000)
  expect([(await store.get('new'))?.value, warnings()]).toEqual([1, []])
})
