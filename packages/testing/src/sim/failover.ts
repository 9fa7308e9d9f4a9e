/**
 * The run of a failover after a load peak. All servers pause again and again, which lengthens their
 * election timeouts and makes them unfit to lead. Then the peak ends, and the leader is killed. The
 * others must replace it within a few configured timeouts, even if their first attempt fails.
 *
 * The limit holds only with the options of `openStore` (pre-vote, no leases), a fast network and
 * fast disks. So this is a run of its own, and not a phase of the core's run.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds, Term } from 'kontiki/internal/consensus/raft/index.js'
import { currentLeader } from './liveness.ts'
import { drawFastCluster, messageDelayMaxMs, runLoadPeak } from './load-peak.ts'
import { among } from './network/topology.ts'
import { productionOptions } from './swarm.ts'
import type { TraceEvent } from './trace/trace.ts'
import type { SimServer } from './world/machine.ts'
import { verify } from './world/rules.ts'
import { World } from './world/world.ts'

const { electionTimeoutMinMs, electionTimeoutMaxMs } = productionOptions

/**
 * The time from the kill to the first commit of a new leader. It allows for a lost attempt and a
 * split vote among servers that are all unfit, and so wait twice as long as others.
 */
const failoverMaxMs: Milliseconds = 8 * electionTimeoutMaxMs

/** Random timeouts can split any number of votes, so the limit applies only up to this many. */
const splitVotesMax = 1

/** Runs a load peak and a failover, and returns the world with its failure, if any. */
export function runFailover(seed: number, sink: ((event: TraceEvent) => void) | null): World {
  const world = new World(seed, (random) => drawFastCluster(random.fork('failover')), sink)
  const random = world.random.fork('failover')
  for (const server of world.servers) server.start()
  world.run(2 * electionTimeoutMaxMs)
  runLoadPeak(world, random)
  // The leader is killed in the last moment of the peak, or up to some seconds after it.
  world.run(world.now + random.pick([0, 0, 100, 3000]) * random.float())
  const leader = currentLeader(world)
  if (leader !== null && world.failure === null) requireFailover(world, random, leader)
  return world
}

/** Kills the leader, and fails the run unless its successor commits an entry in time. */
function requireFailover(world: World, random: Random, leader: SimServer): void {
  const survivors = world.servers.filter((server) => server !== leader)
  const termBefore = latestTerm(survivors)
  const deadline = world.now + failoverMaxMs
  kill(world, random, leader, survivors)
  if (random.chance(0.5)) disturbFirstAttempt(world, random, survivors)
  const isReplaced = (): boolean => {
    return survivors.some(({ state }) => {
      return state?.role.kind === 'leader' && state.commitIndex >= state.role.firstIndexOfTerm
    })
  }
  while (world.failure === null && world.now < deadline && !isReplaced()) {
    world.run(world.now + electionTimeoutMinMs / 4)
  }
  if (latestTerm(survivors) > termBefore + splitVotesMax && !isReplaced()) return
  const what = `${leader.id} has no successor ${failoverMaxMs} ms after it was killed`
  verify(world, 'a killed leader is replaced soon', !isReplaced() && what)
}

/** Ends the process. As with TCP, each connection closes after its last message has arrived. */
function kill(world: World, random: Random, leader: SimServer, others: readonly SimServer[]): void {
  leader.crash('power')
  const spreadMs = random.pick([0, 0, electionTimeoutMinMs])
  for (const other of others) {
    world.later(messageDelayMaxMs + spreadMs * random.float(), () => other.loseConnection(leader))
  }
}

/** Loses the messages between the survivors for a moment, such as the first pre-votes or votes. */
function disturbFirstAttempt(world: World, random: Random, survivors: readonly SimServer[]): void {
  const links = among(survivors.map(({ place }) => place))
  const beginsMs = random.pick([0, 0, 3 * messageDelayMaxMs]) * random.float()
  // The longer duration includes the first attempt of servers that are unfit to lead.
  const endsMs = random.pick([0.25, 1.25]) * electionTimeoutMaxMs
  world.later(beginsMs, () => world.network.cut(links))
  world.later(endsMs, () => world.network.mend(links))
}

function latestTerm(servers: readonly SimServer[]): Term {
  return Math.max(...servers.map(({ state }) => state?.currentTerm ?? 0))
}
