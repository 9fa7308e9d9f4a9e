/** Each replacement that the guide offers to users of BullMQ works. Printed code runs as it is. */
import { PermanentError, RetryLater } from 'kontiki'
import { expect, test, vi } from 'vitest'
import { blocksOf } from '../../../../test/documents/pages.ts'
import { all, hang, jobsOf, none, numbers, open } from '../../../../test/harness/queues.ts'
import { readText } from '../../../../test/tidy/tree.ts'

const guide = readText('docs/guide/queues.md')

function blockWith(text: string): string {
  const block = blocksOf(guide).find(({ code }) => code.includes(text)) ?? expect.fail(text)
  return block.code.replace(/^import .*/gm, '')
}

function evaluate(code: string, scope: object) {
  return new Function(...Object.keys(scope), code)(...Object.values(scope))
}

const wait = { wait: '2h' }

/** The check of each replacement, by the name of BullMQ's feature. */
const checks: Record<string, (opened: ReturnType<typeof open>) => Promise<void>> = {
  async 'queue.add'({ queue }) {
    for (const added of [true, false])
      expect(await queue.add(1, { id: 'a' })).toEqual({ id: 'a', added })
  },
  async delay({ queue }) {
    const started: unknown[] = []
    const { id } = await queue.add('late', { delay: 2 })
    for (const priority of ['low', 'normal', 'high'] as const)
      await queue.add(priority, { priority })
    void queue.work((input) => started.push(input))
    await queue.get(id, wait)
    expect(started).toEqual(['high', 'normal', 'low', 'late'])
  },
  async addBulk({ queue }) {
    await queue.addAll(jobsOf(1000))
    expect((await queue.counts()).waiting).toBe(1000)
  },
  async deduplication({ cluster, ada: store }) {
    const indexSoon = (id: string, text: number) =>
      store.queue('index').add(text, { id, replace: true, delay: '5s' })
    const indexed: unknown[] = []
    void store.queue('index').work((text) => indexed.push(text))
    for (const n of numbers(10))
      await Promise.all([indexSoon(`page${n % 2}`, n), cluster.run(1000)])
    await cluster.run(6000)
    expect(indexed).toEqual([8, 9])
  },
  async 'new Worker'({ cluster, queue }) {
    void queue.work(hang, { concurrency: 3 })
    await Promise.all([queue.addAll(jobsOf(5)), cluster.run(2000)])
    expect(await queue.counts()).toEqual({ ...none, running: 3, waiting: 2 })
  },
  async 'worker.close'({ cluster, eve, queue }) {
    const stop = new AbortController()
    const worker = queue.work(() => eve.sleep(10_000), { signal: stop.signal, grace: '20s' })
    await Promise.all([queue.addAll(jobsOf(2)), cluster.run(2000)])
    stop.abort()
    await Promise.all([worker, cluster.run(20_000)])
    expect(await queue.counts()).toEqual({ ...none, done: 1, waiting: 1 })
  },
  async attempts({ cluster, queue }) {
    void queue.work(() => Promise.reject('down'))
    const [{ id }, fromMs] = [await queue.add(1), cluster.nowMs]
    expect(await queue.get(id, wait)).toMatchObject({ state: 'failed', attempt: 5 })
    expect(Math.floor((cluster.nowMs - fromMs) / 1000)).toBe(75)
  },
  async 'worker.on'({ queue }) {
    const onDone = vi.fn()
    const next = queue.finished().next()
    void queue.work(() => 'result', { onDone })
    const { id } = await queue.add(1)
    expect((await next).value).toMatchObject({ id, state: 'done' })
    await queue.counts()
    expect(onDone).toHaveBeenCalledWith('result', id, { attempt: 1 })
  },
  async timestamp({ queue }) {
    void queue.work(() => Promise.reject(new PermanentError()))
    const job = await queue.get((await queue.add(1)).id, wait)
    const [time, stack] = [expect.any(Number), expect.stringContaining('guide.slow.test')]
    expect(job).toMatchObject({ addedAt: time, startedAt: time, finishedAt: time, stack })
  },
  async removeOnComplete({ cluster, ada, queue }) {
    const own = ada.queue('q', { keep: false, keepFailed: false })
    void own.work((n) => n || Promise.reject('down'), { attempts: 1 })
    await Promise.all([queue.addAll(jobsOf(2)), cluster.run(2000)])
    expect(await queue.counts()).toEqual(none)
  },
  async UnrecoverableError({ queue }) {
    void queue.work(() => Promise.reject(new PermanentError()))
    expect(await queue.get((await queue.add(1)).id, wait)).toMatchObject({
      state: 'failed',
      attempt: 1,
    })
  },
  async waitUntilFinished({ queue }) {
    void queue.work(() => 'result')
    const job = await queue.get((await queue.add(1)).id, wait)
    expect([job?.result, await all(queue.jobs('done'))]).toEqual(['result', [job]])
    expect(await queue.counts()).toEqual({ ...none, done: 1 })
  },
  async upsertJobScheduler({ cluster, ada, bob, queue }) {
    for (const store of [ada, bob]) void store.every('t', '5s', () => store.queue('q').add(1))
    await cluster.run(13_000)
    expect((await queue.counts()).waiting).toBe(3)
  },
  async limiter({ cluster, ada, bob }) {
    const times: number[] = []
    const refusal = { status: 429, headers: new Map([['retry-after', '1']]) }
    const fetch = async () => (times.push(cluster.nowMs) % 10 === 0 ? refusal : { ok: true })
    for (const store of [ada, bob]) {
      const sleep = (ms: number) => store.sleep(ms)
      evaluate(blockWith('rate/calls'), { store, fetch, sleep, RetryLater })
    }
    await ada.queue('calls').addAll(jobsOf(200))
    await cluster.run(30_000)
    const done = await all(ada.queue('calls').jobs('done'))
    expect(done.map(({ attempt }) => attempt)).toEqual(Array(200).fill(1))
    expect(Number(times[200]) - Number(times[0])).toBeGreaterThan(19_900)
  },
  async moveToDelayed({ queue }) {
    void queue.work((n) => n || Promise.reject(new RetryLater('1h')), { attempts: 1 })
    await queue.add(0, { id: 'a' })
    await queue.get((await queue.add(1)).id, wait)
    expect(await queue.get('a')).toMatchObject({ state: 'waiting', attempt: 0 })
  },
  async pause({ ada, bob, queue }) {
    for (const store of [ada, bob]) void store.queue('q').work(() => {})
    await queue.pause()
    const { id } = await queue.add(1)
    expect((await queue.get(id, { wait: 5 }))?.state).toBe('waiting')
    await queue.resume()
    expect((await queue.get(id, wait))?.state).toBe('done')
  },
  async drain({ queue }) {
    void queue.work(() => queue.pause().then(() => Promise.reject('down')), { attempts: 1 })
    await queue.get((await queue.add(1)).id, wait)
    expect([await queue.retryAll(), await queue.clear('waiting')]).toEqual([1, 1])
  },
  async updateProgress({ cluster, ada: store, eve }) {
    evaluate(blockWith('updateProgress'), { store, sendReport: () => store.sleep(100) })
    const queue = eve.queue('exports')
    await Promise.all([queue.add(1, { id: 'a' }), cluster.run(5000)])
    const { state, progress } = (await queue.get('a')) ?? {}
    expect([state, Number(progress) > 0]).toEqual(['running', true])
    expect(await queue.get('a', wait)).toMatchObject({ state: 'done', progress: 100 })
  },
  async setGlobalConcurrency({ cluster, ada, bob, eve }) {
    const handler = vi.fn(hang)
    const queue = eve.queue('reports')
    await queue.addAll(jobsOf(9))
    for (const store of [ada, bob]) {
      evaluate(blockWith('store.election'), { store, sendReport: handler })
      await cluster.run(1000)
    }
    expect(handler).toHaveBeenCalledTimes(2)
    await Promise.all([ada.close(), cluster.run(8000)])
    expect([handler.mock.calls.length, (await queue.counts()).running]).toEqual([4, 2])
  },
}

test.each(Object.keys(checks))('%s', (name) => checks[name]?.(open()))
