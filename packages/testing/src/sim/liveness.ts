/**
 * The liveness phase of a run. A quorum is healed for good, and the other servers stay broken, each
 * in its own way. Within a time limit the cluster must then elect a leader, commit a new entry, and
 * answer every request that a healed server has accepted. If no other server can disturb that
 * leader, it must also stay leader.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import {
  type Configuration,
  isJoint,
  isMember,
  type Milliseconds,
} from 'kontiki/internal/consensus/raft/index.js'
import { among, bothWays, oneWay, splitOffServer } from './network/topology.ts'
import type { Probe } from './world/clients.ts'
import { drawHealedServers, formsQuorum } from './world/damage-policy.ts'
import type { SimServer } from './world/machine.ts'
import { verify } from './world/rules.ts'
import { ttlSecondsMax } from './world/sim-client.ts'
import type { Director, World } from './world/world.ts'

/**
 * The time limit without progress, in maximum election timeouts. Progress means that a healed
 * server receives or applies an entry, or has fewer requests to answer.
 */
const timeoutsWithoutProgressMax = 200

/** The limit while no backlog of requests shrinks. A server may catch up entry by entry. */
const totalTimeoutsMax = 10 * timeoutsWithoutProgressMax

/** Election timeouts after which an accepted but uncommitted test command is sent again. */
const probeRetryTimeouts = 10

/** How long an undisturbed leader must stay leader, in maximum election timeouts. */
const stableLeaderTimeouts = 10

/** Election timeouts to wait before checking stability: an election may still be in progress. */
const settlingTimeouts = 4

/** The time after which a lease without renewals must have ended: its TTL plus three seconds. */
const leaseExpiryMaxMs: Milliseconds = ttlSecondsMax * 1000 + 3000

/** The time after which a leader retries a lease revocation that was refused. */
const revokeRetryMs: Milliseconds = 5000

/** The ways in which a server that is not healed stays broken. */
const permanentFaults: Readonly<
  Record<string, (world: World, at: SimServer, random: Random) => void>
> = {
  down: (_, server) => {
    if (server.isUp) server.crash('kill')
  },
  'cut off': ({ network, servers }, { place }) => {
    network.cut(bothWays(...splitOffServer(place, servers.length)))
  },
  mute: ({ network, servers }, { place }) => {
    network.cut(oneWay(...splitOffServer(place, servers.length)))
  },
  deaf: ({ network, servers }, { place }) => {
    const [one, others] = splitOffServer(place, servers.length)
    network.cut(oneWay(others, one))
  },
  paused: (_, server) => server.pause(),
  hung: (_, { disk }) => {
    disk.isHung = true
  },
  full: (_, { disk }, random) => disk.fill(0, random.chance(0.3)),
  'as it was': () => {},
}

/** The faults that prevent a server from disturbing the healed servers with a higher term. */
const silencingFaults: readonly string[] = ['down', 'cut off', 'mute', 'paused']

/** Runs the phase and returns how long the recovery took; null if it failed. */
export function runLiveness(world: World): Milliseconds | null {
  const random = world.random.fork('liveness')
  // Half of the runs leave the leader broken, because a cut-off leader is the hardest to replace.
  const without = random.chance(0.5) ? currentLeader(world) : null
  const healed = drawHealedServers(world, random, without)
  const rest = world.servers.filter((server) => !healed.includes(server))
  for (const server of rest) applyPermanentFault(world, random, server, healed)
  healServers(world, healed)
  world.director = restartingDirector(world, healed)
  const healedMs = awaitRecovery(world, random, healed)
  // A removed server that has not learned of its removal may still start an election.
  const areMembers = healed.every(({ id }) => isMember(currentConfiguration(world), id))
  const isQuiet = rest.every(({ id }) => silencingFaults.some((way) => world.faults.has(id, way)))
  if (healedMs !== null && isQuiet && areMembers) {
    requireStableLeader(world, random.pick(healed))
    if (world.clients !== null) requireEndOfLeases(world)
  }
  return healedMs
}

/**
 * Checks that no election happens, even when the connection from the leader to server `one` closes.
 * First waits for the delayed messages of the fault phase to arrive.
 */
function requireStableLeader(world: World, one: SimServer): void {
  const timeoutMs = longestTimeoutMs(world)
  world.run(world.now + settlingTimeouts * timeoutMs + world.options.network.detourMaxMs)
  const { elections } = world.observer
  const leader = currentLeader(world)
  if (leader !== null && leader !== one) one.loseConnection(leader)
  world.run(world.now + stableLeaderTimeouts * timeoutMs)
  const what = `${world.leader?.id} was elected, although no server could disturb the leader`
  verify(world, 'an undisturbed leader stays', world.observer.elections > elections && what)
}

/** The longest election timeout in force. Faults may have lengthened it. */
function longestTimeoutMs({ options, servers }: World): Milliseconds {
  const adapted = servers.map(({ state }) => state?.options.electionTimeoutMaxMs ?? 0)
  return Math.max(options.raft.electionTimeoutMaxMs as Milliseconds, ...adapted)
}

/** Fails the run if a lease remains that no client renews any more. */
function requireEndOfLeases(world: World): void {
  const seen = new Set<unknown>()
  let until = Number.POSITIVE_INFINITY
  while (world.failure === null && world.now < until) {
    const leases = world.clients?.leases.existing ?? []
    if (leases.length === 0) break
    // Extend the deadline for each new lease: a slow cluster can still be granting some, and a busy
    // leader has to repeat its revocations.
    const count = seen.size
    for (const lease of leases) seen.add(lease)
    if (seen.size > count) until = world.now + leaseExpiryMaxMs + leases.length * revokeRetryMs
    world.run(world.now + revokeRetryMs / 10)
  }
  const remaining = world.clients?.leases.existing.join(', ') ?? ''
  const what = remaining && `these leases have not ended after their time: ${remaining}`
  verify(world, 'an abandoned lease ends', what)
}

function awaitRecovery(
  world: World,
  random: Random,
  healed: readonly SimServer[],
): Milliseconds | null {
  const timeoutMs = world.options.raft.electionTimeoutMaxMs as Milliseconds
  const began = world.now
  const probes: Probe[] = []
  let progress = progressOf(healed)
  let progressAt = began
  let [end, fewestPending] = [Infinity, Infinity]
  const stallMaxMs = timeoutsWithoutProgressMax * timeoutMs
  while (world.failure === null && world.now < Math.min(end, progressAt + stallMaxMs)) {
    if (needsAnotherProbe(probes, world.now - probeRetryTimeouts * timeoutMs)) {
      probes.push(world.clients?.probe() ?? (currentLeader(world) ?? random.pick(healed)).propose())
    }
    const unsettled = pendingRequestsOf(healed)
    if (unsettled < fewestPending) end = world.now + totalTimeoutsMax * timeoutMs
    fewestPending = Math.min(fewestPending, unsettled)
    world.run(world.now + timeoutMs / 4)
    if (hasRecovered(world, healed, probes)) break
    if (progressOf(healed) > progress || pendingRequestsOf(healed) < unsettled)
      progressAt = world.now
    progress = Math.max(progress, progressOf(healed))
  }
  const isStuck = !hasRecovered(world, healed, probes)
  verify(world, 'a healed quorum recovers', isStuck && describeStall(healed, probes.length))
  return isStuck ? null : world.now - began
}

/** Whether to send another test command: none is committed, or pending and sent after `since`. */
function needsAnotherProbe(probes: readonly Probe[], since: Milliseconds): boolean {
  if (probes.some(({ status }) => status === 'committed')) return false
  return !probes.some(({ status, askedAt }) => status === 'accepted' && askedAt > since)
}

/** A number that grows with every entry that a healed server receives or applies. */
function progressOf(healed: readonly SimServer[]): number {
  return healed.reduce((sum, { state }) => {
    return state === null ? sum : sum + state.lastApplied + state.log.lastIndex
  }, 0)
}

/** Counts the requests that healed servers have yet to answer. A decrease counts as progress. */
function pendingRequestsOf(healed: readonly SimServer[]): number {
  return healed.reduce((sum, { life }) => sum + (life?.pendingCount ?? 0), 0)
}

function applyPermanentFault(
  world: World,
  random: Random,
  server: SimServer,
  healed: readonly SimServer[],
): void {
  const drawn = server.isUp ? random.pick(Object.keys(permanentFaults)) : 'down'
  // A leader with a full disk cannot hand over to a server that speaks only the course's protocol.
  const { servers, foreign } = world.options
  const hasSuccessor = healed.some(({ place }) => place < servers - foreign)
  const staysFull = drawn === 'full' || (drawn === 'as it was' && server.disk.isFull)
  const way = staysFull && !hasSuccessor ? 'down' : drawn
  world.trace.add('fault', server.place, `stays faulty: ${way}`)
  permanentFaults[way]?.(world, server, random)
  // Reset the clock's speed. Without pre-vote, a server that receives nothing and always times out
  // first gets each term's votes and blocks recovery (topology-deaf-server-without-pre-vote.txt).
  if (world.options.raft.preVote !== true) server.clock.setRate(1)
  world.faults.addOutage(server.id, way, () => true)
}

function healServers(world: World, healed: readonly SimServer[]): void {
  world.network.calm(among(healed.map(({ place }) => place)))
  world.connections.calm()
  for (const server of healed) {
    world.trace.add('fault', server.place, 'is healed for good')
    server.disk.repair()
    server.clock.setRate(1)
    server.unpause()
    if (server.life === null) server.start()
  }
}

/** Returns a director that restarts a healed server if an earlier disk error stops it. */
function restartingDirector(world: World, healed: readonly SimServer[]): Director {
  return {
    wentDown: (server) => {
      if (!healed.includes(server)) return
      world.later(world.options.raft.electionTimeoutMinMs as Milliseconds, () => server.start())
    },
    becameLeader: () => {},
    accepted: () => {},
  }
}

/** The active leader with the highest term. It can be faulty, for example with a hung disk. */
export function currentLeader(world: World): SimServer | null {
  const termOf = ({ state }: SimServer): number => state?.currentTerm ?? 0
  const leaders = world.servers.filter((one) => one.isActive && one.state?.role.kind === 'leader')
  return leaders.sort((a, b) => termOf(b) - termOf(a))[0] ?? null
}

/** The configuration in use: the leader's, or the newest committed one. */
function currentConfiguration(world: World): Configuration {
  return currentLeader(world)?.state?.configuration ?? world.checkers.committedConfiguration()
}

/**
 * Whether the cluster has recovered: a test command is committed, every healed member has applied
 * it, and none of them has unanswered requests.
 *
 * If the leader is faulty, some healed servers may receive its messages but be unable to answer.
 * Then only a quorum must meet the conditions. With pre-vote that quorum may include faulty
 * servers, because the leader stays leader as long as any quorum receives its messages.
 */
function hasRecovered(
  world: World,
  healed: readonly SimServer[],
  probes: readonly Probe[],
): boolean {
  const probe = probes.find(({ status }) => status === 'committed')
  if (probe === undefined) return false
  const leader = currentLeader(world)
  const configuration = currentConfiguration(world)
  // Removed servers receive no more messages.
  const asked = healed.filter(({ id }) => isMember(configuration, id))
  const isDone = ({ life }: SimServer): boolean => {
    return life !== null && life.state.lastApplied >= probe.index && life.pendingCount === 0
  }
  const done = asked.filter(isDone)
  const isHealthy = leader === null || healed.includes(leader)
  const isLasting = !isHealthy && world.options.raft.preVote === true
  if (!formsQuorum(isLasting ? world.servers.filter(isDone) : done, configuration)) return false
  // A membership change in progress must be completed too.
  return !isHealthy || (done.length === asked.length && !isJoint(configuration))
}

function describeStall(healed: readonly SimServer[], asked: number): string {
  const servers = healed.map(({ id, life }) => {
    if (life === null) return `${id} is down`
    const { role, currentTerm, commitIndex, lastApplied, log } = life.state
    const place = `log to ${log.lastIndex}, commit ${commitIndex}, applied ${lastApplied}`
    return `${id} is ${role.kind} of term ${currentTerm}, ${place}, ${life.pendingCount} unsettled`
  })
  return (
    `the cluster has not recovered ${timeoutsWithoutProgressMax} election timeouts after ` +
    `${healed.map(({ id }) => id).join(', ')} were healed, with ${asked} new proposals: ` +
    servers.join('; ')
  )
}
