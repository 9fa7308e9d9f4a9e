/** The loss of a whole data directory, after which the server must join the cluster again. */
import type { WorldServer } from '../hosts/server.ts'
import { type Workload, WorldPart } from '../hosts/workload.ts'

export class Damage extends WorldPart implements Workload {
  readonly #random = this.world.random.fork('damage')

  /** Picks a server that may lose data now, or null. */
  get victim(): WorldServer | null {
    return this.world.deployment.pickDamageTarget(this.#random)
  }

  /** Always null: the deployment, not this workload, waits for the emptied server to rejoin. */
  pending(): null {
    return null
  }

  empty(server: WorldServer | null = this.victim): void {
    if (server === null) return
    this.world.nemesis.note('emptiedDisks', server.place, 'loses its data directory')
    for (const workload of this.world.workloads) workload.loseFiles?.(server)
    server.empty()
    this.world.deployment.emptied(server, this.#random)
  }
}
