/** The loss of a whole data directory, after which the server must join the cluster again. */
import type { Random } from 'kontiki/internal/base/random.js'
import type { WorldServer } from '../hosts/server.ts'
import type { Workload } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'
import { SelfRepair } from './damage-repair.ts'

export class Damage implements Workload {
  readonly #world: HostWorld
  readonly #random: Random

  constructor(world: HostWorld) {
    this.#world = world
    this.#random = world.random.fork('damage')
  }

  /** Picks a server that may lose data now, or null. */
  get victim(): WorldServer | null {
    return this.#world.deployment.pickDamageTarget(this.#random)
  }

  flipBits(server: WorldServer | null = this.victim): void {
    this.#world.workload(SelfRepair)?.strike('bitFlips', 'flipped', server)
  }

  /** Always null: the deployment, not this workload, waits for the emptied server to rejoin. */
  pending(): null {
    return null
  }

  empty(server: WorldServer | null = this.victim): void {
    if (server === null) return
    this.#world.nemesis.note('emptiedDisks', server.place, 'loses its data directory')
    for (const workload of this.#world.workloads) workload.loseFiles?.(server)
    server.empty()
    this.#world.deployment.emptied(server, this.#random)
  }
}
