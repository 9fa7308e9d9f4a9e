/** The simulation of a cluster whose counters begin just below 2^31 or 2^32. */
import { SessionMachine } from 'kontiki/internal/consensus/state-machine/index.js'
import { expect, onTestFinished, test, vi } from 'vitest'
import { type Overrides, runSeed, tellStory } from '../../src/sim/index.ts'
import { runOldCluster } from '../../src/sim/run.ts'

const overrides: Overrides = { servers: null, foreign: null, safetyMs: 10_000, faults: null }

test('each counter passes both limits, and no check fails', () => {
  const passed = new Set<string>()
  for (let seed = 1; seed <= 12; seed++) {
    const { failure, firstCounters, checkers, clients } = runOldCluster(seed, overrides, null)
    expect(failure, `seed ${seed}`).toBeNull()
    const last = {
      index: checkers.ledger.lastIndex,
      term: checkers.elections.maxTerm,
      revision: Number(clients?.oracle.history.last.revision),
    }
    for (const name of ['index', 'term', 'revision'] as const) {
      const bits = Math.ceil(Math.log2(Number(firstCounters?.[name])))
      if (last[name] > 2 ** bits) passed.add(`${name} ${bits}`)
    }
  }
  expect([...passed].sort().join()).toBe(
    'index 31,index 32,revision 31,revision 32,term 31,term 32',
  )
})

test('one seed in three finds an index that is stored in 32 bits', () => {
  const { applyStep } = SessionMachine.prototype
  const spy = vi.spyOn(SessionMachine.prototype, 'applyStep')
  onTestFinished(() => spy.mockRestore())
  spy.mockImplementation(function (this: SessionMachine, entry) {
    Buffer.alloc(4).writeInt32LE(entry.index)
    return applyStep.call(this, entry)
  })
  const stories = [1, 2, 3].map((seed) =>
    tellStory(runSeed(seed, { ...overrides, members: false }), null),
  )
  expect(stories).toEqual([
    'seed 1 passed',
    expect.stringContaining('began at index'),
    'seed 3 passed',
  ])
})

test('a leader that receives only read barriers does not count as stuck', () => {
  // In this run, the client's attempts are shorter than a round trip.
  const { failure } = runOldCluster(7200089, { ...overrides, safetyMs: 30_000 }, null)
  expect(failure).toBeNull()
})
