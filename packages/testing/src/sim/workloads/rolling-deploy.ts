/**
 * A deploy with discovery on the recovered cluster. The platform starts a new instance for each old
 * one, and stops the old instance as soon as the new one is ready.
 */
import { majorityOf } from 'kontiki/internal/raft'
import { Platform } from '../discovery/platform.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { Script, Workload } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'

export class RollingDeploy implements Workload {
  readonly #world: HostWorld

  constructor(world: HostWorld) {
    this.#world = world
  }

  *afterRecovery(): Script {
    const world = this.#world
    const platform = world.workload(Platform) as Platform
    const old = [...platform.members]
    const surplus = old.splice(platform.size)
    // A platform that scales down stops arbitrary instances, all at once.
    for (const server of surplus) platform.destroy(server, 'close')
    for (const server of surplus) yield* this.#awaitEnd(server)
    for (const server of old) {
      if (!world.isOver) yield* this.#awaitReady(platform.add(), platform.size)
      if (world.isOver) return
      platform.destroy(server, platform.size < 3 || world.random.chance(0.5) ? 'close' : 'kill')
      yield* this.#awaitEnd(server)
    }
    yield* world.waitForRecovery('a deploy')
    if (!world.isOver) world.marks.hit('all instances replaced in a deploy')
  }

  *#awaitEnd(server: WorldServer): Script {
    yield* this.#world.waitUntil(() =>
      server.isUp ? `${server.id} does not finish closing` : null,
    )
  }

  /** Waits for `ready`. The cluster must then survive the loss of any one voter. */
  *#awaitReady({ id, running }: WorldServer, size: number): Script {
    const world = this.#world
    let pending: string | null = `${id} is not ready`
    running?.host.ready(Number.POSITIVE_INFINITY, ({ error }) => {
      pending = error && `${id} is not ready: ${error.message}`
    })
    yield* world.waitUntil(() => pending)
    if (world.isOver || world.checkers === null) return
    const { voters } = world.checkers.committedConfiguration()
    const { length } = world.running.filter((server) => voters.includes(server.id))
    if (length > majorityOf(voters.length) || length === size) return
    world.fail('seats are kept', `${id} is ready with ${length} of ${voters.length} voters`)
  }
}
