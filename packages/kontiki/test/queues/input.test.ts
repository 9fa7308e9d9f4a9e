/** A bad value fails only its own call or job. Also the keys of a queue, as a stored format. */
import { type JobRun, jsonCodec, textCodec } from 'kontiki'
import { expect, test } from 'vitest'
import {
  all,
  collectSimulatedWarnings,
  contentsOf,
  hang,
  none,
  numbers,
  open,
} from '../../../../test/harness/queues.ts'

const large = 'x'.repeat(64 * 1024 - 2)
const prefix = '_kontiki/queues/q/v1/'
const droppedWarning = expect.stringMatching(/^KONTIKI_JOB_RESULT_DROPPED .*'q' is done without/)

test('a bad call is refused, and changes nothing', async () => {
  const { eve, queue } = open()
  const adds = [
    ...['', 7, null, '\ud800', 'é'.repeat(129)].map((id) => ({ id })),
    ...[Number.NaN, -1, Infinity, 'soon', '3651d', null].map((delay) => ({ delay })),
    ...[new Date(Number.NaN), new Date(8e15)].map((delay) => ({ delay })),
    ...[{}, [null], [{ get: 'a' }], numbers(101).map((n) => ({ delete: `${n}` }))].map((one) => ({
      do: one,
    })),
    ...[{ priority: 1 }, { jobId: 'a' }, { if: {} }, { timeoutMs: -1 }, null],
  ]
  const works = [
    ...[0, 1.5, 1001].map((concurrency) => ({ concurrency })),
    ...[{ attempts: 0 }, { ttl: 0.5 }, { timeLimit: 0 }, { grace: 'x' }, { limiter: {} }],
  ]
  const calls = [
    ...adds.map((settings) => () => queue.add(1, settings as never)),
    ...works.map((settings) => () => queue.work(() => {}, settings as never)),
    () => queue.work(null as never),
    () => queue.add('name', { id: 'data' }, { delay: 1 } as never),
    () => eve.queue('q', { keep: false }).get('a', { wait: 1 }),
    () => queue.get(''),
    () => all(queue.jobs('active' as never)),
    () => eve.queue(''),
    () => eve.queue('q', { keep: true as never }),
  ]
  for (const [at, call] of calls.entries()) {
    await expect(async () => call(), `${at}`).rejects.toMatchObject({ code: 'INVALID_OPTION' })
  }
  for (const input of [Number.NaN, new Map(), 1n]) {
    await expect(queue.add(input)).rejects.toMatchObject({ code: 'NOT_JSON' })
  }
  await expect(queue.add(`${large}x`)).rejects.toMatchObject({ code: 'TOO_LARGE' })
  expect(await contentsOf(eve)).toEqual({})
})

test('odd names, ids and values within the limits are kept apart and unchanged', async () => {
  const { cluster, ada, eve } = open()
  const ids = ['a', 'a/b', '/', '%2F', '\0', '\ufeffa', '\uffff', '😀', 'é'.repeat(128)]
  const inputs = [undefined, null, large, '\ud800']
  const [queue, inner] = [eve.queue('a'), eve.queue('a/v1/jobs')]
  await inner.add(1, { id: 'a' })
  await Promise.all(ids.map((id, at) => queue.add(inputs[at], { id })))
  void ada.queue('a').work((input, { id }) => input ?? id, { concurrency: 9 })
  await cluster.run(1500)
  const results = (await all(queue.jobs('done'))).map(({ id, result }) => [id, result])
  expect(new Map(results as [])).toEqual(new Map(ids.map((id, at) => [id, inputs[at] ?? id])))
  expect(await inner.counts()).toEqual({ ...none, waiting: 1 })
})

test("an object that inherits nothing, such as Fastify's request.query, is JSON", async () => {
  const { eve, queue } = open()
  const query = Object.assign(Object.create(Object.create(null)), { a: '1' })
  await queue.add(query, { id: 'a', do: [{ put: 'k', value: [query] }] })
  expect((await queue.get('a'))?.input).toEqual({ a: '1' })
  expect((await eve.get('k'))?.value).toEqual([{ a: '1' }])
  await expect(eve.put('k', Object.create(query))).rejects.toMatchObject({ code: 'NOT_JSON' })
})

test('a bad outcome fails only its own job, which keeps its input', async () => {
  const { cluster, ada, eve, queue } = open()
  const lease = await eve.lease(10)
  await lease.close()
  const put = { put: 'made', value: 1 }
  const unreadable = new Proxy({}, { get: () => expect.fail() })
  const cases: Record<string, [RegExp, { changes?: unknown[]; throws?: unknown }]> = {
    twice: [/changes a key twice/, { changes: [put] }],
    empty: [/at least one character/, { changes: [{ delete: '' }] }],
    lease: [/lease has ended/, { changes: [{ put: 'a', value: 1, lease }] }],
    nan: [/cannot be stored/, { changes: [{ put: 'a', value: Number.NaN }] }],
    many: [/at most 100/, { changes: numbers(100).map((n) => ({ delete: `${n}` })) }],
    huge: [/cannot be stored.*bytes/, { changes: [{ put: 'a', value: large.repeat(25) }] }],
    null: [/^null$/, { throws: null }],
    object: [/status: 500/, { throws: { status: 500 } }],
    long: [/^x{2000}$/, { throws: new Error(large) }],
    cause: [/^a: b$/, { throws: new Error('a', { cause: new Error('b', { cause: 'a' }) }) }],
    aggregate: [/^a: b$/, { throws: new AggregateError([new Error('a'), 'b']) }],
    unreadable: [/cannot be read/, { throws: unreadable }],
  }
  for (const id of Object.keys(cases)) await Promise.all([queue.add(id, { id }), queue.add('good')])
  void ada.queue<string>('q').work(
    (input, { changes }) => {
      const [, bad] = cases[input] ?? []
      if (bad) changes.push(put, ...((bad.changes ?? []) as []))
      if (bad && 'throws' in bad) throw bad.throws
    },
    { concurrency: 3, attempts: 1 },
  )
  await cluster.run(4000)
  expect(await queue.counts()).toEqual({ ...none, done: 12, failed: 12 })
  for await (const { id, input, error } of queue.jobs('failed')) {
    expect([input, error]).toEqual([id, expect.stringMatching(cases[id]?.[0] as RegExp)])
  }
  expect(await eve.get('made')).toBeNull()
})

test.each([
  ['a Map', new Map()],
  ['a Response', new Response('')],
  ['a row with a Date', { at: new Date(0) }],
  ['too much text', `${large}x`],
])(
  'a job whose handler returns %s is done with its changes, without a result',
  async (_, result) => {
    const warnings = collectSimulatedWarnings()
    const { cluster, eve, queue } = open()
    const errors: unknown[] = []
    await queue.add('input', { id: 'job' })
    void queue.work(
      (_, { changes }) => {
        changes.push({ put: 'made', value: 1 })
        return result
      },
      { onError: (error) => errors.push(error) },
    )
    await cluster.run(1000)
    const job = await queue.get('job')
    expect(job).toMatchObject({ state: 'done', attempt: 1 })
    expect(job).not.toHaveProperty('result')
    expect(await eve.get('made')).toMatchObject({ value: 1, version: 1 })
    expect(errors).toEqual([])
    expect([...warnings]).toEqual([droppedWarning])
  },
)

test.each([
  { changed: 22, job: { state: 'done', result: large }, isMade: true, warns: false },
  { changed: 23.5, job: { state: 'done' }, isMade: true, warns: true },
  { changed: 25, job: { state: 'failed' }, isMade: false, warns: false },
])(
  'beside changes of $changed times 64 KiB, a result is dropped only if that saves the job',
  async ({ changed, job, isMade, warns }) => {
    const warnings = collectSimulatedWarnings()
    const { cluster, eve, queue } = open()
    await queue.add('input', { id: 'job' })
    const value = 'x'.repeat(changed * 64 * 1024)
    const handle = (_: unknown, { changes }: JobRun) => {
      changes.push({ put: 'made', value })
      return large
    }
    void queue.work(handle, { onError: () => {} })
    await cluster.run(2000)
    const { state, attempt, result } = (await queue.get('job')) ?? {}
    expect({ state, attempt, result }).toEqual({ ...job, attempt: 1 })
    expect((await eve.get('made')) !== null).toBe(isMade)
    expect([...warnings]).toEqual(warns ? [droppedWarning] : [])
  },
)

test('a damaged key fails only its own job, and a worker outlives its key', async () => {
  const { cluster, ada, eve, queue } = open()
  const raw = eve.typed(prefix, textCodec)
  for (const id of ['damaged', 'deleted', 'good']) await queue.add(id, { id })
  await raw.put('jobs/damaged', '{"input": tru', { internal: true })
  await raw.delete('jobs/deleted')
  for (const key of ['waiting/3/x', 'waiting/9/x', 'running/x', 'wrong'])
    await raw.put(key, '?', { internal: true })
  void ada.queue('q').work((input) => input)
  expect(await queue.get('good', { wait: 5 })).toMatchObject({ state: 'done' })
  expect(await all(queue.jobs('failed'))).toMatchObject([{ id: 'damaged', error: /not valid/ }])
  expect((await raw.get('failed/damaged'))?.value).toBe('{"input": tru')
  expect([await queue.retry('damaged'), await queue.cancel('damaged')]).toEqual([false, true])
  await eve.delete({ prefix: '' }, { internal: true })
  await queue.add(1)
  await cluster.run(1000)
  expect(await queue.counts()).toEqual({ ...none, done: 1 })
})

test("changes use the store's codec, and inputs are always JSON", async () => {
  const { cluster, eve } = open()
  const queue = cluster.connect('text', textCodec).queue<{ a: string }>('q')
  void queue.work(({ a }, { changes }) => void changes.push({ put: 'k', value: a }))
  await queue.get((await queue.add({ a: '17' })).id, { wait: 5 })
  expect((await eve.typed('', jsonCodec()).get('k'))?.value).toBe(17)
})

test("reads and watches of a prefix hide a queue's keys, and no others", async () => {
  const { ada, eve, queue } = open()
  const changes = eve.watch({ prefix: '' })
  void ada.queue('q').work(() => {})
  await queue.get((await queue.add(1)).id, { wait: 5 })
  const own = ['_kontiki/a', 'jobs/a', 'queues/q/open/a']
  for (const key of own) await eve.put(key, 1)
  for (const key of own) expect((await changes.next()).value).toMatchObject({ entry: { key } })
  await changes.return()
  expect((await all(eve.entries({ prefix: '' }))).map(({ key }) => key)).toEqual(own)
  expect(await all(eve.entries({ prefix }))).toHaveLength(2)
})

/** Version 1 of the layout. Every later release must run these jobs. */
const stored = {
  'done/d': { lane: 3, time: 1, attempt: 1, finishedAt: 2, result: 'D' },
  'failed/f': { lane: 3, time: 1, attempt: 1, input: 'F', error: 'bad', finishedAt: 2 },
  'jobs/r': { lane: 1, time: 1, attempt: 0, input: 'R' },
  'jobs/w/1': { lane: 4, time: 1_000_000, attempt: 1, input: 'W', error: 'bad' },
  'running/r': 'x7/3',
  'waiting/4/0000000001000000/w/1': undefined,
}

test('the jobs of version 1 are read and run', async () => {
  const { cluster, ada, eve, queue } = open()
  for (const [key, value] of Object.entries(stored))
    await eve.put(prefix + key, value, { internal: true })
  expect(await queue.counts()).toEqual({ waiting: 1, running: 1, done: 1, failed: 1 })
  expect(await queue.get('w/1')).toEqual({
    ...{ id: 'w/1', state: 'waiting', attempt: 1, priority: 'low', dueAt: 1000 },
    ...{ input: 'W', error: 'bad' },
  })
  await queue.retry('f')
  void ada.queue('q').work((input) => input, { backoff: 0 })
  await cluster.run(2000)
  const done = (await all(queue.jobs('done'))).map(({ result, attempt }) => `${result}${attempt}`)
  expect(done).toEqual(['D1', 'F1', 'R2', 'W2'])
})

test('a queue writes version 1', async () => {
  const { ada, eve, queue } = open()
  await queue.add('W', { id: 'w', delay: new Date(1e9), priority: 'low' })
  for (const id of ['d', 'f', 'r']) await queue.add(id, { id })
  const handle = (id: unknown) => (id === 'd' ? 'D' : id === 'f' ? Promise.reject('bad') : hang())
  void ada.queue('q').work(handle, { attempts: 1 })
  await queue.get('r', { wait: 2 })
  const contents = await contentsOf(eve)
  const [worker] = String(contents[`${prefix}running/r`]).split('/')
  const time = expect.any(Number)
  const added = { lane: 3, time, addedAt: time }
  const ended = { ...added, attempt: 1, startedAt: time, finishedAt: time }
  expect(contents).toStrictEqual({
    [`${prefix}done/d`]: { ...ended, result: 'D' },
    [`${prefix}failed/f`]: { ...ended, input: 'f', error: 'bad' },
    [`${prefix}jobs/r`]: { ...added, attempt: 0, input: 'r' },
    [`${prefix}jobs/w`]: { ...added, lane: 4, time: 1e12, attempt: 0, input: 'W' },
    [`${prefix}running/r`]: expect.stringMatching(`^${worker}/3@\\d+\\+$`),
    [`${prefix}waiting/4/0001000000000000/w`]: undefined,
    [`${prefix}workers/${worker}`]: undefined,
  })
})

test('names, progress and retention are further fields of the records of version 1', async () => {
  const { ada, eve, queue } = open()
  for (const id of ['d', 'f', 'r']) await queue.add(id, { id, name: 'N', keep: 7, keepFailed: 8 })
  const handle = (id: unknown, { updateProgress }: JobRun) => {
    updateProgress(50)
    return id === 'd' ? 'D' : id === 'f' ? Promise.reject('bad') : hang()
  }
  void ada.queue('q').work(handle, { attempts: 1 })
  await queue.get('r', { wait: 2 })
  const time = expect.any(Number)
  const named = { lane: 3, time, addedAt: time, name: 'N', progress: 50 }
  const ended = { ...named, attempt: 1, startedAt: time, finishedAt: time }
  const own = { keepMs: 7000, keepFailedMs: 8000 }
  const contents = await contentsOf(eve)
  expect(['done/d', 'failed/f', 'jobs/r'].map((key) => contents[prefix + key])).toStrictEqual([
    { ...ended, result: 'D' },
    { ...ended, ...own, input: 'f', error: 'bad' },
    { ...named, ...own, attempt: 0, input: 'r' },
  ])
  expect(Object.keys(contents)).toHaveLength(5)
})

test('a dropped result does not read the changes again, which may have been reused', async () => {
  const { cluster, eve, queue } = open()
  for (const id of ['kept', 'dropped']) await queue.add(id, { id })
  void queue.work((_, { id, changes }) => {
    let reads = 0
    const value = {
      padding: 'x'.repeat(23.5 * 64 * 1024),
      get reads() {
        return ++reads
      },
    }
    changes.push({ put: id, value })
    return id === 'dropped' ? large : 'small'
  })
  await cluster.run(2000)
  const readsOf = async (key: string) => Object((await eve.get(key))?.value).reads
  expect(await queue.get('dropped')).not.toHaveProperty('result')
  expect(await readsOf('kept')).toBeGreaterThan(0)
  expect(await readsOf('dropped')).toBe(await readsOf('kept'))
})
