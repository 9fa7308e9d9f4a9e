/**
 * The run of a restart after a load peak. A follower is killed during the peak, and misses some
 * entries. When it returns, it must catch up as fast as without the peak, from the leader's log or
 * from a snapshot. Like the failover, this needs a fast cluster, and so is a run of its own.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { currentLeader } from './liveness.ts'
import { drawFastCluster, runLoadPeak } from './load-peak.ts'
import { productionOptions } from './swarm.ts'
import type { TraceEvent } from './trace/trace.ts'
import type { SimServer } from './world/machine.ts'
import type { RunOptions } from './world/options.ts'
import { verify } from './world/rules.ts'
import { World } from './world/world.ts'

const { electionTimeoutMaxMs, heartbeatIntervalMs } = productionOptions

/** A lost chunk is resent within eight configured timeouts. Two remain for the transfer. */
const catchUpMaxMs: Milliseconds = 10 * electionTimeoutMaxMs

/** Runs a load peak and a restart, and returns the world with its failure, if any. */
export function runCatchUp(seed: number, sink: ((event: TraceEvent) => void) | null): World {
  const world = new World(seed, (random) => drawCatchUpOptions(random.fork('catch-up')), sink)
  const random = world.random.fork('catch-up')
  for (const server of world.servers) server.start()
  world.run(2 * electionTimeoutMaxMs)
  runLoadPeak(world, random)
  const follower = random.pick(world.servers.filter((one) => one !== currentLeader(world)))
  follower.crash(random.pick(['kill', 'power']))
  for (let count = 0; count < 20; count++) {
    currentLeader(world)?.propose()
    world.run(world.now + heartbeatIntervalMs)
  }
  runLoadPeak(world, random)
  world.run(world.now + random.pick([0, 100, 10_000]) * random.float())
  const leader = currentLeader(world)
  if (leader !== null && world.failure === null) requireCatchUp(world, leader, follower)
  return world
}

function drawCatchUpOptions(random: Random): RunOptions {
  const drawn = drawFastCluster(random)
  const snapshots = { logBytesMin: 1, logBytesMax: 5000, logGrowth: 1, logEntriesMax: 5 }
  const snapshotChunkBytesMax = random.pick([100, 64 * 1024])
  return {
    ...drawn,
    raft: { ...drawn.raft, trailingEntriesMax: 0, snapshotChunkBytesMax },
    snapshots: random.chance(0.8) ? snapshots : null,
  }
}

/** Starts the follower, and fails the run unless it applies the committed entries in time. */
function requireCatchUp(world: World, leader: SimServer, follower: SimServer): void {
  const goalIndex = leader.state?.commitIndex ?? 0
  const deadline = world.now + catchUpMaxMs
  const isBehind = (): boolean => (follower.state?.lastApplied ?? 0) < goalIndex
  follower.start()
  while (world.failure === null && world.now < deadline && isBehind()) {
    world.run(world.now + heartbeatIntervalMs)
    // The peak can still depose the leader, and the limit does not include an election.
    if (currentLeader(world) !== leader) return
  }
  const what = `${follower.id} lacks entry ${goalIndex}, ${catchUpMaxMs} ms after its restart`
  verify(world, 'a restarted server catches up soon', isBehind() && what)
}
