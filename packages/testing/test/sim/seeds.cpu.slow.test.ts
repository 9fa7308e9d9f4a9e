/**
 * Seeds of the simulator with particular settings. A failure prints its history and how to repeat
 * it. The stages `seeds` and `more-seeds` of `.ci/run` have the seeds with the default settings.
 */
import { describe, expect, test } from 'vitest'
import {
  type Overrides,
  type RunResult,
  runSeed,
  tellStory,
  traceLine,
} from '../../src/sim/index.ts'

const overrides: Overrides = { servers: null, foreign: null, safetyMs: 10_000, faults: null }

function passes(seed: number, of: Overrides): RunResult {
  const result = runSeed(seed, of)
  if (result.failure !== null) throw new Error(tellStory(result, null))
  return result
}

describe('seeds pass', () => {
  test.each(['sessions', 'commands'] as const)('two with %s as the workload', (workload) => {
    for (let seed = 1; seed <= 2; seed++) passes(seed, { ...overrides, workload })
  })

  test('three with servers that join, leave, lose their data and meet unknown servers', () => {
    for (let seed = 1; seed <= 3; seed++) passes(seed, { ...overrides, members: true })
  })

  test('one in which the hello of an unknown server completes the bootstrap', () => {
    passes(9100160, { ...overrides, safetyMs: 30_000, members: true })
  })

  test('one in which a closing leader begins its snapshot within a batch', () => {
    passes(262408005, { ...overrides, safetyMs: 30_000, members: true })
  })

  test('two with instances that find each other, and are all replaced', () => {
    for (let seed = 1; seed <= 2; seed++) {
      const { marks } = passes(seed, { ...overrides, discovery: true })
      expect(marks.count('all instances replaced in a deploy')).toBe(1)
    }
  })

  test('one with a large write after a fault that has turned the checkers off', () => {
    const { marks } = passes(7700047, { ...overrides, discovery: true })
    expect(marks.count('large write committed over slow links')).toBe(1)
  })

  test('three with one server that speaks only Listing 1', () => {
    for (let seed = 1; seed <= 3; seed++) passes(seed, { ...overrides, servers: 3, foreign: 1 })
  })

  test('and without faults commit a good part of the proposals', () => {
    const sum = { committed: 0, proposals: 0 }
    for (let seed = 1; seed <= 5; seed++) {
      const result = passes(seed, { ...overrides, servers: 3, faults: [], workload: 'commands' })
      expect(result.elections).toBeGreaterThan(0)
      sum.committed += result.committed
      sum.proposals += result.proposals
    }
    expect(sum.proposals).toBeGreaterThan(50)
    expect(sum.committed).toBeGreaterThan(sum.proposals / 5)
  })
})

describe('a seed determines the run', () => {
  function traceOf(seed: number): string {
    const lines: string[] = []
    const result = runSeed(seed, { ...overrides, servers: 3 }, (event) =>
      lines.push(traceLine(event)),
    )
    return `${lines.join('\n')}\n${result.fingerprint}`
  }

  test('the same seed gives the same trace byte for byte, and another one does not', () => {
    const trace = traceOf(42)
    expect(trace.length).toBeGreaterThan(5000)
    expect(traceOf(42)).toBe(trace)
    expect(traceOf(43)).not.toBe(trace)
  })

  test('also if servers join and leave', () => {
    const eventsOf = (seed: number): readonly string[] | undefined => {
      return passes(seed, { ...overrides, members: true }).members?.told
    }
    expect(eventsOf(7)?.length).toBeGreaterThan(50)
    expect(eventsOf(7)).toEqual(eventsOf(7))
  })
})
