/** The simulation of `openReplica`: what its runs reach, and that they find bugs. */
import { Journal } from 'kontiki/internal/api/open-replica/index.js'
import { afterEach, expect, test, vi } from 'vitest'
import { runWithPrograms } from '../../src/programs/index.ts'
import { Summary, tellStory } from '../../src/sim/index.ts'

const overrides = { servers: null, foreign: null, safetyMs: 30_000, faults: null, replica: true }
const { save, saveSnapshot, finishCopy } = Journal.prototype

afterEach(() => void vi.restoreAllMocks())

async function firstFailure(): Promise<string> {
  for (let seed = 4; seed <= 40; seed += 4) {
    const result = await runWithPrograms(seed, overrides)
    if (result.failure !== null) return tellStory(result, null)
  }
  return 'all seeds passed'
}

test('runs pass with calls, snapshots, lost storages and interrupted recoveries', async () => {
  const snapshots = vi.spyOn(Journal.prototype, 'saveSnapshot')
  const copies = vi.spyOn(Journal.prototype, 'finishCopy')
  const summary = new Summary()
  for (let seed = 1; seed <= 15; seed++) {
    const result = await runWithPrograms(seed, overrides)
    expect(tellStory(result, null)).toBe(`seed ${seed} passed`)
    summary.add(result)
  }
  const checks = Object.entries(summary.checks).filter(([name]) => name.startsWith('replica:'))
  expect(checks.filter(([, count]) => count === 0)).toEqual([])
  expect(summary.checks['replica: a call sees all completed calls']).toBeGreaterThan(15 * 100)
  expect(summary.faults.kills).toBeGreaterThan(15 * 5)
  expect(summary.faults.emptiedDisks).toBeGreaterThan(5)
  expect(snapshots.mock.calls.filter((call) => call[2] === 'received').length).toBeGreaterThan(15)
  expect(copies.mock.settledResults.map(({ type }) => type)).toContain('rejected')
})

test('a seed has the same run each time', async () => {
  const [one, other] = [await runWithPrograms(2, overrides), await runWithPrograms(2, overrides)]
  expect(one.replica?.told.length).toBeGreaterThan(50)
  expect(other.replica).toEqual(one.replica)
})

test('a run fails if members send before they save', async () => {
  const queues = new WeakMap<Journal, Promise<void>>()
  vi.spyOn(Journal.prototype, 'save').mockImplementation(async function (this: Journal, ...given) {
    await queues.get(this)
    queues.set(
      this,
      save.apply(this, given).catch(() => {}),
    )
  })
  expect(await firstFailure()).toMatch(/broken +durable data is kept/)
})

test('a run fails if an abandoned snapshot is activated, and tells how to repeat it', async () => {
  const spy = vi.spyOn(Journal.prototype, 'saveSnapshot')
  spy.mockImplementation(function (this: Journal, snapshot, pieces, origin, isAbandoned) {
    return saveSnapshot.call(this, snapshot, isAbandoned() ? [] : pieces, origin, () => false)
  })
  const story = await firstFailure()
  expect(story).toContain('the snapshot is incomplete')
  expect(story).toMatch(/kontiki sim --seed \d+ --minutes 0.5 --replica --trace/)
})

test('a run fails if a recovery leaves out entries', async () => {
  const spy = vi.spyOn(Journal.prototype, 'finishCopy')
  spy.mockImplementation(function (this: Journal, state, content) {
    return finishCopy.call(this, state, content, [])
  })
  expect(await firstFailure()).toMatch(/broken +(linearizability|exactly once)/)
})
