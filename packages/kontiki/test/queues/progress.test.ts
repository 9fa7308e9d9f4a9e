/** The progress that a handler reports. */
import { type JobRun, RetryLater } from 'kontiki'
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { expect, test, vi } from 'vitest'
import { hang, jobsOf, open, untilAborted } from '../../../../test/harness/queues.ts'

const onError = () => {}

test('get shows the first progress at once, and the latest within a second', async () => {
  const { cluster, ada, queue } = open()
  const runs: JobRun[] = []
  await queue.add(1, { id: 'job' })
  void ada.queue('q').work((_, run) => runs.push(run) && hang())
  await cluster.run(1000)
  expect(await queue.get('job')).not.toHaveProperty('progress')
  runs[0]?.updateProgress(0)
  await cluster.run(200)
  expect(await queue.get('job')).toMatchObject({ state: 'running', attempt: 1, progress: 0 })
  const value = { step: 2 }
  for (const progress of [1, value]) runs[0]?.updateProgress(progress)
  value.step = 3
  await cluster.run(1000)
  expect(await queue.get('job')).toMatchObject({ input: 1, progress: { step: 2 } })
})

test('the last progress stays after an attempt, until the job is retried', async () => {
  const { cluster, queue } = open()
  for (const id of ['done', 'failed', 'postponed']) await queue.add(id, { id })
  await queue.add('retrying', { id: 'retrying', attempts: 2 })
  const handle = (id: unknown, { updateProgress }: JobRun) => {
    for (const progress of [1, id]) updateProgress(progress)
    if (id !== 'done') throw id === 'postponed' ? new RetryLater('1h') : new Error('bad')
  }
  void queue.work(handle, { attempts: 1, backoff: '1h', onError })
  await cluster.run(3000)
  for (const id of ['done', 'failed', 'postponed', 'retrying']) {
    expect(await queue.get(id)).toMatchObject({ progress: id })
  }
  await queue.pause()
  await queue.retry('failed')
  expect(await queue.get('failed')).not.toHaveProperty('progress')
})

test('the last progress stays with a job that a stopping worker returns', async () => {
  const { cluster, ada, queue } = open()
  await queue.add(1, { id: 'job' })
  const stop = new AbortController()
  const handle = (input: unknown, run: JobRun) => {
    run.updateProgress('begun')
    return untilAborted(input, run).finally(() => run.updateProgress('stopped'))
  }
  const working = ada.queue('q').work(handle, { signal: stop.signal })
  while ((await queue.get('job'))?.progress !== 'begun') await cluster.run(50)
  stop.abort()
  await working
  const returned = { state: 'waiting', attempt: 0, input: 1, progress: 'stopped' }
  expect(await queue.get('job')).toMatchObject(returned)
  void queue.work(() => {})
  expect(await queue.get('job', { wait: 5 })).toMatchObject({ state: 'done', attempt: 1 })
})

test.each([
  ['small', 1, 8, 11],
  ['large', 'x'.repeat(60_000), 1, 3],
])('handlers with %s inputs that report in a loop write rarely', async (_, input, count, most) => {
  const { cluster, ada, queue } = open()
  await queue.addAll(jobsOf(count, input))
  const handle = async (_: unknown, { updateProgress }: JobRun) => {
    await ada.sleep(2000)
    for (let step = 0; ; step++) await ada.sleep(20).then(() => updateProgress(step))
  }
  void ada.queue('q').work(handle, { concurrency: count, ttl: '10m' })
  await cluster.run(1900)
  const times = new Set<number>()
  const { propose } = StoreConnection.prototype
  const spy = vi.spyOn(StoreConnection.prototype, 'propose')
  spy.mockImplementation(function (this: StoreConnection, ...given) {
    times.add(cluster.nowMs)
    return propose.apply(this, given)
  })
  await cluster.run(10_000)
  expect(times.size).toBeGreaterThan(1)
  expect(times.size).toBeLessThanOrEqual(most)
})

test('progress neither overwrites a replaced job nor brings back a cancelled one', async () => {
  const { cluster, ada, queue } = open()
  const runs: JobRun[] = []
  for (const id of ['replaced', 'cancelled']) await queue.add('old', { id })
  void ada.queue('q').work((_, run) => runs.push(run) && hang(), { concurrency: 2 })
  await cluster.run(1000)
  await queue.add('new', { id: 'replaced', replace: true })
  await queue.cancel('cancelled')
  for (const run of runs) run.updateProgress(50)
  await cluster.run(2000)
  expect([runs.length, await queue.get('cancelled')]).toEqual([2, null])
  expect(await queue.get('replaced')).toMatchObject({ input: 'new' })
  expect(await queue.get('replaced')).not.toHaveProperty('progress')
})

test('an invalid progress throws in the handler, but not after its end', async () => {
  const { queue } = open()
  const runs: JobRun[] = []
  void queue.work((_, run) => {
    runs.push(run)
    expect(() => run.updateProgress('x'.repeat(1023))).toThrow('the limit is 1024')
    for (const value of [undefined, Number.NaN]) {
      expect(() => run.updateProgress(value)).toThrow('progress must be a JSON value')
    }
  })
  const job = await queue.get((await queue.add(1)).id, { wait: 5 })
  expect(job).toMatchObject({ state: 'done', attempt: 1 })
  expect(job).not.toHaveProperty('progress')
  expect(() => runs[0]?.updateProgress(Number.NaN)).not.toThrow()
})

test('progress waits while the store is short of space', async () => {
  const { cluster, ada, eve, queue } = open({ quotaBytes: 1024 * 1024 })
  const runs: JobRun[] = []
  await queue.add(1, { id: 'job' })
  void ada.queue('q').work((_, run) => runs.push(run) && hang())
  await eve.put('large', 'x'.repeat(860_000))
  await cluster.run(3000)
  runs[0]?.updateProgress(50)
  await cluster.run(3000)
  expect(await queue.get('job')).not.toHaveProperty('progress')
  await eve.delete('large')
  await cluster.run(400_000)
  expect(await queue.get('job')).toMatchObject({ attempt: 1, progress: 50 })
})
