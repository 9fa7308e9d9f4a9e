/** A job's name and its own retention, and a worker's function for the backoff. */
import type { Backoff, JobRun } from 'kontiki'
import { expect, test, vi } from 'vitest'
import { all, open } from '../../../../test/harness/queues.ts'

const onError = () => {}
const failIf = (input: unknown) => (input === 'bad' ? Promise.reject(new Error('bad')) : input)

test('a name reaches the handler and the callbacks, and stays in each state', async () => {
  const { cluster, queue } = open()
  await queue.addAll([
    { input: 'good', id: 'a', name: 'welcome' },
    { input: 'bad', id: 'b', name: 'bill' },
    { input: 'good', id: 'c' },
  ])
  const names: unknown[] = []
  const handle = (input: unknown, { name }: JobRun) => names.push(name) && failIf(input)
  const [onDone, onError] = [vi.fn(), vi.fn()]
  void queue.work(handle, { attempts: 2, backoff: 1, onDone, onError })
  await cluster.run(3000)
  await queue.retry('b')
  await cluster.run(3000)
  expect(names).toEqual(['welcome', 'bill', undefined, 'bill', 'bill', 'bill'])
  expect(onDone.mock.calls.map(([, , done]) => ({ ...done }))).toStrictEqual([
    { attempt: 1, name: 'welcome' },
    { attempt: 1 },
  ])
  expect(onError.mock.lastCall?.[2]).toEqual({ attempt: 2, isLast: true, name: 'bill' })
  expect(await queue.get('a')).toMatchObject({ state: 'done', name: 'welcome' })
  expect(await queue.get('b')).toMatchObject({ state: 'failed', name: 'bill' })
  expect(await queue.get('c')).not.toHaveProperty('name')
})

test.each([
  ['keep', 'good'],
  ['keepFailed', 'bad'],
])("a job's %s overrides that of the worker's queue", async (option, input) => {
  const { cluster, ada, queue } = open()
  const times = { never: false, short: '5s', usual: undefined, long: '1m' }
  for (const [id, time] of Object.entries(times)) await queue.add(input, { id, [option]: time })
  void ada.queue('q', { [option]: '20s' }).work(failIf, { attempts: 1, onError })
  const kept: string[] = []
  for (const ms of [2000, 10_000, 20_000, 40_000]) {
    await cluster.run(ms)
    const jobs = await all(queue.jobs(input === 'good' ? 'done' : 'failed'))
    kept.push(jobs.map(({ id }) => id).join())
  }
  expect(kept).toEqual(['long,short,usual', 'long,usual', 'long', ''])
})

test('get waits for a job that is kept, whatever its queue keeps', async () => {
  const { ada, queue } = open()
  const forgetful = ada.queue('q', { keep: false, keepFailed: false })
  await queue.add('good', { id: 'kept', keep: '1m' })
  await queue.add('bad', { id: 'failed', keep: '1m', keepFailed: '1m', attempts: 1 })
  await queue.add('good', { id: 'dropped', keep: false })
  await expect(queue.get('dropped', { wait: 5 })).rejects.toThrow('set keep')
  await expect(forgetful.get('missing', { wait: 5 })).rejects.toThrow('set keep')
  void forgetful.work(failIf, { onError })
  for (const _ of ['before its end', 'after its end']) {
    expect(await forgetful.get('kept', { wait: 5 })).toMatchObject({ result: 'good' })
  }
  const failed = await forgetful.get('failed', { wait: 5 })
  expect(failed).toMatchObject({ state: 'failed' })
  expect(Object.keys(failed ?? {}).filter((key) => key.startsWith('keep'))).toEqual([])
})

/** Lets a job fail three times. Returns the pauses in seconds, and the worker's own errors. */
async function failWith(backoff: Backoff, own?: string) {
  const { cluster, queue } = open()
  const [starts, errors] = [[] as number[], [] as unknown[]]
  await queue.add('bad', { id: 'job', name: 'bill', backoff: own })
  const onError = (error: unknown, id?: string) => id ?? errors.push(`${error}`)
  void queue.work((input) => starts.push(cluster.nowMs) && failIf(input), {
    ...{ attempts: 3, backoff, onError },
  })
  expect(await queue.get('job', { wait: '1h' })).toMatchObject({ state: 'failed', input: 'bad' })
  const pauses = starts.slice(1).map((time, at) => Math.round((time - (starts[at] ?? 0)) / 1000))
  return { pauses, errors }
}

test('a function returns the delay before each retry', async () => {
  const backoff = vi.fn<Backoff>((attempt) => (attempt === 1 ? '11m' : 3))
  expect(await failWith(backoff)).toEqual({ pauses: [660, 3], errors: [] })
  const job = { id: 'job', name: 'bill', input: 'bad' }
  expect(backoff.mock.calls).toEqual([1, 2].map((attempt) => [attempt, new Error('bad'), job]))
})

test("a job's own backoff overrides the function", async () => {
  expect(await failWith(() => 30, '1s')).toEqual({ pauses: [1, 2], errors: [] })
})

test.each<[string, () => unknown]>([
  ['is not valid JSON', () => JSON.parse('x')],
  ['it is -1', () => -1],
  ['not a promise', () => Promise.reject(new Error('late'))],
])('a function that fails with "%s" is reported, and the default applies', async (text, fail) => {
  const errors = [expect.stringContaining(text)]
  expect(await failWith(fail as Backoff)).toEqual({ pauses: [5, 10], errors })
})

test.each([{ name: '' }, { name: 1 }, { keep: true }, { keepFailed: -1 }, { backoff: () => 1 }])(
  'add refuses %o',
  async (settings) => {
    const [option] = Object.keys(settings)
    const added = open().queue.add(1, settings as never)
    await expect(added).rejects.toMatchObject({ code: 'INVALID_OPTION', option })
  },
)

test("a failed job's stack has the calls of its error's cause", async () => {
  const { queue } = open()
  const deep = (title: string) => ({ stack: `${title}${`\n    at ${title}`.repeat(500)}` })
  const error = { ...deep('outer'), cause: deep('inner') }
  void queue.work(() => Promise.reject(error), { attempts: 1, onError })
  const { stack } = (await queue.get((await queue.add(1)).id, { wait: 5 })) ?? {}
  expect(stack).toMatch(/^outer\n +at outer.*\nCaused by: inner\n +at inner/s)
  expect(stack).toHaveLength(2000)
})
