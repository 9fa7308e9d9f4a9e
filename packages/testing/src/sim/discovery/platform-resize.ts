/** A deploy that changes `size` on the recovered cluster, one instance at a time. */
import { type Script, type Workload, WorldPart } from '../hosts/workload.ts'
import { Platform } from './platform.ts'

export class ClusterResize extends WorldPart implements Workload {
  *afterRecovery(): Script {
    const { world } = this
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
    for (const server of added) yield* platform.awaitReady(server)
    for (const server of old) {
      if (world.isOver) return
      server.close(() => platform.restart(server))
      yield* platform.awaitEnd(server)
      yield* platform.awaitReady(server)
    }
    for (const server of platform.members.slice(size)) {
      if (!world.isOver) platform.destroy(server, 'close')
      yield* platform.awaitEnd(server)
    }
    yield* world.waitForRecovery('a change of size')
    if (!world.isOver) world.marks.hit('size changed in a deploy')
  }
}
