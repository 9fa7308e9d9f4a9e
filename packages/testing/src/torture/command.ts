/** `kontiki torture`: its options, and its output during and after the run. */

import { numberOption, seedOption } from '@kontiki/server/internal/cli/arguments.js'
import { type Column, type Paint, tableLines } from '@kontiki/server/internal/cli/output.js'
import { Command, InvalidArgumentError } from 'commander'
import { counted } from 'kontiki/internal/base/counted.js'
import { isWindows } from 'kontiki/internal/cluster/disk/index.js'
import { serversMax } from './cluster.ts'
import { faultKinds, type TortureFaultKind } from './faults.ts'
import { type FolderRun, runInFolder } from './folder-test.ts'
import { competeForLock } from './locks.ts'
import { Torture, type TortureOptions, type TortureResult } from './torture.ts'
import { runWarden } from './warden.ts'

/** The longest run. The whole history stays in memory until it is checked. */
const secondsMax = 3600

/** The most clients that one host can run. Each has a session and three concurrent operations. */
const clientsMax = 50

export function tortureCommand(): Command {
  return new Command('torture')
    .description(
      'Runs real servers of the key-value store and real clients. Meanwhile it kills, pauses, ' +
        'disconnects and slows down servers. Then it checks every answer that the clients ' +
        'received. Exit status: 0 if all were correct, 1 if not.',
    )
    .addOption(numberOption('--seconds <number>', 'duration', 1, secondsMax).default(60))
    .addOption(numberOption('--servers <number>', 'number of servers', 1, serversMax).default(3))
    .addOption(numberOption('--clients <number>', 'number of clients', 1, clientsMax).default(4))
    .addOption(seedOption())
    .option(
      '--faults <list>',
      `kinds of faults, from ${faultKinds.join(',')}`,
      parseFaultList,
      faultKinds,
    )
    .option('--churn', 'also add, remove and replace members, with short logs')
    .option('--etcd', "the clients use etcd's API, as Kubernetes does")
    .option('--no-locks', 'without the client processes that compete for a lock')
    .addOption(
      numberOption(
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
    .action(runTorture)
    .addCommand(wardenCommand(), { hidden: true })
    .addCommand(lockClientCommand(), { hidden: true })
}

/** The hidden command for a process that competes for the lock (locks.ts). */
function lockClientCommand(): Command {
  return new Command('lock-client').argument('<servers...>').action(competeForLock)
}

/** The hidden command for the warden process (warden.ts). */
function wardenCommand(): Command {
  return new Command('warden').action(() => runWarden(process.stdin))
}

function parseFaultList(text: string): readonly TortureFaultKind[] {
  return text.split(',').map((name) => {
    const kind = faultKinds.find((one) => one === name.trim())
    if (kind !== undefined) return kind
    throw new InvalidArgumentError(`It must be a list of ${faultKinds.join(', ')}.`)
  })
}

async function runTorture(options: TortureOptions): Promise<void> {
  if (isWindows() && (options.locks || options.faults.includes('pause'))) {
    const others = options.faults.filter((kind) => kind !== 'pause').join() || 'kill'
    throw new Error(`Windows cannot pause a process; use --no-locks --faults ${others}`)
  }
  const { seconds, servers, clients, churn } = options
  const size = `${seconds} s, ${counted(servers, 'server')}, ${counted(clients, 'client')}`
  const heading = churn ? `${size}, with churn` : size
  const run = (slot: FolderRun) => new Torture(options, slot).run()
  const report = { passed: 'passed', lines: reportLines, fields: reportFields }
  try {
    await runInFolder({ name: 'torture', heading, run, ...report }, options)
  } finally {
    // Exit explicitly: a reset connection or a waiting client may keep the process alive. Wait one
    // turn first, so that a thrown error is printed.
    setImmediate(() => process.stdout.write('', () => process.exit()))
  }
}

/* The final report: a table and a verdict, or JSON. */

const operationColumns: readonly Column[] = [
  { title: 'operation' },
  ...['done', 'conflict', 'not applied', 'unknown'].map((title) => {
    return { title, align: 'right' } as const
  }),
]

function reportLines(result: TortureResult, paint: Paint): string[] {
  const rows = Object.entries(countOperations(result)).map(([kind, counts]) => {
    return [kind, ...Object.values(counts).map(String)]
  })
  return [...tableLines(operationColumns, rows, paint), '', ...countLines(result)]
}

/** Counts the requests of each kind, and all of them, by their outcomes. */
function countOperations({ attempts }: TortureResult): Record<string, Record<string, number>> {
  const rows = ['delete', 'put', 'range', 'transaction', 'all'].map((kind) => {
    const counts = { done: 0, conflict: 0, notApplied: 0, unknown: 0 }
    for (const { request, outcome } of attempts) {
      const isSent = request.kind !== 'revokeLease' && request.kind !== 'history'
      if (kind === 'all' ? !isSent : request.kind !== kind) continue
      if (typeof outcome === 'string') counts[outcome] += 1
      else counts[outcome.kind === 'transaction' && !outcome.succeeded ? 'conflict' : 'done'] += 1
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
    `${seconds(workedMs)}, ${counted(countLeases(result), 'lease')}, ` +
      `${counted(options.clients, 'client')} (${clientLives} with replacements)`,
    `${counted(total, 'fault')}: ${list === '' ? 'none' : list}`,
    ...etcdLines(result),
    ...lockLines(result),
    ...churnLines(result),
    `longest time without a successful write: ${seconds(longestGapMs)}`,
    `changes with unknown outcome that took effect: ${judgement.unknownApplied}`,
    `linearizable: ${judgement.linearizable}`,
  ]
}

function etcdLines({ etcd }: TortureResult): string[] {
  if (etcd === null) return []
  const watches = (count: number): string => counted(count, 'watch', 'watches')
  return [
    `etcd's API: ${counted(etcd.lists, 'list')}, ` +
      `${watches(etcd.watches)} with ${counted(etcd.events, 'event')}; ` +
      `${counted(etcd.compactions, 'compaction')} ended ${watches(etcd.overtaken)}`,
  ]
}

function lockLines({ locks }: TortureResult): string[] {
  if (locks === null) return []
  return [
    `lock: acquired ${counted(locks.acquired, 'time')}; holders: ${locks.paused} paused, ` +
      `${locks.overtaken} of them until another had the lock, ${locks.killed} killed`,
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

/** Returns the fields of the report that `--json` prints. */
function reportFields(result: TortureResult): object {
  const { workedMs, longestGapMs, clientLives, faults, churn, etcd, locks, sights } = result
  const { linearizable, unknownApplied } = result.judgement
  const ofClients = { operations: countOperations(result), linearizable, unknownApplied }
  return { workedMs, longestGapMs, clientLives, faults, churn, etcd, locks, sights, ...ofClients }
}
