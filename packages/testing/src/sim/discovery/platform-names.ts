/**
 * Faults of a platform's DNS names and addresses: a second environment with the same secret, DNS
 * records that appear late or change, reused addresses, and hosts with a second network.
 */
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import type { ClusterRecord } from 'kontiki/internal/consensus/storage/index.js'
import type { Fault } from '../hosts/nemesis.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { GivenParts } from '../hosts/sim-host.ts'
import { type Script, type Workload, WorldPart } from '../hosts/workload.ts'
import { Platform } from './platform.ts'
import { ForeignInstance } from './platform-foreign-instance.ts'

export const nameFaults: readonly Fault[] = [
  {
    name: 'rotations',
    description:
      'instances restart together, and a platform gives them the addresses of each other',
    everyMsOnHosts: { discovery: 9000 },
    strikeHost: ({ world }) => world.workload(DnsAndAddressFaults)?.rotate(),
  },
  {
    name: 'staleNames',
    description: 'the name of a cluster lists an instance of another environment',
    everyMsOnHosts: { discovery: 9000 },
    strikeHost: ({ world }, _, forMs) => world.workload(DnsAndAddressFaults)?.listNeighbor(forMs),
  },
  {
    name: 'lateNames',
    description: 'the name of a cluster keeps its old records for a while',
    everyMsOnHosts: { discovery: 15_000 },
    strikeHost: (nemesis, _, forMs) => {
      nemesis.note('lateNames', -1, 'the name service is late')
      nemesis.world.workload(Platform)?.names.freeze(2 * forMs)
    },
  },
]

/** Like a Docker bridge address, this address exists on each host, and reaches no other host. */
const localAddress = '172.17.0.1:1'

export class DnsAndAddressFaults extends WorldPart implements Workload {
  readonly #random = this.world.random.fork('names and addresses')
  /** The cluster name and DNS name of the instances that start from now on. */
  #namesForNewInstances = { clusterName: '', dnsName: 'shop.test' }
  /** A single instance of another environment, such as staging, on the same network. */
  #otherEnvironment: ForeignInstance | null = null

  get #platform(): Platform {
    return this.world.workload(Platform) as Platform
  }

  begin(): void {
    const { world } = this
    if (this.#random.chance(0.3)) {
      // As the guide advises, the cluster keeps its name when its DNS name changes.
      world.later(this.#random.between(0, world.options.safetyMs), () => {
        this.#namesForNewInstances = { clusterName: 'shop.test', dnsName: 'store.test' }
      })
    }
    if (!world.options.faults.includes('staleNames')) return
    const lookUp = (): string[] => {
      // Once the neighbor leads its own cluster, its DNS name may list this cluster's instances.
      const isStale = neighbor.hasLed && !world.isHealed && this.#random.chance(0.5)
      return [neighbor, ...(isStale ? world.running : [])].map(({ address }) => address)
    }
    const settings = { id: 'preview', name: 'preview', size: 1, dnsName: 'preview.test', lookUp }
    const neighbor: ForeignInstance = new ForeignInstance(world, settings)
    neighbor.start()
    this.#otherEnvironment = neighbor
  }

  parts(server: WorldServer, parts: GivenParts): GivenParts {
    const { data, discovery } = parts
    if (!discovery) return parts
    const settle = (record: ClusterRecord): void => {
      if (record.clusterId === this.#otherEnvironment?.running?.host.member.clusterId) {
        this.world.fail('one cluster', `${server.id} joins the cluster of another environment`)
      }
      data.settle(record)
    }
    const { address } = server
    const guessesWrong = !this.world.isHealed && this.#random.chance(0.15)
    const ownAddresses = (listed: readonly string[]): string[] => {
      return listed.includes(address) ? [address, localAddress] : [localAddress, address]
    }
    if (guessesWrong) this.world.marks.hit('instance started with a wrong guess of its address')
    const names = this.#namesForNewInstances
    return {
      ...parts,
      data: { ...data, settle },
      servers: new Map([[server.id, guessesWrong ? localAddress : address]]),
      discovery: { ...discovery, names: () => names, ...(guessesWrong && { ownAddresses }) },
    }
  }

  *afterRecovery(): Script {
    this.#otherEnvironment?.crash('kill')
    // Swap addresses again: during the faults, restarts at new addresses often undo the swap.
    if (!this.world.options.faults.includes('rotations') || this.#random.chance(0.6)) return
    this.rotate()
    yield* this.world.waitForRecovery('a rotation of addresses')
  }

  listNeighbor(forMs: Milliseconds): void {
    if (this.#otherEnvironment === null) return
    this.world.nemesis.note('staleNames', -1, 'the name lists another environment')
    this.#platform.names.addStale(this.#otherEnvironment.address, 2 * forMs)
  }

  /** Restarts instances with each other's addresses. One of them may also lose its disk. */
  rotate(): void {
    const platform = this.#platform
    const active = this.world.running.filter(({ isActive }) => isActive)
    const servers = active.filter(() => this.#random.chance(0.7))
    const [first] = servers
    if (first === undefined || servers.length < 2) return
    const losesDisk = platform.mayDestroy() && platform.spares > 0 && this.#random.chance(0.7)
    this.world.nemesis.note('rotations', -1, `${servers.map(({ id }) => id)} exchange addresses`)
    const addresses = [...servers.slice(1), first].map(({ address }) => address)
    if (losesDisk) platform.destroy(first, 'kill')
    for (const server of servers) {
      server.crash('kill')
      // The leader may remove an unreachable member to make room for the new instance.
      this.world.faults.addOutage(server.name, 'displaced')
    }
    for (const [at, server] of servers.entries()) {
      const address = addresses[at] as string
      if (server.isRetired) {
        platform.add(address)
        this.world.marks.hit('lost voter blocked an address through a moved member')
      } else {
        server.address = address
        server.start()
      }
    }
  }
}
