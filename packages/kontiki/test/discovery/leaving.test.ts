/** How long a closing voter waits for the hand-over of its vote. */
import { expect, test } from 'vitest'
import { DepartureWait } from '../../src/cluster/discovery/leaving.ts'
import type { Readiness } from '../../src/cluster/discovery/messages.ts'
import { makeConfiguration, type RaftState } from '../../src/consensus/raft/index.ts'

/** Returns the time at which the wait ends, with this report of the leader at each time. */
function waitedMs(
  learners: string[],
  report: (now: number) => Partial<Readiness> | null,
  isUninformed = false,
) {
  const state = {
    configuration: makeConfiguration(['a', 'b', 'c'], null, learners, new Map()),
    configurations: { newestIndex: 1 },
    role: { kind: 'follower', leaderId: 'b' },
  } as RaftState
  const leaving = new DepartureWait(0, 20_000, isUninformed)
  for (let now = 0; ; now += 100) {
    const given = report(now)
    const readiness = given && {
      safeIndex: 0,
      workingIndex: 0,
      mayLeave: false,
      progress: 0,
      ...given,
    }
    if (leaving.isOver(now, state, readiness)) return now
  }
}

test('a voter waits while its successor catches up, up to the limit', () => {
  expect(waitedMs(['d'], (now) => ({ progress: now + 1, mayLeave: now >= 9000 }))).toBe(9000)
  expect(waitedMs(['d'], (now) => ({ progress: now + 1 }))).toBe(20_000)
})

test('a voter gives up 4 s after the last progress', () => {
  expect(waitedMs(['d'], (now) => ({ progress: Math.min(now, 6000) + 1 }))).toBe(10_000)
})

test('without learners a voter waits 1 s, unless it has only just started', () => {
  expect(waitedMs([], () => null)).toBe(1000)
  expect(waitedMs([], () => null, true)).toBe(4000)
})
