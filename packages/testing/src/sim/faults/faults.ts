/**
 * The faults of the simulator. A fault is one object in this list. The seed switches faults on and
 * off, `--faults` selects them, and the summary counts them. The damage policy
 * (../world/damage-policy.ts) says which disks may lose data. A fault occurs in the simulation of
 * the Raft core, in that of whole servers (../hosts), or in both.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { platformFaults } from '../discovery/platform.ts'
import { nameFaults } from '../discovery/platform-names.ts'
import type { SimDisk } from '../disk/disk.ts'
import type { Fault } from '../hosts/nemesis.ts'
import { bothWays, bridge, oneWay, places, randomPairLinks } from '../network/topology.ts'
import { Operator } from '../workloads/operator.ts'
import type { SimServer } from '../world/machine.ts'
import type { FaultTarget, Nemesis, RaftNemesis } from '../world/nemesis.ts'
import type { FaultKind } from '../world/options.ts'
import { Damage } from './damage.ts'
import { repairFaults, SelfRepair } from './damage-repair.ts'
import { changeMembers, emptyDirectory, transferLeadership } from './membership.ts'
import { workerFaults } from './workers.ts'

type TargetWithDisk = FaultTarget & { readonly disk: SimDisk }

const faults: readonly Fault[] = [
  {
    name: 'loss',
    description: 'messages are lost',
    strengths: [0.01, 0.05, 0.2, 0.4],
    count: ({ marks }) => marks.count('message lost'),
  },
  {
    name: 'repeats',
    description: 'messages are repeated, up to half of them',
    strengths: [0.01, 0.1, 0.5],
    count: ({ network }) => network.repeated,
  },
  {
    name: 'detours',
    description:
      'messages are delayed and overtaken by later ones, by up to more than two election timeouts',
    strengths: [0.01, 0.1, 0.3],
    count: ({ network }) => network.detours,
  },
  {
    name: 'shortRequests',
    description: 'leaders send fewer entries than they could, as another implementation may',
    strengths: [0.02, 0.2, 0.5],
    count: ({ shortRequests }) => shortRequests.count,
  },
  {
    name: 'partitions',
    description: 'the servers are divided into groups that cannot reach each other',
    everyMsOnHosts: { members: 3000, discovery: 5000, onDisk: 2500 },
    strikeServer: (nemesis, server, forMs) => {
      nemesis.cut(server, forMs, 'partitions', (_, some, others) => bothWays(some, others))
    },
  },
  {
    name: 'oneWayCuts',
    description: 'one group can send to the other, but not the other way round',
    everyMsOnHosts: { members: 15_000, onDisk: 15_000 },
    strikeServer: (nemesis, server, forMs) => {
      nemesis.cut(server, forMs, 'oneWayCuts', (random, some, others) => {
        return random.chance(0.5) ? oneWay(some, others) : oneWay(others, some)
      })
    },
  },
  {
    name: 'linkCuts',
    description: 'two servers cannot reach each other',
    strikeServer: (nemesis, server, forMs) => {
      nemesis.cut(server, forMs, 'linkCuts', (random, some, others) => {
        return randomPairLinks(random, some.length + others.length)
      })
    },
  },
  {
    name: 'bridges',
    description: 'two groups have one server in common',
    strikeServer: (nemesis, server, forMs) => {
      nemesis.cut(server, forMs, 'bridges', (random, some, others) => {
        const count = some.length + others.length
        return count > 2 ? bridge(random, count) : bothWays(some, others)
      })
    },
  },
  {
    name: 'clogs',
    description:
      'the links of several servers stall one after the other, and recover in another order',
    strikeServer: (nemesis, _server, forMs) => clogLinks(nemesis, forMs),
  },
  {
    name: 'kills',
    description: 'a process is killed',
    everyMsOnHosts: { members: 3500, discovery: 18_000, onDisk: 4000 },
    strikeServer: (nemesis, server) => nemesis.crash(server, 'kill', 'kills'),
  },
  {
    name: 'powerFailures',
    description: 'a server loses power, and any part of its unsynced data',
    everyMsOnHosts: { members: 3500, discovery: 18_000, onDisk: 3000 },
    strikeServer: (nemesis, server) => nemesis.crash(server, 'power', 'powerFailures'),
  },
  {
    name: 'blackouts',
    description: 'all servers lose power',
    everyMsOnHosts: { discovery: 12_000, onDisk: 4000 },
    strike: (nemesis) => {
      for (const server of nemesis.world.servers) nemesis.crash(server, 'power', 'blackouts')
    },
  },
  { name: 'interruptedStarts', description: 'a process ends while it opens its disk' },
  {
    name: 'pauses',
    description: 'a process is paused for a while',
    everyMsOnHosts: { members: 15_000, discovery: 30_000, onDisk: 15_000 },
    strikeServer: (nemesis, server, forMs) => nemesis.pause(server, forMs, 'pauses'),
  },
  {
    name: 'clockDrift',
    description: 'clocks run at different speeds',
    strengths: [0.001, 0.05, 0.3],
    count: ({ options, servers }) => (options.clocks.driftMax > 0 ? servers.length : 0),
  },
  {
    name: 'clockJumps',
    description: 'a clock jumps ahead',
    mayHappen: ({ hasLeases }) => !hasLeases,
    strikeServer: (nemesis, { clock, place }: FaultTarget & Pick<SimServer, 'clock'>, forMs) => {
      nemesis.note('clockJumps', place, `its clock jumps by ${forMs.toFixed(0)} ms`)
      nemesis.record(place, 'clockJumps')
      clock.jump(forMs)
    },
  },
  {
    name: 'slowDisks',
    description: 'a disk is slow for a while',
    everyMsOnHosts: { onDisk: 4500 },
    strikeServer: (nemesis, { disk, place }: TargetWithDisk, forMs) => {
      if (disk.slowness > 1) return
      disk.slowness = nemesis.random.pick([5, 20, 100])
      nemesis.record(place, 'slowDisks', () => disk.isSlow)
      nemesis.note('slowDisks', place, `its disk is ${disk.slowness} times slower`)
      nemesis.later(forMs, () => {
        disk.slowness = 1
      })
    },
  },
  {
    name: 'hungDisks',
    description: 'a disk hangs for a while',
    everyMsOnHosts: { onDisk: 4500 },
    strikeServer: (nemesis, { disk, place }: TargetWithDisk, forMs) => {
      if (disk.isHung) return
      disk.isHung = true
      nemesis.record(place, 'hungDisks', () => disk.isHung)
      nemesis.note('hungDisks', place, `its disk hangs for ${forMs.toFixed(0)} ms`)
      nemesis.later(forMs, () => disk.unhang())
    },
  },
  {
    name: 'failingDisks',
    description: 'a write or a sync fails, or the disk cannot be read at a start',
    everyMsOnHosts: { onDisk: 4500 },
    strikeServer: (nemesis, { disk, place }: TargetWithDisk, forMs) => {
      nemesis.record(place, 'failingDisks', () => disk.isFailing)
      if (nemesis.random.chance(0.7)) {
        disk.failuresToCome = nemesis.random.integer(1, 3)
        nemesis.note('failingDisks', place, `the next ${disk.failuresToCome} writes will fail`)
        return
      }
      disk.isUnreadable = true
      nemesis.note('failingDisks', place, 'its disk cannot be read')
      nemesis.later(forMs, () => {
        disk.isUnreadable = false
      })
    },
  },
  {
    name: 'fullDisks',
    description: 'a disk has little or no free space for a while',
    everyMsOnHosts: { onDisk: 4500 },
    strikeServer: (nemesis, { disk, place }: TargetWithDisk, forMs) => {
      if (disk.isFull) return
      const roomBytes = nemesis.random.pick([0, 0, 500, 5000, 50_000])
      disk.fill(roomBytes, nemesis.random.chance(0.3))
      nemesis.record(place, 'fullDisks', () => disk.isFull)
      const room = `has only ${roomBytes} bytes free`
      nemesis.note('fullDisks', place, `its disk ${room}, for ${forMs.toFixed(0)} ms`)
      nemesis.later(forMs, () => disk.empty())
    },
  },
  {
    name: 'tornWrites',
    description: 'a sector is partly written when the power fails',
    strengths: [0.1, 0.5, 1],
    count: ({ marks }) => marks.count('sector torn'),
  },
  {
    name: 'lyingDisks',
    description: 'a disk reports syncs that it has not done',
    strike: (nemesis: RaftNemesis, forMs) => {
      const server = pickServerToDamage(nemesis)
      if (server === null) return
      const { disk, place } = server
      disk.isLying = true
      nemesis.world.damagePolicy.recordFalseSyncs(place)
      nemesis.note('lyingDisks', place, 'its disk reports syncs that it has not done')
      nemesis.later(forMs, () => {
        disk.isLying = false
      })
    },
  },
  {
    name: 'bitFlips',
    description: 'a bit on a disk flips',
    everyMsOnHosts: { members: 3500, discovery: 8000, onDisk: 9000 },
    strikeHost: ({ world }) => world.workload(SelfRepair)?.strike('bitFlips', 'flipped'),
    strike: (nemesis: RaftNemesis) => {
      const server = pickServerToDamage(nemesis)
      if (server === null) return
      nemesis.world.damagePolicy.damage(server.place, 'bitFlips')
      for (let flips = nemesis.random.pick([1, 1, 1, 3, 10]); flips > 0; flips--) {
        const where = server.disk.flipBit()
        if (where !== null) nemesis.note('bitFlips', server.place, `a bit flips in ${where}`)
      }
    },
  },
  ...repairFaults,
  {
    name: 'lostDisks',
    description: 'a server loses its disk with all data',
    strike: (nemesis: RaftNemesis) => {
      const server = pickServerToDamage(nemesis)
      if (server === null) return
      nemesis.note('lostDisks', server.place, 'its disk is lost with all data')
      nemesis.world.damagePolicy.damage(server.place, 'lostDisks')
      server.isRetired = true
      if (server.isUp) server.crash('power')
      server.disk.wipe()
    },
  },
  {
    name: 'emptiedDisks',
    description: 'a server restarts under its name with an empty data directory',
    everyMsOnHosts: { members: 9000, discovery: 12_000 },
    strikeHost: ({ world }) => world.workload(Damage)?.empty(),
    mayHappen: ({ foreign }) => foreign === 0,
    strike: emptyDirectory,
  },
  {
    name: 'ambushes',
    description: 'a server fails just after it became leader or accepted a command',
    strengths: [0.02, 0.1, 0.4],
  },
  {
    name: 'resets',
    description: 'connections of clients break, some at one end only',
    mayHappen: ({ workload }) => workload === 'sessions',
    strengths: [0.001, 0.01, 0.1],
    strike: (nemesis: RaftNemesis) => {
      const { clients, servers } = pickClientsAndServers(nemesis)
      if (clients.length === 0 || servers.length === 0) return
      const names = `${clients.join(' ')} and ${servers.join(' ')}`
      nemesis.note('resets', -1, `connections break between ${names}`)
      nemesis.world.connections.break((client, server) => {
        return clients.includes(client) && servers.includes(server)
      })
    },
  },
  {
    name: 'clientCuts',
    description: 'clients and servers cannot reach each other, in one direction or both',
    mayHappen: ({ workload }) => workload === 'sessions',
    strike: (nemesis: RaftNemesis, forMs) => {
      const { connections } = nemesis.world
      const { clients, servers } = pickClientsAndServers(nemesis)
      if (clients.length === 0 || servers.length === 0) return
      const ways = nemesis.random.pick(['both', 'there', 'back'] as const)
      const names = `${clients.join(' ')} and ${servers.join(' ')}`
      nemesis.note('clientCuts', -1, `blocked ${ways} for ${forMs.toFixed(0)} ms: ${names}`)
      const pairs = clients.flatMap((client) => servers.map((server) => [client, server] as const))
      const directions = pairs.flatMap(([client, server]) => [
        ...(ways === 'back' ? [] : [[client, server] as const]),
        ...(ways === 'there' ? [] : [[server, client] as const]),
      ])
      for (const [from, to] of directions) connections.block(from, to)
      nemesis.later(forMs, () => {
        for (const [from, to] of directions) connections.unblock(from, to)
      })
    },
  },
  {
    name: 'transfers',
    description: 'leaders are asked to hand their leadership on',
    mayHappen: ({ foreign }) => foreign === 0,
    strike: transferLeadership,
  },
  {
    name: 'churn',
    description: 'servers are added, promoted, demoted and removed while others fail',
    mayHappen: ({ foreign }) => foreign === 0,
    isHarmless: true,
    strike: changeMembers,
  },
  {
    name: 'slowNames',
    description: 'connections between servers close, and take long to come up again',
    mayHappen: ({ foreign }) => foreign === 0,
    isDrawnLast: true,
    strikeServer: forceReconnect,
  },
  {
    name: 'lags',
    description:
      "a follower's messages to its leader are late, and another follower's disk is slow",
    mayHappen: ({ foreign }) => foreign === 0,
    isHarmless: true,
    isDrawnLast: true,
    strike: lagFollowers,
  },
  {
    name: 'restarts',
    description: 'a server closes in order, and starts again',
    everyMsOnHosts: { members: 8000, discovery: 15_000, onDisk: 8000 },
    strikeHost: (nemesis, server) => {
      if (!server.isActive) return
      nemesis.note('restarts', server.place, 'is restarted')
      server.close(() => nemesis.startLater(server))
    },
  },
  {
    name: 'moves',
    description: 'an operator restarts a server at another address',
    everyMsOnHosts: { members: 4000 },
    strikeHost: ({ world }, server) => world.workload(Operator)?.move(server),
  },
  ...platformFaults,
  ...nameFaults,
  ...workerFaults,
]

export const faultNames: readonly FaultKind[] = faults.map(({ name }) => name)

/** The faults that can occur in the simulation of the Raft core. */
export const coreFaultNames: readonly FaultKind[] = faults
  .filter((fault) => !fault.strikeHost || (fault.strike ?? fault.strikeServer ?? fault.strengths))
  .map(({ name }) => name)

export function isFaultKind(name: string): name is FaultKind {
  return faultNames.includes(name)
}

export function faultNamed(name: FaultKind): Fault {
  const fault = faults.find((one) => one.name === name)
  assert(fault !== undefined, `${name} is a fault`)
  return fault
}

/** Stalls the links of several servers one after another, and frees them in another order. */
function clogLinks(nemesis: Nemesis, forMs: Milliseconds): void {
  const { random, world } = nemesis
  const { network, servers, trace } = world
  if (servers.length < 2) return
  const all = places(servers.length)
  const chosen = random.shuffle(all).slice(0, random.integer(1, all.length))
  for (const place of chosen) {
    const links = bothWays([place], all)
    const from = random.float() * forMs
    const to = forMs + random.float() * forMs
    nemesis.later(from, () => {
      nemesis.note('clogs', place, `its links stall for ${(to - from).toFixed(0)} ms`)
      nemesis.recordLinks(links, 'clogs', to - from)
      network.clog(links)
    })
    nemesis.later(to, () => {
      trace.add('fault', place, 'its links recover')
      network.unclog(links)
    })
  }
}

/**
 * Closes the connections between a running server and one or all others. Their messages wait until
 * the new connections are open.
 */
function forceReconnect(nemesis: RaftNemesis, server: SimServer, forMs: Milliseconds): void {
  const { network, servers } = nemesis.world
  const all = servers.filter((other) => other !== server)
  if (all.length === 0) return
  const others = nemesis.random.chance(0.5) ? all : [nemesis.random.pick(all)]
  const names = others.map(({ id }) => id).join(' ')
  nemesis.note('slowNames', server.place, `reconnects to ${names} in ${forMs.toFixed(0)} ms`)
  for (const other of others) {
    const links = bothWays([server.place], [other.place])
    nemesis.recordLinks(links, 'slowNames', forMs)
    network.clog(links)
    other.loseConnection(server)
    server.loseConnection(other)
    nemesis.later(forMs, () => network.unclog(links))
  }
}

/**
 * Delays one follower's responses and slows another follower's disk. The first follower then learns
 * of commits before its leader. The delays are too short to cause an election.
 */
function lagFollowers(nemesis: RaftNemesis, forMs: Milliseconds): void {
  const { leader, servers, network, options } = nemesis.world
  const [ahead, behind] = nemesis.random.shuffle(servers.filter((server) => server !== leader))
  if (leader === null || ahead === undefined) return
  const lagMs = nemesis.random.between(0.05, 0.3) * (options.raft.electionTimeoutMinMs ?? 0)
  const link = { from: ahead.place, to: leader.place }
  nemesis.note('lags', ahead.place, `reaches ${leader.id} ${lagMs.toFixed(0)} ms later`)
  nemesis.recordLinks([link], 'lags', forMs)
  network.lag(link, lagMs)
  nemesis.later(forMs, () => network.lag(link, 0))
  if (behind?.disk.slowness !== 1) return
  const { disk, place } = behind
  disk.slowness = 1 + lagMs / (options.disk.syncMinMs + options.disk.syncMeanMs) / 2
  nemesis.record(place, 'lags', () => disk.isSlow)
  nemesis.world.trace.add('fault', place, `its disk is ${disk.slowness.toFixed(1)} times slower`)
  nemesis.later(forMs, () => {
    disk.slowness = 1
  })
}

/** Picks a server whose disk may lose data; null if there is none. */
function pickServerToDamage({ random, world }: RaftNemesis): SimServer | null {
  const { damagePolicy, servers } = world
  if (damagePolicy.frail.length === 0) return null
  const server = servers[random.pick(damagePolicy.frail)] as SimServer
  return server.isRetired ? null : server
}

/** Selects about half of the clients and of the servers. */
function pickClientsAndServers({ random, world }: RaftNemesis): {
  clients: string[]
  servers: string[]
} {
  const count = world.options.clients?.clients ?? 0
  const clients = Array.from({ length: count }, (_, i) => `c${i + 1}`)
  return {
    clients: clients.filter(() => random.chance(0.5)),
    servers: world.serverIds.filter(() => random.chance(0.5)),
  }
}
