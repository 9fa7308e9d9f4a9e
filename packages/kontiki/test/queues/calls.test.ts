/** The calls of a queue, in simulated time. */
import { PermanentError } from 'kontiki'
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import {
  countJobs,
  listQueues,
  oldestDueJob,
  QueueKeys,
} from 'kontiki/internal/store/queues/index.js'
import { expect, test, vi } from 'vitest'
import { all, hang, none, numbers, open, untilAborted } from '../../../../test/harness/queues.ts'

test('a job runs once, and its changes commit with its result', async () => {
  const { ada, eve, queue } = open()
  const { id, added } = await queue.add({ n: 20 })
  expect(added).toBe(true)
  expect(await queue.get(id)).toMatchObject({ state: 'waiting', attempt: 0, input: { n: 20 } })
  void ada.queue<{ n: number }>('q').work(({ n }, { changes, attempt }) => {
    changes.push({ put: 'sum', value: n + attempt })
    return 2 * n
  })
  expect(await queue.get(id, { wait: 10 })).toMatchObject({ state: 'done', attempt: 1, result: 40 })
  expect((await eve.get('sum'))?.value).toBe(21)
  expect(await queue.counts()).toEqual({ ...none, done: 1 })
})

test('jobs start by priority, and then in the order of their adds', async () => {
  const { cluster, ada, queue } = open()
  const priorities = ['low', 'normal', 'high'] as const
  const add = (n: number) => queue.add(n, { id: `${99 - n}`, priority: priorities[n % 3] })
  await Promise.all(numbers(9).map(add))
  const order = [2, 5, 8, 1, 4, 7, 0, 3, 6]
  expect((await all(queue.jobs('waiting'))).map(({ input }) => input)).toEqual(order)
  const started: unknown[] = []
  void ada.queue('q').work(async (n) => {
    started.push(n)
    if (n === 1) await add(11)
    await ada.sleep(100)
  })
  await cluster.until(() => started.length === 10)
  expect(started).toEqual([2, 5, 8, 1, 11, 4, 7, 0, 3, 6])
})

test('a job is added in one transaction with other keys', async () => {
  const { eve, queue } = open()
  const order = (value: number) => ({
    if: [{ key: 'order', version: 0 }],
    do: [{ put: 'order', value, ttl: '1h' }],
  })
  expect((await queue.add(1, order(1))).added).toBe(true)
  expect((await queue.add(2, order(2))).added).toBe(false)
  expect((await eve.get('order'))?.value).toBe(1)
  expect(await queue.counts()).toEqual({ ...none, waiting: 1 })
})

test('a PermanentError ends the attempts, and retry begins them again', async () => {
  const { ada, queue } = open()
  class NoAddress extends PermanentError {}
  let isBroken = true
  void ada.queue('q').work((input, { attempt }) => {
    if (isBroken) throw new NoAddress('no address')
    return [input, attempt]
  })
  await queue.add('mail', { id: 'a' })
  const failed = { id: 'a', state: 'failed', attempt: 1, input: 'mail', error: 'no address' }
  expect(await queue.get('a', { wait: 60 })).toMatchObject(failed)
  expect(await all(queue.jobs('failed'))).toMatchObject([failed])
  isBroken = false
  expect(await Promise.all([queue.retry('a'), queue.retry('a')])).toEqual([true, false])
  expect(await queue.get('a', { wait: 60 })).toMatchObject({ state: 'done', result: ['mail', 1] })
  expect([await queue.retry('a'), await queue.cancel('a')]).toEqual([false, false])
})

test('a cancelled job commits nothing, also if its id is added again', async () => {
  const { cluster, ada, eve, queue } = open()
  void ada.queue('q').work((input, { changes }) => {
    changes.push({ put: `made/${input}`, value: true })
    return ada.sleep(2000)
  })
  await queue.add('first', { id: 'a' })
  await cluster.run(1000)
  await queue.cancel('a')
  await queue.add('second', { id: 'a' })
  expect((await queue.get('a', { wait: 10 }))?.state).toBe('done')
  expect(await all(eve.entries({ prefix: 'made/' }))).toMatchObject([{ key: 'made/second' }])
})

test('cancel deletes a waiting job, and aborts a running one', async () => {
  const { cluster, ada, eve, queue } = open()
  await queue.add(1, { id: 'later', delay: '1h' })
  await queue.add(2, { id: 'now' })
  let reason: unknown
  void ada.queue('q').work(async (input, run) => {
    run.changes.push({ put: 'made', value: input })
    reason = await untilAborted(input, run).catch((error) => error)
  })
  expect(await queue.get('now', { wait: 1 })).toMatchObject({ state: 'running', attempt: 1 })
  expect(await all(queue.jobs('running'))).toMatchObject([{ id: 'now', input: 2 }])
  for (const id of ['later', 'now']) expect(await queue.cancel(id)).toBe(true)
  await cluster.run(1000)
  expect(reason).toMatchObject({ code: 'ABORTED' })
  expect([await queue.counts(), await eve.get('made')]).toEqual([none, null])
  expect([await queue.get('now'), await queue.cancel('now')]).toEqual([null, false])
})

test('an operator finds each queue, its workers and its oldest due job', async () => {
  const { cluster, ada, eve } = open()
  const asked = vi.spyOn(StoreConnection.prototype, 'ask')
  const names = ['a-b', 'a/b', 'a', 'ä'].sort()
  for (const name of names) await eve.queue(name).add(1, { delay: '1h' })
  for (const key of ['flat', '%/1', '%/2', `${'n'.repeat(257)}/v1/a`, 'a/v2/x']) {
    await eve.put(`_kontiki/queues/${key}`, 1, { internal: true })
  }
  await eve.queue('a').counts()
  const connection = asked.mock.contexts.at(-1) as StoreConnection
  const queue = { connection, keys: new QueueKeys('a') }
  expect((await all(listQueues(connection))).sort()).toEqual(names)
  expect(await oldestDueJob(queue)).toBeNull()
  for (const priority of ['low', 'high'] as const) {
    await eve.queue('a').add(1, { id: priority, priority })
  }
  expect(await oldestDueJob(queue)).toMatchObject({ id: 'low' })
  void ada.queue('a').work(hang)
  await cluster.run(500)
  expect(await countJobs(queue, ['workers', 'waiting'])).toEqual({ workers: 1, waiting: 2 })
})
