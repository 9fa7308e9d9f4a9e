// Applies each mutant (list.mjs) to a copy of the repository, and checks that the simulator or the
// tests detect it. Prints what caught it, the seed and the time. If some were not caught, it lists
// them and the exit status is 1.
//
//   npm run tool -- mutants [OPTIONS]
//
//   --only NAME   one mutant (or several, separated by commas)
//   --keep        keeps the copy; prints the story and the shrunk scenario
//   --shard 2/4   the second of four parts
//   --jobs N      mutants at a time (one for each core)
//   --seeds N     the most seeds for a mutant (1000)
//   --write       records the results in test/rigs/mutants/results.tsv
//   --explorer    the core's safety mutants, against the explorer alone
//
// The seeds in test/rigs/mutants/results.tsv are tried first. They are only hints: a change of the
// code can change the result of a seed. Then the search starts from seed 1.
import { spawnSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { helpIfAsked } from '../../../scripts/help.mjs'
import { breaksSafetyOfCore } from './core-safety.js'
import { mutants } from './list.mjs'
import { readTable, writeTable } from './table.mjs'
import { compiledPath, copyInto, root, writeSource } from './workspace.js'

helpIfAsked(import.meta.url)

const values = readOptions()

function readOptions() {
  try {
    return parseArgs({
      options: {
        only: { type: 'string' },
        shard: { type: 'string' },
        keep: { type: 'boolean', default: false },
        seeds: { type: 'string', default: '1000' },
        jobs: { type: 'string', default: String(availableParallelism()) },
        write: { type: 'boolean', default: false },
        explorer: { type: 'boolean', default: false },
      },
    }).values
  } catch (error) {
    return refuse(error.message.split('. ')[0])
  }
}

function refuse(problem) {
  console.error(`mutants: ${problem}`)
  return process.exit(2)
}

const seeds = Number(values.seeds)
const listed = values.explorer ? mutants.filter(breaksSafetyOfCore) : mutants
const chosen = shardOf(values.only === undefined ? listed : values.only.split(',').map(named))

function shardOf(all) {
  const [, index, count] = /^(\d+)\/(\d+)$/.exec(values.shard ?? '1/1')?.map(Number) ?? []
  if (!(index >= 1 && index <= count)) refuse('--shard must name a part, such as 2/4')
  return all.filter((_, at) => at % count === index - 1)
}

function named(name) {
  const mutant = mutants.find((one) => one.name === name)
  if (mutant !== undefined) return mutant
  console.error(`mutants: there is none named ${name}; see test/rigs/mutants`)
  return process.exit(1)
}

/** Errors that are caused by an invalid mutant, and do not count as caught. */
const brokenPlant = /TypeError|ReferenceError|SyntaxError|RangeError/

function editsOf({ file, replace, by, edits }) {
  return edits ?? [{ file, replace, by }]
}

/** Returns the edit whose text does not occur exactly once in its file, if any. */
function lostEdit(mutant) {
  return editsOf(mutant).find(({ file, replace }) => {
    return readFileSync(join(root, file), 'utf8').split(replace).length !== 2
  })
}

/** Several mutants use the same copy, one after another. */
async function makeCopy() {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-mutants-'))
  await copyInto(folder)
  return folder
}

function plant(mutant, folder) {
  for (const { file, replace, by } of editsOf(mutant)) {
    const source = readFileSync(join(folder, file), 'utf8')
    const wrong = source.replace(replace, () => by)
    writeSource(folder, file, wrong)
  }
}

function uproot(mutant, folder) {
  for (const { file } of editsOf(mutant)) {
    const original = compiledPath(file).replace('kontiki/dist', 'kontiki/compiled')
    cpSync(join(root, file), join(folder, file))
    cpSync(join(root, original), join(folder, compiledPath(file)))
  }
}

/** Runs a mutant's tests in the copy. Resolves to the first failure, in the form of hunt.mjs. */
async function runTests(folder, tests) {
  const vitest = join(root, 'node_modules/vitest/vitest.mjs')
  const args = [vitest, 'run', '--bail=1', '--reporter=json', '--silent=true', ...tests]
  // The other jobs use the other cores, and each worker would import the same files again.
  args.push('--maxWorkers=1')
  const { stdout } = await new Program([process.execPath, ...args], { cwd: folder }).ended
  return { found: firstFailure(stdout) }
}

/** Returns null if all tests passed, or none was run. */
function firstFailure(output) {
  const start = output.indexOf('{')
  if (start < 0) return null
  const report = JSON.parse(output.slice(start))
  for (const { name, assertionResults } of report.testResults) {
    const failed = assertionResults.find(({ status }) => status === 'failed')
    if (failed === undefined) continue
    const file = name.slice(name.search(/(packages\/\w+|course)?\/test\//)).replace(/^\//, '')
    return { broken: `a test in ${file}`, detail: failed.failureMessages[0] ?? '' }
  }
  return null
}

/** Runs a script of this folder on the copy. Resolves to the JSON object that it prints. */
async function runOn(folder, script, job) {
  const words = [join(root, 'test/rigs/mutants', script), folder, JSON.stringify(job)]
  const { stdout, stderr } = await new Program([process.execPath, ...words]).ended
  process.stderr.write(stderr)
  try {
    return JSON.parse(stdout)
  } catch {
    return { found: null }
  }
}

/** Runs the small scopes of the explorer on the copy, beginning with the scope `first`. */
function runExplorer(folder, first) {
  return runOn(folder, 'explore.js', { first })
}

/** The result in explorer.tsv for a mutant that only the simulator or a test catches. */
const missedByExplorer = { by: 'missed', seeds: '' }

const plays = 'test/scenarios.test.ts'

/** Number of seeds to run before the scenarios, which take as long as three seeds. */
const firstSeeds = 40

/** Yields the searches for a mutant, in order. */
function* searches({ name, tests, scope, overrides: given }, folder) {
  const { by = '', seeds: hint = '' } = known.get(name) ?? {}
  if (values.explorer || scope !== undefined) {
    yield runExplorer(folder, scope ?? /^the scope (\S+):/.exec(by)?.[1])
    return
  }
  if (tests !== undefined) {
    // The scenarios run without the test runner, whose start takes longer than they do.
    if (tests.includes(plays)) yield runOn(folder, 'play.mjs', {})
    const others = tests.filter((path) => path !== plays)
    const last = by.replace('a test in ', '')
    const isAmong = others.some((path) => last.startsWith(path))
    if (isAmong) yield runTests(folder, [last])
    const rest = others.filter((path) => path !== last)
    if (rest.length > 0) yield runTests(folder, rest)
    return
  }
  const overrides = wishesOf(given)
  const all = Array.from({ length: seeds }, (_, at) => at + 1)
  const ordered = [...new Set([...(hint === '' ? [] : [Number(hint)]), ...all])]
  const isScenario = by.startsWith('the scenario ')
  if (isScenario) yield runOn(folder, 'play.mjs', {})
  // One process runs many seeds, because its first seeds are several times slower than later ones.
  yield runOn(folder, 'hunt.mjs', { overrides, seeds: ordered.slice(0, firstSeeds) })
  if (!isScenario) yield runOn(folder, 'play.mjs', {})
  yield runOn(folder, 'hunt.mjs', { overrides, seeds: ordered.slice(firstSeeds) })
}

function wishesOf(given) {
  return { servers: null, safetyMs: 30_000, faults: null, ...given }
}

async function judge(mutant, folder) {
  const startedAt = performance.now()
  plant(mutant, folder)
  let found = null
  for (const search of searches(mutant, folder)) {
    found = (await search).found
    if (found !== null) break
  }
  const seconds = (performance.now() - startedAt) / 1000
  if (values.keep && found !== null) {
    console.log(`the copy is kept in ${folder}: ${found.detail}`)
    if (found.seed !== undefined) tell(folder, found.seed, wishesOf(mutant.overrides))
  }
  const control = { overrides: wishesOf(mutant.overrides), seeds: [found?.seed] }
  const failsAnyway = found?.seed !== undefined && (await runOn(root, 'hunt.mjs', control)).found
  if (failsAnyway) console.error(`mutants: seed ${found.seed} also fails without ${mutant.name}`)
  const caught = found !== null && !failsAnyway && !brokenPlant.test(found.detail)
  return { mutant, found, seconds, caught }
}

/**
 * Prints the story of the failure, and a scenario that fails with the mutant and passes without it.
 */
function tell(folder, seed, overrides) {
  const servers = overrides.servers == null ? [] : ['--servers', String(overrides.servers)]
  const foreign = overrides.foreign == null ? [] : ['--foreign', String(overrides.foreign)]
  const minutes = ['--minutes', String(overrides.safetyMs / 60_000)]
  const kinds = ['members', 'discovery', 'onDisk', 'programs', 'replica']
  const only = kinds.filter((name) => overrides[name])
  const flags = only.map((name) => (name === 'onDisk' ? '--on-disk' : `--${name}`))
  const options = [...servers, ...foreign, ...minutes, ...flags]
  const args = ['bin/kontiki.js', 'sim', '--seed', String(seed), ...options]
  spawnSync(process.execPath, args, { cwd: folder, stdio: ['ignore', 'inherit', 'inherit'] })
  // Scenarios have no programs, no discovery, and no on-disk state machine.
  if (only.some((name) => name !== 'members')) return
  const job = JSON.stringify({
    seed,
    servers: overrides.servers ?? 3,
    foreign: overrides.foreign ?? 0,
  })
  const script = join(root, 'test/rigs/mutants/shrink.mjs')
  spawnSync(process.execPath, [script, folder, root, job], {
    stdio: ['ignore', 'inherit', 'inherit'],
  })
}

function row({ mutant, found, seconds, caught }) {
  const mark = caught ? '' : '  <-- NOT CAUGHT'
  const by = found === null ? 'survived' : found.broken
  const figures = `${seedOf(found).padStart(5)}${seconds.toFixed(1).padStart(8)}`
  return `${mutant.name.padEnd(38)}${by.padEnd(38)}${figures}${mark}`
}

/** Returns the seed of a failure; '' if a test caught it. */
function seedOf(found) {
  return String(found?.seed ?? '')
}

const lost = chosen.filter((mutant) => lostEdit(mutant) !== undefined)
for (const mutant of lost) {
  const { file } = lostEdit(mutant)
  console.error(
    `mutants: ${mutant.name} no longer applies: its text does not stand once in ${file}`,
  )
}
if (lost.length > 0) process.exit(1)

const table = join(root, 'test/rigs/mutants', values.explorer ? 'explorer.tsv' : 'results.tsv')
const known = readTable(table)
console.log(['mutant'.padEnd(38), 'caught by'.padEnd(38), ' seed', ' seconds'].join(''))
const waiting = [...chosen]
const results = new Map()
const missed = []

async function worker() {
  let folder = null
  for (let mutant = waiting.shift(); mutant !== undefined; mutant = waiting.shift()) {
    folder ??= await makeCopy()
    const verdict = await judge(mutant, folder)
    const { found, caught } = verdict
    if (caught) results.set(mutant.name, { by: found.broken, seeds: seedOf(found) })
    else missed.push(mutant.name)
    if (!caught && values.explorer) results.set(mutant.name, missedByExplorer)
    console.log(row(verdict))
    // Written after each mutant, so that an interrupted run keeps its results.
    if (values.write) writeTable(table, listed, results)
    if (values.keep && found !== null) folder = null
    else uproot(mutant, folder)
  }
  if (folder !== null) rmSync(folder, { recursive: true, force: true })
}

await Promise.all(Array.from({ length: Math.min(values.jobs, chosen.length) }, worker))
console.log(`${chosen.length - missed.length} of ${chosen.length} caught`)
if (missed.length > 0) console.log(`not caught: ${missed.join(', ')}`)
const isKnownMiss = (name) => known.get(name)?.by === missedByExplorer.by
process.exit(missed.every(isKnownMiss) ? 0 : 1)
