/** The record of faults, which decides when the simulator's checks apply. */
import { expect, test } from 'vitest'
import { CheckedSimulation } from '../../src/sim/world/failure.ts'

/** Returns a condition that an event ends at this time. */
function until(world: CheckedSimulation, endMs: number): () => boolean {
  world.at(endMs, () => {})
  return () => world.now < endMs
}

test('a process is healthy from the end of the last of its outages', () => {
  const world = new CheckedSimulation()
  const { faults } = world
  faults.addOutage('s1', 'partitions', until(world, 30))
  faults.addOutage('s1', 'partitions', until(world, 10))
  world.run(20)
  expect([faults.healthySince('s2'), faults.healthySince('s1', 's2')]).toEqual([0, Infinity])
  expect(faults.mayHaveLostData('s1')).toBe(false)
  world.at(40, () => faults.addOutage('s1', 'clockJumps'))
  world.run(50)
  expect(faults.healthySince('s1')).toBe(40)
  expect([30, 31].map((sinceMs) => faults.has('s1', 'partitions', sinceMs))).toEqual([true, false])
})

test('damage excuses a loss of data while it lasts, and no delay', () => {
  const world = new CheckedSimulation()
  const { faults } = world
  faults.addDamage('s1', 'bitFlips', until(world, 10))
  expect([faults.mayHaveLostData('s1'), faults.mayHaveLostData('s2')]).toEqual([true, false])
  expect(faults.healthySince('s1')).toBe(0)
  world.run(20)
  expect(faults.mayHaveLostData('s1')).toBe(false)
})
