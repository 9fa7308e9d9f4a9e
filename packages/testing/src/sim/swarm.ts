/**
 * Draws the options of a run from its seed. Every seed leaves out some kinds of faults and draws
 * the strength of the others, because some states are only reached when a fault is absent (swarm
 * testing, Groce et al. 2012).
 */

import { replicaOptions } from 'kontiki/internal/api/calls/index.js'
import type { Random } from 'kontiki/internal/base/random.js'
import {
  type Milliseconds,
  type RaftOptions,
  raftOptions,
} from 'kontiki/internal/consensus/raft/index.js'
import type { SnapshotOptions } from 'kontiki/internal/consensus/replica/index.js'
import { storeServerSettings } from 'kontiki/internal/store/open-store/index.js'
import type { DiskOptions } from './disk/disk.ts'
import { coreFaultNames, faultNamed } from './faults/faults.ts'
import type { NetworkOptions } from './network/messages.ts'
import { drawClients } from './world/clients.ts'
import type {
  FaultKind,
  FaultTiming,
  RunOptions,
  WorkloadKind,
  WorkloadOptions,
} from './world/options.ts'

/** Options that the caller sets instead of leaving them to the seed. */
export interface Overrides {
  readonly servers: number | null
  readonly foreign: number | null
  readonly safetyMs: Milliseconds
  /** The kinds of faults that can occur; null leaves them to the seed. */
  readonly faults: readonly FaultKind[] | null
  /** The kind of clients; null or undefined leaves it to the seed. */
  readonly workload?: WorkloadKind | null
  /**
   * Controls the simulation of whole servers with an operator. True runs it instead of the core's
   * simulation, false never runs it, and null or undefined adds it to some seeds.
   */
  readonly members?: boolean | null
  /** Like `members`, for the simulation of whole servers with discovery. */
  readonly discovery?: boolean | null
  /** Like `members`, for the simulation of an on-disk state machine with failing disks. */
  readonly onDisk?: boolean | null
  /** Like `members`, for the simulation of user programs, which only `kontiki sim` adds. */
  readonly programs?: boolean | null
  /** Like `programs`, for the simulation of `openReplica`. */
  readonly replica?: boolean | null
}

/** The Raft options that `openStore` uses. The simulated options are variations of them. */
export const productionOptions: RaftOptions = raftOptions(
  replicaOptions(storeServerSettings({})).raft,
)

/** Draws the strength of a fault that lasts as long as the run; 0 if the run does not have it. */
type DrawStrength = (kind: FaultKind) => number

/** Draws all options of a run before it begins. */
export function drawOptions(random: Random, overrides: Overrides): RunOptions {
  const servers = overrides.servers ?? random.pick([1, 2, 3, 3, 3, 4, 5, 5, 5, 6, 7])
  const drawnForeign = random.chance(0.15) ? random.integer(1, servers) : 0
  const drawnWorkload = random.chance(0.15) ? 'commands' : 'sessions'
  // Servers of another implementation do not support sessions.
  const usualForeign = overrides.workload === 'sessions' ? 0 : drawnForeign
  const foreign = Math.min(servers, overrides.foreign ?? usualForeign)
  const workload: WorkloadKind = foreign > 0 ? 'commands' : (overrides.workload ?? drawnWorkload)
  const timing = drawLeases(random, foreign, workload)
  const run = { foreign, workload, hasLeases: timing.leaseClockDriftMax !== null }
  const mayHappen = (kind: FaultKind): boolean => {
    return coreFaultNames.includes(kind) && (faultNamed(kind).mayHappen?.(run) ?? true)
  }
  const faults = (overrides.faults ?? drawFaults(random)).filter(mayHappen)
  const strength: DrawStrength = (kind) => {
    return faults.includes(kind) ? random.pick(faultNamed(kind).strengths ?? []) : 0
  }
  const usualMs = productionOptions.electionTimeoutMinMs
  const electionTimeoutMinMs = random.pick([50, 150, usualMs, usualMs, 300, 1000])
  const options: RunOptions = {
    servers,
    foreign,
    safetyMs: overrides.safetyMs,
    raft: { ...drawRaftOptions(random, electionTimeoutMinMs), ...timing },
    snapshots: drawSnapshots(random.fork('snapshots'), foreign),
    segmentBytes: 512 * random.pick([4, 8, 16, 64, 128]),
    reserveBytes: random.fork('reserve').pick([0, 2048, 10_000, 100_000]),
    turnMs: random.pick([0, 0.02, 0.2, 2]),
    network: drawNetwork(random, electionTimeoutMinMs, strength),
    disk: drawDisk(random, electionTimeoutMinMs, strength),
    clocks: { driftMax: boundedDrift(strength('clockDrift'), timing.leaseClockDriftMax) },
    workload: drawWorkload(random),
    clients:
      workload === 'commands'
        ? null
        : drawClients(random, electionTimeoutMinMs, () => strength('resets')),
    faults,
    strikes: drawFaultTimings(random, electionTimeoutMinMs, faults, faultsDrawnFirst),
    downMs: drawLogUniform(random, 0.3, 20) * electionTimeoutMinMs,
    founders: faults.includes('churn') ? random.integer(1, servers) : servers,
    ambushChance: strength('ambushes'),
    tailBytes: drawTailBytes(random),
  }
  if (!timing.preVote && overrides.faults === null) return options
  const isDrawn = overrides.faults === null && faults.length > 0
  const more = faultsDrawnLast.filter((kind) => isDrawn && mayHappen(kind) && random.chance(0.4))
  const all = [...faults, ...more]
  const withPreVote = timing.preVote ? drawPreVoteOptions(random, electionTimeoutMinMs) : {}
  const raft = { ...options.raft, ...withPreVote }
  const strikes = drawFaultTimings(random, electionTimeoutMinMs, all, faultsDrawnLast)
  return { ...options, raft, faults: all, strikes: { ...options.strikes, ...strikes } }
}

const faultsDrawnFirst = coreFaultNames.filter((kind) => faultNamed(kind).isDrawnLast !== true)
const faultsDrawnLast = coreFaultNames.filter((kind) => !faultsDrawnFirst.includes(kind))

/** Draws the options that need pre-vote. Half of the runs use the defaults of `openStore`. */
function drawPreVoteOptions(
  random: Random,
  electionTimeoutMinMs: Milliseconds,
): Partial<RaftOptions> {
  const { tolerateSlowDisks, announceCommits, announceDelayMs, adaptiveTimeoutMaxMs } =
    productionOptions
  const scale = electionTimeoutMinMs / productionOptions.electionTimeoutMinMs
  const usual = {
    ...{ tolerateSlowDisks, announceCommits, announceDelayMs },
    adaptiveTimeoutMaxMs: adaptiveTimeoutMaxMs && adaptiveTimeoutMaxMs * scale,
  }
  if (random.chance(0.5)) return usual
  return {
    tolerateSlowDisks: random.chance(0.5),
    announceCommits: random.chance(0.3),
    announceDelayMs: random.pick([0, 2, 20]),
    adaptiveTimeoutMaxMs: random.pick([null, null, 3 * electionTimeoutMinMs]),
    campaignsEarly: random.chance(0.6),
  }
}

type LeaseOptions = Pick<RaftOptions, 'preVote' | 'leaseClockDriftMax'>

function drawLeases(random: Random, foreign: number, kind: WorkloadKind): LeaseOptions {
  const preVote = random.chance(0.6)
  const leaseClockDriftMax = random.chance(0.6) ? random.pick([0.01, 0.1, 0.5]) : null
  if (foreign > 0 || !preVote) return { preVote: false, leaseClockDriftMax: null }
  return { preVote, leaseClockDriftMax: kind === 'sessions' ? leaseClockDriftMax : null }
}

/** Limits each clock's drift, so that any two clocks stay within the bound for lease reads. */
function boundedDrift(driftMax: number, leaseClockDriftMax: number | null): number {
  if (leaseClockDriftMax === null) return driftMax
  return Math.min(driftMax, leaseClockDriftMax / (2 + leaseClockDriftMax))
}

/** Draws the faults of a run. One run in ten has no faults, and one in ten has all of them. */
function drawFaults(random: Random): FaultKind[] {
  const chance = random.pick([0, 0.2, 0.35, 0.5, 0.5, 0.5, 0.5, 0.65, 0.8, 1])
  return faultsDrawnFirst.filter(() => random.chance(chance))
}

function drawRaftOptions(random: Random, electionTimeoutMinMs: Milliseconds): Partial<RaftOptions> {
  const appendEntriesBytesMax = random.pick([1, 100, 1000, 64 * 1024])
  return {
    electionTimeoutMinMs,
    electionTimeoutMaxMs: electionTimeoutMinMs * random.pick([1.1, 2, 2, 2, 4]),
    heartbeatIntervalMs: electionTimeoutMinMs / random.pick([2, 3, 4]),
    appendEntriesBytesMax,
    // Allow few small messages in flight. If dozens are reordered, hundreds of thousands are
    // rejected and sent again, which tests nothing new and makes the run take a minute.
    inflightMessagesMax: random.pick([1, 2, 8, appendEntriesBytesMax < 1000 ? 4 : 64]),
    inflightBytesMax: random.pick([200, 4 * 1024 * 1024]),
    commandBytesMax: 4096,
    uncommittedBytesMax: random.pick([500, 64 * 1024 * 1024, 64 * 1024 * 1024]),
    applyEntriesMax: random.pick([1, 5, 4096]),
    ...drawCompactionOptions(random.fork('window')),
    verify: random.chance(0.5),
  }
}

/** Draws the memory limit for the log's newest entries. It usually fits only a few entries. */
export function drawTailBytes(random: Random): number {
  return random.fork('tail').pick([0, 500, 1000, 1000, 5000, 16 * 1024 * 1024])
}

/** Draws how many entries a compaction keeps, and the size of snapshot chunks. */
export function drawCompactionOptions(random: Random): Partial<RaftOptions> {
  return {
    trailingEntriesMax: random.pick([0, 0, 1, 5, 50]),
    trailingBytesMax: random.pick([0, 500, 100_000]),
    snapshotChunkBytesMax: random.pick([20, 100, 1000, 64 * 1024]),
  }
}

/** Draws tiny snapshot thresholds, or null for none. Other implementations lack snapshots. */
function drawSnapshots(random: Random, foreign: number): SnapshotOptions | null {
  if (foreign > 0 || random.chance(0.2)) return null
  return {
    logBytesMin: random.pick([1, 200, 1000, 5000]),
    logBytesMax: random.pick([5000, 100_000]),
    logGrowth: random.pick([0.5, 1, 2]),
    logEntriesMax: random.pick([3, 20, 100, 1000]),
  }
}

function drawNetwork(
  random: Random,
  electionTimeoutMinMs: Milliseconds,
  strength: DrawStrength,
): NetworkOptions {
  const delayMeanMs = random.pick([0.1, 1, 1, 5, 20, 50]) * (electionTimeoutMinMs / 300)
  return {
    delay: random.pick(['even', 'exponential', 'exponential', 'twoWays']),
    delayMinMs: delayMeanMs * random.pick([0, 0.1, 1]),
    delayMeanMs,
    lossChance: strength('loss'),
    repeatChance: strength('repeats'),
    detourChance: strength('detours'),
    detourMaxMs: electionTimeoutMinMs * random.pick([1, 3, 10]),
    shortChance: strength('shortRequests'),
  }
}

function drawDisk(
  random: Random,
  electionTimeoutMinMs: Milliseconds,
  strength: DrawStrength,
): DiskOptions {
  const syncMeanMs = random.pick([0.05, 1, 5, 20]) * (electionTimeoutMinMs / 300)
  return {
    syncMinMs: syncMeanMs * random.pick([0.1, 1]),
    syncMeanMs,
    writeMs: random.pick([0.01, 0.1]),
    loss: {
      keepChance: random.pick([0, 0.3, 0.5, 0.9]),
      tearChance: strength('tornWrites'),
    },
  }
}

function drawWorkload(random: Random): WorkloadOptions {
  const burstMax = random.pick([1, 1, 5, 20])
  return {
    // One to fifty proposals a second, whatever the size of the bursts.
    everyMs: (drawLogUniform(random, 20, 1000) * (1 + burstMax)) / 2,
    burstMax,
    paddingMax: random.pick([0, 10, 100, 1000]),
    strayChance: random.pick([0.05, 0.3, 1]),
    lostAnswerChance: random.pick([0, 0.1]),
  }
}

/**
 * Draws how often each kind of fault occurs. The more kinds there are, the rarer each one is;
 * otherwise nothing would be committed between two faults.
 */
function drawFaultTimings(
  random: Random,
  electionTimeoutMinMs: Milliseconds,
  faults: readonly FaultKind[],
  kinds: readonly FaultKind[],
): Record<FaultKind, FaultTiming> {
  const striking = faults.map(faultNamed).filter((fault) => fault.strike ?? fault.strikeServer)
  const pace = drawLogUniform(random, 0.15, 1.5) * Math.max(1, striking.length)
  const strikes = kinds.map((kind) => {
    const slowness = faultNamed(kind).isHarmless === true ? 1 : pace * 5
    const everyMs = slowness * drawLogUniform(random, 1, 20) * electionTimeoutMinMs
    const forMs = drawLogUniform(random, 0.1, 20) * electionTimeoutMinMs
    return [kind, { everyMs, forMs }]
  })
  return Object.fromEntries(strikes)
}

/** Draws a number between both limits, with the same chance for every order of magnitude. */
function drawLogUniform(random: Random, low: number, high: number): number {
  return low * (high / low) ** random.float()
}
