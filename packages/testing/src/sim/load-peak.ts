/** A load peak, which lengthens the election timeouts, for the runs that measure a recovery. */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { currentLeader } from './liveness.ts'
import { faultless } from './network/messages.ts'
import { drawOptions, productionOptions } from './swarm.ts'
import type { SimServer } from './world/machine.ts'
import type { RunOptions } from './world/options.ts'
import type { World } from './world/world.ts'

/** No message is in flight for longer than this. */
export const messageDelayMaxMs: Milliseconds = 2

/** Draws a cluster with the options of `openStore`, a fast network, fast disks and no faults. */
export function drawFastCluster(random: Random): RunOptions {
  const servers = random.pick([3, 3, 5])
  const overrides = { servers, foreign: 0, safetyMs: 0, faults: [], workload: 'commands' } as const
  const drawn = drawOptions(random, overrides)
  return {
    ...drawn,
    raft: productionOptions,
    turnMs: 0.02,
    network: { ...faultless, delayMeanMs: messageDelayMaxMs / 2 },
    disk: { ...drawn.disk, syncMinMs: 0.1, syncMeanMs: 1 },
  }
}

/** Pauses each server again and again, while the leader receives some commands. */
export function runLoadPeak(world: World, random: Random): void {
  const endsAt = world.now + random.between(1000, 20_000)
  const pauseMaxMs = random.pick([300, 1000, 2000, 5000])
  const pause = (server: SimServer): void => {
    if (world.now >= endsAt || !server.isUp) return
    const forMs = Math.min(random.between(pauseMaxMs / 4, pauseMaxMs), endsAt - world.now)
    world.trace.add('fault', server.place, `pauses for ${Math.round(forMs)} ms`)
    server.pause()
    world.later(forMs, () => {
      server.unpause()
      if (server === currentLeader(world)) server.propose()
      world.later(random.between(0, pauseMaxMs / 2), () => pause(server))
    })
  }
  for (const server of world.servers) {
    if (random.chance(0.9)) world.later(random.between(0, pauseMaxMs), () => pause(server))
  }
  world.run(endsAt)
}
