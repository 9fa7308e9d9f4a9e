/** `kontiki torture`: its options, and its output during and after the run. */
import { randomInt } from 'node:crypto'
import { wholeNumber } from '@kontiki/server/internal/arguments.js'
import { kontikiPath } from '@kontiki/server/internal/program.js'
import {
  type Column,
  type Paint,
  paintFor,
  showProgress,
  tableLines,
} from '@kontiki/server/internal/terminal.js'
import { interruption } from '@kontiki/server/internal/waiting.js'
import { Command, InvalidArgumentError, Option } from 'commander'
import { keepWatch, serversMax } from './cluster.ts'
import { faultKinds, type TortureFaultKind } from './faults.ts'
import { type TortureOptions, type TortureResult, torture } from './torture.ts'

interface Given {
  readonly seconds: number
  readonly servers: number
  readonly clients: number
  readonly seed?: string
  readonly faults: readonly TortureFaultKind[]
  readonly churn?: true
  readonly recoverySeconds: number
  readonly program?: string
  readonly keep?: true
  readonly json?: true
}

/** The history of one hour has several million operations, which is the limit of the memory. */
const secondsMax = 3600

/**
 * Each client has a session and three concurrent operations. One machine cannot serve more clients.
 */
const clientsMax = 50

export function tortureCommand(): Command {
  const number = (flags: string, what: string, low: number, high: number): Option =>
    new Option(flags, `${what}, ${low} to ${high}`).argParser(wholeNumber(low, high))
  return new Command('torture')
    .description(
      'Runs real servers of the key-value store and real clients. Meanwhile it kills, pauses, ' +
        'disconnects and slows down servers. Then it checks every answer that the clients ' +
        'received. Exit status: 0 if all were correct, 1 if not.',
    )
    .addOption(number('--seconds <number>', 'duration', 1, secondsMax).default(60))
    .addOption(number('--servers <number>', 'number of servers', 1, serversMax).default(3))
    .addOption(number('--clients <number>', 'number of clients', 1, clientsMax).default(4))
    .option('--seed <text>', 'repeat the plan of another run (default: a random one)')
    .option(
      '--faults <list>',
      `kinds of faults, from ${faultKinds.join(',')}`,
      faultList,
      faultKinds,
    )
    .option('--churn', 'also add, remove and replace members, with short logs')
    .addOption(
      number(
        '--recovery-seconds <number>',
        'time limit for the servers to agree after all faults have ended',
        1,
        3600,
      ).default(60),
    )
    .option(
      '--program <file>',
      'run this Node program instead of kontiki serve; it must accept the same options, and ' +
        'write "listening on" to standard error',
    )
    .option('--keep', 'keep the folder even if the test passes')
    .option('--json', 'print the result as JSON')
    .action((given: Given) => runTorture(given))
    .addCommand(wardenCommand(), { hidden: true })
}

/** The hidden command for the warden process (cluster.ts). */
function wardenCommand(): Command {
  return new Command('warden').action(() => keepWatch(process.stdin))
}

function faultList(text: string): readonly TortureFaultKind[] {
  return text.split(',').map((name) => {
    const kind = faultKinds.find((one) => one === name.trim())
    if (kind !== undefined) return kind
    throw new InvalidArgumentError(`It must be a list of ${faultKinds.join(', ')}.`)
  })
}

async function runTorture(given: Given): Promise<void> {
  const options = optionsFrom(given)
  const signal = interruption()
  if (!given.json) announce(options)
  let stopProgress = (): void => {}
  const result = await torture(options, {
    signal,
    onFolder: (folder) => {
      if (!given.json) console.log(`folder ${folder}\n`)
    },
    onWorking: (progress) => {
      stopProgress = showProgress(progress)
    },
  }).finally(() => stopProgress())
  const paint = paintFor(process.stdout)
  console.log(given.json ? reportJson(result) : reportLines(result, paint).join('\n'))
  // The output and cleanup are complete. A connection that was reset may keep the process alive.
  process.exitCode = result.problems.length === 0 ? 0 : 1
  process.stdout.write('', () => process.exit())
}

function optionsFrom(given: Given): TortureOptions {
  const { seconds, servers, clients, faults, recoverySeconds } = given
  const { churn = false, keep = false } = given
  return {
    ...{ seconds, servers, clients, faults, churn, keep },
    seed: given.seed ?? String(randomInt(1_000_000_000)),
    program: given.program === undefined ? [kontikiPath, 'serve'] : [given.program],
    recoveryMs: recoverySeconds * 1000,
  }
}

function announce({ seed, seconds, servers, clients, churn }: TortureOptions): void {
  const what = `${seconds} s, ${servers} servers, ${clients} clients`
  console.log(`${what}${churn ? ', with churn' : ''}; seed ${seed}`)
}

/* The final report: a table and a verdict, or JSON. */

const columns: readonly Column[] = [
  { title: 'operation' },
  ...['done', 'conflict', 'not applied', 'unknown'].map((title) => {
    return { title, align: 'right' } as const
  }),
]

export function reportLines(result: TortureResult, paint: Paint): string[] {
  const rows = Object.entries(countOperations(result)).map(([kind, counts]) => {
    return [kind, ...Object.values(counts).map(String)]
  })
  return [
    ...tableLines(columns, rows, paint),
    '',
    ...countLines(result),
    ...verdictLines(result, paint),
  ]
}

/** Counts the requests of each kind, and all of them, by their outcomes. */
function countOperations({ attempts }: TortureResult): Record<string, Record<string, number>> {
  const rows = ['delete', 'put', 'range', 'transaction', 'all'].map((kind) => {
    const counts = { done: 0, conflict: 0, notApplied: 0, unknown: 0 }
    for (const { request, ending } of attempts) {
      const isSent = request.kind !== 'revokeLease' && request.kind !== 'history'
      if (kind === 'all' ? !isSent : request.kind !== kind) continue
      if (typeof ending === 'string') counts[ending] += 1
      else counts[ending.kind === 'transaction' && !ending.succeeded ? 'conflict' : 'done'] += 1
    }
    return [kind, counts]
  })
  return Object.fromEntries(rows)
}

function countLeases({ attempts }: TortureResult): number {
  return attempts.filter(({ request }) => request.kind === 'revokeLease').length
}

function countLines(result: TortureResult): string[] {
  const { judgement, faults, workedMs, longestGapMs, clientLives, options } = result
  const struck = Object.entries(faults).filter(([, count]) => count > 0)
  const total = struck.reduce((sum, [, count]) => sum + count, 0)
  const list = struck.map(([kind, count]) => `${kind} ${count}`).join(', ')
  const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`
  return [
    `${seconds(workedMs)}, ${countLeases(result)} leases, ${options.clients} clients ` +
      `(${clientLives} with replacements)`,
    `${total} faults: ${list === '' ? 'none' : list}`,
    ...churnLines(result),
    `longest time without a successful write: ${seconds(longestGapMs)}`,
    `changes with unknown outcome that took effect: ${judgement.unknownApplied}`,
    `linearizable: ${judgement.linearizable}`,
  ]
}

function churnLines({ churn, sights }: TortureResult): string[] {
  const { leaders, snapshotsTaken, snapshotsInstalled } = sights
  if (churn === null) return [`${leaders} leaders`]
  const { add, remove, replace, transfer, attemptsFailed } = churn
  const kibi = (bytes: number): string => `${Math.ceil(bytes / 1024)} KiB`
  return [
    `members: ${add} added, ${remove} removed, ${replace} replaced; ` +
      `${transfer} transfers, ${attemptsFailed} attempts failed; ${leaders} leaders`,
    `snapshots: ${snapshotsTaken} taken, ${snapshotsInstalled} sent to new servers; largest ` +
      `directory ${kibi(sights.directoryBytes)} of ${kibi(sights.directoryBytesMax ?? 0)}`,
  ]
}

function verdictLines({ problems, folder }: TortureResult, paint: Paint): string[] {
  const lines =
    problems.length === 0
      ? [`verdict: ${paint('green', 'passed')}`]
      : [`verdict: ${paint('red', 'FAILED')}`, ...problems.map((what) => `  ${what}`)]
  if (folder !== null) lines.push(`all files are kept in ${folder}`)
  return lines
}

/** Returns the report as one JSON value. */
export function reportJson(result: TortureResult): string {
  const { options, judgement, faults, churn, sights } = result
  const { workedMs, longestGapMs, clientLives } = result
  const { linearizable, unknownApplied } = judgement
  return JSON.stringify({
    verdict: result.problems.length === 0 ? 'passed' : 'failed',
    problems: result.problems,
    seed: options.seed,
    ...{ workedMs, longestGapMs, clientLives, faults, churn, sights },
    ...{ operations: countOperations(result), linearizable, unknownApplied },
    folder: result.folder,
  })
}
