/** Locks that give up, keys that expire, and tasks with long or calendar schedules. */
import { LockBusyError } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { openCluster } from '../../src/index.ts'

function open() {
  const cluster = openCluster(1, { store: true })
  onTestFinished(() => cluster.close())
  return { cluster, ada: cluster.connect('ada'), bob: cluster.connect('bob') }
}

test('a lock gives up at once or after its wait, and leaves nothing in the queue', async () => {
  const { cluster, ada, bob } = open()
  let isHeld = false
  const hold = () => {
    isHeld = true
    return ada.sleep(5000)
  }
  const held = ada.lock('job', hold, { wait: false })
  await cluster.until(() => isHeld)
  for (const [wait, leastMs] of [
    [false, 0],
    ['1.5s', 1500],
    [1, 1000],
  ] as const) {
    const startedAt = cluster.nowMs
    await expect(bob.lock('job', () => 'ran', { wait })).rejects.toThrow(LockBusyError)
    expect(cluster.nowMs - startedAt).toBeGreaterThanOrEqual(leastMs)
    expect(cluster.nowMs - startedAt).toBeLessThan(leastMs + 300)
  }
  const long = async ({ signal }: { signal: AbortSignal }) => {
    await bob.sleep(6000)
    return signal.aborted
  }
  expect(await bob.lock('job', long, { wait: '5s' })).toBe(false)
  await held
  expect(await ada.lock('job', () => 'ran', { wait: false })).toBe('ran')
  await expect(ada.lock('job', () => {}, { wait: 'long' })).rejects.toThrow(/wait must be/)
})

test('of the clients that try a free lock at once, one gets it', async () => {
  const { ada, bob } = open()
  const tries = [ada, bob, ada, bob].map((store) => {
    return store.lock('job', () => store.sleep(500), { wait: false }).catch(({ code }) => code)
  })
  expect((await Promise.all(tries)).filter((code) => code === 'LOCK_BUSY')).toHaveLength(3)
})

test('a key with a ttl outlasts its client, and ends unless it is put again', async () => {
  const { cluster, ada, bob } = open()
  for (const key of ['ends', 'longer', 'stays']) await ada.put(key, 1, { ttl: '3s' })
  await ada.put('longer', 2, { ttl: '90d' })
  await ada.put('stays', 2)
  await ada.close()
  await cluster.run(2000)
  expect(await bob.update('ends', () => 2)).toBe(2)
  await cluster.run(3000)
  const entries = await Promise.all(['ends', 'longer', 'stays'].map((key) => bob.get(key)))
  expect(entries).toMatchObject([null, { value: 2 }, { value: 2 }])
  await expect(bob.put('k', 1, { ttl: 0 })).rejects.toThrow(/ttl must be seconds/)
})

test('a task with an interval of 90 days runs once, and then rests', async () => {
  const { cluster, ada } = open()
  let runs = 0
  void ada.every('rare', '90d', () => runs++)
  await cluster.until(() => runs === 1)
  await cluster.run(1000)
  const { revision } = await ada.put('k', 1)
  await cluster.run(65_000)
  expect([runs, await ada.put('k', 2)]).toEqual([1, { revision: revision + 1 }])
})

test('a cron task waits for its first time, and makes up for the latest missed one', async () => {
  const { cluster, ada, bob } = open()
  const [runs, errors]: [number[], unknown[]] = [[], []]
  const stop = new AbortController()
  const repeat = (store: typeof ada, signal = new AbortController().signal) => {
    const run = ({ time }: { time: Date }) => runs.push(time.getTime() / 1000)
    void store.every('task', '*/10 * * * * *', run, { signal, onError: (one) => errors.push(one) })
  }
  await cluster.run(3000)
  for (const store of [ada, bob]) repeat(store, stop.signal)
  await cluster.run(22_000)
  stop.abort()
  await cluster.run(30_000)
  repeat(ada)
  await cluster.run(7000)
  expect([runs, errors]).toEqual([[10, 20, 50, 60], []])
  cluster.partition(['ada'])
  await cluster.run(30_000)
  cluster.heal()
  await cluster.until(() => runs.length === 5)
  expect([runs.at(-1), errors]).toMatchObject([90, [{ count: 2, first: new Date(70_000) }]])
})

test.each([
  { interval: '5s', startMs: 9999, outageMs: 0, missed: [] },
  { interval: '5s', startMs: 7000, outageMs: 4000, missed: [] },
  {
    interval: '5s',
    startMs: 7000,
    outageMs: 9000,
    missed: [{ first: new Date(10_000), count: 1 }],
  },
  { interval: '40s', startMs: 7000, outageMs: 34_000, missed: [{ first: new Date(0), count: 1 }] },
])(
  'a new task reports only slots that it had time for: every $interval, $outageMs ms of outage',
  async ({ interval, startMs, outageMs, missed }) => {
    const { cluster, ada } = open()
    await ada.ready()
    await cluster.run(startMs - cluster.nowMs)
    const errors: unknown[] = []
    let runs = 0
    if (outageMs > 0) cluster.partition(['ada'])
    void ada.every('task', interval, () => ++runs, { onError: (error) => errors.push(error) })
    await cluster.run(outageMs + 1)
    cluster.heal()
    await cluster.until(() => runs > 0)
    expect(errors).toMatchObject(missed)
  },
)
