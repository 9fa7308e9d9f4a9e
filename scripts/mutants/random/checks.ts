/** Runs test files or seeds on a copy of the repository, in child processes. */
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Program } from '@kontiki/testing/internal/process/index.js'
import type { Check } from './probes.ts'

export type Result =
  | { readonly kind: 'passed' }
  | { readonly kind: 'timeout' }
  /** `suspects` has the check that has failed, or all of them if the whole process has failed. */
  | { readonly kind: 'failed'; readonly suspects: readonly Check[] }

interface Settings {
  readonly limitMs: number
  /** The journal in which the checks record their coverage. */
  readonly coverage?: string
}

/** The first seeds of `.ci/run`. They include each kind of run. */
const seeds = Array.from({ length: 20 }, (_, at) => at + 1)

const config = 'mutants.config.ts'
const report = 'mutants.report.json'
const sibling = (name: string): string => fileURLToPath(new URL(name, import.meta.url))

/** Returns the fast test files and the seeds. */
export function listChecks(tree: string): Check[] {
  const packages = readdirSync(join(tree, 'packages')).map((name) => `packages/${name}`)
  const tests = ['.', 'course', ...packages]
    .filter((folder) => readdirSync(join(tree, folder)).includes('test'))
    .flatMap((folder) => {
      const files = readdirSync(join(tree, folder, 'test'), { recursive: true, encoding: 'utf8' })
      return files.map((file) => join(folder, 'test', file).replaceAll('\\', '/'))
    })
  return [...tests.filter((file) => /(?<!\.slow)\.test\.ts$/.test(file)).sort(), ...seeds]
}

/** Runs checks of one kind. Without `coverage`, it stops at the first failure. */
export async function runChecks(
  tree: string,
  checks: readonly Check[],
  { limitMs, coverage }: Settings,
): Promise<Result> {
  const hasSeeds = typeof checks[0] === 'number'
  const words = hasSeeds ? [sibling('run-seeds.js'), ...checks.map(String)] : prepareVitest(tree)
  const settings = JSON.stringify(vitestSettings(checks, coverage !== undefined))
  // A killed seed leaves its databases behind, so they go into the folder of the measurement.
  const temporary = hasSeeds ? { TMPDIR: join(tree, '..') } : {}
  const env = { MUTANTS_COVERAGE: coverage, MUTANTS_VITEST: settings, ...temporary }
  const program = new Program([process.execPath, ...words], { cwd: tree, env, hasGroup: true })
  let isLate = false
  const timer = setTimeout(() => {
    isLate = true
    program.signal('SIGKILL')
  }, limitMs)
  const { status, stdout } = await program.ended
  clearTimeout(timer)
  if (isLate) return { kind: 'timeout' }
  if (status === 0) return { kind: 'passed' }
  const failed = hasSeeds ? Number(stdout.match(/(?<=^seed )\d+$/gm)?.at(-1)) : failedFile(tree)
  const suspects = checks.filter((check) => check === failed)
  return { kind: 'failed', suspects: suspects.length > 0 ? suspects : checks }
}

function vitestSettings(files: readonly Check[], hasCoverage: boolean): object {
  const setupFiles = ['test/harness/typescript.mjs', sibling('test-setup.js')]
  return {
    include: files,
    ...(hasCoverage ? { setupFiles } : { bail: 1 }),
    ...{ maxWorkers: 1, silent: true, reporters: ['json'], outputFile: report },
  }
}

/** Writes the configuration of Vitest, and returns its command. */
function prepareVitest(tree: string): string[] {
  const lines = [
    `import { withoutLanes as usual } from './vitest.config.ts'`,
    'const settings = JSON.parse(process.env.MUTANTS_VITEST)',
    'export default { ...usual, test: { ...usual.test, ...settings } }',
  ]
  writeFileSync(join(tree, config), lines.join('\n'))
  rmSync(join(tree, report), { force: true })
  return ['node_modules/vitest/vitest.mjs', 'run', '--config', config]
}

function failedFile(tree: string): string | undefined {
  try {
    const { testResults } = JSON.parse(readFileSync(join(tree, report), 'utf8'))
    const { name } = testResults.find(({ status }: { status: string }) => status === 'failed')
    return relative(tree, name).replaceAll('\\', '/')
  } catch {
    // The test runner has crashed, or has caught an error outside of any test.
    return undefined
  }
}
