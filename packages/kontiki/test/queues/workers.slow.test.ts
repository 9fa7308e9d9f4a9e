/** What the guide promises of a queue's workers, in simulated time. */
import type { JobRun } from 'kontiki'
import { describe, expect, test } from 'vitest'
import { hang, none, numbers, open, untilAborted } from '../../../../test/harness/queues.ts'

test("a killed worker's job restarts within ttl, five seconds and the backoff", async () => {
  const { cluster, ada, bob, queue } = open()
  void ada.queue('q').work(hang, { ttl: 2 })
  await queue.add(null, { id: 'a' })
  await queue.get('a', { wait: 1 })
  const errors: unknown[] = []
  void bob.queue('q').work(() => {}, { backoff: 1, onError: (...given) => errors.push(given) })
  await cluster.run(500)
  ada.crash()
  expect(await queue.get('a', { wait: 2 + 5 + 1 })).toMatchObject({ state: 'done', attempt: 2 })
  expect(errors).toMatchObject([[{ code: 'WORKER_LOST' }, 'a', { attempt: 1, isLast: false }]])
})

test('a healthy job that lasts ten times ttl runs once', async () => {
  const { ada, bob, queue } = open()
  let starts = 0
  for (const store of [ada, bob]) {
    void store.queue('q').work(() => store.sleep(10_000 * ++starts), { ttl: 1 })
  }
  await queue.add(null, { id: 'a' })
  expect(await queue.get('a', { wait: 60 })).toMatchObject({ state: 'done', attempt: 1 })
  expect(starts).toBe(1)
})

test.each([true, false])('a paused worker cannot commit (a successor: %s)', async (isTaken) => {
  const { cluster, ada, bob, eve, queue } = open()
  const runs: JobRun[] = []
  const workOn = (store: typeof ada, ms: number) => {
    const handle = async (_: unknown, run: JobRun) => {
      run.changes.push({ put: `by/${runs.push(run)}`, value: true })
      await store.sleep(ms)
    }
    void store.queue('q').work(handle, { ttl: 1, backoff: 0 })
  }
  workOn(ada, 500)
  await queue.add(null, { id: 'a' })
  await cluster.until(() => runs.length === 1)
  ada.pause()
  if (isTaken) workOn(bob, 4000)
  await cluster.run(3000)
  ada.resume()
  expect(await queue.get('a', { wait: 60 })).toMatchObject({ state: 'done', attempt: 2 })
  expect([await eve.get('by/1'), (await eve.get('by/2'))?.value]).toEqual([null, true])
  expect(runs[1]?.fencingToken).toBeGreaterThan(runs[0]?.fencingToken as number)
})

test('a worker resumes after an outage, and records the job that it has finished', async () => {
  const { cluster, ada, queue } = open()
  let starts = 0
  void ada.queue('q').work(() => ada.sleep(++starts * 500), { ttl: 2 })
  await queue.add(null, { id: 'a' })
  await cluster.until(() => starts === 1)
  for (const id of cluster.serverIds) cluster.crash(id)
  await cluster.run(30_000)
  for (const id of cluster.serverIds) cluster.restart(id)
  await queue.add(null, { id: 'b', timeoutMs: 30_000 })
  expect(await queue.get('b', { wait: 30 })).toMatchObject({ state: 'done' })
  expect([await queue.counts(), starts]).toEqual([{ ...none, done: 2 }, 2])
})

test('a worker resumes after a compaction of changes that it has not seen', async () => {
  const { cluster, ada, queue } = open({ historyMs: 300 })
  void ada.queue('q').work(() => {}, { ttl: 60 })
  await cluster.run(500)
  cluster.partition(['ada'])
  for (const n of numbers(3)) await queue.add(n).then(() => cluster.run(1000))
  cluster.heal()
  await cluster.run(5000)
  expect(await queue.counts()).toEqual({ ...none, done: 3 })
})

describe('a shutdown', () => {
  test.each(['signal', 'close'])('by %s finishes or returns each job', async (how) => {
    const { cluster, ada, queue } = open()
    const handlers: Record<string, (input: unknown, run: JobRun) => unknown> = {
      throws: untilAborted,
      returnsEarly: (input, run) => untilAborted(input, run).catch(() => {}),
      hangs: hang,
      finishes: () => cluster.run(1500),
    }
    for (const id of Object.keys(handlers)) await queue.add(null, { id })
    const stop = new AbortController()
    const settings = { concurrency: 4, attempts: 1, signal: stop.signal }
    const worked = ada.queue('q').work((input, run) => handlers[run.id]?.(input, run), settings)
    await cluster.run(1000)
    await queue.add(null, { id: 'unstarted' })
    if (how === 'signal') stop.abort()
    else await ada.close()
    await worked
    expect(await queue.counts()).toEqual({ ...none, waiting: 4, done: 1 })
    for await (const job of queue.jobs('waiting')) expect(job.attempt, job.id).toBe(0)
  })

  test.each([
    ['closes too', 1500, 2000],
    ['closes during grace', 1500, 2000],
    ['keeps running', 0, 500],
  ])('waits for the job of a worker that %s for %i ms', async (other, leastMs, mostMs) => {
    const { cluster, ada, bob, queue } = open()
    const stop = new AbortController()
    const grace = other === 'closes during grace' ? 20 : 0
    void bob.queue('q').work(() => cluster.run(2600), { signal: stop.signal, grace })
    await queue.add(null).then(() => cluster.run(500))
    if (grace > 0) stop.abort()
    void ada.queue('q').work(hang)
    await cluster.run(500)
    const closedAt = cluster.nowMs
    if (other !== 'keeps running') void bob.close()
    await ada.close()
    expect(cluster.nowMs - closedAt).toBeGreaterThan(leastMs)
    expect(cluster.nowMs - closedAt).toBeLessThan(mostMs)
  })

  test('aborts the handlers only after grace', async () => {
    const { cluster, ada, queue } = open()
    const stop = new AbortController()
    const handle = (ms: number, run: JobRun) => Promise.race([ada.sleep(ms), untilAborted(ms, run)])
    for (const ms of [8000, 20_000, 1]) await queue.add(ms, { id: `${ms}` })
    const settings = { concurrency: 2, ttl: 2, grace: 10, signal: stop.signal }
    const worked = ada.queue<number>('q').work(handle, settings)
    await cluster.run(1000)
    stop.abort()
    const stoppedAt = cluster.nowMs
    await worked
    expect(Math.floor((cluster.nowMs - stoppedAt) / 1000)).toBe(10)
    expect(await queue.counts()).toEqual({ ...none, waiting: 2, done: 1 })
  })

  test.each([
    ["the reason of the worker's signal", (reason: unknown) => reason, 'waiting', 0],
    ['an error with that cause', (cause: unknown) => new Error('aborted', { cause }), 'waiting', 0],
    ['an error of its own', () => new Error('no receipt'), 'failed', 1],
  ])('a handler that throws %s during grace', async (_, errorFor, state, attempt) => {
    const { ada, queue } = open()
    const stop = new AbortController()
    const { signal } = stop
    const handle = () =>
      untilAborted(null, { signal } as JobRun).catch(() => Promise.reject(errorFor(signal.reason)))
    const errors: unknown[] = []
    const onError = (error: unknown) => void errors.push(error)
    const worked = ada.queue('q').work(handle, { attempts: 1, grace: 10, signal, onError })
    await queue.get((await queue.add(null, { id: 'a' })).id, { wait: 1 })
    stop.abort()
    await worked
    expect(await queue.get('a')).toMatchObject({ state, attempt })
    expect(errors).toHaveLength(attempt)
  })

  test('ends during an outage', async () => {
    const { cluster, ada, queue } = open()
    const stop = new AbortController()
    const worked = ada.queue('q').work(untilAborted, { signal: stop.signal })
    await queue.get((await queue.add(null)).id, { wait: 1 })
    cluster.partition(['ada'])
    stop.abort()
    const stoppedAt = cluster.nowMs
    await worked
    expect(cluster.nowMs - stoppedAt).toBeLessThan(6000)
  })
})

test('delayed jobs start never early, and at most a second late', async () => {
  const { cluster, ada, bob, queue } = open()
  const lateMs: number[] = []
  for (const store of [ada, bob]) {
    void store.queue<number>('q').work((dueMs) => lateMs.push(cluster.nowMs - dueMs))
  }
  await queue.add(0, { delay: '30d' })
  for (const ms of [9000, 300, 4000]) {
    const dueMs = Math.floor(cluster.nowMs) + ms
    await queue.add(dueMs, { delay: ms === 4000 ? new Date(dueMs) : `${ms}ms` })
  }
  await cluster.run(11_000)
  expect(lateMs.map((ms) => Math.floor(ms / 1000))).toEqual([0, 0, 0])
})

test('add reports a duplicate, and accepts an id again after a failure or keep', async () => {
  const { cluster, ada, queue } = open()
  const add = async (input: string) => (await queue.add(input, { id: 'a' })).added
  expect([await add('bad'), await add('other')]).toEqual([true, false])
  const handle = (input: unknown) => ada.sleep(1000).then(() => void expect(input).toBe('good'))
  void ada.queue('q', { keep: 3 }).work(handle, { attempts: 1 })
  await cluster.run(500)
  expect(await add('while running')).toBe(false)
  expect((await queue.get('a', { wait: 5 }))?.state).toBe('failed')
  expect(await add('good')).toBe(true)
  expect((await queue.get('a', { wait: 5 }))?.state).toBe('done')
  expect([await add('while kept'), await queue.counts()]).toEqual([false, { ...none, done: 1 }])
  await cluster.run(3000)
  expect(await add('good')).toBe(true)
})

test('a job that always throws fails after its attempts, with doubling delays', async () => {
  const { cluster, ada, queue } = open()
  const startedAt: number[] = []
  const handle = () => Promise.reject(new Error(`attempt ${startedAt.push(cluster.nowMs)}`))
  const onError = () => Promise.reject(new Error('the logger is broken too'))
  void ada.queue('q').work(handle, { attempts: 4, backoff: 1, onError })
  await queue.add('input', { id: 'a' })
  const failed = { state: 'failed', attempt: 4, input: 'input', error: 'attempt 4' }
  expect(await queue.get('a', { wait: 60 })).toMatchObject(failed)
  expect(startedAt.map((ms) => Math.floor((ms - (startedAt[0] ?? 0)) / 1000))).toEqual([0, 1, 3, 7])
})

test('a job that always crashes its worker fails after its attempts', async () => {
  const { cluster, queue } = open()
  await queue.add(null, { id: 'a' })
  let starts = 0
  for (const n of numbers(5)) {
    const store = cluster.connect(`worker${n}`)
    const crash = () => {
      starts += 1
      store.crash()
      return hang()
    }
    void store.queue('q').work(crash, { attempts: 3, ttl: 1, backoff: 1 })
  }
  expect(await queue.get('a', { wait: 60 })).toMatchObject({ state: 'failed', attempt: 3 })
  expect(starts).toBe(3)
})

test('a handler that hangs frees its slot at timeLimit', async () => {
  const { ada, queue } = open()
  const runs: JobRun[] = []
  const handle = (_: unknown, run: JobRun) => (runs.push(run) === 1 ? hang() : 'ok')
  void ada.queue('q').work(handle, { timeLimit: 2, attempts: 1 })
  for (const id of ['a', 'b']) await queue.add(null, { id })
  expect((await queue.get('b', { wait: 1.5 }))?.state).toBe('waiting')
  expect((await queue.get('b', { wait: 1 }))?.state).toBe('done')
  expect((await queue.get('a'))?.error).toMatch(/time limit of 2000 ms/)
  expect([runs[0]?.signal.reason.code, runs[0]?.isHeld()]).toEqual(['TIMEOUT', false])
})

test('a handler that hangs frees its slot three seconds after cancel', async () => {
  const { ada, queue } = open()
  void ada.queue('q').work((_, { id }) => (id === 'a' ? hang() : 'ok'))
  for (const id of ['a', 'b']) await queue.add(null, { id })
  await queue.get('a', { wait: 1 })
  await queue.cancel('a')
  expect((await queue.get('b', { wait: 2.5 }))?.state).toBe('waiting')
  expect((await queue.get('b', { wait: 1 }))?.state).toBe('done')
})

test('a worker reports the loss of its own lease as WORKER_LOST', async () => {
  const { cluster, ada, queue } = open()
  const errors: unknown[] = []
  void ada.queue('q').work(untilAborted, { ttl: 2, onError: (error) => errors.push(error) })
  await queue.get((await queue.add(null)).id, { wait: 1 })
  for (const id of cluster.serverIds) cluster.crash(id)
  await cluster.run(3000)
  expect(errors).toMatchObject([{ code: 'WORKER_LOST' }])
})

test('a slow job leaves no slot idle, of its own worker or of another', async () => {
  const { cluster, ada, bob, queue } = open()
  let [running, most] = [0, 0]
  const handle = async (isSlow: unknown) => {
    most = Math.max(most, ++running)
    await (isSlow ? hang() : ada.sleep(100))
    running -= 1
  }
  void bob.queue('q').work(handle)
  await queue.get((await queue.add(true)).id, { wait: 1 })
  await Promise.all(numbers(21).map((n) => queue.add(n === 0)))
  void ada.queue('q').work(handle, { concurrency: 3 })
  await cluster.run(2500)
  expect([await queue.counts(), most]).toEqual([{ ...none, running: 2, done: 20 }, 4])
})

test('a living worker recovers its own claim that old data has brought back', async () => {
  const { ada, bob, eve, queue } = open()
  const [record, claim] = ['jobs', 'running'].map((folder) => `_kontiki/queues/q/v1/${folder}/a`)
  const old: { put: string; value: unknown; internal: true }[] = []
  const handle = async (_: unknown, { attempt }: JobRun) => {
    if (attempt > 1) return
    for (const put of [record, claim] as string[])
      old.push({ put, value: (await ada.get(put))?.value, internal: true })
  }
  void ada.queue('q', { keep: false }).work(handle, { backoff: 0, onError: () => {} })
  await queue.add(null, { id: 'a' })
  expect(await queue.get('a', { wait: 5 })).toBeNull()
  await eve.transaction({ do: old })
  expect(await queue.get('a', { wait: 1 })).toMatchObject({ state: 'running' })
  // The end of another worker causes the same search for lost jobs as a restore.
  void bob.queue('q').work(hang)
  await bob.sleep(500)
  bob.crash()
  expect(await queue.get('a', { wait: 20 })).toBeNull()
})
