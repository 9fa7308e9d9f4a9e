/**
 * The platform of the discovery world: it starts, stops, moves and replaces instances, and cuts
 * their network. It destroys a disk only if the cluster can survive that.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import { type Milliseconds, serversOf } from 'kontiki/internal/raft'
import type { DiscoveryWorld } from './discovery-world.ts'
import type { Instance } from './instance.ts'

/** After the end of a fault, the leader must hear an instance again within this time. */
const recoveryMs: Milliseconds = 8000

/** Instances that are kept for the deploy at the end. */
const reserve = 8

export class Platform {
  readonly #world: DiscoveryWorld
  readonly #random: Random
  #lastHost = 0
  #destroyedAt = Number.NEGATIVE_INFINITY
  #isHealed = false

  constructor(world: DiscoveryWorld, random: Random) {
    this.#world = world
    this.#random = random
  }

  /** Starts a new instance, with an empty disk. */
  add(address: string = this.#newAddress()): Instance {
    const instance = this.#unused[0] as Instance
    this.#start(instance, address)
    return instance
  }

  /** Stops an instance for good. */
  destroy(instance: Instance, how: 'close' | 'kill' | 'vanish'): void {
    const ended = (): void => {
      instance.isDestroyed = true
      this.#destroyedAt = this.#world.now
      this.#publish()
    }
    instance.disturbedUntil = Number.POSITIVE_INFINITY
    if (how === 'close') {
      instance.close(ended)
    } else {
      instance.crash('kill', how === 'vanish')
      ended()
    }
  }

  /** Causes one fault after another. */
  strike(): void {
    const random = this.#random
    this.#world.later(random.between(100, 3000), () => {
      if (this.#isHealed) return
      const running = this.#world.running.filter(({ isClosing }) => !isClosing)
      const victim = running.length === 0 ? null : random.pick(running)
      const kind = random.pick(['restart', 'restart', 'cut', 'cut', 'replace', 'replace', 'all'])
      if (victim === null || random.chance(0.15)) this.#surge()
      else if (kind === 'restart') this.#restart(victim, random.pick([100, 2000, 7000]))
      else if (kind === 'cut') this.#cut(random.chance(0.5) ? [victim] : this.#someOf(running))
      else if (kind === 'replace') this.#replace(victim)
      else for (const instance of running) this.#restart(instance, random.pick([100, 2000, 9000]))
      this.strike()
    })
  }

  heal(): void {
    this.#isHealed = true
    this.#world.tell('all faults end')
    this.#world.connections.calm()
    this.#world.names.heal()
  }

  get #unused(): Instance[] {
    return this.#world.instances.filter(({ address }) => address === '')
  }

  #newAddress(): string {
    this.#lastHost += 1
    return `10.0.0.${this.#lastHost}:1`
  }

  #someOf(instances: readonly Instance[]): Instance[] {
    return instances.filter(() => this.#random.chance(0.5))
  }

  #start(instance: Instance, address: string): void {
    instance.disturbedUntil = this.#world.now + recoveryMs
    instance.start(address)
    this.#publish()
  }

  #publish(): void {
    this.#world.names.publish(this.#world.running.map(({ address }) => address))
  }

  #surge(): void {
    const { size, running } = this.#world
    if (running.length > size + 2 || this.#unused.length < reserve + size) return
    for (let count = this.#random.pick([1, size]); count > 0; count--) this.add()
  }

  #restart(instance: Instance, downMs: Milliseconds): void {
    const world = this.#world
    const random = this.#random
    const again = (): void => {
      this.#publish()
      world.later(random.between(0, downMs), () => {
        const moves = random.chance(0.5)
        // A member that has moved is not heard by the others either.
        if (moves) this.#disturb(world.running, 0)
        if (moves) world.marks.hit('instance restarted at another address')
        this.#start(instance, moves ? this.#newAddress() : instance.address)
      })
    }
    instance.disturbedUntil = Number.POSITIVE_INFINITY
    if (random.chance(0.3)) {
      instance.close(again)
    } else {
      instance.crash(random.pick(['kill', 'power']))
      again()
    }
  }

  /** Replaces an instance by one with an empty disk, sometimes at the same address. */
  #replace(instance: Instance): void {
    if (!this.#mayDestroy() || this.#unused.length <= reserve) return
    const how = this.#random.pick(['close', 'kill', 'kill', 'vanish'] as const)
    this.destroy(instance, how)
    this.#world.marks.hit('instance replaced by one with an empty disk')
    if (how === 'kill' && this.#random.chance(0.5))
      this.add(instance.address).takesPlaceOf = instance
    else this.add()
  }

  /** Whether the cluster has all its voters, and no member has lost its disk or is about to. */
  #mayDestroy(): boolean {
    const { checkers, instances, size, now, running } = this.#world
    const isQuiet = now - this.#destroyedAt > 4000 && !running.some(({ isClosing }) => isClosing)
    if (size < 3 || !isQuiet) return false
    if (checkers === null) return true
    const lost = instances.filter(({ isDestroyed }) => isDestroyed).map(({ id }) => id)
    const isWhole = checkers.possibleConfigurations().every((configuration) => {
      const { voters, votersOld } = configuration
      const hasLost = serversOf(configuration).some((id) => lost.includes(id))
      return voters.length === size && votersOld === null && !hasLost
    })
    return isWhole && checkers.ledger.lastIndex > 0
  }

  /** Separates some instances from all others for a while. */
  #cut(side: readonly Instance[]): void {
    const world = this.#world
    const { connections } = world
    const others = world.instances.filter((instance) => !side.includes(instance))
    const pairs = side.flatMap((one) => others.map((other) => [one.id, other.id] as const))
    const both = pairs.flatMap(([a, b]) => [[a, b] as const, [b, a] as const])
    const durationMs = this.#random.pick([300, 2000, 8000])
    this.#disturb(side.length === 1 ? side : world.instances, durationMs)
    this.#world.tell(`${side.map(({ id }) => id).join(', ')} cut off for ${durationMs} ms`)
    for (const [from, to] of both) connections.block(from, to)
    world.later(durationMs, () => {
      for (const [from, to] of both) connections.unblock(from, to)
    })
  }

  #disturb(instances: readonly Instance[], durationMs: Milliseconds): void {
    for (const instance of instances) {
      const until = this.#world.now + durationMs + recoveryMs
      instance.disturbedUntil = Math.max(instance.disturbedUntil, until)
    }
  }
}
