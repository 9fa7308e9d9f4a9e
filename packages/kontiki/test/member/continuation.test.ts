/** The index and revision at which a cluster from old data continues. */
import { expect, test } from 'vitest'
import { continuationOf } from '../../src/member/index.ts'

const now = Date.UTC(2027, 0, 1)

test('clusters from any older data continue above all earlier ones', () => {
  const first = continuationOf(7, now)
  // Each cluster runs for a second, with 100,000 changes.
  const second = continuationOf(first + 5, now + 1000)
  const third = continuationOf(first + 5, now + 2000)
  const fourth = continuationOf(7, now + 3000)
  expect(second).toBeGreaterThan(first + 100_000)
  expect(third).toBeGreaterThan(second + 100_000)
  expect(fourth).toBeGreaterThan(third + 100_000)
})

test('a clock that is behind the data causes a long skip', () => {
  const used = continuationOf(7, now)
  for (const wrong of [0, now - 3_600_000, now]) {
    expect(continuationOf(used, wrong)).toBeGreaterThanOrEqual(used + 1e12)
  }
})

test('a clock that leaves too few safe integers is refused', () => {
  expect(() => continuationOf(7, Date.UTC(2200, 0))).toThrow(/check the clock/)
})
