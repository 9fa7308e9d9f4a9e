/** 200 simulated runs of `openReplica`, and the proof that such runs find a bug. */
import { expect, test } from 'vitest'
import { ReplicaWorld } from './simulation.ts'

const seedsFrom = (first: number) => Array.from({ length: 25 }, (_, at) => first + at)

test.each([1, 26, 51, 76, 101, 126, 151, 176])(
  '25 seeds from %i are linearizable',
  async (first) => {
    const total = {
      operations: 0,
      crashes: 0,
      snapshots: 0,
      installs: 0,
      changes: 0,
      tornRecords: 0,
    }
    for (const seed of seedsFrom(first)) {
      const world = new ReplicaWorld(seed)
      await expect.soft(world.run(), `seed ${seed}`).resolves.toBeUndefined()
      for (const name of Object.keys(total) as (keyof typeof total)[]) {
        total[name] += world.counts[name]
      }
    }
    expect(total.operations).toBeGreaterThan(25 * 50)
    expect(total.crashes).toBeGreaterThan(25 * 5)
    expect(total.snapshots).toBeGreaterThan(25 * 5)
    expect(total.installs).toBeGreaterThan(25)
    expect(total.tornRecords).toBeGreaterThan(5)
    expect(total.changes).toBeGreaterThanOrEqual(25)
  },
)

test('the runs fail if members send before they save', async () => {
  // The bug can also stop a cluster, which does not show that the checks of safety work.
  const unsafe = /contradicts its outcome|history is not|two leaders/
  let problem = ''
  for (const seed of seedsFrom(1)) {
    problem = await new ReplicaWorld(seed, 'early').run().then(() => '', String)
    if (unsafe.test(problem)) break
  }
  expect(problem).toMatch(unsafe)
})
