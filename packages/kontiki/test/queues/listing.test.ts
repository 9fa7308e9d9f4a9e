/** `jobs` and `counts`: due, delayed and retrying jobs, pages, and their order. */
import { type JobFilter, type ListJobsSettings, type Queue, RetryLater } from 'kontiki'
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { expect, test, vi } from 'vitest'
import { all, none, numbers, open } from '../../../../test/harness/queues.ts'

const onError = () => {}

async function idsOf(queue: Queue, state: JobFilter, page?: ListJobsSettings): Promise<string[]> {
  return (await all(queue.jobs(state, page))).map(({ id }) => id)
}

test('waiting jobs are due or delayed, and the delayed ones include the retrying', async () => {
  const { cluster, queue } = open()
  for (const id of ['fails', 'postponed', 'fails too']) await queue.add(id, { id })
  const handle = (id: unknown) => Promise.reject(id === 'postponed' ? new RetryLater('1m') : 'bad')
  void queue.work(handle, { backoff: '2m', onError })
  await cluster.run(1000)
  await queue.pause()
  await queue.add(1, { id: 'now', priority: 'low' })
  await queue.add(1, { id: 'soon', delay: 1 })
  await queue.add(1, { id: 'late', delay: '1h', priority: 'high' })
  await cluster.run(2000)
  const states = ['waiting', 'due', 'delayed', 'retrying'] as const
  expect(await queue.counts({ states })).toEqual({ waiting: 6, due: 2, delayed: 4, retrying: 2 })
  expect(await queue.counts()).toEqual({ ...none, waiting: 6 })
  expect(await idsOf(queue, 'due')).toEqual(['soon', 'now'])
  expect(await idsOf(queue, 'delayed')).toEqual(['late', 'postponed', 'fails', 'fails too'])
  expect(await idsOf(queue, 'retrying', { offset: 1 })).toEqual(['fails too'])
  expect(await idsOf(queue, 'retrying', { newestFirst: true, limit: 1 })).toEqual(['fails too'])
  expect(await all(queue.jobs('retrying', { limit: 1 }))).toMatchObject([
    { id: 'fails', state: 'waiting', attempt: 1, error: 'bad' },
  ])
  await cluster.run(120_000)
  expect(await queue.counts({ states })).toEqual({ waiting: 6, due: 5, delayed: 1, retrying: 0 })
})

test('the newest failed job is the one that has failed last, whatever its id', async () => {
  const { queue } = open()
  void queue.work(() => Promise.reject('bad'), { attempts: 1, onError })
  for (const id of ['b', 'c', 'a']) await queue.get((await queue.add(id, { id })).id, { wait: 5 })
  expect(await idsOf(queue, 'failed')).toEqual(['a', 'b', 'c'])
  expect(await all(queue.jobs('failed', { newestFirst: true }))).toMatchObject(
    ['a', 'c', 'b'].map((id) => ({ id, input: id, error: 'bad' })),
  )
})

test('pages have each job once, also if many jobs have changed in one transaction', async () => {
  const { cluster, queue } = open()
  const priorities = ['high', 'normal', 'low'] as const
  const ids = numbers(620).map((n) => `${(n * 7) % 620}`)
  await queue.addAll(ids.map((id, n) => ({ input: n, id, priority: priorities[n % 3] })))
  expect(await idsOf(queue, 'due', { newestFirst: true })).toEqual(ids.toReversed())
  void queue.work(() => {}, { concurrency: 48 })
  while ((await queue.counts()).done < ids.length) await cluster.run(500)
  for (const newestFirst of [false, true]) {
    const whole = await idsOf(queue, 'done', { newestFirst })
    expect(whole.toSorted()).toEqual(ids.toSorted())
    for (const offset of [0, 490, 610, 620]) {
      const page = await idsOf(queue, 'done', { newestFirst, offset, limit: 20 })
      expect(page).toEqual(whole.slice(offset, offset + 20))
    }
  }
})

test('retrying jobs are found among many delayed ones with few queries', async () => {
  const { cluster, queue } = open()
  await queue.addAll(numbers(300).map((n) => ({ input: n, delay: n % 10 === 0 ? 0 : '1h' })))
  void queue.work(() => Promise.reject('bad'), { backoff: '2h', concurrency: 30, onError })
  await cluster.run(3000)
  const queries = vi.spyOn(StoreConnection.prototype, 'ask')
  expect(await queue.counts({ states: ['retrying'] })).toEqual({ retrying: 30 })
  expect(queries.mock.calls.length).toBeLessThan(30)
  const whole = await idsOf(queue, 'retrying')
  expect(whole).toHaveLength(30)
  expect(await idsOf(queue, 'retrying', { offset: 25, limit: 3 })).toEqual(whole.slice(25, 28))
})

test('invalid pages and states are refused', async () => {
  const { queue } = open()
  for (const page of [{ offset: -1 }, { offset: 0.5 }, { limit: 0 }, { newestFirst: 1 }]) {
    const [option = ''] = Object.keys(page)
    await expect(idsOf(queue, 'done', page as never)).rejects.toThrow(option)
  }
  await expect(queue.counts({ states: 'due' as never })).rejects.toThrow('list of states')
  await expect(queue.counts({ states: ['active' as never] })).rejects.toThrow('retrying')
})
