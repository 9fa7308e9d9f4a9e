/**
 * The run of a cluster that has served for years. Its log index, term and revision begin just below
 * 2^31 or 2^32, where arithmetic with 32 bits goes wrong. The ids of sessions are log indexes.
 */

import { crc32 } from 'kontiki/internal/base/crc32.js'
import { Random } from 'kontiki/internal/base/random.js'
import { encodeConfiguration, snapshot } from 'kontiki/internal/consensus/raft/index.js'
import { snapshotAfter } from 'kontiki/internal/consensus/state-machine/index.js'
import { openSegmentedLog } from 'kontiki/internal/consensus/storage/index.js'
import { withRevision } from 'kontiki/internal/store/machine/index.js'
import { DiskSession } from './disk/session.ts'
import { drawOptions, type Overrides } from './swarm.ts'
import type { TraceEvent } from './trace/trace.ts'
import type { Clients } from './world/clients.ts'
import type { SimServer } from './world/machine.ts'
import type { Counters, RunOptions } from './world/options.ts'
import { World } from './world/world.ts'

const rareSnapshots = { logBytesMin: 5000, logBytesMax: 100_000, logGrowth: 2, logEntriesMax: 1000 }

/** Creates a world whose initial members have a snapshot with high counters. None has started. */
export function createOldCluster(
  seed: number,
  overrides: Overrides,
  sink: ((event: TraceEvent) => void) | null,
): World {
  const counters = drawCounters(new Random(`counters ${seed}`))
  const draw = (random: Random) => drawOldOptions(random.fork('old'), overrides)
  const world = new World(seed, draw, sink, counters)
  for (const server of world.servers.slice(0, world.options.founders)) {
    writeFirstSnapshot(world, server, counters)
  }
  return world
}

function drawOldOptions(random: Random, overrides: Overrides): RunOptions {
  // The counters pass their limits early, so half of the usual time is enough.
  const safetyMs = overrides.safetyMs / 2
  const options = drawOptions(random, { ...overrides, safetyMs, foreign: 0, workload: 'sessions' })
  return { ...options, snapshots: options.snapshots ?? rareSnapshots }
}

function drawCounters(random: Random): Counters {
  const belowLimit = (distanceMax: number): number =>
    random.pick([2 ** 31, 2 ** 32]) - random.integer(1, distanceMax)
  return { index: belowLimit(60), term: belowLimit(3), revision: belowLimit(20) }
}

/** Writes the snapshot of an empty store. That takes no simulated time. */
function writeFirstSnapshot(
  world: World,
  server: SimServer,
  { index, term, revision }: Counters,
): void {
  const callbacks: (() => void)[] = []
  const soon = (callback: () => void): void => void callbacks.push(callback)
  const complete = (begin: (done: (error?: Error | null) => void) => void): void => {
    begin((error) => {
      if (error) throw error
    })
    while (callbacks.length > 0) callbacks.shift()?.()
  }
  const log = openSegmentedLog(
    new DiskSession(server.disk, (_delayMs, callback) => soon(callback)),
    {
      identity: { serverId: server.id, servers: world.serverIds },
      checksum: crc32,
      random: world.random.fork(`first log of ${server.id}`),
      soon,
      segmentBytes: world.options.segmentBytes,
      reserveBytes: world.options.reserveBytes,
      boundsTerms: true,
    },
  )
  log.recover()
  const configuration = encodeConfiguration(world.bootstrapOf(server))
  const empty = snapshotAfter((world.clients as Clients).machine(server), null, [], crc32)
  const writer = log.snapshots.begin('received', {
    lastIndex: index,
    lastTerm: term,
    configuration,
  })
  for (const piece of withRevision(empty, revision)) complete((done) => writer.append(piece, done))
  complete((done) => writer.finish(done))
  const saved = snapshot(index, term, configuration, writer.size, writer.checksum)
  const batch = {
    currentTerm: term,
    votedFor: null,
    truncateFrom: null,
    snapshot: saved,
    entries: [],
  }
  world.checkers.saving(server.id, [batch])
  complete((done) => log.save([batch], done))
  world.checkers.saved(server.id)
  complete((done) => log.close(done))
  server.disk.crash('kill')
}
