/**
 * A deploy with discovery on the recovered cluster. The platform starts a new instance for each old
 * one, and stops the old instance as soon as the new one is ready.
 */
import { Platform } from '../discovery/platform.ts'
import { type Script, type Workload, WorldPart } from '../hosts/workload.ts'

export class RollingDeploy extends WorldPart implements Workload {
  *afterRecovery(): Script {
    const { world } = this
    const platform = world.workload(Platform) as Platform
    const old = [...platform.members]
    const surplus = old.splice(platform.size)
    // A platform that scales down stops arbitrary instances, all at once.
    for (const server of surplus) platform.destroy(server, 'close')
    for (const server of surplus) yield* platform.awaitEnd(server)
    for (const server of old) {
      if (!world.isOver) yield* platform.awaitReady(platform.add())
      if (world.isOver) return
      platform.destroy(server, platform.size < 3 || world.random.chance(0.5) ? 'close' : 'kill')
      yield* platform.awaitEnd(server)
    }
    yield* world.waitForRecovery('a deploy')
    if (!world.isOver) world.marks.hit('all instances replaced in a deploy')
  }
}
