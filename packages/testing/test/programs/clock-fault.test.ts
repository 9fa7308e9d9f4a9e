/** The simulator sets a wrong wall-clock time only where a majority can correct it. */
import { Random } from 'kontiki/internal/base/random.js'
import { expect, test } from 'vitest'
import { createWorkloads, play, programOptions } from '../../src/programs/run.ts'
import { Stage } from '../../src/programs/stage.ts'
import { faultNamed, HostWorld, Marks } from '../../src/sim/index.ts'

test('the only voter, as after `kontiki recover`, keeps the right time', async () => {
  const overrides = { servers: 1, foreign: null, safetyMs: 15_000, faults: null, programs: true }
  const fits = (seed: number): boolean => {
    const { pace, disaster } = programOptions(seed, overrides)
    return pace === 1 && disaster === 'recover'
  }
  let seed = 1
  while (!fits(seed)) seed += 1
  const keys = { faults: [], activities: ['keys' as const], smallQuotaBytes: null }
  const options = { ...programOptions(seed, overrides), ...keys, hasWrongClock: true }
  const marks = new Marks()
  const world = new HostWorld({
    ...{ options, faultNamed, marks, random: new Random(seed) },
    createWorkloads: (created) => createWorkloads(new Stage(created, options)),
  })
  await play(world, false)
  expect(world.failure).toBeNull()
  expect(world.told.filter((line) => line.includes('the clock of'))).toEqual([])
  expect(marks.count('key of a program expired')).toBeGreaterThan(0)
})
