/** A deploy that changes `size` on the recovered cluster, one instance at a time. */
import { majorityOf } from 'kontiki/internal/raft'
import type { WorldServer } from '../hosts/server.ts'
import type { Script, Workload } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'
import { Platform } from './platform.ts'

export class ClusterResize implements Workload {
  readonly #world: HostWorld

  constructor(world: HostWorld) {
    this.#world = world
  }

  *afterRecovery(): Script {
    const world = this.#world
    const random = world.random.fork('resize')
    const platform = world.workload(Platform) as Platform
    const size = random.pick([1, 3, 5].filter((other) => other !== platform.size))
    const old = platform.members
    const missing = Math.max(0, size - old.length)
    // Keep enough unused instances for the rolling deploy that follows: one for each voter.
    if (!random.chance(0.3) || platform.unused.length < missing + size) return
    world.tell(`size changes from ${platform.size} to ${size}`)
    platform.size = size
    const added = Array.from({ length: missing }, () => platform.add())
    for (const server of added) yield* this.#awaitReady(server, size)
    for (const server of old) {
      if (world.isOver) return
      server.close(() => platform.restart(server))
      const { lives } = server
      yield* world.waitUntil(() =>
        server.lives > lives ? null : `${server.id} does not finish closing`,
      )
      yield* this.#awaitReady(server, size)
    }
    for (const server of platform.members.slice(size)) {
      if (!world.isOver) platform.destroy(server, 'close')
      yield* world.waitUntil(() => (server.isUp ? `${server.id} does not finish closing` : null))
    }
    yield* world.waitForRecovery('a change of size')
    if (!world.isOver) world.marks.hit('size changed in a deploy')
  }

  /** Waits for `ready`, and checks that the cluster then survives the loss of one voter. */
  *#awaitReady({ id, running }: WorldServer, size: number): Script {
    const world = this.#world
    let pending: string | null = `${id} is not ready`
    running?.host.ready(Number.POSITIVE_INFINITY, ({ error }) => {
      pending = error && `${id} is not ready: ${error.message}`
    })
    yield* world.waitUntil(() => pending)
    if (world.isOver || world.checkers === null || size < 3) return
    const { voters } = world.checkers.committedConfiguration()
    const { length } = world.running.filter((server) => voters.includes(server.id))
    if (length > majorityOf(voters.length)) return
    world.fail('seats are kept', `${id} is ready with ${length} of ${voters.length} voters`)
  }
}
