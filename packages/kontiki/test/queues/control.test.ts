/** Pausing a queue, postponing jobs, and the calls for many jobs. */
import { AddAllError, type JobRun, PermanentError, RetryLater } from 'kontiki'
import { expect, test, vi } from 'vitest'
import {
  all,
  contentsOf,
  hang,
  jobsOf,
  none,
  numbers,
  open,
  untilAborted,
} from '../../../../test/harness/queues.ts'

test('a pause lets running jobs finish, and holds for new workers and after restarts', async () => {
  const { cluster, ada, bob, queue } = open()
  void ada.queue('q').work(() => ada.sleep(1000))
  await queue.addAll(jobsOf(3))
  await cluster.run(500)
  expect([await queue.pause(), await queue.pause()]).toEqual([true, false])
  for (const id of cluster.serverIds) cluster.crash(id)
  for (const id of cluster.serverIds) cluster.restart(id)
  void bob.queue('q').work(() => {})
  await cluster.run(5000)
  await bob.queue('q').add(4, { priority: 'high' })
  expect([await queue.isPaused(), await queue.counts()]).toEqual([
    true,
    { ...none, waiting: 3, done: 1 },
  ])
  expect([await queue.resume(), await queue.resume()]).toEqual([true, false])
  await cluster.run(3000)
  expect([await queue.isPaused(), await queue.counts()]).toEqual([false, { ...none, done: 4 }])
})

test('a worker that has not seen the pause claims nothing, and forgets no job', async () => {
  const { cluster, ada, queue } = open()
  void ada.queue('q').work(() => {})
  await cluster.run(1500)
  ada.pause()
  await queue.add(1)
  await queue.pause()
  ada.resume()
  await cluster.run(500)
  expect(await queue.counts()).toEqual({ ...none, waiting: 1 })
  await queue.resume()
  await cluster.run(500)
  expect(await queue.counts()).toEqual({ ...none, done: 1 })
})

test('clear deletes the jobs of one state, and retryAll retries each job once', async () => {
  const { cluster, ada, eve, queue } = open()
  const handle = (n: number) => (n < 0 ? hang() : n < 120 ? Promise.reject('down') : null)
  void ada.queue<number>('q').work(handle, { attempts: 1, concurrency: 20 })
  await queue.addAll([...jobsOf(130), { input: -1, id: 'hangs' }, { input: 0, delay: '1h' }])
  await cluster.run(1000)
  expect(await queue.retryAll()).toBe(120)
  await cluster.run(1000)
  expect([
    await queue.clear('waiting'),
    await queue.clear('done'),
    await queue.clear('failed'),
  ]).toEqual([1, 10, 120])
  await expect(queue.clear('running' as never)).rejects.toThrow('one of waiting, done, failed')
  const folders = Object.keys(await contentsOf(eve)).map((key) => key.split('/')[4])
  expect(folders).toEqual(['jobs', 'running', 'workers'])
})

test('addAll keeps the order, and says which jobs it has added before an error', async () => {
  const { queue } = open()
  expect(await queue.addAll([1, 2].map((input) => ({ input, id: 'a' })))).toEqual(
    [true, false].map((added) => ({ id: 'a', added })),
  )
  await queue.clear('waiting')
  async function* endless() {
    for (let n = 0; ; n++) yield { input: n === 300 ? 'x'.repeat(70_000) : n }
  }
  const error: AddAllError = await queue.addAll(endless()).catch((thrown) => thrown)
  expect([error instanceof AddAllError, error.cause]).toMatchObject([true, { code: 'TOO_LARGE' }])
  const added = error.results.flatMap(({ status }, at) => (status === 'fulfilled' ? at : []))
  expect(added.slice(0, 300)).toEqual(numbers(300))
  expect((await all(queue.jobs('waiting'))).map(({ input }) => input)).toEqual(added)
  for (const bad of [null, {}, 'text', [{ to: 'ada' }], [null]]) {
    await expect(queue.addAll(bad as never)).rejects.toThrow('objects such as { input, id }')
  }
})

test('RetryLater uses no attempt, and onError learns which attempt was the last', async () => {
  const { cluster, ada, queue } = open()
  const [starts, onError] = [[] as number[], vi.fn()]
  const handle = (input: number[], { id }: JobRun) => {
    if (id === 'hopeless') throw new PermanentError()
    input.push(1)
    const delay = [2, '2s', new Date(cluster.nowMs + 2000)][starts.push(cluster.nowMs) - 1]
    throw delay ? new RetryLater(delay) : new Error('down')
  }
  for (const id of ['hopeless', 'a']) await queue.add([], { id })
  void ada.queue<number[]>('q').work(handle, { attempts: 2, backoff: 1, onError })
  expect(await queue.get('a', { wait: 20 })).toMatchObject({ state: 'failed', input: [] })
  expect(starts.map((ms) => Math.round((ms - Number(starts[0])) / 1000))).toEqual([0, 2, 4, 6, 7])
  expect(onError.mock.calls.map((call) => call.slice(1))).toEqual([
    ['hopeless', { attempt: 1, isLast: true }],
    ['a', { attempt: 1, isLast: false }],
    ['a', { attempt: 2, isLast: true }],
  ])
  expect(onError.mock.calls.map((call) => call[2].input)).toEqual([[], [], []])
  expect(() => new RetryLater('soon')).toThrow(/delay.* must be seconds/)
})

test('jobs that are postponed without a delay let the others run', async () => {
  const { ada, queue } = open()
  await queue.addAll([...jobsOf(5), { input: 'last', id: 'last' }])
  void ada.queue('q').work((input) => input === 'last' || Promise.reject(new RetryLater(0)))
  expect((await queue.get('last', { wait: 1 }))?.state).toBe('done')
})

test('postponed jobs that fill all of the time let the others run', async () => {
  const { ada, queue } = open()
  await queue.addAll([...jobsOf(30), { input: 'last', id: 'last' }])
  void ada.queue('q').work(async (input) => {
    await ada.sleep(100)
    if (input !== 'last') throw new RetryLater(1)
  })
  expect((await queue.get('last', { wait: 10 }))?.state).toBe('done')
})

test('cancel aborts a handler during grace', async () => {
  const { cluster, ada, queue } = open()
  const [stop, stopped] = [new AbortController(), vi.fn()]
  void ada.queue('q').work(untilAborted, { grace: '1h', signal: stop.signal }).then(stopped)
  await queue.add(1, { id: 'a' })
  await cluster.run(500)
  stop.abort()
  await queue.cancel('a')
  await cluster.run(500)
  expect(stopped).toHaveBeenCalled()
})

test('a result that is not kept need not be JSON', async () => {
  const { cluster, ada, queue } = open()
  void ada.queue('q', { keep: false }).work(() => ({ at: new Date(), size: 1n }))
  await queue.add(1)
  await cluster.run(1000)
  expect(await queue.counts()).toEqual(none)
})

test('a worker refuses the layout of a later release', async () => {
  const { cluster, ada, eve, queue } = open()
  const onError = vi.fn()
  void ada.queue('q').work(() => {}, { onError })
  await cluster.run(1500)
  await eve.put('_kontiki/queues/q/v1/work-layout', 2, { internal: true })
  expect((await queue.get((await queue.add(1)).id, { wait: 5 }))?.state).toBe('waiting')
  expect(String(onError.mock.calls)).toMatch('upgrade this worker')
})
