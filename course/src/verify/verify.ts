/**
 * Runs one verification (C20): starts servers, lets clients send commands, optionally stops servers
 * in the meantime, waits until the servers agree, stops them, and compares their log files.
 */

import { orAborted, ProgramError, waitUntil } from '@kontiki/testing/internal/process/index.js'
import type { FolderFlags, FolderRun } from '@kontiki/testing/internal/torture/index.js'
import { prepareFolder } from '../programs/child-server.ts'
import { Pacer, runClients } from './clients.ts'
import { awaitAgreement, VerifiedCluster } from './cluster.ts'
import {
  type Account,
  accountFor,
  compareLogs,
  type FileComparison,
  problemsIn,
} from './comparison.ts'
import { ElectionLosses } from './elections.ts'
import { type OutageCounts, runOutages } from './outages.ts'
import { planFor, type VerifyPlan } from './plan.ts'

export interface VerifyOptions extends FolderFlags {
  readonly servers: number
  readonly clients: number
  readonly commands: number
  readonly faults?: true
  /** Time limit for the first leader, and at the end for equal files. */
  readonly timeoutSeconds: number
  /** Percentage of the commands that must be committed. */
  readonly minCommitted?: number
}

export interface VerifyResult {
  readonly options: VerifyOptions
  readonly comparison: FileComparison
  readonly account: Account
  readonly uniqueCommands: number
  /** The commands that changes of the leader may have dropped. */
  readonly uncommittedAtLeaderChange: number
  readonly outages: OutageCounts
  /** How long the clients worked. */
  readonly sendingMs: number
  /** The reasons for a failure; empty if the files are equal. */
  readonly problems: readonly string[]
}

/** As fast as one disk can store the logs of all servers, so that the pacer rarely has to wait. */
const commandsPerSecond = 1000

/** Slower with faults, so that many outages happen while the clients send. */
const commandsPerSecondWithFaults = 400

/** Outages last up to 1.5 seconds, so even a short run must send for this long. */
const secondsWithFaultsMin = 5

/** UDP may lose a command even on one machine, but very rarely. A greater loss is an error. */
export const minCommittedPercent = 95
/** Commands on their way to a killed server are lost. But some others must be committed. */
export const minCommittedPercentWithFaults = 1

/** Returns the percentage of all commands that must be committed, given what Raft may drop. */
export function requiredPercent(
  { minCommitted, faults, commands }: Pick<VerifyOptions, 'minCommitted' | 'faults' | 'commands'>,
  uncommittedAtLeaderChange: number,
): number {
  if (minCommitted !== undefined) return minCommitted
  if (faults) return minCommittedPercentWithFaults
  const percent = (minCommittedPercent * (commands - uncommittedAtLeaderChange)) / commands
  return Math.max(minCommittedPercentWithFaults, Math.floor(percent))
}

export async function verify(options: VerifyOptions, run: FolderRun): Promise<VerifyResult> {
  const cluster = await startCluster(run, options.servers)
  return runOn(cluster, options, run).finally(() => cluster.killAll())
}

const startTriesMax = 3

/** Starts the cluster. Tries again, because another program may have taken one of the ports. */
async function startCluster(run: FolderRun, servers: number): Promise<VerifiedCluster> {
  for (let tries = 1; ; tries++) {
    const cluster = new VerifiedCluster(run, await prepareFolder(run.folder, servers))
    try {
      await orAborted(cluster.startAll(), run.signal)
      return cluster
    } catch (error) {
      await cluster.killAll()
      if (!(error instanceof ProgramError) || tries === startTriesMax) throw error
    }
  }
}

async function runOn(
  cluster: VerifiedCluster,
  options: VerifyOptions,
  run: FolderRun,
): Promise<VerifyResult> {
  const { signal } = run
  const timeoutMs = options.timeoutSeconds * 1000
  const plan = planFor(options)
  if (!(await waitUntil(() => cluster.leader() !== null, { timeoutMs, signal }))) {
    throw new ProgramError(`no server became leader within ${timeoutMs / 1000} s`)
  }
  const pacer = pacerFor(cluster, options, signal)
  const electionLosses = new ElectionLosses()
  cluster.onLeaderChange = (leaders) => {
    const missing = pacer.sent - committedIn(cluster)
    electionLosses.record({ leaders, missing, lost: pacer.lost })
  }
  const startedAt = performance.now()
  const { sent, outages } = await sendAll(cluster, plan, pacer, options, run)
  const sendingMs = performance.now() - startedAt
  const isAtRest = await awaitAgreement(cluster, timeoutMs, signal)
  // An election among the servers that exit last excuses no loss.
  cluster.onLeaderChange = () => {}
  for (const { id } of await cluster.exitAll()) {
    cluster.report(`${id} did not exit on request`)
  }
  const comparison = compareLogs(await cluster.logFiles())
  const account = accountFor(sent, comparison.commands)
  const uncommittedAtLeaderChange = electionLosses.count
  const problems = [
    ...cluster.problems,
    ...problemsIn(comparison, account, requiredPercent(options, uncommittedAtLeaderChange)),
  ]
  if (!isAtRest && problems.length === 0) {
    problems.push(`the log files did not become equal within ${timeoutMs / 1000} s`)
  }
  const { uniqueCommands } = plan
  return {
    options,
    comparison,
    account,
    uniqueCommands,
    uncommittedAtLeaderChange,
    outages,
    sendingMs,
    problems,
  }
}

function committedIn(cluster: VerifiedCluster): number {
  return Math.max(...cluster.lineCounts())
}

function pacerFor(cluster: VerifiedCluster, options: VerifyOptions, signal: AbortSignal): Pacer {
  const perSecond = options.faults
    ? Math.min(commandsPerSecondWithFaults, options.commands / secondsWithFaultsMin)
    : commandsPerSecond
  return new Pacer({ perSecond, committed: () => committedIn(cluster), signal })
}

async function sendAll(
  cluster: VerifiedCluster,
  plan: VerifyPlan,
  pacer: Pacer,
  { commands, faults }: VerifyOptions,
  { signal, show }: FolderRun,
): Promise<{ sent: string[]; outages: OutageCounts }> {
  show(() => {
    const up = cluster.active().length
    return `sent ${pacer.sent} of ${commands}, committed ${committedIn(cluster)}, servers up: ${up}`
  })
  const over = new AbortController()
  const outages = faults
    ? runOutages(plan.outages, cluster, { over: over.signal, interrupted: signal })
    : Promise.resolve({ suspensions: 0, kills: 0 })
  try {
    const sent = await runClients(plan.clients, cluster, pacer, signal)
    over.abort()
    return { sent, outages: await outages }
  } finally {
    over.abort()
    await outages
  }
}
