/**
 * Chooses among the costly cases of a test. The seed is `SAMPLE`, or else depends on the commit, so
 * a failure can be repeated, and all cases run over time. With `ALL_CASES=1`, they all run at once.
 */
import { spawnSync } from 'node:child_process'
import { Random } from 'kontiki/internal/base/random.js'

export const wantsAllCases: boolean = process.env.ALL_CASES === '1'

/** Returns the seed of all samples. `.ci/run` derives the same number from the commit. */
export function sampleSeed(): number {
  const { SAMPLE: given } = process.env
  if (given) {
    if (/^[1-9]\d{0,8}$/.test(given)) return Number(given)
    throw new Error('SAMPLE must be a number from 1 to 999999999')
  }
  const { status, stdout } = spawnSync('git', ['rev-parse', 'HEAD'], { cwd: import.meta.dirname })
  return status === 0 ? Number.parseInt(stdout.toString().slice(0, 7), 16) + 1 : 1
}

/** Returns `count` of the cases in a random order, and prints the seed. */
export function sampleOf<Case>(what: string, cases: readonly Case[], count = 1): Case[] {
  if (wantsAllCases) return [...cases]
  const seed = sampleSeed()
  const chosen = new Random(`${what} ${seed}`).shuffle(cases).slice(0, count)
  process.stdout.write(`${what}: ${chosen.length} of ${cases.length}, with SAMPLE=${seed}\n`)
  return chosen
}

/** Returns a filter that accepts every fifth step, from a start that the seed selects. */
export function sampleOfSteps(what: string): (step: number) => boolean {
  const starts = sampleOf(what, [0, 1, 2, 3, 4])
  return (step) => starts.includes(step % 5)
}
