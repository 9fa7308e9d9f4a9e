/** The status of periodic tasks and runs on request, in simulated time. */

import { openCluster } from '@kontiki/testing'
import { bytesCodec, type Slot } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { decodeTaskStatus } from '../../src/store/tasks/task-status.ts'

function open() {
  const cluster = openCluster(3, { store: true })
  onTestFinished(() => cluster.close())
  const [ada, bob, eve] = [cluster.connect('ada'), cluster.connect('bob'), cluster.connect('eve')]
  const operator = cluster.connect('operator', bytesCodec)
  const status = async () => {
    const entry = await operator.get('every/task:status')
    return entry && decodeTaskStatus(entry.value)
  }
  const request = () => operator.put('every/task:request', Buffer.from('{}'), { internal: true })
  return { cluster, ada, bob, eve, operator, status, request }
}

const quiet = { onError: () => {} }

test('a task has a status before its first run', async () => {
  const { cluster, ada, status } = open()
  void ada.every('task', '30 2 * * *', () => {}, { timeZone: 'Asia/Dubai' })
  await cluster.run(2000)
  expect(await status()).toEqual({
    schedule: '30 2 * * *',
    timeZone: 'Asia/Dubai',
    firstAt: Date.parse('1970-01-02T02:30+04:00'),
    keptFirstAt: Date.parse('1970-01-02T02:30+04:00'),
    running: null,
    last: null,
    failures: 0,
  })
})

test('the status counts failures in a row, and has the result of the next success', async () => {
  const { cluster, ada, status } = open()
  const task = async ({ time }: Slot) => {
    await ada.sleep(700)
    if (+time < 30_000) throw new RangeError('no paper')
    return { sent: 3, secrets: { token: 'abc' } }
  }
  void ada.every('task', 10, task, quiet)
  await cluster.run(25_000)
  expect(await status()).toMatchObject({
    schedule: '10s',
    failures: 3,
    running: null,
    last: { outcome: 'failed', text: 'RangeError: no paper', slotAt: 20_000, tookMs: 700 },
  })
  await cluster.run(10_000)
  expect(await status()).toMatchObject({
    failures: 0,
    last: { outcome: 'ok', text: '{ sent: 3, secrets: [Object] }', instance: { host: 'ada' } },
  })
})

const { proxy: revoked, revoke } = Proxy.revocable({}, {})
revoke()

test.each([
  ['a long text with half a character', `\ud83d${'x'.repeat(1e6)}`, `\ud83d${'x'.repeat(499)}…`],
  ['nothing', undefined, 'undefined'],
  ['a symbol', Symbol('s'), 'Symbol(s)'],
  ['a revoked proxy', revoked, ''],
])('a task that throws %s has a status', async (_, thrown, text) => {
  const { cluster, ada, status } = open()
  void ada.every('task', '1h', () => Promise.reject(thrown), quiet)
  await cluster.run(2000)
  expect((await status())?.last).toMatchObject({ outcome: 'failed', text })
})

test('a run whose instance crashes is lost, and one that is stopped is no failure', async () => {
  const { cluster, ada, bob, status } = open()
  void ada.every('task', '1m', () => ada.sleep(5000))
  await cluster.run(3000)
  ada.crash()
  void bob.every('task', '1m', () => bob.sleep(5000))
  await cluster.run(60_000)
  expect(await status()).toMatchObject({
    running: { instance: { host: 'bob' } },
    last: { outcome: 'lost', instance: { host: 'ada' } },
  })
  await bob.close()
  expect(await status()).toMatchObject({ running: null, failures: 0, last: { outcome: 'stopped' } })
})

test('an instance that was paused does not replace the status of a later run', async () => {
  const { cluster, ada, bob, status } = open()
  let hasEnded = false
  void ada.every('task', '1m', () => ada.sleep(5000).then(() => (hasEnded = true)))
  await cluster.run(3000)
  ada.pause()
  void bob.every('task', '1m', () => 'later')
  await cluster.run(60_000)
  ada.resume()
  await cluster.run(10_000)
  expect(hasEnded).toBe(true)
  expect((await status())?.last).toMatchObject({ text: 'later', instance: { host: 'bob' } })
})

test('a request gets one run among all instances, and takes no slot away', async () => {
  const { cluster, ada, bob, eve, status, request } = open()
  const runs: Slot[] = []
  let running = 0
  for (const store of [ada, bob, eve]) {
    void store.every('task', '1m', async (slot) => {
      expect(running++).toBe(0)
      runs.push(slot)
      await store.sleep(5000)
      running--
    })
  }
  // The second requested run is still in progress when the next slot begins.
  for (const atMs of [20_000, 58_000]) {
    await cluster.run(atMs - cluster.nowMs)
    await request()
  }
  await cluster.run(1000)
  expect((await status())?.running).toMatchObject({ isRequested: true })
  await cluster.run(30_000)
  expect(runs.map(({ time }) => +time)).toEqual([0, 0, 0, 60_000])
  const tokens = runs.map(({ fencingToken }) => fencingToken)
  expect(tokens).toEqual([...new Set(tokens)].sort((one, other) => one - other))
  expect(await status()).toMatchObject({ failures: 0, last: { isRequested: false } })
})

test.each(['is cut off', 'stops the task', 'closes'])(
  'a requested run is aborted if its instance %s',
  async (event) => {
    const { cluster, ada, request } = open()
    const [stop, signals] = [new AbortController(), [] as AbortSignal[]]
    const task = ({ signal }: Slot) => {
      signals.push(signal)
      return ada.sleep(25_000)
    }
    void ada.every('task', '@yearly', task, { ...quiet, signal: stop.signal })
    await request()
    await cluster.run(2000)
    expect(signals.map(({ aborted }) => aborted)).toEqual([false])
    if (event === 'is cut off') cluster.partition(['ada'])
    else if (event === 'closes') void ada.close()
    else stop.abort()
    await cluster.run(event === 'is cut off' ? 20_000 : 100)
    expect(signals.map(({ aborted }) => aborted)).toEqual([true])
  },
)

test('a request reaches an instance that was cut off', async () => {
  const { cluster, ada, request } = open()
  let runs = 0
  void ada.every('task', '@yearly', () => runs++)
  await cluster.run(2000)
  cluster.partition(['ada'])
  await request()
  await cluster.run(20_000)
  cluster.heal()
  await cluster.run(20_000)
  expect(runs).toBe(1)
})

test.each(['', 'null', '[]', '{"schedule":"1h","firstAt":0,"failures":0,"running":{},"last":7}'])(
  'the status %j is replaced',
  async (value) => {
    const { cluster, ada, operator, status } = open()
    await operator.put('every/task:status', Buffer.from(value), { internal: true })
    expect(await status()).toBe(null)
    void ada.every('task', '1h', () => 7)
    await cluster.run(2000)
    expect((await status())?.last).toMatchObject({ outcome: 'ok', text: '7' })
  },
)

test('a record that an operator has overwritten with text does not stop the task', async () => {
  const { cluster, ada, operator } = open()
  await operator.put('every/task', Buffer.from('no JSON'), { internal: true })
  const runs: number[] = []
  void ada.every('task', 10, ({ time }) => runs.push(+time), quiet)
  await cluster.run(25_000)
  expect(runs).toEqual([0, 10_000, 20_000])
})
