/** Calls and workers of a queue that meet at an unlucky moment. */
import { StoreError } from 'kontiki'
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { expect, test, vi } from 'vitest'
import {
  all,
  hang,
  intercept,
  none,
  numbers,
  open,
  timeout,
  untilAborted,
} from '../../../../test/harness/queues.ts'

/** Lets the answers to one kind of query arrive two seconds late. */
function delayAnswers(kind: 'page' | 'transaction'): void {
  const { ask } = StoreConnection.prototype
  vi.spyOn(StoreConnection.prototype, 'ask').mockImplementation(async function (
    this: StoreConnection,
    query,
    settings,
  ) {
    const result = await ask.call(this, query, settings)
    if (query.kind === kind) await this.sleep(2000, this.closed)
    return result
  })
}

test('a job that is added while a worker reads the waiting ones runs', async () => {
  const { cluster, ada, queue } = open()
  await queue.counts()
  delayAnswers('page')
  void ada.queue('q').work(() => {})
  // The worker first reads the other workers, and then the jobs.
  await cluster.run(3000)
  await queue.add(null, { id: 'a' })
  expect((await queue.get('a', { wait: 5 }))?.state).toBe('done')
})

test('a job that is claimed while cancel reads it commits nothing', async () => {
  const { cluster, ada, eve, queue } = open()
  await queue.add(null, { id: 'a' })
  delayAnswers('transaction')
  const cancelled = queue.cancel('a')
  await cluster.run(500)
  void ada.queue('q').work((_, { changes }) => {
    changes.push({ put: 'made', value: true })
    return ada.sleep(5000)
  })
  expect(await cancelled).toBe(true)
  await cluster.run(5000)
  expect([await queue.counts(), await eve.get('made')]).toEqual([none, null])
})

test('a cancelled attempt cannot end a newer job with its id', async () => {
  const { cluster, ada, eve, queue } = open()
  const jobs = ada.queue<number>('q')
  void jobs.work(
    (ms, { changes }) => {
      changes.push({ put: `made/${ms}`, value: true })
      return ada.sleep(ms)
    },
    { concurrency: 2 },
  )
  await queue.add(2000, { id: 'a' })
  await cluster.run(1000)
  await queue.cancel('a')
  await queue.add(3000, { id: 'a' })
  expect((await queue.get('a', { wait: 10 }))?.state).toBe('done')
  expect(await all(eve.entries({ prefix: 'made/' }))).toMatchObject([{ key: 'made/3000' }])
})

test("a handler that obeys the worker's own signal spends no attempt", async () => {
  const { ada, queue } = open()
  const stop = new AbortController()
  const { signal } = stop
  const jobs = ada.queue('q')
  const worked = jobs.work((input, run) => untilAborted(input, { ...run, signal }), { signal })
  await queue.add(null, { id: 'a' })
  expect((await queue.get('a', { wait: 1 }))?.state).toBe('running')
  stop.abort()
  await worked
  expect(await queue.get('a')).toMatchObject({ state: 'waiting', attempt: 0 })
})

test('jobs beyond those that a busy worker remembers do not disturb it', async () => {
  const { cluster, ada, queue } = open()
  const errors: unknown[] = []
  let starts = 0
  const handle = () => {
    starts += 1
    return hang()
  }
  void ada.queue('q').work(handle, { onError: (error) => errors.push(error) })
  await cluster.run(1000)
  await Promise.all(numbers(1100).map((n) => queue.add(n)))
  await cluster.run(1000)
  expect([starts, errors]).toEqual([1, []])
})

test('a worker sleeps while it waits for a delayed job', async () => {
  const { cluster, ada, queue } = open()
  const asked = vi.spyOn(StoreConnection.prototype, 'ask')
  void ada.queue('q').work(() => {})
  await cluster.run(1000)
  const timers = vi.spyOn((asked.mock.contexts[0] as StoreConnection).runtime, 'after')
  await queue.add(null, { id: 'a', delay: 2 })
  expect((await queue.get('a', { wait: 5 }))?.state).toBe('done')
  expect(timers.mock.calls.length).toBeLessThan(50)
})

test('retryAll keeps its timeout while it waits for the size of the store', async () => {
  const { cluster, ada, queue } = open()
  void ada.queue('q').work(() => Promise.reject('down'), { attempts: 1 })
  await queue.get((await queue.add(1)).id, { wait: 5 })
  const { askQuietly } = StoreConnection.prototype
  const spy = vi.spyOn(StoreConnection.prototype, 'askQuietly')
  spy.mockImplementation(function (this: StoreConnection, query, settings) {
    return query.kind === 'stats' ? hang() : askQuietly.call(this, query, settings)
  })
  const failed = vi.fn()
  queue.retryAll({ timeoutMs: 1000 }).catch(failed)
  await cluster.run(2000)
  expect(failed.mock.lastCall).toMatchObject([{ code: 'TIMEOUT' }])
})

test('a job of addAll with an unknown outcome can be repeated without a duplicate', async () => {
  const { queue } = open()
  intercept(0, (send) => send().then(() => Promise.reject(timeout)))
  const { results } = await queue.addAll([{ input: 1 }]).catch((error) => error)
  expect((await queue.add(1, { id: results[0].reason.jobId })).added).toBe(false)
})

test.each(['error', 'abort'])('addAll stops at an %s while its source waits', async (kind) => {
  const { cluster, ada, queue } = open()
  const [stop, failed] = [new AbortController(), vi.fn()]
  await queue.counts()
  intercept(0, () => Promise.reject(timeout))
  async function* slow() {
    if (kind === 'error') yield { input: 1 }
    await ada.sleep(2000)
    yield { input: 2 }
  }
  queue.addAll(slow(), { signal: stop.signal }).catch(failed)
  if (kind === 'abort') stop.abort()
  await cluster.run(1000)
  expect(failed.mock.lastCall).toMatchObject([{ code: 'PARTLY_ADDED' }])
  await cluster.run(2000)
  expect(await queue.counts()).toEqual(none)
})

test('a last attempt that loses its lease is reported as the last once', async () => {
  const { cluster, ada, bob, queue } = open()
  const settings = { attempts: 1, ttl: 2, onError: vi.fn() }
  void ada.queue('q').work(untilAborted, settings)
  await queue.add(1).then(() => cluster.run(500))
  void bob.queue('q').work(hang, settings)
  ada.pause()
  await cluster.run(6000)
  ada.resume()
  await cluster.run(3000)
  expect(settings.onError.mock.calls.map((call) => call[2]?.isLast)).toEqual([true, false])
})

test('a job is recovered although the next workers notice nothing', async () => {
  const { cluster, ada, bob, eve, queue } = open()
  void ada.queue('q').work(hang, { ttl: 2 })
  await queue.add(1, { id: 'a' }).then(() => cluster.run(500))
  const [lost] = await all(eve.entries({ prefix: '_kontiki/queues/q/v1/workers/' }))
  for (const n of [1, 2]) await eve.put(`${lost?.key}${n}`, '', { internal: true })
  void bob.queue('q').work(() => {})
  ada.crash()
  expect((await queue.get('a', { wait: 80 }))?.state).toBe('done')
})

test('a job is recovered although the next workers stop without having noticed', async () => {
  const { cluster, ada, bob, eve, queue } = open()
  void ada.queue('q').work(hang, { ttl: 2 })
  await queue.add(1, { id: 'a' }).then(() => cluster.run(500))
  const [lost] = await all(eve.entries({ prefix: '_kontiki/queues/q/v1/workers/' }))
  for (const n of [1, 2, 3]) await eve.put(`${lost?.key}${n}`, '', { internal: true })
  void bob.queue('q').work(() => {})
  ada.crash()
  await cluster.run(8000)
  for (const n of [1, 2, 3]) await eve.put(`${lost?.key}${n}`, 'stopped', { internal: true })
  expect((await queue.get('a', { wait: 80 }))?.state).toBe('done')
})

test('a clean stop causes no search for lost jobs', async () => {
  const { cluster, ada, bob } = open()
  for (const store of [ada, bob]) void store.queue('q').work(hang)
  await cluster.run(1500)
  const asked = vi.spyOn(StoreConnection.prototype, 'ask')
  await ada.close()
  await cluster.run(2000)
  expect(asked.mock.calls.filter(([one]) => one.kind === 'page' && one.limit !== 1)).toEqual([])
})

test('a worker that stops during a recovery leaves it to the next one at once', async () => {
  const { cluster, ada, bob, eve, queue } = open()
  await queue.add(1, { id: 'a', delay: '1h' })
  void bob.queue('q').work(() => {}, { attempts: 1 })
  await cluster.run(500)
  await eve.put('_kontiki/queues/q/v1/running/a', 'lost/1+', { internal: true })
  intercept(0, hang)
  void ada.queue('q').work(hang)
  await cluster.run(500)
  await ada.close()
  expect((await queue.get('a', { wait: 5 }))?.state).toBe('failed')
})

test.each(['claim', 'failed attempt'])(
  'a refused %s is reported, and fails no job',
  async (kind) => {
    const { ada, queue } = open()
    const { id } = await queue.add(1)
    const refuse = () => Promise.reject(new StoreError('permissionDenied'))
    // A worker sends a refused transaction once more, outside of its group.
    const refuseTwice = () => {
      intercept(0, () => {
        intercept(0, refuse)
        return refuse()
      })
    }
    const [handle, onError] = [vi.fn(), vi.fn()]
    if (kind === 'claim') refuseTwice()
    else {
      handle.mockImplementationOnce(() => {
        refuseTwice()
        throw new Error('down')
      })
    }
    void ada.queue('q').work(handle, { onError })
    expect(await queue.get(id, { wait: 60 })).toMatchObject({ state: 'done' })
    expect(onError.mock.calls.map(([error]) => error.code)).toContain('permissionDenied')
  },
)
