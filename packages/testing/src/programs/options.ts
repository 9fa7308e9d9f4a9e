/** The options of a simulation with user programs. They extend `HostOptions`. */

import { ownClientOptions, replicaOptions } from 'kontiki/internal/api/calls/index.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { ClientOptions } from 'kontiki/internal/consensus/client/index.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { storeServerSettings } from 'kontiki/internal/store/open-store/index.js'
import { requestBytesMax } from 'kontiki/internal/store/protocol/index.js'
import { drawHostOptions, type HostOptions, type Overrides } from '../sim/index.ts'

const activityNames = [
  'lock',
  'election',
  'every',
  'lease',
  'watch',
  'observe',
  'keys',
  'private',
] as const

export type ActivityName = (typeof activityNames)[number] | 'machine' | 'bank' | 'queue' | 'channel'

export interface ProgramOptions extends HostOptions {
  readonly client: ClientOptions
  readonly historyMs: Milliseconds
  readonly activities: readonly ActivityName[]
  /** The chance that a server shares its member with workers. */
  readonly workersChance: number
  readonly hasAccessControl: boolean
  readonly hasWrongClock: boolean
  /** A quota that the operator fills from time to time; null for the default one. */
  readonly smallQuotaBytes: number | null
  readonly disaster: 'restore' | 'recover' | null
}

/**
 * The cluster setups, repeated by weight. `plain` has only the store, as `restore` and `recover`
 * require here. `fixed` and `discovery` can also have workers, users and state machines.
 */
const weightedSetups = ['plain', 'plain', 'plain', 'fixed', 'fixed', 'fixed', 'discovery'] as const

export function drawOptions(random: Random, overrides: Overrides, hasSql: boolean): ProgramOptions {
  const setup = random.pick(weightedSetups)
  const isPlain = setup === 'plain'
  const servers = overrides.servers ?? random.pick(isPlain ? [1, 3, 3, 3, 5] : [3])
  const kind = setup === 'discovery' ? setup : 'onDisk'
  const hosts = drawHostOptions(random.fork('hosts'), kind, { servers, faults: null })
  const pace = isPlain ? random.pick([1, 1, 10]) : 1
  // The fault phase gets only a share of the time. The later phases use the remainder.
  const durationMs = overrides.safetyMs * pace * (isPlain ? 0.7 : 0.5)
  const hasUpgrade = !isPlain && random.chance(0.4)
  const hasAccessControl = !isPlain && random.chance(0.4)
  const isSteady = kind === 'onDisk' && !hasUpgrade && !hasAccessControl
  const calmMs = isSteady ? random.pick([0, 0.3, 0.6]) * durationMs : 0
  const activities: ActivityName[] = random.shuffle(activityNames).slice(0, random.integer(2, 3))
  if (hasUpgrade) activities.push('machine')
  if (!isPlain && random.chance(0.6) && hasSql) activities.push('bank')
  // Periodic tasks depend on their process's clock, so runs with tasks keep all clocks correct.
  const hasTasks = activities.includes('every') || activities.includes('private')
  const options = maybeAddQueue(random, {
    ...hosts,
    ...drawSettings(random, pace),
    ...drawFaults(random, hosts, pace),
    ...{ pace, calmMs, hasUpgrade, hasAccessControl, activities, hasStore: true, hasLedger: false },
    safetyMs: durationMs - calmMs,
    // The deadlines in the fault-free period assume a fast disk and network.
    disk: { ...hosts.disk, syncMeanMs: calmMs > 0 ? 0.5 : hosts.disk.syncMeanMs },
    delayMeanMs: calmMs > 0 ? 1 : hosts.delayMeanMs,
    breakChance: calmMs === 0 && random.chance(0.5) ? hosts.breakChance : 0,
    // With a small log tail in memory, almost every entry is read from disk: keep segments small.
    segmentBytes: ((hosts.tailBytes ?? Infinity) <= 1000 ? 16 : 64) * 1024,
    reserveBytes: 64 * 1024,
    historyMs: random.pick([1000, 3000, 300_000]) * pace,
    workersChance: isPlain ? 0 : random.pick([hasUpgrade ? 1 : 0.4, 1]),
    hasWrongClock:
      kind === 'onDisk' &&
      servers >= 3 &&
      activities.includes('keys') &&
      !hasTasks &&
      random.chance(0.7),
    disaster: isPlain ? random.pick(['restore', 'recover', null]) : null,
    smallQuotaBytes: null,
  })
  if (random.chance(0.75)) return options
  return { ...options, activities: [...options.activities, 'channel'] }
}

/** Replaces an activity with the job queue in some runs. The queue needs correct clocks. */
function maybeAddQueue(random: Random, options: ProgramOptions): ProgramOptions {
  if (options.hasWrongClock || random.chance(0.7)) return options
  const others = options.activities.slice(1)
  if (options.hasAccessControl || random.chance(0.5)) {
    return { ...options, activities: ['queue', ...others] }
  }
  // Drop the other activities that write keys: they do not expect a full store.
  const machines = others.filter((name) => name === 'machine' || name === 'bank')
  return { ...options, activities: ['queue', ...machines], smallQuotaBytes: 32 * 1024 }
}

/** Randomly picks either the store's default settings or varied ones. */
function drawSettings(random: Random, pace: number) {
  const hasDefaults = pace === 1 && random.chance(0.6)
  const varied = {
    electionTimeoutMinMs: 200 * pace,
    electionTimeoutMaxMs: 400 * pace,
    adaptiveTimeoutMaxMs: random.pick([5000 * pace, null]),
    heartbeatIntervalMs: 100 * pace,
    announceDelayMs: random.pick([0, 5]),
    campaignsEarly: random.chance(0.5),
    applyEntriesMax: random.pick([2, 4096]),
    appendEntriesBytesMax: random.pick([256, 65_536]),
  }
  // Keep few trailing entries: with the default, a run's short log would never be trimmed.
  const raft = { trailingEntriesMax: random.pick([16, 1000]), ...(!hasDefaults && varied) }
  const snapshots = { logEntriesMax: random.pick([48, 400]) }
  const backoff = { backoffFirstMs: 100 * pace, backoffMostMs: 500 * pace }
  const client = ownClientOptions({
    requestBytesMax,
    timeoutMs: random.pick([1000, 5000, 20_000]) * pace,
    ...(!hasDefaults && { attemptTimeoutMs: 500 * pace, ...backoff }),
  })
  return { ...replicaOptions(storeServerSettings({ raft })), snapshots, client }
}

/** Picks the fault rates. Most are lowered, as a lock or transaction needs several requests. */
function drawFaults(random: Random, { kind, strikes, downMs }: HostOptions, pace: number) {
  const rarity = random.pick(kind === 'discovery' ? [1, 2] : [2, 4, 12]) * pace
  const length = (kind === 'discovery' ? 1 : random.pick([1, 3])) * pace
  const scaled = Object.entries(strikes).map(([name, { everyMs, forMs }]) => {
    return [name, { everyMs: everyMs * rarity, forMs: forMs * length }] as const
  })
  const all = {
    fullDisks: { everyMs: 15_000 * pace, forMs: 1000 * pace },
    ...Object.fromEntries(scaled),
    takeovers: { everyMs: 4000, forMs: 0 },
    workerStops: { everyMs: 12_000, forMs: 0 },
  }
  return { faults: Object.keys(all), strikes: all, downMs: downMs * length }
}
