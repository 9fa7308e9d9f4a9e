/** A job's own attempts and backoff, its times and stack trace, `onDone`, and `finished`. */
import { type Job, PermanentError, RetryLater } from 'kontiki'
import { expect, test } from 'vitest'
import { hang, open } from '../../../../test/harness/queues.ts'

const onError = () => {}

function fail(): never {
  throw new Error('it has failed')
}

test("a job's attempts and backoff override the worker's, also after a retry", async () => {
  const { cluster, queue } = open()
  const starts: Record<string, number[]> = { own: [], usual: [] }
  await queue.add('own', { id: 'own', attempts: 3, backoff: '2s' })
  await queue.addAll([{ input: 'usual', id: 'usual' }])
  const handle = (input: unknown) => {
    starts[`${input}`]?.push(cluster.nowMs)
    return fail()
  }
  void queue.work(handle, { attempts: 2, backoff: '10s', onError })
  await cluster.run(20_000)
  const pausesOf = (times: number[] = []) =>
    times.slice(1).map((time, at) => Math.round((time - (times[at] ?? 0)) / 1000))
  expect([pausesOf(starts.own), pausesOf(starts.usual)]).toEqual([[2, 4], [10]])
  await queue.retry('own')
  await cluster.run(20_000)
  expect(starts.own).toHaveLength(6)
  expect(await queue.get('own')).toMatchObject({ state: 'failed', attempt: 3 })
})

test("a job's backoff of 0 overrides the worker's", async () => {
  const { cluster, queue } = open()
  await queue.add(1, { id: 'job', backoff: 0 })
  void queue.work(fail, { backoff: '1h', onError })
  await cluster.run(1000)
  expect(await queue.get('job')).toMatchObject({ state: 'failed', attempt: 5 })
})

test('a replaced job has the attempts and the backoff of its replacement', async () => {
  const { cluster, queue } = open()
  await queue.add(1, { id: 'job', attempts: 1 })
  await queue.add(2, { id: 'job', replace: true, attempts: 3, backoff: 0 })
  void queue.work(fail, { backoff: '1h', onError })
  await cluster.run(1000)
  expect(await queue.get('job')).toMatchObject({ state: 'failed', attempt: 3, input: 2 })
})

test('a job with one attempt fails when its worker crashes', async () => {
  const { cluster, ada, queue } = open()
  await queue.add(1, { id: 'job', attempts: 1 })
  void ada.queue('q').work(hang, { ttl: 2, onError })
  await cluster.run(500)
  const { startedAt } = (await queue.get('job')) ?? {}
  ada.crash()
  void queue.work(() => {}, { onError })
  await cluster.run(5000)
  const job = await queue.get('job')
  expect(job).toMatchObject({ state: 'failed', attempt: 1, startedAt })
  expect(job).not.toHaveProperty('stack')
})

test.each([0, -1, 1.5, '3', null, Infinity])('add refuses %s attempts', async (attempts) => {
  const { queue } = open()
  await expect(queue.add(1, { attempts } as never)).rejects.toThrow(/attempts must be/)
  await expect(queue.addAll([{ input: 1, attempts } as never])).rejects.toThrow(/attempts must be/)
})

test.each([-1, 'soon', null, { type: 'fixed' }])('add refuses the backoff %j', async (backoff) => {
  await expect(open().queue.add(1, { backoff } as never)).rejects.toThrow(/backoff must be/)
})

test('a job shows when it was added, and when its last attempt began', async () => {
  const { cluster, eve, queue } = open()
  const secondsOf = async () => {
    const { addedAt = NaN, ...job } = (await queue.get('job')) ?? {}
    const { startedAt, finishedAt } = job as { startedAt?: number; finishedAt?: number }
    return [startedAt, finishedAt].map((time) => time && Math.round((time - addedAt) / 1000))
  }
  await queue.add(1, { id: 'job', delay: '2s' })
  expect(await secondsOf()).toEqual([undefined, undefined])
  const handle = async (_: unknown, { attempt }: { attempt: number }) => {
    await eve.sleep(3000)
    if (attempt === 1) fail()
  }
  void queue.work(handle, { backoff: '4s', onError })
  const seen = []
  for (const ms of [3000, 3000, 4000, 3000]) {
    await cluster.run(ms)
    seen.push(await secondsOf())
  }
  expect(seen).toEqual([
    [2, undefined],
    [2, undefined],
    [9, undefined],
    [9, 12],
  ])
})

test('onError sees the start of the last attempt, even if the job is not kept', async () => {
  const { cluster, eve } = open()
  const queue = eve.queue('unkept', { keepFailed: false })
  await queue.add(1, { id: 'job', delay: '2s', attempts: 1 })
  const jobs: (Job | null)[] = []
  void queue.work(fail, { onError: async () => void jobs.push(await queue.get('job')) })
  await cluster.run(3000)
  const { addedAt = NaN, startedAt = NaN } = jobs[0] ?? {}
  expect(Math.round((startedAt - addedAt) / 1000)).toBe(2)
})

test('a failed job has a bounded stack trace, even if its message is long', async () => {
  const { cluster, queue } = open()
  const errors: Record<string, () => unknown> = {
    long: () => new Error('x'.repeat(50_000)),
    deep: () => Object.assign(new Error(), { stack: `Error${'\n    at deep'.repeat(5000)}` }),
    string: () => 'only a string',
    // A search that starts again at each line would block the member for an hour.
    blank: () => new Error(`${'\n'.repeat(3_000_000)}end`),
  }
  for (const id of Object.keys(errors)) await queue.add(id, { id })
  void queue.work((id) => Promise.reject(errors[`${id}`]?.()), { attempts: 1, onError })
  await cluster.run(1000)
  const { stack = '' } = (await queue.get('long')) ?? {}
  expect(stack).toMatch(/^Error: x{193}\n +at .*additions\.test/)
  expect((await queue.get('deep'))?.stack).toHaveLength(2000)
  expect((await queue.get('blank'))?.stack).toContain('additions.test')
  expect(await queue.get('string')).not.toHaveProperty('stack')
  await queue.pause()
  await queue.retry('long')
  expect(await queue.get('long')).not.toHaveProperty('stack')
})

test.each([false, undefined])(
  'onDone gets a result that is not stored (keep: %s)',
  async (keep) => {
    const { cluster, eve } = open()
    const queue = eve.queue('mails', keep === false ? { keep } : {})
    const [response, results] = [new Response(''), [] as unknown[]]
    await queue.add(1)
    void queue.work(() => response, { onDone: (result) => results.push(result) })
    await cluster.run(1000)
    expect(results).toHaveLength(1)
    expect(results[0]).toBe(response)
  },
)

test('onDone follows the commit of each done job, and its error changes no job', async () => {
  const { cluster, eve, queue } = open()
  const [calls, errors]: unknown[][] = [[], []]
  for (const id of ['good', 'invalid', 'cancelled']) await queue.add(id, { id })
  const worker = queue.work(
    async (input, { attempt, changes }) => {
      if (attempt === 1) fail()
      if (input === 'cancelled') await queue.cancel('cancelled')
      changes.push({ put: 'made', value: input === 'invalid' ? Number.NaN : input })
      return `result of ${input}`
    },
    {
      backoff: 0,
      onError: (error, id) => id ?? errors?.push(`${error}`),
      async onDone(result, id, done) {
        calls?.push([result, id, { ...done }, done.input, (await eve.get('made'))?.value])
        throw new Error('in onDone')
      },
    },
  )
  await Promise.race([worker, cluster.run(5000)])
  expect(calls).toEqual([['result of good', 'good', { attempt: 2 }, 'good', 'good']])
  expect(errors).toEqual(['Error: in onDone'])
  expect(await queue.counts()).toMatchObject({ done: 1, failed: 1 })
})

test('finished reports the jobs of its queue that end after the call, in their order', async () => {
  const { cluster, ada, bob, queue } = open()
  let postponements = 1
  const handle = (input: unknown) => {
    if (input === 'bad') throw new PermanentError('it is bad')
    if (input === 'late' && postponements-- > 0) throw new RetryLater(1)
    return input
  }
  for (const name of ['q', 'other']) void ada.queue(name, { keep: 2 }).work(handle, { onError })
  await queue.add('earlier')
  await cluster.run(500)
  const jobs = bob.queue('q').finished()
  await cluster.run(100)
  await bob.queue('other').add('other')
  for (const id of ['late', 'good/1', 'bad']) await queue.add(id, { id })
  const seen: unknown[] = []
  const following = (async () => {
    for await (const { id, state, result, error } of jobs) seen.push([id, state, result ?? error])
  })()
  // The done jobs expire meanwhile, which is no event.
  await cluster.run(10_000)
  await jobs.return()
  await following
  expect(seen).toEqual([
    ['good/1', 'done', 'good/1'],
    ['bad', 'failed', 'it is bad'],
    ['late', 'done', 'late'],
  ])
})

test('finished throws after an absence that is longer than the history', async () => {
  const { cluster, queue } = open()
  const jobs = queue.finished()
  await cluster.run(100)
  void queue.work(() => {})
  await queue.add(1)
  await cluster.run(500)
  await queue.add(2)
  await cluster.run(7 * 60_000)
  await expect(jobs.next()).rejects.toMatchObject({ code: 'compacted' })
})
