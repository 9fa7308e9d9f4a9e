/**
 * Faults that concern the members of a cluster: membership changes, leadership transfers, and
 * emptied data directories. The nemesis usually requests a sensible change from the leader, and
 * sometimes a random one. The cluster must stay correct whether the change is started, refused or
 * interrupted.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import {
  type Configuration,
  incarnationOf,
  isMember,
  isVoter,
  type ServerId,
  serversOf,
} from 'kontiki/internal/consensus/raft/index.js'
import type { SimServer } from '../world/machine.ts'
import type { RaftNemesis } from '../world/nemesis.ts'

/** Asks a server for a random membership change, based on that server's configuration. */
export function changeMembers(nemesis: RaftNemesis): void {
  const { random, world } = nemesis
  const { leader } = world
  const server = leader !== null && random.chance(0.9) ? leader : random.pick(world.servers)
  if (server.state === null) return
  const wanted = drawMembership(random, server.state.configuration, world.serverIds)
  const voters = wanted.voters.filter((id) => !wanted.learners.includes(id))
  if (!hasIntactMajority(nemesis, voters)) return
  const addresses = new Map<ServerId, string>()
  for (const id of [...voters, ...wanted.learners]) {
    if (random.chance(0.3)) addresses.set(id, `${id}:${random.integer(1, 9)}`)
  }
  const change = { ...wanted, voters, addresses, force: random.chance(0.5) }
  const learners = wanted.learners.length === 0 ? '' : ` and learners ${wanted.learners.join(' ')}`
  nemesis.note('churn', server.place, `is asked for voters ${voters.join(' ')}${learners}`)
  server.change(change)
}

/** Requests a leadership transfer, usually from the leader, to a given server or to any. */
export function transferLeadership(nemesis: RaftNemesis): void {
  const { random, world } = nemesis
  const { leader } = world
  const server = leader !== null && random.chance(0.9) ? leader : random.pick(world.servers)
  const to = random.chance(0.3) ? null : random.pick(world.serverIds)
  const what = `is asked to transfer its leadership to ${to ?? 'any server'}`
  nemesis.note('transfers', server.place, what)
  server.transfer(to)
}

type Membership = Pick<Configuration, 'voters' | 'learners'>

function drawMembership(
  random: Random,
  current: Configuration,
  all: readonly ServerId[],
): Membership {
  const { voters, learners } = current
  const outside = all.filter((id) => !serversOf(current).includes(id))
  const [newcomer] = random.shuffle(outside)
  const [victim] = random.shuffle(voters)
  const staying = voters.filter((id) => id !== victim)
  switch (random.pick(['add', 'add', 'promote', 'promote', 'remove', 'demote', 'swap', 'any'])) {
    case 'add':
      return newcomer === undefined ? current : { voters, learners: [...learners, newcomer] }
    case 'promote':
      return { voters: [...voters, ...learners], learners: [] }
    case 'remove':
      return { voters: staying, learners }
    case 'demote':
      return victim === undefined ? current : { voters: staying, learners: [...learners, victim] }
    case 'swap':
      return { voters: [...staying, ...learners], learners: [] }
    default:
      return {
        voters: [...voters, ...learners].filter(() => random.chance(0.5)),
        learners: outside.filter(() => random.chance(0.3)),
      }
  }
}

/**
 * Whether fewer than half of the voters have disks that may lose data; see
 * ../world/damage-policy.ts.
 */
function hasIntactMajority({ world }: RaftNemesis, voters: readonly ServerId[]): boolean {
  const frail = voters.filter((id) =>
    world.damagePolicy.frail.includes(world.serverNamed(id).place),
  )
  return 2 * frail.length < voters.length
}

// A server that restarts under its name with an emptied data directory (RethinkDB 5289). It must
// not vote or acknowledge entries before it has been added again. A simulated operator adds the
// server step by step, and repeats each request until it succeeds.

/** Number of requests after which the operator gives up. */
const rejoinRequestsMax = 60

export function emptyDirectory(nemesis: RaftNemesis): void {
  const { random, world } = nemesis
  const { damagePolicy } = world
  if (damagePolicy.frail.length === 0) return
  const server = world.servers[random.pick(damagePolicy.frail)] as SimServer
  nemesis.record(server.place, 'emptiedDisks', () => !server.isUp)
  nemesis.note('emptiedDisks', server.place, 'its data directory is emptied')
  server.empty()
  nemesis.startLater(server)
  if (world.options.faults.includes('churn')) scheduleRejoinStep(nemesis, server, rejoinRequestsMax)
}

function scheduleRejoinStep(nemesis: RaftNemesis, server: SimServer, requests: number): void {
  const { world } = nemesis
  const { incarnation } = server
  const timeoutMs = world.options.raft.electionTimeoutMaxMs as number
  nemesis.later(nemesis.around(2 * timeoutMs), () => {
    if (requests === 0 || server.incarnation !== incarnation) return
    if (requestRejoinStep(nemesis, server)) world.marks.hit('emptied server votes again')
    else scheduleRejoinStep(nemesis, server, requests - 1)
  })
}

/** Asks the leader for the next change. Returns true if the server needs none, because it votes. */
function requestRejoinStep(nemesis: RaftNemesis, { id, incarnation }: SimServer): boolean {
  const { leader, trace } = nemesis.world
  if (leader?.state == null) return false
  const { configuration } = leader.state
  const isKnown = incarnationOf(configuration, id) === incarnation
  if (isKnown && isVoter(configuration, id)) return true
  const { addresses } = configuration
  let { voters, learners } = configuration
  const others = (ids: readonly ServerId[]): ServerId[] => ids.filter((one) => one !== id)
  if (!isMember(configuration, id)) learners = [...learners, id]
  else if (isVoter(configuration, id)) voters = others(voters)
  else if (isKnown) [voters, learners] = [[...voters, id], others(learners)]
  else if (nemesis.random.chance(0.5)) learners = others(learners)
  // The members may be unchanged: such a request still records a learner's new incarnation.
  if (voters.length === 0 || !hasIntactMajority(nemesis, voters)) return false
  const kept = [...addresses].filter(([one]) => voters.includes(one) || learners.includes(one))
  const what = `is asked for voters ${voters.join(' ')} and learners ${learners.join(' ')}`
  trace.add('fault', leader.place, `${what}, because ${id} was emptied`)
  leader.change({ voters, learners, addresses: new Map(kept), force: false })
  return false
}
