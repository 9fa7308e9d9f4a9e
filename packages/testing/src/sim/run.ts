/**
 * Runs one seed: a safety phase in which everything may fail, then the liveness phase of
 * liveness.ts, and a failover (failover.ts). Some seeds also simulate whole servers
 * (hosts/world.ts), or an old cluster (old-cluster.ts). A run depends only on the seed and the
 * overrides. This file also sums up many runs, and checks the clients' history.
 */
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import {
  type CommandLogInput,
  type CommandLogOutput,
  check,
  commandLogModel,
  historyFromIntervals,
  type Interval,
} from '../linearizability/index.ts'
import { runCatchUp } from './catch-up.ts'
import { type Activity, takeActivity } from './checkers/index.ts'
import { FailedAssertions } from './failed-assertions.ts'
import { runFailover } from './failover.ts'
import { faultNamed, faultNames } from './faults/faults.ts'
import { createHostWorld } from './host-runs.ts'
import type { HostWorld } from './hosts/world.ts'
import { drawLimits, withLimits } from './limits.ts'
import { runLiveness } from './liveness.ts'
import { createOldCluster } from './old-cluster.ts'
import { drawOptions, type Overrides } from './swarm.ts'
import { type Mark, Marks, markNames } from './trace/coverage.ts'
import type { TraceEvent } from './trace/trace.ts'
import type { Failure } from './world/failure.ts'
import { RaftNemesis } from './world/nemesis.ts'
import { type FaultKind, type HostRunKind, hostRunKinds, type RunOptions } from './world/options.ts'
import { verify } from './world/rules.ts'
import type { Proposal } from './world/workload.ts'
import { World } from './world/world.ts'

/** The counts of one run, or of several runs together. */
interface RunCounts {
  readonly clusterMs: Milliseconds
  readonly events: number
  readonly messages: number
  readonly elections: number
  readonly committed: number
  readonly proposals: number
  readonly faults: Readonly<Record<FaultKind, number>>
}

/** The result of a run. */
export interface RunResult extends RunCounts {
  readonly seed: number
  readonly overrides: Overrides
  readonly options: RunOptions
  readonly failure: Failure | null
  readonly marks: Marks
  /** How long the healed majority took to recover; null after a failure or without that phase. */
  readonly healedMs: Milliseconds | null
  /** A hash of all events: equal for equal runs, different for different ones. */
  readonly fingerprint: string
  /** The simulated cluster, from which a failure's report is printed. */
  readonly world: World
  /** The simulation of whole servers with an operator; null if this seed has none. */
  readonly members: HostWorld | null
  /** The simulation of whole servers with discovery; null or absent if this seed has none. */
  readonly discovery?: HostWorld | null
  /** The simulation of an on-disk state machine; null or absent if this seed has none. */
  readonly onDisk?: HostWorld | null
  /** The run of programs that use the store, if `kontiki sim` has added one. */
  readonly programs?: { readonly failure: Failure | null; readonly told: readonly string[] }
  /** The run of `openReplica`, if `kontiki sim` has added one. */
  readonly replica?: RunResult['programs']
}

/** For each additional simulation, whether a seed includes it by default. */
const isDefaultSeedFor = {
  members: (seed: number): boolean => seed % 5 === 0,
  discovery: (seed: number): boolean => seed % 20 === 7,
  onDisk: (seed: number): boolean => seed % 10 === 1,
}

/**
 * Runs one seed from beginning to end.
 *
 * @example
 * ```ts
 * const { failure } = runSeed(7, { servers: 3, foreign: 0, safetyMs: 30_000, faults: null })
 * if (failure !== null) throw new Error(failure.detail)
 * ```
 */
export function runSeed(
  seed: number,
  overrides: Overrides,
  sink: ((event: TraceEvent) => void) | null = null,
): RunResult {
  // The caller's function may use a real member, which must have the real limits.
  const outside = sink && ((event: TraceEvent) => withLimits(null, () => sink(event)))
  const run = (): RunResult => {
    let result = runWorlds(seed, overrides, outside)
    if (result.failure === null && includesOldCluster(seed, overrides)) {
      result = withFurtherRun(result, runOldCluster(seed, overrides, outside))
    }
    for (const runAfterPeak of isLeftToSeed(overrides) ? [runFailover, runCatchUp] : []) {
      if (result.failure === null) result = withFurtherRun(result, runAfterPeak(seed, outside))
    }
    return result
  }
  const assertions = new FailedAssertions()
  try {
    return assertions.addTo(withLimits(drawLimits(seed), run))
  } finally {
    assertions.stop()
  }
}

/** Adds the time and the events of a further run of the core, and its failure if it has one. */
function withFurtherRun(result: RunResult, world: World): RunResult {
  const { failure, options } = world
  const sums = { clusterMs: result.clusterMs + world.now, events: result.events + world.events }
  return { ...result, ...sums, ...(failure && { failure, options, world }) }
}

/** Runs both phases on a cluster whose counters begin just below 2^31 or 2^32. */
export function runOldCluster(...given: Parameters<typeof createOldCluster>): World {
  const world = createOldCluster(...given)
  runPhases(world, new RaftNemesis(world, faultNamed))
  return world
}

function includesOldCluster(seed: number, overrides: Overrides): boolean {
  return seed % 3 === 2 && isLeftToSeed(overrides)
}

/** Whether the overrides let the seed select the additional simulations. */
function isLeftToSeed(overrides: Overrides): boolean {
  const { foreign, faults, workload } = overrides
  return (
    [foreign, faults, workload].every((given) => given == null) && !skipsCoreSimulation(overrides)
  )
}

function runWorlds(...[seed, overrides, sink]: Required<Parameters<typeof runSeed>>): RunResult {
  const world = new World(seed, (random) => drawOptions(random, overrides), sink)
  const nemesis = new RaftNemesis(world, faultNamed)
  const healedMs = skipsCoreSimulation(overrides) ? null : runPhases(world, nemesis)
  const [members, discovery, onDisk] = hostRunKinds.map((kind) => {
    if (world.failure !== null || !includesHostRun(kind, seed, overrides)) return null
    const hosts = createHostWorld(kind, seed, overrides, world.marks)
    hosts.play()
    return hosts
  })
  const hostRuns = [members, discovery, onDisk].filter((run) => run != null)
  const sum = (of: (run: HostWorld) => number) => hostRuns.reduce((all, run) => all + of(run), 0)

  const { network, connections, shortRequests, observer, marks } = world
  for (let count = connections.broken; count > 0; count--) marks.hit('connection broke')
  for (let count = connections.halfOpen; count > 0; count--) marks.hit('connection hung half-open')
  if (network.repeated > 0) marks.hit('message repeated')
  if (shortRequests.count > 0) marks.hit('request carried fewer entries')
  if (network.detours > 0) marks.hit('message took a detour')
  const counts = faultNames.map((kind) => {
    const inCore = faultNamed(kind).count?.(world) ?? nemesis.count(kind)
    return [kind, inCore + sum((run) => run.nemesis.count(kind))]
  })
  return {
    seed,
    overrides,
    options: world.options,
    failure: world.failure ?? hostRuns.find(({ failure }) => failure !== null)?.failure ?? null,
    clusterMs: world.now + sum(({ now }) => now),
    events: world.events + sum(({ events }) => events),
    messages: observer.messages,
    elections: observer.elections,
    committed: world.checkers.ledger.lastIndex,
    proposals: world.clients?.asked ?? world.workload.proposals.length,
    faults: Object.fromEntries(counts),
    marks,
    healedMs,
    fingerprint: world.trace.fingerprint,
    world,
    members: members ?? null,
    discovery: discovery ?? null,
    onDisk: onDisk ?? null,
  }
}

/** Runs both phases; returns how long the healed majority took to recover, or null on failure. */
function runPhases(world: World, nemesis: RaftNemesis): Milliseconds | null {
  for (const server of world.servers) server.start()
  if (world.clients === null) scheduleProposals(world)
  else world.clients.begin()
  nemesis.begin()
  world.run(world.options.safetyMs)
  nemesis.stop()
  const healedMs = world.failure === null ? runLiveness(world) : null
  if (world.failure === null) {
    if (world.clients === null) checkHistory(world)
    else world.clients.check()
  }
  return healedMs
}

/** Whether the overrides select only additional simulations, without that of the Raft core. */
function skipsCoreSimulation(overrides: Overrides): boolean {
  return ([...hostRunKinds, 'programs', 'replica'] as const).some((one) => overrides[one] === true)
}

function includesHostRun(kind: HostRunKind, seed: number, overrides: Overrides): boolean {
  const { members } = overrides
  // `members: false` also leaves out the simulation of an on-disk state machine.
  const given = overrides[kind] ?? (kind === 'onDisk' && members === false ? false : null)
  return given ?? (isLeftToSeed(overrides) && isDefaultSeedFor[kind](seed))
}

/** Sends the clients' proposals until the safety phase ends. */
function scheduleProposals(world: World): void {
  const { workload, options, servers } = world
  world.later(workload.pauseMs(), () => {
    if (world.now >= options.safetyMs) return
    for (let count = workload.burst(); count > 0; count--) {
      workload.pickServer(servers, world.leader).propose()
    }
    scheduleProposals(world)
  })
}

// The summary of many runs.

/** The totals of the runs that a worker thread has performed. */
export interface SummaryCounts extends RunCounts {
  readonly seeds: number
  readonly healedMsMax: number
  readonly checks?: Activity
  readonly marks: { readonly hit: readonly Mark[] }
}

const summedFields = [
  ...(['seeds', 'clusterMs', 'events', 'messages'] as const),
  ...(['elections', 'committed', 'proposals'] as const),
]

const leastActiveShown = 8

export class Summary {
  readonly marks: Marks = new Marks()
  readonly faults: Record<FaultKind, number> = {}
  /** How often each check was active. */
  readonly checks: Record<string, number> = {}
  seeds = 0
  clusterMs = 0
  events = 0
  messages = 0
  elections = 0
  committed = 0
  proposals = 0
  /** The longest time that a healed majority has needed to recover. */
  healedMsMax = 0

  /** Adds a run, and the activity of this thread's checks since the last call. */
  add(result: RunResult): void {
    const checks = takeActivity()
    this.#accumulate({ ...result, checks, seeds: 1, healedMsMax: result.healedMs ?? 0 })
    this.marks.add(result.marks)
  }

  /** Adds the totals of a worker thread. Each coverage mark in them counts as one hit. */
  addCounts(counts: SummaryCounts): void {
    this.#accumulate(counts)
    for (const mark of counts.marks.hit) this.marks.hit(mark)
  }

  #accumulate(counts: Omit<SummaryCounts, 'marks'>): void {
    for (const name of summedFields) this[name] += counts[name]
    this.healedMsMax = Math.max(this.healedMsMax, counts.healedMsMax)
    for (const [name, count] of Object.entries(counts.checks ?? {})) {
      this.checks[name] = (this.checks[name] ?? 0) + count
    }
    for (const kind of faultNames) {
      this.faults[kind] = (this.faults[kind] ?? 0) + (counts.faults[kind] ?? 0)
    }
  }

  /** Formats the summary as lines; `seconds` is the real time that the runs took. */
  lines(seconds: number): string[] {
    const number = (value: number): string => Math.round(value).toLocaleString('en')
    const struck = Object.entries(this.faults).filter(([, count]) => count > 0)
    const faults = struck.map(([kind, count]) => `${kind} ${number(count)}`)
    const clusterSeconds = this.clusterMs / 1000
    const { hitNames, missedNames } = this.marks
    const checks = Object.entries(this.checks).sort(([, one], [, other]) => one - other)
    const active = checks.filter(([, count]) => count > 0)
    const least = active.slice(0, leastActiveShown).map(([name, n]) => `${name} ${number(n)}`)
    // Only the simulation of the core has these counts, and flags such as `--on-disk` skip it.
    const hasCore = this.messages + this.elections + this.proposals > 0
    const events = `events     ${number(this.events)}`
    const coverage =
      `coverage   ${hitNames.length} of ${markNames.length} situations` +
      (missedNames.length === 0 ? '' : `; not: ${missedNames.join(', ')}`)
    const withCore = [
      `${events}, ${number(this.messages)} messages, ` +
        `${number(this.elections)} ${this.elections === 1 ? 'election' : 'elections'}`,
      `commands   ${number(this.proposals)} proposed, ` +
        `${number(this.committed)} ${this.committed === 1 ? 'entry' : 'entries'} committed`,
    ]
    return [
      `seeds      ${number(this.seeds)}, in ${seconds.toFixed(1)} s`,
      `simulated  ${(clusterSeconds / 3600).toFixed(2)} cluster hours, ` +
        `${number(clusterSeconds / seconds)} s per second`,
      ...(hasCore ? withCore : [events]),
      `faults     ${faults.join(', ') || 'none'}`,
      `checks     ${active.length} of ${checks.length} were active; least: ${least.join(', ')}`,
      // The run of replicas has no coverage marks.
      ...(hitNames.length > 0 ? [coverage] : []),
      ...(hasCore ? [`recovered  within ${(this.healedMsMax / 1000).toFixed(2)} s`] : []),
    ]
  }
}

// The linearizability check after a run: some order of all appends, consistent with real time, must
// explain every answer and the final log.

type AppendInterval = Interval<CommandLogInput, CommandLogOutput>

function checkHistory(world: World): void {
  const { proposals, committed } = world.workload
  // The workload has already checked that refused and lost proposals had no effect.
  const possible = proposals.filter(({ status }) => status !== 'refused' && status !== 'lost')
  const intervals = possible.map(intervalOf)
  const commands = committed.filter((proposal) => proposal !== null).map(commandNameOf)
  intervals.push({
    process: 'reader',
    input: { kind: 'read' },
    output: { kind: 'all', commands },
    callTime: world.now,
    returnTime: world.now,
  })
  const result = check(commandLogModel('growing'), historyFromIntervals(intervals))
  const what = `the history of ${proposals.length} proposals is ${result.verdict}`
  verify(world, 'the proposals are linearizable', result.verdict !== 'ok' && what)
}

function intervalOf(proposal: Proposal): AppendInterval {
  const { id, askedAt, settledAt, status, index, isAnswerLost } = proposal
  const isKnown = status === 'committed' && !isAnswerLost
  return {
    process: `client ${id % 10}`,
    input: { kind: 'append', command: commandNameOf(proposal) },
    output: isKnown ? { kind: 'index', index } : undefined,
    callTime: askedAt,
    returnTime: settledAt,
  }
}

function commandNameOf({ id }: Proposal): string {
  return `c${id}`
}
