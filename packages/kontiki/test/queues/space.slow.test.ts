/** A queue leaves room in its store, for its workers and for other keys. */
import type { JobRun, Queue } from 'kontiki'
import { expect, test } from 'vitest'
import {
  all,
  contentsOf,
  hang,
  jobsOf,
  none,
  numbers,
  open,
} from '../../../../test/harness/queues.ts'

const quotaBytes = 1024 * 1024
const kilobyte = 'x'.repeat(1000)
/** The leader sets the quota soon after its election. */
const openSmall = async () => {
  const opened = open({ quotaBytes })
  await opened.cluster.run(1500)
  return opened
}
const codeOf = (call: Promise<unknown>) => call.then(() => 'ok').catch(({ code }) => code)

test('a burst of three programs is refused in time, and new workers drain it', async () => {
  const { cluster, ada, bob, eve, queue } = await openSmall()
  const adds = [ada, bob, eve].flatMap((store) => {
    return numbers(400).map(() => store.queue('q').add(kilobyte, { timeoutMs: 60_000 }))
  })
  const codes = await Promise.all(adds.map(codeOf))
  const added = codes.filter((code) => code === 'ok').length
  expect([new Set(codes), added > 600]).toEqual([new Set(['ok', 'noSpace']), true])
  await expect(queue.add(kilobyte)).rejects.toThrow(/80 % of its quota.*'q' has \d+ waiting jobs/)
  expect([await queue.pause(), await queue.resume()]).toEqual([true, true])
  // The results are larger than the inputs, and would fill the store.
  void ada.queue('q').work(() => ada.sleep(20).then(() => kilobyte.repeat(3)))
  while ((await queue.counts()).waiting > 0) {
    await bob.lock('lock', () => bob.put('session', kilobyte, { ttl: '1h' }))
    await cluster.run(200)
  }
  await cluster.run(61_000)
  expect(await codeOf(queue.add(kilobyte))).toBe('ok')
})

test('the errors and the history of a long backlog do not fill the store', async () => {
  const { cluster, ada, bob, queue } = await openSmall()
  const add = () => codeOf(queue.add(kilobyte))
  while (!(await Promise.all(numbers(50).map(add))).includes('noSpace'));
  const { waiting } = await queue.counts()
  let ends = 0
  const handle = (_: unknown, { attempt }: JobRun) => {
    return attempt === 1 ? Promise.reject(kilobyte) : ++ends
  }
  void ada.queue('q').work(handle, { concurrency: 16, backoff: 20 })
  while (ends < waiting) {
    await Promise.all([bob.put('session', 1), cluster.run(100)])
  }
})

test('done jobs level off, and block no add', async () => {
  const { cluster, ada, queue } = await openSmall()
  void ada.queue('q').work(() => kilobyte, { concurrency: 5 })
  const kept: number[] = []
  for (const _ of numbers(4)) {
    for (const _ of numbers(8)) {
      await Promise.all([...numbers(25).map(() => queue.add(kilobyte)), cluster.run(10_000)])
    }
    kept.push((await queue.counts()).done)
  }
  expect(kept.slice(0, 2)).toEqual([200, 400])
  expect(kept[3]).toBeLessThanOrEqual(kept[2] as number)
})

test('finished jobs leave no key behind', async () => {
  const { cluster, ada, eve, queue } = open()
  const stop = new AbortController()
  const handle = (n: unknown) => void expect(n).toBeLessThan(10)
  const worker = ada.queue('q', { keep: 2, keepFailed: 3 })
  const worked = worker.work(handle, { backoff: 0, signal: stop.signal })
  await Promise.all(numbers(20).map((n) => queue.add(n)))
  await cluster.run(6000)
  stop.abort()
  await worked
  expect(await contentsOf(eve)).toEqual({})
})

test('while other keys fill the store, a worker waits, and loses no job', async () => {
  const { cluster, ada, bob, eve, queue } = await openSmall()
  const errors: unknown[] = []
  const settings = { attempts: 1, onError: (error: unknown) => errors.push(error) }
  let ends = 0
  void ada.queue('q').work(() => ada.sleep(5000).then(() => ++ends), settings)
  for (const n of numbers(2)) await queue.add(n)
  for (let n = 0; (await codeOf(eve.put(`own/${n}`, kilobyte.repeat(50)))) === 'ok'; ) n++
  void bob.queue('q').work(() => ++ends, settings)
  await cluster.run(15_000)
  expect(errors).toMatchObject([{ code: 'noSpace' }, { code: 'noSpace' }])
  await eve.delete({ prefix: 'own/' })
  await cluster.run(8000)
  expect([await queue.counts(), ends]).toMatchObject([{ waiting: 0, running: 0, failed: 0 }, 2])
})

test.each([1, 1000])('all failed jobs of a full backlog stay (%i bytes each)', async (bytes) => {
  const { cluster, ada, bob, queue } = await openSmall()
  const add = () => codeOf(queue.add('x'.repeat(bytes)))
  while (!(await Promise.all(numbers(50).map(add))).includes('noSpace'));
  const { waiting } = await queue.counts()
  void ada.queue('q').work(() => Promise.reject(kilobyte), { attempts: 1, concurrency: 16 })
  await cluster.run(65_000)
  expect(await queue.counts()).toEqual({ ...none, failed: waiting })
  await bob.lock('lock', () => bob.put('session', kilobyte))
  await expect(bob.queue('other').add(1)).rejects.toThrow(/'q' has \d+ failed jobs: retry or/)
  await queue.pause()
  expect(await queue.retryAll()).toBe(waiting)
})

test('a refusal says so if other keys take the space', async () => {
  const { cluster, eve, queue } = await openSmall()
  await queue.add(1)
  await eve.put('own', kilobyte.repeat(800))
  await cluster.run(1500)
  await expect(queue.add(kilobyte.repeat(60))).rejects.toThrow(/not jobs: delete keys/)
})

test.each([630, 730, 900])('beside %i kB of other keys, an id lasts for keep', async (size) => {
  const { cluster, ada, eve, queue } = await openSmall()
  await queue.add(1, { id: 'hook' })
  await eve.put('own', kilobyte.repeat(size))
  void ada.queue('q').work(() => {})
  await cluster.run(70_000)
  expect((await queue.get('hook'))?.state).toBe('done')
})

test.each([
  ['nothing', undefined],
  ['a large result', kilobyte.repeat(3)],
])('workers that return %s drain a full store, and all chosen ids last', async (_, result) => {
  const { cluster, ada, bob, queue } = await openSmall()
  let next = 0
  const add = () => codeOf(queue.add(undefined, { id: `${next++}` }))
  while (!(await Promise.all(numbers(50).map(add))).includes('noSpace'));
  const { waiting } = await queue.counts()
  void ada.queue('q').work(() => result, { concurrency: 16 })
  await cluster.run(65_000)
  expect(await queue.counts()).toEqual({ ...none, done: waiting })
  await bob.lock('lock', () => bob.put('session', kilobyte))
  const jobs = await all(queue.jobs('done'))
  expect(jobs.filter((job) => job.result !== result && !job.resultError)).toEqual([])
})

test('cancel, resume and clear work in a full store', async () => {
  const { cluster, ada, eve, queue } = await openSmall()
  void ada.queue('q').work(hang)
  await queue.addAll([{ input: 0, id: 'running' }, ...jobsOf(300, kilobyte)])
  await queue.pause()
  for (let n = 0; (await codeOf(eve.put(`own/${n}`, kilobyte.repeat(50)))) === 'ok'; ) n++
  expect([await queue.cancel('running'), await queue.resume()]).toEqual([true, true])
  expect(await codeOf(queue.pause())).toBe('noSpace')
  expect([await queue.clear('waiting'), await queue.counts()]).toEqual([300, none])
  await cluster.run(5000)
  expect(await codeOf(eve.put('more', 1))).toBe('ok')
})

test('a full store is drained, and the jobs with chosen ids keep their names', async () => {
  const { cluster, bob, queue } = open({ quotaBytes: 256 * 1024 })
  await cluster.run(1500)
  const name = 'n'.repeat(256)
  const jobs = numbers(1000).map((n) => ({ input: undefined, id: `${n}`, name }))
  await expect(queue.addAll(jobs)).rejects.toThrow('80 % of its quota')
  const { waiting } = await queue.counts()
  const handle = (_: unknown, { updateProgress }: JobRun) => {
    updateProgress('p'.repeat(1000))
    return 'r'.repeat(1000)
  }
  void queue.work(handle, { concurrency: 4 })
  await cluster.run(60_000)
  const done = await all(queue.jobs('done'))
  expect(done.map((job) => job.name)).toEqual(numbers(waiting).map(() => name))
  await bob.put('session', 1)
})

const deepError = Object.assign(new Error(), { stack: `Error${'\n    at deep'.repeat(200)}` })
const failDeeply = () => Promise.reject(deepError)
const failingOnce = { attempts: 1, onError: () => {} }

async function stackBytesOf(queue: Queue): Promise<number> {
  let bytes = 0
  for await (const { stack = '' } of queue.jobs('failed')) bytes += stack.length
  return bytes
}

test.each([1, 5])('stack traces of %i queues take a small part of the store', async (count) => {
  const { cluster } = await openSmall()
  let stackBytes = 0
  for (const n of numbers(count)) {
    const queue = cluster.connect(`worker-${n}`).queue(`q${n}`)
    void queue.work(failDeeply, failingOnce)
    await queue.addAll(jobsOf(40))
    while ((await queue.counts()).failed < 40) await cluster.run(1000)
    stackBytes += await stackBytesOf(queue)
  }
  expect(stackBytes).toBeGreaterThan(0.01 * quotaBytes)
  expect(stackBytes).toBeLessThan(0.05 * quotaBytes)
})

test('beside many other keys, the first failed jobs of a queue keep stack traces', async () => {
  const { cluster, eve, queue } = open({ quotaBytes: 10 * quotaBytes })
  for (const n of numbers(3)) await eve.put(`own/${n}`, kilobyte.repeat(1000))
  await cluster.run(1500)
  void queue.work(failDeeply, failingOnce)
  await queue.addAll(jobsOf(20))
  while ((await queue.counts()).failed < 20) await cluster.run(1000)
  expect(await stackBytesOf(queue)).toBeGreaterThan(0)
  expect(await stackBytesOf(queue)).toBeLessThan(10_000)
})
