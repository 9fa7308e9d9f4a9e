/** Seeds of the runs in which programs use locks, elections, `every`, watches and `observe`. */
import { expect, test } from 'vitest'
import { runWithPrograms } from '../src/programs/index.ts'
import { Marks, type RunResult, tellStory } from '../src/sim/index.ts'

async function passes(seed: number): Promise<RunResult> {
  const overrides = { servers: 3, foreign: null, safetyMs: 8000, faults: null, programs: true }
  const result = await runWithPrograms(seed, overrides)
  if (result.failure !== null) throw new Error(tellStory(result, null))
  return result
}

test('seeds pass, also with a restore and a recovery', async () => {
  const wanted = ['lock acquired', 'interval ran', 'backup restored']
  wanted.push('cluster recovered from one directory', 'state with shared objects restored')
  const marks = new Marks()
  const missed = () => marks.missedNames.filter((mark) => wanted.includes(mark))
  for (let seed = 1; seed <= 20 && missed().length > 0; seed++) {
    marks.add((await passes(seed)).marks)
  }
  expect(missed()).toEqual([])
})

test('a seed determines the run', async () => {
  const [one, other] = await Promise.all([passes(1), passes(1)])
  expect(one.programs?.told.length).toBeGreaterThan(50)
  expect(other.programs?.told).toEqual(one.programs?.told)
  expect(other.events).toBe(one.events)
})
