/** Keys that expire after days, across elections and downtimes. */

import { SimulatedProgram } from '@kontiki/testing/internal/simulated-program.js'
import { expect, onTestFinished, test, vi } from 'vitest'
import { open } from './key-users.ts'

const dayMs = 86_400_000

/** Lets a test move the wall-clock time ahead, without the millions of heartbeats in between. */
function calendar(cluster: { readonly nowMs: number }) {
  const clock = { aheadMs: 0, date: () => Math.floor(cluster.nowMs) + clock.aheadMs }
  const spy = vi.spyOn(SimulatedProgram.prototype, 'wallClock').mockImplementation(clock.date)
  onTestFinished(() => spy.mockRestore())
  return clock
}

test('a key for 30 days ends on time with a new leader each day', async () => {
  const { cluster, leader, status, ada, bob } = open()
  const clock = calendar(cluster)
  await leader()
  const sentAt = clock.date()
  await ada.put('token', 1, { ttl: '30d' })
  const storedAt = clock.date()
  const deletion = bob.watch('token').next()
  const terms = new Set<unknown>()
  for (let day = 1; day <= 30; day++) {
    const former = await leader()
    cluster.crash(former)
    await cluster.until(() => cluster.leader !== null && cluster.leader !== former)
    cluster.restart(former)
    clock.aheadMs += sentAt + day * dayMs - 2000 - clock.date()
    expect(await bob.get('token')).not.toBeNull()
    terms.add(status()?.term)
  }
  expect(terms.size).toBe(30)
  expect((await deletion).value).toMatchObject({ kind: 'delete', key: 'token' })
  expect(clock.date()).toBeGreaterThanOrEqual(sentAt + 30 * dayMs)
  expect(clock.date()).toBeLessThan(storedAt + 30 * dayMs + 500)
})

test('the first read after a long downtime does not see a key that ended in it', async () => {
  const { cluster, ada } = open()
  const clock = calendar(cluster)
  await ada.put('weeks', 1, { ttl: '3w' })
  // In some rounds, the read reaches the new leader before that leader's first tick does.
  for (let round = 0; round < 10; round++) {
    await ada.put('hour', 1, { ttl: '1h' })
    for (const id of cluster.serverIds) cluster.crash(id)
    clock.aheadMs += dayMs
    for (const id of cluster.serverIds) cluster.restart(id)
    await cluster.until(() => cluster.leader !== null)
    const reads = Promise.all([ada.get('hour'), ada.entries({ prefix: '' }).next()])
    expect(await reads).toMatchObject([null, { value: { key: 'weeks' } }])
  }
})

test('the first command after a downtime does not see a key that ended in it', async () => {
  const { cluster, ada } = open()
  const clock = calendar(cluster)
  for (let round = 0; round < 10; round++) {
    await ada.put('token', 1, { ttl: '1h' })
    for (const id of cluster.serverIds) cluster.crash(id)
    clock.aheadMs += dayMs
    for (const id of cluster.serverIds) cluster.restart(id)
    await cluster.until(() => cluster.leader !== null)
    const { succeeded } = await ada.transaction({
      if: [{ key: 'token', value: 1 }],
      do: [{ delete: 'token' }],
    })
    expect(succeeded).toBe(false)
  }
})
