/** The kinds of simulations of whole servers (hosts): their options, faults and workloads. */

import { replicaOptions } from 'kontiki/internal/api/calls/index.js'
import { Random } from 'kontiki/internal/base/random.js'
import type { RaftOptions } from 'kontiki/internal/consensus/raft/index.js'
import type { GivenServiceOptions } from 'kontiki/internal/consensus/replica/index.js'
import { storeServerSettings } from 'kontiki/internal/store/open-store/index.js'
import { Platform } from './discovery/platform.ts'
import { CopiedDirectories } from './discovery/platform-copies.ts'
import { DnsAndAddressFaults } from './discovery/platform-names.ts'
import { ClusterResize } from './discovery/platform-resize.ts'
import { Damage } from './faults/damage.ts'
import { SelfRepair } from './faults/damage-repair.ts'
import { faultNamed, faultNames } from './faults/faults.ts'
import { LastIntactCopies } from './faults/last-copies.ts'
import { SlowLinks } from './faults/links.ts'
import type { HostOptions } from './hosts/options.ts'
import type { Deployment, Workload } from './hosts/workload.ts'
import { HostWorld } from './hosts/world.ts'
import { drawCompactionOptions, drawTailBytes, type Overrides } from './swarm.ts'
import type { Marks } from './trace/coverage.ts'
import { DiscoveryChecks } from './workloads/discovery-checks.ts'
import { Ledger } from './workloads/ledger.ts'
import { Operator } from './workloads/operator.ts'
import { RollingDeploy } from './workloads/rolling-deploy.ts'
import { StoreClients } from './workloads/store.ts'
import { UnauthenticatedPeer } from './workloads/unauthenticated-peer.ts'
import { Upgrade } from './workloads/upgrade.ts'
import type { FaultKind, HostRunKind } from './world/options.ts'

export function createHostWorld(
  kind: HostRunKind,
  seed: number,
  overrides: Overrides,
  marks: Marks,
): HostWorld {
  const random = new Random(`${kind} ${seed}`)
  const options = drawHostOptions(random.fork('options'), kind, overrides)
  return new HostWorld({ options, random, marks, faultNamed, createWorkloads })
}

function createWorkloads(world: HostWorld): [Deployment, ...Workload[]] {
  const { kind, hasStore, hasLedger, hasUpgrade } = world.options
  const rows: [boolean, new (world: HostWorld) => Workload][] = [
    [kind !== 'onDisk', UnauthenticatedPeer],
    [kind !== 'onDisk', Damage],
    [true, SelfRepair],
    [kind === 'discovery', DiscoveryChecks],
    [kind === 'discovery', DnsAndAddressFaults],
    [kind === 'discovery', CopiedDirectories],
    [hasStore, StoreClients],
    [hasUpgrade, Upgrade],
    [hasLedger, Ledger],
    [kind !== 'discovery', LastIntactCopies],
    [kind === 'discovery', ClusterResize],
    [kind === 'discovery', RollingDeploy],
    [kind !== 'onDisk', SlowLinks],
  ]
  const deployment = kind === 'discovery' ? new Platform(world) : new Operator(world)
  return [deployment, ...rows.filter(([isUsed]) => isUsed).map(([, Kind]) => new Kind(world))]
}

/** For each kind of run, the values from which its options are drawn. */
const choicesByRunKind = {
  members: {
    safetyMs: 8000,
    size: [1, 2, 3, 3, 3, 4],
    ledgerChance: 0,
    logEntriesMax: [5, 50, 1000],
    chunkBytesMax: [100, 1000, 64 * 1024],
    syncMeanMs: [1],
    breakChance: [0, 0.0005],
    faultMs: [300, 1000],
    downMs: [200, 600],
  },
  discovery: {
    safetyMs: 25_000,
    size: [1, 3, 3, 3, 5],
    ledgerChance: 0.5,
    logEntriesMax: [50, 1000],
    chunkBytesMax: [4096],
    syncMeanMs: [1],
    breakChance: [0],
    faultMs: [2000, 5000],
    downMs: [300, 1500, 3000],
  },
  onDisk: {
    safetyMs: 10_000,
    size: [3],
    ledgerChance: 1,
    logEntriesMax: [10, 40, 150],
    chunkBytesMax: [2048],
    syncMeanMs: [0.5, 3, 10],
    breakChance: [0.0005, 0.003],
    faultMs: [400, 800],
    downMs: [100, 300],
  },
} as const

export function drawHostOptions(
  random: Random,
  kind: HostRunKind,
  overrides: Pick<Overrides, 'servers' | 'faults'>,
): HostOptions {
  const from = choicesByRunKind[kind]
  const size = overrides.servers ?? random.pick<number>(from.size)
  const spares = { members: random.integer(1, 2), discovery: 15 + 2 * size, onDisk: 0 }[kind]
  const hasLedger = random.chance(from.ledgerChance)
  const hasStore = kind !== 'onDisk' || random.chance(0.3)
  const product = replicaOptions(hasStore ? storeServerSettings({}) : {})
  const syncMeanMs = random.pick<number>(from.syncMeanMs)
  const loss = { keepChance: 0.5, tearChance: 0.2 }
  return {
    kind,
    size,
    servers: size + spares,
    safetyMs: from.safetyMs,
    pace: 1,
    calmMs: 0,
    hasStore,
    hasLedger,
    hasUpgrade: hasLedger && (kind === 'discovery' || random.chance(0.5)),
    raft: {
      ...product.raft,
      ...(random.chance(0.6) ? {} : drawRaftOverrides(random)),
      ...(kind === 'members' && random.chance(0.4) && { leaseClockDriftMax: 0.05 }),
      // Use small limits: a run has too few entries to reach the default ones.
      ...drawCompactionOptions(random.fork('window')),
      snapshotChunkBytesMax: random.pick<number>(from.chunkBytesMax),
      appendEntriesBytesMax: random.pick([100, 1000, 64 * 1024]),
    },
    service: hasStore ? product.service : { ...product.service, sessions: drawSessions(random) },
    snapshots: {
      ...(hasLedger ? {} : { logBytesMin: 1 }),
      logEntriesMax: random.pick<number>(from.logEntriesMax),
    },
    segmentBytes: hasLedger ? 32 * 1024 : 4096,
    reserveBytes: kind === 'onDisk' ? 64 * 1024 : 0,
    disk: { syncMinMs: 0.2, syncMeanMs, writeMs: 0.02, loss },
    delayMeanMs: random.pick([0.2, 2, 10]),
    breakChance: random.pick<number>(from.breakChance),
    ...drawFaults(random, kind, overrides.faults),
    downMs: random.pick<number>(from.downMs),
    ambushChance: 0,
    tailBytes: drawTailBytes(random),
  }
}

/** Draws settings that differ from the defaults of the product. */
function drawRaftOverrides(random: Random): Partial<RaftOptions> {
  return {
    campaignsEarly: random.chance(0.7),
    announceDelayMs: random.pick([0, 2, 20]),
    ...(random.chance(0.3) ? { adaptiveTimeoutMaxMs: null } : {}),
  }
}

/** Draws small limits, so that sessions expire and discard their responses. */
function drawSessions(random: Random): NonNullable<GivenServiceOptions['sessions']> {
  return {
    responsesMax: random.pick([3, 1024]),
    responsesBytesMax: 8,
    sessionTimeoutMs: random.pick([400, 60_000]),
  }
}

function drawFaults(
  random: Random,
  kind: HostRunKind,
  given: readonly FaultKind[] | null,
): Pick<HostOptions, 'faults' | 'strikes'> {
  const strikes = faultNames.flatMap((name) => {
    const everyMs = faultNamed(name).everyMsOnHosts?.[kind]
    if (everyMs === undefined || !(given?.includes(name) ?? random.chance(0.85))) return []
    return [
      [name, { everyMs, forMs: random.pick<number>(choicesByRunKind[kind].faultMs) }] as const,
    ]
  })
  return { faults: strikes.map(([name]) => name), strikes: Object.fromEntries(strikes) }
}
