/** A seed shrinks the library's fixed limits, but only for its own run. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { blockBytes } from '../../../kontiki/src/consensus/storage/snapshot-files.ts'
import { withLimitsOfSeed } from '../../src/programs/limits.ts'
import { drawLimits, type Overrides, runSeed, tellStory } from '../../src/sim/index.ts'

const [real, small] = [65_536, 256]
const seeds = Array.from({ length: 40 }, (_, at) => at + 1)
const seed = seeds.find((one) => drawLimits(one).has('snapshot.blockBytes')) as number
const plainSeed = seeds.find((one) => drawLimits(one).size === 0) as number
const overrides: Overrides = { servers: 1, foreign: 0, safetyMs: 100, faults: [] }

test("the caller's sink has the real limits, and so has the code after a run", () => {
  const seen = new Set<number>()
  runSeed(seed, overrides, () => seen.add(blockBytes()))
  expect([...seen, blockBytes()]).toEqual([real, real])
})

test('a run has small limits, which end with an exception', () => {
  const throwing = {
    ...overrides,
    get servers(): number {
      throw new Error(`blocks of ${blockBytes()} bytes`)
    },
  }
  expect(() => runSeed(seed, throwing)).toThrow(`blocks of ${small} bytes`)
  expect(blockBytes()).toBe(real)
})

test('a run with promises hides its limits from concurrent runs and other code', async () => {
  const readAfter = async (turns: number): Promise<number> => {
    for (let turn = 0; turn < turns; turn++) await nextTurn()
    return blockBytes()
  }
  const long = withLimitsOfSeed(seed, () => readAfter(3))
  const short = withLimitsOfSeed(plainSeed, () => readAfter(1))
  expect(await Promise.all([long, short, readAfter(2)])).toEqual([small, real, real])
})

test('work that outlives a rejected run has the real limits', async () => {
  let late: Promise<number> | undefined
  const run = withLimitsOfSeed(seed, () => {
    late = nextTurn().then(blockBytes)
    throw new Error('failed')
  })
  await expect(run).rejects.toThrow('failed')
  expect(await withLimitsOfSeed(seed, async () => late)).toBe(real)
})

test('the report of a failure names the shrunk limits', () => {
  const failure = { broken: 'liveness', detail: '', atMs: 0, stack: null } as const
  const story = tellStory({ ...runSeed(seed, overrides), failure }, null)
  expect(story).toContain(`snapshot.blockBytes=${small}`)
})
