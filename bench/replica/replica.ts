/**
 * The cost of `openReplica`: three members in one process with their data in memory, against
 * `Replica` on its own ports. Both have the same options, and the same client inside the leader.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor } from '@kontiki/testing/internal/process'
import { Random } from 'kontiki/internal/base/random.js'
import { ClientCore } from 'kontiki/internal/client'
import { LocalChannel } from 'kontiki/internal/host'
import { Operations, ownClientOptions, replicaOptions } from 'kontiki/internal/library'
import { configuration } from 'kontiki/internal/raft'
import { Replica } from 'kontiki/internal/replica'
import { MemoryStorage } from 'kontiki/internal/storage'
import { NodeClock } from 'kontiki/internal/transport'
import {
  bytesCodecs,
  memoryNetwork,
  memoryStorage,
  openReplica,
  type StateMachine,
} from 'kontiki/replica'
import type { Settings } from '../load/benchmark.js'

export const about = 'openReplica against Replica on its own ports, in memory, with 256 in flight'

const inFlight = 256
const voters = ['a', 'b', 'c']
const nothing = new Uint8Array(0)

/** Long timeouts keep the first leader on a busy machine. */
const raft = { electionTimeoutMinMs: 1000, electionTimeoutMaxMs: 2000 }

const machine: StateMachine = {
  apply: () => nothing,
  query: () => nothing,
  snapshot: () => [],
  restore: () => {},
}

interface Cluster {
  propose(command: Uint8Array): Promise<unknown>
  close(): unknown
}

const leaderOf = <Member extends Pick<Replica, 'status'>>(members: Member[]): Promise<Member> =>
  waitFor('a member leads', () => members.find((member) => member.status().role === 'leader'))

async function withEntry(): Promise<Cluster> {
  const network = memoryNetwork()
  const common = { voters, raft, stateMachine: machine, codecs: bytesCodecs }
  const members = await Promise.all(
    voters.map((id) => {
      return openReplica({
        ...common,
        id,
        storage: memoryStorage(),
        transport: network.transport(id),
      })
    }),
  )
  const leader = await leaderOf(members)
  return {
    propose: (command) => leader.propose(command),
    close: () => Promise.all(members.map((member) => member.close())),
  }
}

async function withPorts(): Promise<Cluster> {
  const options = replicaOptions({ raft })
  const members: Replica[] = voters.map((id) => {
    const storage = new MemoryStorage(setImmediate)
    const send = (to: string, bytes: Uint8Array) => members[voters.indexOf(to)]?.receive(bytes, id)
    return new Replica({
      ...{ id, machine, storage, transport: { send }, configuration: configuration(voters) },
      ...{ ...options, snapshots: { store: storage.snapshots } },
      ...{ clock: new NodeClock(), random: new Random(id) },
    })
  })
  for (const member of members) member.start()
  const leader = await leaderOf(members)
  const client = new ClientCore({
    openChannel: (_, events) => new LocalChannel(leader, events, queueMicrotask),
    clock: new NodeClock(),
    random: new Random('client'),
    servers: [{ address: leader.id }],
    options: ownClientOptions(),
  })
  const operations = new Operations(client, bytesCodecs, true)
  return {
    propose: (command) => operations.propose(command),
    close: async () => {
      await new Promise<void>((resolve) => client.close(resolve))
      for (const member of members) member.close()
    },
  }
}

async function load(cluster: Cluster, command: Uint8Array, durationMs: number) {
  const [start, cpuBefore] = [performance.now(), process.cpuUsage()]
  let [count, isOver] = [0, false]
  const loop = async (): Promise<void> => {
    for (; !isOver; count++) await cluster.propose(command)
  }
  const loops = Promise.all(Array.from({ length: inFlight }, loop))
  await sleep(durationMs)
  isOver = true
  await loops
  const { user, system } = process.cpuUsage(cpuBefore)
  return { perSecond: (1000 * count) / (performance.now() - start), cpuUs: (user + system) / count }
}

async function measure(open: () => Promise<Cluster>, settings: Settings) {
  const cluster = await open()
  const command = new Uint8Array(settings.payloadBytes)
  await load(cluster, command, settings.warmUpMs)
  const result = await load(cluster, command, settings.measureMs)
  await cluster.close()
  return result
}

let rounds = 0

export async function run(settings: Settings): Promise<object[]> {
  const early = rounds++ % 2 === 0 ? await measure(withPorts, settings) : null
  const entry = await measure(withEntry, settings)
  const ports = early ?? (await measure(withPorts, settings))
  const rows: [string, number, string][] = [
    ['own ports', ports.perSecond, 'commands/s'],
    ['openReplica', entry.perSecond, 'commands/s'],
    ['own ports, CPU', 1000 * ports.cpuUs, 'ns/command'],
    ['openReplica, CPU', 1000 * entry.cpuUs, 'ns/command'],
    ['share of the rate', (100 * entry.perSecond) / ports.perSecond, '%'],
    ['share of the rate per CPU time', (100 * ports.cpuUs) / entry.cpuUs, '%'],
  ]
  return rows.map(([what, value, unit]) => ({ what: `replica: ${what}`, inFlight, value, unit }))
}
