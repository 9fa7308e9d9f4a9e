/** The requests of workers do not grow with the backlog, or with the number of workers. */

import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import type { StoreCommand } from 'kontiki/internal/store/machine/index.js'
import { expect, test, vi } from 'vitest'
import { hang, jobsOf, none, numbers, open } from '../../../../test/harness/queues.ts'

/** Counts the deletions of waiting keys that some commands attempt. */
function claimsIn(commands: readonly StoreCommand[]): number {
  const counts = commands.map((one) => {
    if (one.kind === 'transaction') return claimsIn(one.success)
    const key = one.kind === 'delete' && one.keys.kind === 'key' ? one.keys.key : []
    return Number(Buffer.from(key).includes('/waiting/'))
  })
  return counts.reduce((sum, count) => sum + count, 0)
}

test.each([0, '1d'])('a backlog with the delay %s adds no reads to a claim', async (delay) => {
  const { cluster, ada, queue } = open()
  await Promise.all(numbers(100).map((n) => queue.add(n)))
  for (const _ of numbers(10)) await Promise.all(numbers(500).map((n) => queue.add(n, { delay })))
  const reads = vi.spyOn(StoreConnection.prototype, 'ask')
  let starts = 0
  void ada.queue('q').work(() => (++starts < 100 ? null : hang()))
  await cluster.until(() => starts === 100)
  const pages = reads.mock.settledResults.map(({ value }) => value.entries?.length ?? 0)
  // Two pages of the backlog at most, and the first jobs, the worker and its claims.
  expect(pages.reduce((sum, keys) => sum + keys)).toBeLessThanOrEqual(2 * 512 + 100 + 2)
  expect(reads.mock.calls.filter(([{ kind }]) => !/page|stats|renewLease/.test(kind))).toEqual([])
})

test('unequal workers read each key once, share commands, and waste few claims', async () => {
  const { cluster, queue } = open()
  for (const _ of numbers(6)) await Promise.all(numbers(500).map((n) => queue.add(n)))
  const reads = vi.spyOn(StoreConnection.prototype, 'ask')
  const commands = vi.spyOn(StoreConnection.prototype, 'propose')
  const started: unknown[] = []
  for (const n of numbers(3)) {
    const store = cluster.connect(`worker${n}`)
    void store.queue('q').work((_, { id }) => void started.push(id), { concurrency: 8 << n })
  }
  await cluster.until(() => started.length === 3000)
  expect(new Set(started).size).toBe(3000)
  expect(commands.mock.calls.length).toBeLessThan(3000 / 4)
  expect(claimsIn(commands.mock.calls.map(([one]) => one))).toBeLessThan(1.1 * 3000)
  const pages = reads.mock.calls.filter(([{ kind }]) => kind === 'page')
  expect(pages.length).toBeLessThan(3 * (3000 / 512 + 10))
})

test('thirty idle workers do not all claim a new job', async () => {
  const { cluster, queue } = open()
  const work = (n: number) =>
    cluster
      .connect(`worker${n}`)
      .queue('q')
      .work(() => {})
  numbers(30).forEach(work)
  await cluster.run(1000)
  const commands = vi.spyOn(StoreConnection.prototype, 'propose')
  for (const n of numbers(20)) await queue.get((await queue.add(n)).id, { wait: 5 })
  expect(claimsIn(commands.mock.calls.map(([one]) => one))).toBeLessThan(2 * 20)
})

test('a worker runs more jobs than it keeps in memory, wherever they are added', async () => {
  const { cluster, ada, queue } = open()
  const started: number[] = []
  void ada.queue<number>('q').work((n) => void started.push(n), { concurrency: 50 })
  await cluster.run(500)
  const dueMs = Math.floor(cluster.nowMs) + 5000
  await Promise.all(numbers(1500).map((n) => queue.add(n, { delay: new Date(dueMs - n) })))
  await cluster.run(8000)
  expect(started.sort((a, b) => a - b)).toEqual(numbers(1500))
})

test('three workers look for the jobs of a crashed one, and one survivor finds all', async () => {
  const { cluster, queue } = open()
  const stores = numbers(12).map((n) => cluster.connect(`worker${n}`))
  for (const store of stores) void store.queue('q').work(hang, { concurrency: 2, ttl: 2 })
  await queue.addAll(jobsOf(24))
  await cluster.run(2000)
  const reads = vi.spyOn(StoreConnection.prototype, 'ask')
  stores.pop()?.crash()
  await cluster.run(70_000)
  const kinds = reads.mock.calls.map(([{ kind }]) => kind).filter((kind) => /page|trans/.test(kind))
  expect(kinds).toEqual(['page', 'transaction', 'transaction', 'page', 'page'])
  for (const store of stores.slice(1)) store.crash()
  await cluster.run(8000)
  expect(await queue.counts()).toEqual({ ...none, running: 2, waiting: 22 })
})
