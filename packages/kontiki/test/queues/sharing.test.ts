/** A program that both adds and runs jobs shares them with the other workers. */
import { KontikiError } from 'kontiki'
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { expect, test, vi } from 'vitest'
import { hang, jobsOf, none, open } from '../../../../test/harness/queues.ts'

test('idle workers share the occasional jobs that one of them adds', async () => {
  const { cluster, ada, bob, eve, queue } = open()
  const handlers = [ada, bob, eve].map((store) => {
    const handle = vi.fn()
    void store.queue('q').work(handle)
    return handle
  })
  await cluster.run(1500)
  for (let count = 0; count < 60; count++) await queue.add(count).then(() => cluster.run(100))
  for (const { mock } of handlers) expect(mock.calls.length).toBeGreaterThan(10)
})

test('other instances get their share of a burst', async () => {
  const { cluster, ada, bob, eve, queue } = open()
  const handlers = [ada, bob, eve].map((store) => {
    const handle = vi.fn(hang)
    void store.queue('q').work(handle, { concurrency: 100 })
    return handle
  })
  await cluster.run(1500)
  await queue.addAll(jobsOf(90))
  await cluster.run(1000)
  for (const { mock } of handlers) expect(mock.calls.length).toBeGreaterThan(15)
})

test.each(['before', 'after'])('an add that is applied %s its timeout runs once', async (when) => {
  const { cluster, queue } = open()
  const handle = vi.fn()
  void queue.work(handle)
  await cluster.run(1500)
  const { propose } = StoreConnection.prototype
  const spy = vi.spyOn(StoreConnection.prototype, 'propose')
  spy.mockImplementation(async function (this: StoreConnection, command, settings) {
    if (command.kind !== 'transaction') return propose.call(this, command, settings)
    spy.mockRestore()
    const applied = this.sleep(1000, this.closed).then(() => this.propose(command))
    if (when === 'before') await applied
    throw new KontikiError('TIMEOUT', 'unknown', 'no answer')
  })
  await expect(queue.add(1)).rejects.toThrow('no answer')
  await cluster.run(3000)
  expect([handle.mock.calls.length, await queue.counts()]).toEqual([1, { ...none, done: 1 }])
})

test('an add with the most conditions works beside an idle worker', async () => {
  const { cluster, queue } = open()
  void queue.work(hang)
  await cluster.run(1500)
  expect((await queue.add(1, { if: Array(128).fill({ key: 'k', version: 0 }) })).added).toBe(true)
})
