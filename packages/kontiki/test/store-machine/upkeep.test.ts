/** Automatic compaction deletes old history, and younger history if the store would be full. */
import { expect, test } from 'vitest'
import { PeriodicCompaction, StoreMachine } from '../../src/store/machine/index.ts'

const empty = new StoreMachine().describe()

test('compacts at revisions that were current the given time ago', () => {
  const compaction = new PeriodicCompaction(60_000)
  const compacted: [number, number][] = []
  // The store has one change each second.
  for (let second = 0; second <= 90; second += 0.5) {
    const revision = Math.floor(second) + 1
    const due = compaction.tick(second * 1000, { ...empty, revision })
    if (due !== null) compacted.push([second, due])
  }
  expect(compacted).toEqual([
    [60, 1],
    [66, 7],
    [72, 13],
    [78, 19],
    [84, 25],
    [90, 31],
  ])
})

test.each([0, 1e6])('compacts earlier at the quota, with %d revisions to keep', (revisions) => {
  const compaction = new PeriodicCompaction(60_000, revisions)
  const endless = new PeriodicCompaction(Infinity)
  let compactRevision = 0
  // Each second, a key of one kilobyte is changed a hundred times.
  for (let second = 1; second <= 120; second++) {
    const revision = 100 * second
    const bytes = 1000 * (revision - compactRevision)
    const stats = { ...empty, revision, bytes, historyBytes: bytes - 1000, quotaBytes: 3_000_000 }
    expect(bytes).toBeLessThan(0.8 * stats.quotaBytes)
    compactRevision = compaction.tick(second * 1000, stats) ?? compactRevision
    expect(endless.tick(second * 1000, stats)).toBeNull()
  }
  expect(compactRevision).toBeGreaterThan(10_000)
})

test('does not compact again if nothing has changed', () => {
  const compaction = new PeriodicCompaction(60_000)
  const compacted: number[] = []
  for (let second = 0; second <= 600; second++) {
    const compactRevision = compacted.at(-1) ?? empty.compactRevision
    const due = compaction.tick(second * 1000, { ...empty, revision: 7, compactRevision })
    if (due !== null) compacted.push(due)
  }
  expect(compacted).toEqual([7])
})

test('a history without a time limit loses only its older half at the quota', () => {
  const compaction = new PeriodicCompaction(Number.MAX_SAFE_INTEGER)
  const stats = { ...empty, revision: 1000, compactRevision: 0, quotaBytes: 1000 }
  expect([0, 250].map((ms) => compaction.tick(ms, stats))).toEqual([null, null])
  const short = { ...stats, bytes: 900, historyBytes: 800 }
  expect(compaction.tick(500, short)).toBe(500)
})
