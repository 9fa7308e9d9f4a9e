/** Runs of periodic tasks that fail, hang or are interrupted, in simulated time. */
import { once } from 'node:events'
import { openCluster, type SimulatedStore } from '@kontiki/testing'
import { ProcessRuntime } from '@kontiki/testing/internal/simulated-program.js'
import { type EverySettings, KontikiError, type Slot } from 'kontiki'
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { expect, onTestFinished, test, vi } from 'vitest'

/** Starts a task in three programs. `work` gets the number of the run, from 1. */
function start(
  interval: string,
  settings: EverySettings,
  work: (number: number, store: SimulatedStore) => unknown,
) {
  const cluster = openCluster(1, { store: true })
  const warnings: string[] = []
  const warn = (code: string, text: string) => warnings.push(`${code} ${text}`)
  Object.assign(ProcessRuntime.prototype, { warn })
  onTestFinished(async () => {
    Reflect.deleteProperty(ProcessRuntime.prototype, 'warn')
    await cluster.close()
  })
  const errors: unknown[] = []
  const runs: (Slot & { store: SimulatedStore })[] = []
  const join = (name: string) => {
    const store = cluster.connect(name)
    const task = (slot: Slot) => work(runs.push({ ...slot, store }), store)
    void store.every('bill', interval, task, { ...settings, onError: (one) => errors.push(one) })
    return store
  }
  const stores = ['ada', 'bob', 'eve'].map(join)
  return {
    cluster,
    stores,
    join,
    runs,
    errors,
    warnings,
    times: () => runs.map(({ time }) => +time),
  }
}

const hang = () => new Promise(() => {})

test.each([
  ['close', 1, [0]],
  ['crash', 1, [0]],
  ['close', 3, [0, 0]],
  ['crash', 3, [0, 0]],
] as const)('a %s during a run is reported once, with %i attempts', async (end, attempts, all) => {
  const task = start('1d', { attempts }, (_, store) => store.sleep(5000))
  await task.cluster.run(3000)
  await task.runs[0]?.store[end]()
  await task.cluster.run(60_000)
  expect(task.times()).toEqual(all)
  expect(task.warnings).toEqual([expect.stringMatching(/^KONTIKI_TASK_INTERRUPTED .*'bill'/)])
  expect(task.errors).toEqual([])
})

test.each([1, 2])(
  'a run that returns at its signal is interrupted, with %i attempts',
  async (attempts) => {
    const task = start('1d', { attempts }, (number): unknown => {
      return number > 1 || once(task.runs[0]?.signal as AbortSignal, 'abort')
    })
    await task.cluster.run(3000)
    await task.runs[0]?.store.close()
    await task.cluster.run(30_000)
    expect(task.runs).toHaveLength(attempts)
    expect(task.warnings).toEqual([expect.stringMatching(/^KONTIKI_TASK_INTERRUPTED/)])
  },
)

test('failures are repeated after growing delays, and each slot has its own attempts', async () => {
  const task = start('1m', { attempts: 3 }, () => Promise.reject(new Error('no paper')))
  const counts = []
  for (const ms of [4000, 4000, 6000, 4000, 40_000, 60_000]) {
    await task.cluster.run(ms)
    counts.push(task.runs.length)
  }
  expect(counts).toEqual([1, 2, 2, 3, 3, 6])
  expect(task.times()).toEqual([0, 0, 0, 60_000, 60_000, 60_000])
  expect(task.errors.map(String)).toEqual(Array(6).fill('Error: no paper'))
  expect(new Set(task.runs.map(({ fencingToken }) => fencingToken)).size).toBe(6)
})

test('a run whose claim is stored, but not answered, is reported as missed', async () => {
  const task = start('1m', {}, () => {})
  await task.cluster.run(30_000)
  const { propose } = StoreConnection.prototype
  const spy = vi.spyOn(StoreConnection.prototype, 'propose')
  onTestFinished(() => spy.mockRestore())
  spy.mockImplementation(async function (this: StoreConnection, command, settings) {
    const result = await propose.call(this, command, settings)
    const first = command.kind === 'transaction' ? command.success[0] : undefined
    if (first?.kind !== 'put' || !`${Buffer.from(first.value ?? [])}`.includes('T00:01:00')) {
      return result
    }
    throw new KontikiError('SESSION_EXPIRED', 'unknown', 'the answer was lost')
  })
  await task.cluster.run(100_000)
  expect(task.times()).toEqual([0, 120_000])
  expect(task.errors.map(String)).toContainEqual(expect.stringContaining('did not confirm the run'))
})

test('a run that crashes each instance ends after its attempts', async () => {
  const task = start('1d', { attempts: 2 }, (_, store) => hang().then(store.crash() as undefined))
  await task.cluster.run(90_000)
  expect(task.times()).toEqual([0, 0])
})

test('an instance that starts after all others have crashed makes the next attempt', async () => {
  const task = start('1d', { attempts: 5 }, (number) => number > 1 || hang())
  await task.cluster.run(3000)
  for (const store of task.stores) store.crash()
  for (const name of ['new', 'newer']) {
    task.join(name)
    await task.cluster.run(30_000)
    expect(task.times()).toEqual([0, 0])
  }
})

test('an instance that was cut off for minutes repeats no slot', async () => {
  const task = start('20s', {}, () => {})
  await task.cluster.run(5000)
  task.cluster.partition(['ada'])
  await task.cluster.run(120_000)
  task.cluster.heal()
  await task.cluster.run(30_000)
  const times = task.times()
  expect(times.length).toBeGreaterThan(6)
  expect(times).toEqual(times.map((_, at) => (times[0] as number) + 20_000 * at))
})

test('a run that outlasts its slot is a warning, and keeps its lock', async () => {
  const task = start('10s', {}, hang)
  await task.cluster.run(35_000)
  expect(task.warnings).toEqual([expect.stringMatching(/^KONTIKI_TASK_OVERRUN .* after 10 s/)])
  expect(task.runs.map((run) => run.isHeld())).toEqual([true])
})

test('a task that waits because a clock was ahead warns, and runs no slot twice', async () => {
  const task = start('1s', {}, () => {})
  await task.cluster.run(5000)
  expect(task.warnings).toEqual([])
  const { wallClock } = ProcessRuntime.prototype
  const ahead = vi.spyOn(ProcessRuntime.prototype, 'wallClock')
  ahead.mockImplementation(function (this: ProcessRuntime) {
    return wallClock.call(this) + 20_000
  })
  await task.cluster.run(2000)
  ahead.mockRestore()
  await task.cluster.run(25_000)
  expect(task.warnings[0]).toMatch(/^KONTIKI_TASK_CLOCK .*'bill'.* keep the clocks/)
  expect(task.times()).toEqual([...new Set(task.times())].sort((one, other) => one - other))
})

test('a time limit ends a run that ignores its signal', async () => {
  const task = start('10s', { timeLimit: '3s' }, (number) => number > 1 || hang())
  await task.cluster.run(25_000)
  expect(task.times()).toEqual([0, 10_000, 20_000])
  expect(task.errors).toMatchObject([{ code: 'TIMEOUT' }])
  expect(task.runs[0]?.signal.reason).toBe(task.errors[0])
  expect(task.runs.filter((run) => run.isHeld() || !run.signal.aborted)).toEqual([])
  expect(task.warnings).toEqual([])
})

test.each([{ attempts: 0 }, { attempts: '3' }, { timeLimit: 'soon' }, { timeLimit: -1 }])(
  '%j is refused',
  (settings) => {
    expect(() => start('1m', settings as EverySettings, hang)).toThrow(Object.keys(settings)[0])
  },
)

test('an onError that rejects causes a warning, and no unhandled rejection', async () => {
  const cluster = openCluster(1, { store: true })
  onTestFinished(() => cluster.close())
  const warned = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warned.mockRestore())
  const outage = new Error('the reporter is down')
  const task = () => Promise.reject(new Error('the task fails'))
  void cluster.connect('ada').every('bill', '1s', task, { onError: () => Promise.reject(outage) })
  await cluster.run(3000)
  expect(warned).toHaveBeenCalledWith(outage)
})
