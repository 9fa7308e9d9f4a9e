/** The simulator reads while a follower is ahead of its leader, which lasts only for a moment. */
import { Random } from 'kontiki/internal/base/random.js'
import { expect, test } from 'vitest'
import { type Overrides, runSeed, tellStory } from '../../src/sim/index.ts'
import { drawOptions } from '../../src/sim/swarm.ts'

const overrides: Overrides = {
  ...{ servers: 3, foreign: 0, workload: 'sessions' },
  ...{ safetyMs: 5000, faults: ['lags'] },
}

function hasLeases(seed: number): boolean {
  return drawOptions(new Random(seed).fork('options'), overrides).raft.leaseClockDriftMax !== null
}

test('no route returns a stale read after a follower has answered a write', () => {
  const seeds = Array.from({ length: 100 }, (_, at) => at + 1).filter(hasLeases)
  let windows = 0
  for (const seed of seeds) {
    const result = runSeed(seed, overrides)
    if (result.failure !== null) throw new Error(tellStory(result, null))
    windows += result.marks.count('read everywhere after a follower answered first')
    if (windows >= 40) break
  }
  expect(windows).toBeGreaterThanOrEqual(40)
})
