/**
 * `kontiki sim`: runs seeds of the simulator. The exit status is 0 if all seeds passed, 1 after the
 * first failure, which is described in detail, and 2 for wrong usage.
 */

import { spawnSync } from 'node:child_process'
import { on } from 'node:events'
import { Worker } from 'node:worker_threads'
import { duration, wholeNumber } from '@kontiki/server/internal/cli/arguments.js'
import { Command, InvalidArgumentError, Option } from 'commander'
import { counted } from 'kontiki/internal/base/counted.js'
import { parseDuration } from 'kontiki/internal/base/quantities.js'
import { missingDriver, runWithPrograms } from '../programs/index.ts'
import {
  extraSimulations,
  type FaultKind,
  faultNames,
  isFaultKind,
  type Overrides,
  type RunResult,
  replayCommand,
  Summary,
  tellStory,
  traceHeading,
  traceLine,
  type WorkloadKind,
} from '../sim/index.ts'
import type { SeedReport } from './sim-worker.ts'

interface SimOptions {
  readonly protocol?: 'raft' | 'alpo'
  readonly seed?: number
  readonly seeds: number
  readonly from: number
  readonly soak?: number
  readonly servers?: number
  readonly foreign?: number
  readonly minutes: number
  readonly workload?: WorkloadKind
  readonly faults?: readonly FaultKind[]
  readonly members?: true
  readonly discovery?: true
  readonly onDisk?: true
  readonly programs?: true
  readonly replica?: true
  readonly expectKnown?: true
  readonly allChecks?: true
  readonly jobs: number
  readonly trace?: true
  readonly json?: true
}

/** The simulator of ALPO, Raft's predecessor. The course package adds it to this command. */
export interface AlpoSimulation {
  readonly faults: readonly FaultKind[]
  /** Prints the result. Returns true for exit status 0. */
  simulate(seeds: Iterable<number>, overrides: Overrides, options: AlpoSimOptions): boolean
}

export interface AlpoSimOptions {
  readonly trace?: true
  readonly json?: true
  readonly expectKnown?: true
}

/** The limit of `--jobs`. Each thread needs about 200 MB. */
const jobsMax = 64

const seedMax = 2 ** 31 - 1

export function simCommand(alpo: AlpoSimulation | null = null): Command {
  const command = new Command('sim')
    .description(
      'Simulates whole clusters, one for each seed: the real core, driver and log on a network, ' +
        'disks and clocks that fail. The seed determines all faults, so a run can be repeated. ' +
        `Checks every guarantee after every event. Faults: ${faultNames.join(', ')}.`,
    )
    .addOption(
      new Option('--seed <seed>', 'run only this seed')
        .argParser(wholeNumber(0, seedMax))
        .conflicts(['seeds', 'from', 'soak']),
    )
    .option('--seeds <count>', 'number of seeds', wholeNumber(1, 10_000_000), 100)
    .option('--from <seed>', 'first seed', wholeNumber(0, seedMax), 1)
    .addOption(
      new Option('--soak <seconds>', 'run new seeds for this time')
        .argParser((text) => duration(1000, 30_000_000_000)(text) / 1000)
        .conflicts(['seeds', 'from']),
    )
    .option('--servers <count>', 'number of servers (default: random)', wholeNumber(1, 9))
    .option(
      '--foreign <count>',
      "number of servers that support only the course's Listing 1 (default: random)",
      wholeNumber(0, 9),
    )
    .addOption(
      new Option(
        '--workload <kind>',
        'clients with sessions and reads, or only commands as in the course (default: random)',
      ).choices(['sessions', 'commands']),
    )
    .option('--minutes <minutes>', 'simulated time with faults for each seed', parseMinutes, 0.5)
    .option('--faults <list>', 'cause only these kinds of faults, or none', parseFaults)
  addRunOptions(command).action(async (options: SimOptions) => {
    checkOptions(options, alpo, command)
    process.exitCode = (await simulate(options, alpo)) ? 0 : 1
  })
  return alpo === null ? command : addProtocolOptions(command)
}

/** Adds the options that select the kinds of run, the threads and the report. */
function addRunOptions(command: Command): Command {
  return command
    .option(
      '--members',
      'test only membership and admission (default: in addition, for every fifth seed)',
    )
    .option('--discovery', 'test only discovery (default: in addition, for every 20th seed)')
    .option(
      '--on-disk',
      'test only an on-disk state machine (default: in addition, for every tenth seed)',
    )
    .addOption(
      new Option(
        '--programs',
        'test only programs, workers and SQL (default: in addition, for every third seed)',
      ).conflicts(['members', 'discovery', 'onDisk', 'foreign', 'workload', 'faults']),
    )
    .addOption(
      new Option(
        '--replica',
        'test only openReplica (default: in addition, for every fourth seed)',
      ).conflicts(['foreign', 'workload', 'faults']),
    )
    .addOption(
      new Option('--jobs <count>', 'number of threads that run seeds in parallel')
        .argParser(wholeNumber(1, jobsMax))
        .default(1)
        .conflicts(['seed', 'trace']),
    )
    .addOption(
      new Option('--all-checks', 'fail if a check was active in no run').conflicts([
        ...extraSimulations,
        'foreign',
        'workload',
        'faults',
      ]),
    )
    .option('--trace', 'print every event')
    .option('--json', 'print one JSON object')
}

function addProtocolOptions(command: Command): Command {
  return command
    .addOption(
      new Option('--protocol <name>', 'raft, or its faulty predecessor alpo (course/alpo.md)')
        .choices(['raft', 'alpo'])
        .default('raft'),
    )
    .option('--expect-known', "exit with status 0 if exactly ALPO's three known errors are found")
}

/** Rejects options that contradict each other. */
function checkOptions(options: SimOptions, alpo: AlpoSimulation | null, command: Command): void {
  const { servers, foreign } = options
  if (servers !== undefined && foreign !== undefined && foreign > servers) {
    command.error(`error: --foreign ${foreign} is more than --servers ${servers}`)
  }
  if (options.workload === 'sessions' && (foreign ?? 0) > 0) {
    command.error(
      'error: --foreign cannot be used with --workload sessions: such servers have no sessions',
    )
  }
  if (options.protocol === 'alpo') checkForAlpo(options, alpo?.faults ?? [], command)
  else if (options.expectKnown === true) {
    command.error('error: --expect-known needs --protocol alpo')
  }
}

/** Rejects options that ALPO does not have. */
function checkForAlpo(
  { faults, foreign, jobs, programs, replica, allChecks }: SimOptions,
  alpoFaults: readonly FaultKind[],
  command: Command,
): void {
  const unknown = faults?.find((kind) => !alpoFaults.includes(kind))
  if (unknown !== undefined) command.error(`error: the simulation of ALPO has no fault ${unknown}`)
  if (foreign !== undefined) command.error('error: --foreign cannot be used with --protocol alpo')
  if (programs === true) command.error('error: --programs cannot be used with --protocol alpo')
  if (replica === true) command.error('error: --replica cannot be used with --protocol alpo')
  if (allChecks === true) command.error('error: --all-checks cannot be used with --protocol alpo')
  if (jobs > 1) command.error('error: --jobs cannot be used with --protocol alpo')
}

function parseMinutes(text: string): number {
  const minutes = Number(text) || (parseDuration(text, 60_000) ?? 0) / 60_000
  if (minutes >= 0.001 && minutes <= 1440) return minutes
  throw new InvalidArgumentError('It must be a number of minutes from 0.001 to 1440.')
}

function parseFaults(text: string): FaultKind[] {
  if (text === 'none') return []
  return text.split(',').map((name) => {
    if (isFaultKind(name)) return name
    throw new InvalidArgumentError(
      `There is no fault ${name}; there are: ${faultNames.join(', ')}.`,
    )
  })
}

/** Runs the seeds and prints the result. Returns true if none failed. */
async function simulate(options: SimOptions, alpo: AlpoSimulation | null): Promise<boolean> {
  const overrides: Overrides = {
    servers: options.servers ?? null,
    foreign: options.foreign ?? null,
    safetyMs: options.minutes * 60_000,
    faults: options.faults ?? null,
    workload: options.workload ?? null,
    members: options.members ?? null,
    discovery: options.discovery ?? null,
    onDisk: options.onDisk ?? null,
    programs: options.programs ?? null,
    replica: options.replica ?? null,
  }
  const summary = new Summary()
  const startedAt = performance.now()
  const seconds = (): number => (performance.now() - startedAt) / 1000
  if (alpo !== null && options.protocol === 'alpo') {
    return alpo.simulate(seedsToRun(options, seconds), overrides, options)
  }
  const failed =
    options.jobs > 1
      ? await runInThreads(options, overrides, summary, seconds)
      : await runInThisThread(options, overrides, summary, seconds)
  if (process.stderr.isTTY) process.stderr.write('\r\u001b[K')
  return printReport(summary, failed, seconds(), options)
}

/** Runs the seeds in this process, one after another. Returns the first failure, or null. */
async function runInThisThread(
  options: SimOptions,
  overrides: Overrides,
  summary: Summary,
  seconds: () => number,
): Promise<RunResult | null> {
  for (const seed of seedsToRun(options, seconds)) {
    const result = await runAndTraceSeed(seed, overrides, options)
    summary.add(result)
    if (result.failure !== null) return result
    showProgress(summary, seconds())
  }
  return null
}

/**
 * Runs the seeds in several threads, until one fails. Repeats the lowest failed seed in this
 * thread, to get the details of the failure. A seed has the same result in any thread.
 */
async function runInThreads(
  options: SimOptions,
  overrides: Overrides,
  summary: Summary,
  seconds: () => number,
): Promise<RunResult | null> {
  const seeds = seedsToRun(options, seconds)
  let failedSeed = Number.POSITIVE_INFINITY
  const program = new URL('./sim-worker.js', import.meta.url)
  const workers = Array.from({ length: options.jobs }, () => {
    return new Worker(program, { workerData: overrides })
  })
  const work = async (worker: Worker): Promise<void> => {
    // Seeds are taken in order, so when a seed fails, all lower seeds have been started.
    for (let next = seeds.next(); next.done !== true; next = seeds.next()) {
      worker.postMessage(next.value)
      const report = await nextReport(worker)
      summary.addCounts(report)
      showProgress(summary, seconds())
      if (report.hasFailed) failedSeed = Math.min(failedSeed, next.value)
      if (failedSeed !== Number.POSITIVE_INFINITY) break
    }
  }
  try {
    await Promise.all(workers.map(work))
  } finally {
    for (const worker of workers) void worker.terminate()
  }
  if (failedSeed === Number.POSITIVE_INFINITY) return null
  const result = await runWithPrograms(failedSeed, overrides)
  if (result.failure !== null) return result
  throw new Error(`seed ${failedSeed} failed in another thread, but not when it was repeated`)
}

/** Returns the first seed for `--soak`. It comes from the clock, so runs rarely repeat seeds. */
function freshSeed(): number {
  return Date.now() % 2 ** 30
}

function* seedsToRun(options: SimOptions, seconds: () => number): Generator<number> {
  const { seed, from, seeds, soak } = options
  if (seed !== undefined) {
    yield seed
  } else if (soak !== undefined) {
    for (let at = freshSeed(); seconds() < soak; at++) yield at
  } else {
    for (let at = from; at < from + seeds; at++) yield at
  }
}

async function runAndTraceSeed(
  seed: number,
  overrides: Overrides,
  { trace, json }: SimOptions,
): Promise<RunResult> {
  if (trace === undefined || json !== undefined) return runWithPrograms(seed, overrides)
  let isFirst = true
  const result = await runWithPrograms(seed, overrides, (event) => {
    if (isFirst) console.log(traceHeading(Array.from({ length: 9 }, (_, i) => `s${i + 1}`)))
    isFirst = false
    console.log(traceLine(event))
  })
  for (const name of extraSimulations)
    for (const line of result[name]?.told ?? []) console.log(line)
  return result
}

function showProgress(summary: Summary, seconds: number): void {
  if (!process.stderr.isTTY) return
  const hours = (summary.clusterMs / 3_600_000).toFixed(2)
  const seeds = counted(summary.seeds, 'seed')
  process.stderr.write(`\r${seeds}, ${hours} cluster hours, ${seconds.toFixed(0)} s`)
}

/** Returns true if the seeds have passed. */
function printReport(
  summary: Summary,
  failed: RunResult | null,
  seconds: number,
  { json, allChecks }: SimOptions,
): boolean {
  const sqlLeftOut = missingDriver()
  const inactive = Object.keys(allChecks ? summary.checks : {}).filter((name) => {
    return summary.checks[name] === 0 && (sqlLeftOut === null || !name.startsWith('SQL:'))
  })
  const hasPassed = failed === null && inactive.length === 0
  if (json === undefined) {
    if (failed !== null) console.log(`${tellStory(failed, gitCommit())}\n`)
    for (const line of summary.lines(seconds)) console.log(line)
    if (sqlLeftOut !== null) console.log(`skipped    SQL (${sqlLeftOut})`)
    if (failed !== null) console.log(`FAILED at seed ${failed.seed}`)
    else console.log(hasPassed ? 'passed' : `FAILED, never active: ${inactive.join(', ')}`)
    return hasPassed
  }
  const { marks, ...counts } = summary
  const failure =
    failed === null
      ? null
      : { seed: failed.seed, ...failed.failure, replay: replayCommand(failed), commit: gitCommit() }
  const hit = { hit: marks.hitNames, missed: marks.missedNames }
  console.log(JSON.stringify({ seconds, ...counts, marks: hit, sqlLeftOut, inactive, failure }))
  return hasPassed
}

/** Returns the commit that is checked out in this program's directory, or null if there is none. */
function gitCommit(): string | null {
  const directory = new URL('.', import.meta.url)
  const git = spawnSync('git', ['rev-parse', '--short', 'HEAD'], { cwd: directory })
  return git.status === 0 ? git.stdout.toString().trim() : null
}

async function nextReport(worker: Worker): Promise<SeedReport> {
  for await (const [message] of on(worker, 'message')) {
    // Under `node --watch`, Node sends messages of its own.
    if (typeof message?.hasFailed === 'boolean') return message
  }
  throw new Error('a thread of the simulator has ended without a report')
}
