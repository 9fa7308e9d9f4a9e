/** The first run of a cron task, if no instance is running at its time. */
import { expect, test, vi } from 'vitest'
import { ProcessRuntime } from '../src/simulated-program.ts'
import { open } from './queues.ts'

const hourMs = 3_600_000
const nightly = '0 2 * * *'

function openService() {
  const { cluster, eve } = open()
  const clock = vi.spyOn(ProcessRuntime.prototype, 'wallClock')
  /** Runs two instances briefly at this hour. Resolves with the hours of their runs. */
  const runAt = async (hour: number, schedule = nightly, timeZone = 'UTC') => {
    const aheadMs = hour * hourMs - cluster.nowMs
    clock.mockImplementation(() => Math.floor(cluster.nowMs + aheadMs))
    const seen: unknown[] = []
    const settings = { timeZone, onError: (error: unknown) => seen.push(error) }
    const stores = ['a', 'b'].map((name) => cluster.connect(name + Math.floor(hour)))
    for (const store of stores) {
      void store.every('task', schedule, ({ time }) => seen.push(+time / hourMs), settings)
    }
    await cluster.run(3000)
    await Promise.all(stores.map((store) => store.close()))
    return seen
  }
  return { runAt, operator: eve }
}

test.each([
  [8, 2],
  [56, 50],
])('an instance that starts at hour %i runs the slot of hour %i, once', async (hour, slot) => {
  const { runAt } = openService()
  expect(await runAt(1)).toEqual([])
  expect(await runAt(hour)).toEqual([slot])
  expect(await runAt(hour + 1)).toEqual([])
})

test.each([
  ['0 3 * * *', 'UTC'],
  [nightly, 'Etc/GMT+1'],
])('a task that changes to %s in %s waits for its new time', async (schedule, timeZone) => {
  const { runAt } = openService()
  await runAt(1)
  expect(await runAt(8, schedule, timeZone)).toEqual([])
  expect(await runAt(32, schedule, timeZone)).toEqual([27])
})

test.each([
  ['just missed', 26.5, {}, [26]],
  ['missed long ago', 40, {}, []],
  ['missed long ago, after a rollback', 40, { keptFirstAt: 2 * hourMs }, []],
])('an upgrade finds a first slot that 0.5.0 has %s', async (_, hour, fields, runs) => {
  const { runAt, operator } = openService()
  const definition = { schedule: nightly, timeZone: 'UTC', firstAt: 26 * hourMs }
  const status = { running: null, last: null, failures: 0, ...definition, ...fields }
  await operator.put('every/task:status', status)
  expect(await runAt(hour)).toEqual(runs)
  expect(await runAt(56)).toEqual([50])
})
