/** The index and revision at which a cluster from old data continues. */

import { expect, test } from 'vitest'
import { IndexSkip } from '../../src/cluster/member/skip.ts'
import { encodeConfiguration, entry, makeConfiguration } from '../../src/consensus/raft/index.ts'
import { indexAfterRestore } from '../../src/consensus/state-machine/index.ts'

const now = Date.UTC(2027, 0, 1)

test('clusters from any older data continue above all earlier ones', () => {
  const first = indexAfterRestore(7, now)
  // Each cluster runs for a second, with 100,000 changes.
  const second = indexAfterRestore(first + 5, now + 1000)
  const third = indexAfterRestore(first + 5, now + 2000)
  const fourth = indexAfterRestore(7, now + 3000)
  expect(second).toBeGreaterThan(first + 100_000)
  expect(third).toBeGreaterThan(second + 100_000)
  expect(fourth).toBeGreaterThan(third + 100_000)
})

test('a clock that is behind the data causes a long skip', () => {
  const used = indexAfterRestore(7, now)
  for (const wrong of [0, now - 3_600_000, now]) {
    expect(indexAfterRestore(used, wrong)).toBeGreaterThanOrEqual(used + 1e12)
  }
})

test('a clock that leaves too few safe integers is refused', () => {
  expect(() => indexAfterRestore(7, Date.UTC(2200, 0))).toThrow(/check the clock/)
})

/** Returns a configuration of voters with these incarnations. */
function voters(incarnations: Record<string, number>): Uint8Array {
  const known = new Map(Object.entries(incarnations))
  return encodeConfiguration(makeConfiguration([...known.keys()], null, [], new Map(), known))
}

test.each([
  ['the entry of a recovery', 2, 'configuration', voters({ a: 5 }), true],
  ['the removal of all other members', 1, 'configuration', voters({ a: 5 }), false],
  ['the recovery of another directory', 2, 'configuration', voters({ a: 6 }), false],
  ['a configuration with other members', 2, 'configuration', voters({ a: 5, b: 6 }), false],
  ['a configuration that cannot be read', 2, 'configuration', Uint8Array.of(99), false],
  ['a command', 2, 'command', voters({ a: 5 }), false],
] as const)('only a recovered log is replaced at the start: %s', (_, term, kind, bytes, isDue) => {
  const entries = [entry(1, 1, 'command', Uint8Array.of(1)), entry(2, term, kind, bytes)]
  const data = { storage: { recover: () => ({ entries }) }, backup: null, incarnation: 5 }
  expect(new IndexSkip({ data } as never).isDue).toBe(isDue)
})
