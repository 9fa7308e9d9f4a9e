/** The first run of a new or changed cron schedule, if no instance is running at its time. */

import { ProcessRuntime } from '@kontiki/testing/internal/simulated-program.js'
import { expect, test, vi } from 'vitest'
import { open } from '../../../../test/harness/queues.ts'

const hourMs = 3_600_000
const nightly = '0 2 * * *'

function openService({ attempts = 1, failingHour = -1 } = {}) {
  const { cluster, eve } = open()
  const clock = vi.spyOn(ProcessRuntime.prototype, 'wallClock')
  /** Runs two instances briefly at this hour. Resolves with the hours of their runs. */
  const runAt = async (hour: number, schedule = nightly, timeZone = 'UTC') => {
    const aheadMs = hour * hourMs - cluster.nowMs
    clock.mockImplementation(() => Math.floor(cluster.nowMs + aheadMs))
    const seen: unknown[] = []
    const settings = { timeZone, attempts, onError: (error: unknown) => seen.push(error) }
    const stores = ['a', 'b'].map((name) => cluster.connect(name + Math.floor(60 * hour)))
    const task = ({ time }: { time: Date }): void => {
      if (hour === failingHour) throw new Error('failed')
      seen.push(+time / hourMs)
    }
    for (const store of stores) void store.every('task', schedule, task, settings)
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
  await operator.put('every/task:status', status, { internal: true })
  expect(await runAt(hour)).toEqual(runs)
  expect(await runAt(56)).toEqual([50])
})

/** Opens a service whose nightly task has had its run of hour 2. */
async function openAfterFirstRun(settings?: Parameters<typeof openService>[0]) {
  const service = openService(settings)
  await service.runAt(1)
  expect(await service.runAt(2)).toHaveLength(1)
  return service
}

test.each([
  ['0 3 * * *', 'UTC', 27],
  ['0 20 * * *', 'UTC', 44],
  [nightly, 'Etc/GMT+1', 27],
])('a task that has run and moves to %s in %s waits a day', async (schedule, timeZone, next) => {
  const { runAt } = await openAfterFirstRun()
  expect(await runAt(21, schedule, timeZone)).toEqual([])
  // This restart is after the next time of the old schedule.
  expect(await runAt(26.5, schedule, timeZone)).toEqual([])
  expect(await runAt(next + 1, schedule, timeZone)).toEqual([next])
})

test('a task that moves twice and then back has no extra run', async () => {
  const { runAt } = await openAfterFirstRun()
  expect(await runAt(8, '0 3 * * *')).toEqual([])
  expect(await runAt(9, '0 4 * * *')).toEqual([])
  expect(await runAt(10)).toEqual([])
  expect(await runAt(27)).toEqual([26])
})

test.each([
  ['the old schedule has missed a run', 32, '0 3 * * *', 27],
  ['it has missed a run, and the new time is still ahead', 27, '0 9 * * *', 9],
  ["today's run moves to an earlier time that has passed", 25.5, '0 1 * * *', 25],
  ['the new schedule is an interval', 8.5, '4h', 8],
])('a moved task runs at once if %s', async (_, hour, schedule, slot) => {
  const { runAt } = await openAfterFirstRun()
  expect(await runAt(hour, schedule)).toEqual([slot])
  expect(await runAt(hour + 1, schedule)).toEqual([])
})

test.each([
  [2, [3]],
  [-1, []],
])('a moved task with attempts runs again only after a failure (%i)', async (failingHour, runs) => {
  const { runAt } = await openAfterFirstRun({ attempts: 3, failingHour })
  expect(await runAt(8, '0 3 * * *')).toEqual(runs)
})

// Day 0 is Thursday, 1 January 1970.
test.each([
  ['0 0 20 * *', '0 0 1 * *', 19, 40, [31]],
  ['0 0 20 * *', '0 0 28 * *', 19, 40, []],
  ['0 0 * * 5', '0 0 * * 1', 1, 5, [4]],
  ['0 0 * * 1', '0 0 * * 3', 4, 7, []],
  ['0 0 * * 0', '0 0 * * 1', 3, 5, []],
])('a move from %s to %s keeps one run per period', async (from, to, lastDay, deployDay, days) => {
  const { runAt } = openService()
  await runAt(24 * lastDay - 1, from)
  expect(await runAt(24 * lastDay, from)).toHaveLength(1)
  expect(await runAt(24 * deployDay, to)).toEqual(days.map((day) => 24 * day))
})

// The times are minutes in UTC.
test.each([
  ['50 * * * *', '10 * * * *', 'UTC', 110, 150, [130]],
  ['10 * * * *', '50 * * * *', 'UTC', 70, 115, []],
  ['50 * * * *', '10 * * * *', 'Asia/Kolkata', 80, 120, [100]],
  ['10 * * * *', '50 * * * *', 'Asia/Kolkata', 100, 145, []],
  ['25,55 * * * *', '0,30 * * * *', 'UTC', 85, 100, [90]],
  ['0 2,12 * * *', '0 2,11 * * *', 'UTC', 120, 690, [660]],
  ['0 2,12 * * *', '0 3,12 * * *', 'UTC', 120, 690, []],
  ['0 7,15 * * *', '0 8,16 * * *', 'UTC', 420, 510, []],
  ['50 */2 * * *', '10 */2 * * *', 'UTC', 170, 270, [250]],
])('a move from %s to %s in %s loses and adds no run', async (from, to, zone, last, now, runs) => {
  const { runAt } = openService()
  await runAt((last - 5) / 60, from, zone)
  expect(await runAt(last / 60, from, zone)).toHaveLength(1)
  expect(await runAt(now / 60, to, zone)).toEqual(runs.map((minute) => minute / 60))
})

test('an invalid stored schedule does not stop the task', async () => {
  const { runAt, operator } = await openAfterFirstRun()
  const status = Object((await operator.get('every/task:status'))?.value)
  await operator.put('every/task:status', { ...status, schedule: '* x' }, { internal: true })
  expect(await runAt(27)).toEqual([26])
})
