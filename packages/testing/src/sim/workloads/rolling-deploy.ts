/**
 * A deploy with discovery on the recovered cluster. The platform starts a new instance for each old
 * one, and stops the old instance as soon as the new one is ready.
 */
import { majorityOf } from 'kontiki/internal/raft'
import { Platform } from '../discovery/platform.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { Workload } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'

export class RollingDeploy implements Workload {
  readonly #world: HostWorld

  constructor(world: HostWorld) {
    this.#world = world
  }

  afterRecovery(): void {
    const world = this.#world
    const platform = world.workload(Platform) as Platform
    const old = [...platform.members]
    const surplus = old.splice(platform.size)
    // A platform that scales down stops any instances, all at once.
    for (const server of surplus) platform.destroy(server, 'close')
    for (const server of surplus) this.#awaitEnd(server)
    for (const server of old) {
      if (!world.isOver) this.#awaitReady(platform.add(), platform.size)
      if (world.isOver) return
      platform.destroy(server, platform.size < 3 || world.random.chance(0.5) ? 'close' : 'kill')
      this.#awaitEnd(server)
    }
    world.recover('a deploy')
    if (!world.isOver) world.marks.hit('all instances replaced in a deploy')
  }

  #awaitEnd(server: WorldServer): void {
    this.#world.until(() => (server.isUp ? `${server.id} does not finish closing` : null))
  }

  /** Waits for `ready`. The cluster must then survive the loss of any one voter. */
  #awaitReady({ id, running }: WorldServer, size: number): void {
    const world = this.#world
    let pending: string | null = `${id} is not ready`
    running?.host.ready(Number.POSITIVE_INFINITY, ({ error }) => {
      pending = error && `${id} is not ready: ${error.message}`
    })
    world.until(() => pending)
    if (world.isOver || world.checkers === null) return
    const { voters } = world.checkers.committedConfiguration()
    const { length } = world.running.filter((server) => voters.includes(server.id))
    if (length > majorityOf(voters.length) || length === size) return
    world.fail('seats are kept', `${id} is ready with ${length} of ${voters.length} voters`)
  }
}
