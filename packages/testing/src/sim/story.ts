/**
 * Formats the report about a failed run: what failed, the options of the run, the last events in
 * one column for each server, and the command that repeats it.
 */
import { coreFaultNames } from './faults/faults.ts'
import { drawLimits } from './limits.ts'
import type { RunResult } from './run.ts'
import { traceHeading, traceLine, withoutIdleEvents } from './trace/trace.ts'
import type { SimServer } from './world/machine.ts'
import type { FaultKind, RunOptions } from './world/options.ts'

/** Number of events shown. The cause is usually among the last few. */
const eventsShownMax = 80

/** The number of recent events to read, before idle heartbeats are filtered out. */
const eventsConsideredMax = 2000

/** The additional simulations that some seeds run after that of the Raft core. */
export const extraSimulations = ['members', 'discovery', 'onDisk', 'programs', 'replica'] as const

const flagOf = (name: (typeof extraSimulations)[number]): string =>
  name === 'onDisk' ? 'on-disk' : name

/**
 * Returns the command that repeats the run.
 *
 * @example
 * ```ts
 * replayCommand(runSeed(7, overrides)) // 'kontiki sim --seed 7 --minutes 0.5'
 * ```
 */
export function replayCommand({ seed, overrides }: Pick<RunResult, 'seed' | 'overrides'>): string {
  const words = ['kontiki sim', `--seed ${seed}`]
  if (overrides.servers !== null) words.push(`--servers ${overrides.servers}`)
  if (overrides.foreign !== null) words.push(`--foreign ${overrides.foreign}`)
  words.push(`--minutes ${overrides.safetyMs / 60_000}`)
  if (overrides.workload != null) words.push(`--workload ${overrides.workload}`)
  for (const name of extraSimulations) if (overrides[name] === true) words.push(`--${flagOf(name)}`)
  if (overrides.faults !== null) words.push(`--faults ${overrides.faults.join(',') || 'none'}`)
  return words.join(' ')
}

/**
 * Formats the report about a failed run. `commit` names the version of the code, if available.
 *
 * @example
 * ```ts
 * const result = runSeed(7, overrides)
 * if (result.failure !== null) console.log(tellStory(result, null))
 * ```
 */
export function tellStory(result: RunResult, commit: string | null): string {
  const { failure, seed, overrides } = result
  if (failure === null) return `seed ${seed} passed`
  const added = extraSimulations.find((name) => result[name]?.failure != null)
  const replayed = added === undefined ? overrides : { ...overrides, [added]: true }
  const part = added === undefined ? 'simulated time' : `the run of --${flagOf(added)}`
  const told = added === undefined ? undefined : result[added]?.told
  const lines = [
    `seed ${seed} failed after ${(failure.atMs / 1000).toFixed(3)} s of ${part}`,
    '',
    `  broken   ${failure.broken}`,
    `  seen     ${failure.detail}`,
    `  code     ${commit ?? 'unknown'}`,
    `  replay   ${replayCommand({ seed, overrides: replayed })} --trace`,
    `  shrunk   ${[...drawLimits(seed)].map((limit) => limit.join('=')).join(' ') || 'no limit'}`,
    ...(told === undefined ? clusterLines(result) : ['', ...told.slice(-eventsShownMax)]),
  ]
  if (failure.stack !== null) lines.push('', failure.stack)
  return lines.join('\n')
}

function clusterLines({ options, world }: RunResult): string[] {
  const first = world.firstCounters
  return [
    ...worldLines(options).map((line) => `  ${line}`),
    ...(first
      ? [`  began at index ${first.index}, term ${first.term}, revision ${first.revision}`]
      : []),
    '',
    ...world.servers.map((server) => `  ${serverLine(server)}`),
    '',
    'The last events, without heartbeats that change nothing:',
    traceHeading(world.serverIds),
    ...withoutIdleEvents(world.trace.last(eventsConsideredMax))
      .slice(-eventsShownMax)
      .map(traceLine),
  ]
}

/** Describes a server's state at the end of the run. */
function serverLine({ id, state, isPaused, isRetired, lives }: SimServer): string {
  if (state === null)
    return `${id.padEnd(8)} ${isRetired ? 'down for good' : 'down'}, life ${lives}`
  const { role, currentTerm, votedFor, log, commitIndex, lastApplied, durableIndex } = state
  const leader = role.kind === 'follower' ? ` of ${role.leaderId ?? 'an unknown leader'}` : ''
  return (
    `${id.padEnd(8)} ${isPaused ? 'paused, ' : ''}${role.kind}${leader}, term ${currentTerm}, ` +
    `vote ${votedFor ?? 'none'}, log to ${log.lastIndex}@${log.lastTerm}, durable to ` +
    `${durableIndex}, commit ${commitIndex}, applied ${lastApplied}, life ${lives}`
  )
}

function worldLines(options: RunOptions): string[] {
  const { servers, foreign, network, disk, faults, raft } = options
  const off = coreFaultNames.filter((kind: FaultKind) => !faults.includes(kind))
  const { electionTimeoutMinMs, electionTimeoutMaxMs, heartbeatIntervalMs } = raft
  return [
    `servers  ${servers}${foreign === 0 ? '' : `, the last ${foreign} with only Listing 1`}`,
    `timeouts ${round(electionTimeoutMinMs)} to ${round(electionTimeoutMaxMs)} ms, ` +
      `heartbeat ${round(heartbeatIntervalMs)} ms`,
    `network  delay ${round(network.delayMinMs)} + ${round(network.delayMeanMs)} ms ` +
      `${network.delay}, loss ${network.lossChance}, repeats ${network.repeatChance}`,
    `limits   ${raft.appendEntriesBytesMax} bytes a request, ` +
      `${raft.inflightMessagesMax} requests and ${raft.inflightBytesMax} bytes in flight, ` +
      `${raft.uncommittedBytesMax} uncommitted`,
    `disk     sync ${round(disk.syncMinMs)} + ${round(disk.syncMeanMs)} ms`,
    ...clientLines(options),
    `faults   ${faults.join(' ') || 'none'}`,
    `without  ${off.join(' ') || 'nothing'}`,
  ]
}

function clientLines({ clients, raft, clocks }: RunOptions): string[] {
  if (clients === null) return ['clients  as in the course, without sessions']
  const { service, client } = clients
  const { sessionTimeoutMs, sessionsMax, responsesMax } = service.sessions ?? {}
  const leases = raft.leaseClockDriftMax ?? null
  return [
    `clients  ${clients.clients}, reads ${clients.consistencies.join(' ')}, ` +
      `attempts of ${round(client.attemptTimeoutMs)} ms, ${client.inFlightMax} in flight`,
    `sessions ${sessionsMax} of ${round(sessionTimeoutMs)} ms, ${responsesMax} responses each`,
    `leases   ${leases === null ? 'none' : `for a drift of ${leases}`}, clocks drift by up to ` +
      `${round(clocks.driftMax)}, pre-vote ${raft.preVote === true ? 'on' : 'off'}`,
  ]
}

function round(value: number | undefined): string {
  return value === undefined ? '?' : String(Math.round(value * 100) / 100)
}
