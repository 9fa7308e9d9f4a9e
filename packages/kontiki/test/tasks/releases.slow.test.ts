/** A periodic task beside a program of an earlier release, in simulated time. */

import { openCluster, type SimulatedStore } from '@kontiki/testing'
import { expect, onTestFinished, test } from 'vitest'

/** The protocol of releases without a status: the lock, and the time of the last slot. */
async function everyOfEarlierRelease(store: SimulatedStore, now: () => number, ran: number[]) {
  for (;;) {
    await store.lock('every/task', async () => {
      const slot = now() - (now() % 10_000)
      const last = await store.get('every/task')
      if (last !== null && Date.parse(last.value as string) >= slot) return
      await store.put('every/task', new Date(slot).toISOString(), { internal: true })
      ran.push(slot)
    })
    // It is the first to ask in every other slot.
    await store.sleep(20_000 - (now() % 20_000))
  }
}

test('a program of an earlier release shares the slots', async () => {
  const cluster = openCluster(3, { store: true })
  onTestFinished(() => cluster.close())
  const [ada, bob] = [cluster.connect('ada'), cluster.connect('bob')]
  const [earlier, current] = [[] as number[], [] as number[]]
  everyOfEarlierRelease(ada, () => cluster.nowMs, earlier).catch(() => {})
  void bob.every('task', '10s', ({ time }) => current.push(+time))
  await cluster.run(395_000)
  expect([earlier.length > 0, current.length > 0]).toEqual([true, true])
  const all = [...earlier, ...current].sort((one, other) => one - other)
  expect(all).toEqual(Array.from({ length: 40 }, (_, at) => at * 10_000))
})
