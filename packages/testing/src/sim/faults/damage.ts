/** The loss of a whole data directory, after which an operator lets the server join again. */
import type { Random } from 'kontiki/internal/base/random.js'
import type { WorldServer } from '../hosts/server.ts'
import type { Workload } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'
import { Operator } from '../workloads/operator.ts'
import { SelfRepair } from './damage-repair.ts'

export class Damage implements Workload {
  readonly #world: HostWorld
  readonly #random: Random

  constructor(world: HostWorld) {
    this.#world = world
    this.#random = world.random.fork('damage')
  }

  /** The server that may lose data now: the others are a majority, and no change is under way. */
  get victim(): WorldServer | null {
    const { frail } = this.#world
    const { wanted, isBusy } = this.#world.workload(Operator) as Operator
    if (frail === null || frail.mustRejoin || isBusy) return null
    return wanted.has(frail.id) && wanted.size >= 3 ? frail : null
  }

  flipBits(server: WorldServer | null = this.victim): void {
    this.#world.workload(SelfRepair)?.strike('bitFlips', 'flipped', server)
  }

  /** Part of {@link Workload}: an emptied server is the operator's work, so nothing is pending. */
  pending(): null {
    return null
  }

  empty(server: WorldServer | null = this.victim): void {
    if (server === null) return
    this.#world.nemesis.note('emptiedDisks', server.place, 'loses its data directory')
    server.empty()
    server.mustRejoin = true
    // In half of the runs it starts again with its old command line.
    if (this.#random.chance(0.5)) server.start()
  }
}
