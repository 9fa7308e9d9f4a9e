/**
 * Chooses among the costly cases of a test. The choice depends on the commit, so a failure can be
 * repeated, and all cases run over time. With `ALL_CASES=1`, they all run at once.
 */
import { spawnSync } from 'node:child_process'
import { Random } from 'kontiki/internal/base/random.js'

export const wantsAllCases: boolean = process.env.ALL_CASES === '1'

/** Returns the short hash of the commit, or a constant outside of a clone. */
export function commitSeed(): string {
  const { status, stdout } = spawnSync('git', ['rev-parse', 'HEAD'], { cwd: import.meta.dirname })
  return status === 0 ? stdout.toString().slice(0, 8) : 'none'
}

/** Returns a list with one of the cases, and prints the choice. */
export function sampleOf(what: string, cases: readonly string[]): string[] {
  if (wantsAllCases) return [...cases]
  const seed = commitSeed()
  const chosen = new Random(`${what} ${seed}`).pick(cases)
  process.stdout.write(`${what} for commit ${seed}: ${chosen} (ALL_CASES=1 runs all)\n`)
  return [chosen]
}

/** Returns the oldest release, one of those in between, and the newest. */
export function sampleOfReleases(what: string, releases: readonly string[]): string[] {
  return [...releases.slice(0, 1), ...sampleOf(what, releases.slice(1, -1)), ...releases.slice(-1)]
}
