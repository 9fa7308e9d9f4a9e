/** What a worker reports and stores about the end of a job is complete. */
import { PermanentError } from 'kontiki'
import { expect, test } from 'vitest'
import { hang, open } from '../../../../test/harness/queues.ts'

test.each([
  ['20s', 10_000],
  [undefined, 1000],
])('with the grace %s, a stop waits for callbacks of %i ms', async (grace, ms) => {
  const { ada, eve, queue } = open()
  await queue.addAll([{ input: 'good' }, { input: 'bad' }])
  const stop = new AbortController()
  let calls = 0
  const record = async (key: string): Promise<void> => {
    if (++calls === 2) stop.abort()
    await ada.sleep(ms)
    await ada.put(key, true)
  }
  const handle = (input: unknown): void => {
    if (input === 'bad') throw new PermanentError()
  }
  const callbacks = { onDone: () => record('done'), onError: () => record('failed') }
  await ada.queue('q').work(handle, { signal: stop.signal, grace, ...callbacks })
  await ada.close()
  expect([await eve.get('done'), await eve.get('failed')]).not.toContain(null)
})

test.each([
  ['hangs', hang, 20_000],
  ['has ended', async () => {}, 0],
])('a stop waits no longer than needed for a callback that %s', async (_, callback, ms) => {
  const { cluster, ada, queue } = open()
  const stop = new AbortController()
  const settings = { signal: stop.signal, grace: '20s', onDone: callback }
  const worker = ada.queue('q').work(() => {}, settings)
  await queue.get((await queue.add(1)).id, { wait: '1m' })
  await cluster.run(100)
  const stoppedAt = cluster.nowMs
  stop.abort()
  await worker
  expect(cluster.nowMs - stoppedAt - ms).toBeCloseTo(0, -3)
})

test.each([
  ['awaits', 20_000],
  ['does not await', 5000],
])('a callback that %s the stop of its worker keeps its write', async (how, ms) => {
  const { cluster, ada, eve, queue } = open()
  const stop = new AbortController()
  const shutdown = async (): Promise<void> => {
    stop.abort()
    await worker
  }
  const onDone = async (): Promise<void> => {
    const stopped = shutdown()
    await ada.sleep(5000)
    await ada.put('done', true)
    if (how === 'awaits') await stopped
  }
  await queue.add(1)
  const startedAt = cluster.nowMs
  const worker = ada.queue('q').work(() => {}, { signal: stop.signal, grace: '20s', onDone })
  await worker
  expect(cluster.nowMs - startedAt - ms).toBeCloseTo(0, -3)
  await ada.close()
  expect(await eve.get('done')).not.toBeNull()
})

test('a job whose result cannot be stored is done, and has the reason', async () => {
  const { ada, queue } = open()
  const results = [{ paidAt: new Date(0) }, new Response(), undefined, 1]
  void ada.queue<number>('q').work((at) => results[at])
  const jobs = []
  for (const at of results.keys()) {
    jobs.push(await queue.get((await queue.add(at)).id, { wait: '1m' }))
  }
  expect(jobs.map((job) => [job?.state, job?.resultError])).toEqual([
    ['done', expect.stringContaining('paidAt is a Date')],
    ['done', expect.stringContaining('is a Response')],
    ['done', undefined],
    ['done', undefined],
  ])
})

test.each(['', 'x'])('a long error is not cut inside a character (%#)', async (start) => {
  const { ada, queue } = open()
  const message = start + '😀'.repeat(2000)
  void ada.queue('q').work(() => Promise.reject(new Error(message)), { attempts: 1, onError() {} })
  const job = await queue.get((await queue.add(1)).id, { wait: '1m' })
  expect(job?.error).toBe(start + '😀'.repeat(1000 - start.length))
  expect(job?.stack).not.toMatch(/\p{Surrogate}/u)
})
