/** Which helper runs a query, in simulated time. */
import { onAbort, sleep } from 'kontiki/internal/api/calls/index.js'
import { expect, test, vi } from 'vitest'
import { type Helper, HelperPool } from '../../src/member/helper-pool.ts'
import { SimulatedClock } from '../clock.ts'

const startMs = 1000

/** Returns a helper for which a query's SQL is the number of milliseconds that it takes. */
function startHelper(clock: SimulatedClock): Helper {
  const killed = new AbortController()
  const ended = new Promise<void>((resolve) => onAbort(killed.signal, resolve))
  const started = Promise.race([clock.sleep(startMs), ended])
  return {
    started,
    ended,
    get isUsable() {
      return !killed.signal.aborted
    },
    async run([, query]) {
      await started
      killed.signal.throwIfAborted()
      await sleep(clock, Number((query as string[])[0]), killed.signal)
      return { value: null }
    },
    async kill() {
      killed.abort()
    },
  }
}

async function poolWithOneHelper() {
  const clock = new SimulatedClock()
  const start = vi.fn(() => startHelper(clock))
  const pool = new HelperPool(start, clock)
  const query = (ms: number, { signal } = new AbortController()): Promise<number> =>
    clock.timeOf(pool.read([[String(ms), [], false, 60_000], 1000], signal))
  await query(1)
  return { clock, pool, query, start }
}

test('a running helper answers small queries while further helpers start', async () => {
  const { query } = await poolWithOneHelper()
  const times = await Promise.all(Array.from({ length: 12 }, () => query(10)))
  expect(times).toEqual([10, 20, 30, 40, 50, 60, 70, 80, 90, 100, 110, 120])
})

test('a brief burst of queries starts no helper', async () => {
  const { clock, query, start } = await poolWithOneHelper()
  await Promise.all(Array.from({ length: 12 }, () => query(1)))
  await clock.sleep(startMs)
  expect(start).toHaveBeenCalledOnce()
})

test('four slow queries run at once, and a fifth waits', async () => {
  const { query } = await poolWithOneHelper()
  const times = await Promise.all(Array.from({ length: 5 }, () => query(5000)))
  expect(times).toEqual([5000, 6025, 6025, 6025, 10_000])
})

test('a query that gives up leaves its starting helper to the next query', async () => {
  const { clock, query } = await poolWithOneHelper()
  const slow = query(5000)
  const abort = new AbortController()
  clock.after(900, () => abort.abort(new Error('too late')))
  await expect(query(1, abort)).rejects.toThrow('too late')
  expect(await query(1)).toBe(126)
  await slow
})

test('a query can be restarted any number of times', async () => {
  const { clock, pool, query } = await poolWithOneHelper()
  for (const atMs of [2000, 4000, 6000]) clock.after(atMs, () => pool.restartQueries())
  expect(await query(5000)).toBe(6000 + startMs + 5000)
})

test('closing the pool fails the queries that wait', async () => {
  const { pool, query } = await poolWithOneHelper()
  const failures = Array.from({ length: 6 }, () => expect(query(5000)).rejects.toThrow('closed'))
  await Promise.all([pool.close(), ...failures])
})

test.each(['a job', 'a trial'])(
  '%s is retried in a new helper if all were killed',
  async (kind) => {
    const clock = new SimulatedClock()
    const helpers: Helper[] = []
    const start = () => helpers[helpers.push(startHelper(clock)) - 1] as Helper
    const pool = new HelperPool(start, clock)
    const job = ['checkpoint', ['1']] as never
    await Promise.all([pool.run(job), pool.run(job), pool.run(job)])
    // The processes are dead, but the pool has not noticed that yet.
    for (const helper of helpers) helper.run = () => Promise.reject(new Error('killed'))
    const trial = () => pool.lend().run(job)
    await (kind === 'a job' ? pool.run(job) : trial().catch(trial))
    expect(helpers).toHaveLength(4)
  },
)

test('one helper stays for the queries of a quiet service, and the others end', async () => {
  const { clock, query, start } = await poolWithOneHelper()
  await Promise.all(Array.from({ length: 4 }, () => query(5000)))
  await clock.sleep(600_000)
  const helpers = start.mock.results.map(({ value }) => value as Helper)
  expect([helpers.length, helpers.filter(({ isUsable }) => isUsable).length]).toEqual([4, 1])
  expect(await query(1)).toBe(1)
})
