/** A few simulated runs of `openReplica`. simulation.slow.test.ts has many. */
import { expect, test } from 'vitest'
import { ReplicaWorld } from './simulation.ts'

test.each([1, 2, 3])('seed %i is linearizable', async (seed) => {
  const world = new ReplicaWorld(seed)
  await world.run()
  expect(world.counts.operations).toBeGreaterThan(0)
})
