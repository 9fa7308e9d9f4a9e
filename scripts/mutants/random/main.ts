/** `npm run mutants -- --random N`: measures which share of random mutants the tests catch. */
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { realpathSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { lockDirectory } from 'kontiki/internal/cluster/disk/index.js'
import { root } from '../workspace.ts'
import { draw, inChangedLines, type Mutant } from './draw.ts'
import { Experiment, reserveFolder } from './experiment.ts'
import type { Judge } from './judge.ts'

export interface RandomOptions {
  readonly count: number
  readonly seed: number
  /** The commit whose differences from the working tree limit the mutants. */
  readonly changed: string | undefined
  readonly folder: string | undefined
  /** Selects the sources and test files that have this text in their path. */
  readonly matching: string
}

/** Resolves to true if all mutants were caught. */
export async function runRandom(options: RandomOptions): Promise<boolean> {
  const { count, seed, changed, folder, matching } = options
  const diff = changed === undefined ? null : diffFrom(changed)
  const given = folder ?? defaultFolder()
  reserveFolder(given)
  const path = realpathSync(given)
  // Two runs in one folder would apply their mutants to the same copy.
  const lock = await lockDirectory(path).catch((error: Error & { code?: string }) => {
    throw error.code === 'LOCKED' ? new Error(`another run of mutants uses ${path}`) : error
  })
  process.on('exit', () => lock.release())
  console.log(`the measurement is in ${path}; the same command continues it`)
  // The handlers of `exit` end the child processes, and print the results so far.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(130))
  const experiment = await Experiment.open(path)
  const matches = experiment.mutants.filter(({ file }) => file.includes(matching))
  if (matches.length === 0) throw new Error(`no source with mutants has ${matching} in its path`)
  const all = diff === null ? matches : inChangedLines(matches, diff)
  const sample = draw(all, count, seed)
  console.log(`${sample.length} of ${all.length} mutants, drawn with seed ${seed}`)
  if (sample.length === 0) return true
  const judge = await experiment.prepareJudge(matching, console.log)
  process.on('exit', () => report(judge, sample, join(path, `seed-${seed}.tsv`)))
  await judge.judge(sample, (mutant) => console.log(rowOf(judge, mutant)))
  return sample.every((mutant) => judge.verdictOf(mutant).result === 'caught')
}

function git(...words: string[]): string {
  const options = { cwd: root, encoding: 'utf8', maxBuffer: 2 ** 30 } as const
  const { status, stdout, stderr, error } = spawnSync('git', words, options)
  if (status !== 0) throw new Error(`git: ${error?.message ?? stderr.trim()}`)
  return stdout
}

function diffFrom(base: string): string {
  const format = ['--unified=0', '--no-color', '--no-ext-diff', '--dst-prefix=b/']
  return git('diff', ...format, '--end-of-options', base, '--')
}

/** Returns a folder that changes with the code and the tests, as far as git tracks them. */
function defaultFolder(): string {
  const state = [root, git('rev-parse', 'HEAD'), diffFrom('HEAD')].join()
  const digest = createHash('sha256').update(state).digest('hex')
  return join(tmpdir(), `kontiki-random-mutants-${digest.slice(0, 12)}`)
}

function rowOf(judge: Judge, mutant: Mutant): string {
  const { result, checks } = judge.verdictOf(mutant)
  const names = checks.map((check) => (typeof check === 'number' ? `seed ${check}` : check))
  const one = names.length === 1 ? names[0] : `one of ${names.length} checks`
  const detail = result === 'caught' ? one : `passed ${names.length} checks`
  return [result, mutant.name, detail].join('\t')
}

function report(judge: Judge, sample: readonly Mutant[], file: string): void {
  const rows = sample.map((mutant) => rowOf(judge, mutant))
  writeFileSync(file, ['result\tmutant\tchecks', ...rows, ''].join('\n'))
  const counts = ['caught', 'survived', 'undecided'].map((result) => {
    return `${rows.filter((row) => row.startsWith(result)).length} ${result}`
  })
  const { unreliable } = judge
  if (unreliable.length > 0) console.log(`failed without a mutant: ${unreliable.join(', ')}`)
  console.log(`${counts.join(', ')}; the results are in ${file}`)
}
