/**
 * A platform that runs instances with `discover` and without an operator. It starts, stops, moves
 * and replaces them, and lists them in its name service. An instance with a new disk usually has
 * another name. A disk is destroyed or damaged only if the cluster can survive that.
 */

import type { Random } from 'kontiki/internal/base/random.js'
import { channelsOver } from 'kontiki/internal/consensus/client/index.js'
import {
  incarnationOf,
  isRebuilding,
  type Milliseconds,
  majorityOf,
  serversOf,
} from 'kontiki/internal/consensus/raft/index.js'
import { checking } from '../hosts/checks.ts'
import { pendingRepairOf } from '../hosts/damage-files.ts'
import type { Fault } from '../hosts/nemesis.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { GivenParts } from '../hosts/sim-host.ts'
import type { Deployment, Script } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'
import type { ClusterProcess } from '../time/process.ts'
import { NameService } from './name-service.ts'

export const platformFaults: readonly Fault[] = [
  {
    name: 'surges',
    description: 'a platform starts more instances than the cluster has voters',
    everyMsOnHosts: { discovery: 8000 },
    strikeHost: ({ world }) => world.workload(Platform)?.surge(),
  },
  {
    name: 'replacements',
    description: 'a platform replaces an instance by one with an empty disk',
    everyMsOnHosts: { discovery: 5000 },
    strikeHost: ({ world }, server) => world.workload(Platform)?.replace(server),
  },
]

export class Platform implements Deployment {
  readonly names: NameService
  readonly replaceAfterMs: Milliseconds = 3000
  /** For each instance, the addresses that its last DNS look-up returned. */
  readonly listed: Map<WorldServer, readonly string[]> = new Map()
  /** The setting `size` of the instances that start from now on. */
  size: number
  /** The largest `size` that an instance has had. */
  sizeMax = 0
  readonly #world: HostWorld
  readonly #random: Random
  /** The only instance whose files may be damaged. No disk is destroyed until it is repaired. */
  #damageTarget: WorldServer | null = null
  #lastHostNumber = 0
  #destroyedAt = Number.NEGATIVE_INFINITY

  constructor(world: HostWorld) {
    this.#world = world
    this.#random = world.random.fork('platform')
    this.names = new NameService(world, world.random.fork('names'))
    this.size = world.options.size
  }

  get members(): WorldServer[] {
    return this.#world.servers.filter(({ lives, isRetired }) => lives > 0 && !isRetired)
  }

  /** The servers that have never started. */
  get unused(): WorldServer[] {
    return this.#world.servers.filter(({ lives }) => lives === 0)
  }

  /** The number of instances that faults may add. Others are reserved for the final deploy. */
  get spares(): number {
    return this.unused.length - this.size - 3
  }

  bootstrap(): undefined {
    const random = this.#random
    const withinMs = random.pick([0, 3000])
    for (let count = this.size + random.pick([0, 1, 4]); count > 0; count--) {
      this.#world.later(random.between(0, withinMs), () => this.add())
    }
  }

  parts(server: WorldServer, parts: GivenParts, process: ClusterProcess): GivenParts {
    const { size, replaceAfterMs } = this
    this.sizeMax = Math.max(this.sizeMax, size)
    const lookUp = (done: (found: readonly string[] | Error) => void): void => {
      const found = this.names.answer()
      process.after(this.#random.pick([1, 10, 500]), () => {
        if (!(found instanceof Error) && found.length > 0) this.listed.set(server, found)
        done(found)
      })
    }
    const openChannel = channelsOver(this.#world.connections.dialer(process))
    return { ...parts, discovery: { size, replaceAfterMs, lookUp, openChannel } }
  }

  started(): void {
    this.#publishAddresses()
  }

  ended(server: WorldServer): void {
    if (server.isRetired) this.#destroyedAt = this.#world.now
    this.#publishAddresses()
  }

  heal(): void {
    this.names.heal()
  }

  /** Describes what recovery lacks: `size` voters, and each instance as a member at its address. */
  pending(): string | null {
    const { members, size } = this
    const wrong = members.find(({ id, address, state, isClosing }) => {
      if (state === null || isClosing) return true
      const { configuration } = state
      const isFull = configuration.voters.length === size && configuration.votersOld === null
      const isListed = configuration.addresses.get(id) === address
      return !isFull || !isListed || serversOf(configuration).length !== members.length
    })
    return wrong === undefined ? null : `${wrong.id} does not have the right members`
  }

  /** Starts an instance again, in half of the cases at a new address. */
  restart(server: WorldServer): void {
    if (server.isUp || !this.members.includes(server)) return
    if (this.#random.chance(0.5)) {
      server.address = this.newAddress()
      this.#world.marks.hit('instance restarted at another address')
    }
    server.start()
  }

  newAddress(): string {
    this.#lastHostNumber += 1
    return `10.0.0.${this.#lastHostNumber}:1`
  }

  /** Starts a new instance, with an empty disk. */
  add(address: string = this.newAddress()): WorldServer {
    const server = this.unused[0] as WorldServer
    server.address = address
    server.start()
    return server
  }

  /** Stops an instance permanently. With `vanish`, connections to its address get no answer. */
  destroy(server: WorldServer, how: 'close' | 'kill' | 'vanish'): void {
    server.isRetired = true
    if (how !== 'close') server.crash('kill', how === 'vanish')
    else if (server.isUp) server.close()
  }

  *awaitEnd({ id, running }: WorldServer): Script {
    yield* this.#world.waitUntil(() =>
      running?.process.isGone === false ? `${id} does not close` : null,
    )
  }

  /** Waits for `ready`. The cluster must then survive the loss of any one voter. */
  *awaitReady({ id, running }: WorldServer): Script {
    const world = this.#world
    let pending: string | null = `${id} is not ready`
    running?.host.ready(Number.POSITIVE_INFINITY, ({ error }) => {
      pending = error && `${id} is not ready: ${error.message}`
    })
    yield* world.waitUntil(() => pending)
    if (world.isOver || world.checkers === null) return
    const { voters } = world.checkers.committedConfiguration()
    const { length } = world.running.filter((server) => voters.includes(server.id))
    checking('a ready cluster survives the loss of a voter')
    if (length > majorityOf(voters.length) || (this.size < 3 && length >= this.size)) return
    world.fail('seats are kept', `${id} is ready with ${length} of ${voters.length} voters`)
  }

  surge(): void {
    const { running, nemesis } = this.#world
    if (running.length > this.size + 2 || this.spares < this.size) return
    nemesis.note('surges', -1, 'more instances start')
    for (let count = this.#random.pick([1, this.size]); count > 0; count--) this.add()
  }

  /** Replaces an instance by one with an empty disk, sometimes at the same address. */
  replace(server: WorldServer): void {
    if (!server.isActive || !this.mayDestroy() || this.spares <= 0) return
    const how = this.#random.pick(['close', 'kill', 'kill', 'vanish'] as const)
    this.#world.nemesis.note('replacements', server.place, `is replaced (${how})`)
    this.#world.marks.hit('instance replaced by one with an empty disk')
    this.destroy(server, how)
    const keepsAddress = how === 'kill' && this.#random.chance(0.5)
    if (keepsAddress) this.#world.faults.addOutage(server.name, 'displaced')
    this.add(keepsAddress ? server.address : this.newAddress())
  }

  /** Picks an instance to damage: any member if the cluster can lose one, else the last target. */
  pickDamageTarget(random: Random): WorldServer | null {
    if (this.#world.checkers === null) return null
    if (this.mayDestroy()) this.#damageTarget = random.pick(this.members)
    return this.#damageTarget
  }

  /** Restarts an emptied instance under its old name, as when its certificate sets the name. */
  emptied(server: WorldServer): void {
    this.#destroyedAt = this.#world.now
    this.#world.faults.addOutage(server.name, 'displaced')
    this.#world.marks.hit('instance returned under its name with an empty disk')
    this.restart(server)
  }

  /** Whether the damaged instance may still lack data. Forgets the instance once it is intact. */
  #isRepairing(): boolean {
    const server = this.#damageTarget
    if (server !== null && this.#world.faults.mayHaveLostData(server.name)) {
      const { state, name } = server
      // A member notices a damaged page of its database only when it reads that page.
      if (this.#world.faults.has(name, 'damagedDatabase')) return true
      if (state === null || isRebuilding(state) || pendingRepairOf(server) !== null) return true
    }
    this.#damageTarget = null
    return false
  }

  /** Whether a disk may be destroyed: all voters exist, and no disk is lost or about to be. */
  mayDestroy(): boolean {
    const { checkers, now, running } = this.#world
    const isQuiet = now - this.#destroyedAt > 4000 && !running.some(({ isClosing }) => isClosing)
    if (this.#isRepairing() || this.size < 3 || !isQuiet) return false
    if (checkers === null) return true
    const isIntact = checkers.possibleConfigurations().every((configuration) => {
      const { voters, votersOld } = configuration
      const hasLost = serversOf(configuration).some((id) => {
        const { isRetired, incarnation } = this.#world.server(id) as WorldServer
        return isRetired || (incarnationOf(configuration, id) ?? incarnation) !== incarnation
      })
      return voters.length === this.size && votersOld === null && !hasLost
    })
    return isIntact && checkers.ledger.lastIndex > 0
  }

  #publishAddresses(): void {
    this.names.publish(this.#world.running.map(({ address }) => address))
  }
}
