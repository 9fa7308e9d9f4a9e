/** A queue under faults: crashes, pauses, lost answers and wrong clocks. */

import { SimulatedProgram } from '@kontiki/testing/internal/simulated-program.js'
import { KontikiError } from 'kontiki'
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { expect, onTestFinished, test, vi } from 'vitest'
import { all, hang, jobsOf, none, numbers, open } from '../../../../test/harness/queues.ts'

test.each([1, 2])('each acknowledged job commits its changes once (%i)', async (seed) => {
  const { cluster, ada, bob, eve, queue } = open({ faults: true, seed, historyMs: 2000 })
  for (const store of [ada, bob]) {
    void store.queue('q').work(
      async (n, { changes }) => {
        changes.push({ put: `made/${n}`, value: true })
        await store.sleep(300)
      },
      { concurrency: 3, ttl: 2, backoff: 0.1, attempts: 100 },
    )
  }
  for (const n of numbers(100)) {
    await Promise.all([queue.add(n, { timeoutMs: Infinity }), cluster.run(100)])
    if (n === 30) ada.pause()
    if (n === 60) ada.resume()
    if (n === 80) bob.crash()
  }
  await cluster.settle()
  await cluster.run(20_000)
  expect(await queue.counts()).toEqual({ ...none, done: 100 })
  const made = await all(eve.entries({ prefix: 'made/' }))
  expect(made.map(({ version }) => version)).toEqual(numbers(100).map(() => 1))
})

test.each([1, 3])('%i slots whose answers are lost run each job once', async (concurrency) => {
  const { cluster, ada, queue } = open()
  for (const n of numbers(5)) await queue.add(n)
  const { propose } = StoreConnection.prototype
  let commands = 0
  vi.spyOn(StoreConnection.prototype, 'propose').mockImplementation(async function (
    this: StoreConnection,
    command,
    settings,
  ) {
    const result = await propose.call(this, command, settings)
    if (command.kind !== 'transaction' || ++commands % 2 === 0) return result
    throw new KontikiError('SESSION_EXPIRED', 'unknown', 'the answer was lost')
  })
  const started: unknown[] = []
  void ada.queue('q').work((n) => void started.push(n), { concurrency })
  await cluster.run(3000)
  expect([await queue.counts(), started.sort()]).toEqual([{ ...none, done: 5 }, numbers(5)])
})

test('a job without a delay starts at once, whatever the clock of its producer', async () => {
  const { ada, queue } = open()
  SimulatedProgram.prototype.wallClock = function (this: SimulatedProgram) {
    return Math.floor(this.now()) + (this.process.host === 'eve' ? 3_600_000 : 0)
  }
  onTestFinished(() => void Reflect.deleteProperty(SimulatedProgram.prototype, 'wallClock'))
  void ada.queue('q').work(() => {})
  expect((await queue.get((await queue.add(1)).id, { wait: 1 }))?.state).toBe('done')
})

test('the jobs of a producer whose clock was ahead do not stay behind all others', async () => {
  const { ada, queue } = open()
  let aheadMs = 3_600_000
  SimulatedProgram.prototype.wallClock = function (this: SimulatedProgram) {
    return Math.floor(this.now()) + aheadMs
  }
  onTestFinished(() => void Reflect.deleteProperty(SimulatedProgram.prototype, 'wallClock'))
  await queue.cancel((await queue.add(0)).id)
  aheadMs = 0
  await queue.add(1)
  await ada.queue('q').add(2)
  expect(await all(queue.jobs('waiting'))).toMatchObject([{ input: 1 }, { input: 2 }])
})

test('a new worker fills its slots with the high jobs of a busy one', async () => {
  const { cluster, ada, bob, queue } = open()
  void ada.queue('q').work(hang)
  await queue.get((await queue.add(0)).id, { wait: 1 })
  for (const priority of ['low', 'high'] as const) {
    await queue.addAll(jobsOf(8, priority).map((job) => ({ ...job, priority })))
  }
  const handle = vi.fn((_: unknown) => hang())
  void bob.queue('q').work(handle, { concurrency: 8 })
  await cluster.run(2000)
  expect(handle.mock.calls.map(([input]) => input)).toEqual(Array(8).fill('high'))
})

test('a worker with an outdated view takes no job that another one runs', async () => {
  const { cluster, ada, bob, queue } = open()
  let starts = 0
  const handle = () => bob.sleep(60_000 + ++starts)
  for (const store of [ada, bob]) void store.queue('q').work(handle, { concurrency: 8 })
  await cluster.run(1000)
  ada.pause()
  await Promise.all(numbers(8).map((n) => queue.add(n)))
  await cluster.until(() => starts === 8)
  ada.resume()
  await cluster.run(1000)
  expect(starts).toBe(8)
})

test.each(['work', 'waiting', 'running'])('a worker reports a failed read of %s', async (of) => {
  const { cluster, ada, queue } = open()
  const { ask } = StoreConnection.prototype
  const [failure, errors] = [new Error('refused'), [] as unknown[]]
  const spy = vi.spyOn(StoreConnection.prototype, 'ask')
  spy.mockImplementation(function (this: StoreConnection, query, settings) {
    const isRead = query.kind === 'page' && 'first' in query.keys
    if (!isRead || !Buffer.from(query.keys.first).includes(`/${of}`)) {
      return ask.call(this, query, settings)
    }
    spy.mockRestore()
    return Promise.reject(failure)
  })
  void ada.queue('q').work(() => 'done', { onError: (error) => errors.push(error) })
  await cluster.run(3000)
  expect(errors).toEqual([failure])
  // The worker continues with a new lease.
  expect(await queue.get((await queue.add(null)).id, { wait: 5 })).toMatchObject({ result: 'done' })
})
