/** The check that the last worker of a host hands over the vote, if a fault prevents that. */
import { Random } from 'kontiki/internal/base/random.js'
import { expect, test } from 'vitest'
import { Members } from '../../src/programs/members.ts'
import { Checks } from '../../src/programs/program.ts'
import { createWorkloads, play, programOptions } from '../../src/programs/run.ts'
import { SharedHost } from '../../src/programs/shared-host.ts'
import { Stage } from '../../src/programs/stage.ts'
import {
  faultNamed,
  HostWorld,
  Marks,
  type Workload,
  type WorldServer,
} from '../../src/sim/index.ts'
import type { SimulatedMember } from '../../src/simulated-member.ts'

const overrides = { servers: 3, foreign: null, safetyMs: 20_000, faults: null, programs: true }

/** The first holder closes. Its only worker takes over, begins to close, and is killed. */
function killingSuccessor(stage: Stage, members: Members): Workload {
  const { world } = stage
  const server = world.servers[0] as WorldServer
  const host = new SharedHost(stage, new Checks(stage), server, world.random)
  const closeHolder = (): void => {
    if (host.isShared) host.endHolder('close')
    else world.later(100, closeHolder)
  }
  const killHolder = (): void => {
    for (const worker of host.workers) host.stop(worker)
    server.crash('kill')
    world.abandon('the successor was killed')
  }
  return {
    started(one) {
      if (one !== server) return
      host.started(members.running.get(server) as SimulatedMember)
      if (host.holder !== null) world.later(0, killHolder)
      else for (const step of [() => host.addWorker(1), closeHolder]) world.later(1000, step)
    },
    ended(one, kind) {
      if (one === server) host.ended(kind)
    },
  }
}

test('a worker that has taken over may be killed before it hands over the vote', async () => {
  let seed = 1
  while (programOptions(seed, overrides).kind !== 'discovery') seed += 1
  const calm = { faults: [], activities: ['keys' as const], hasUpgrade: false, workersChance: 0 }
  const options = { ...programOptions(seed, overrides), ...calm, hasAccessControl: false }
  const world = new HostWorld({
    ...{ options, faultNamed, marks: new Marks(), random: new Random(seed) },
    createWorkloads(created) {
      const stage = new Stage(created, options)
      const usual = createWorkloads(stage)
      const members = usual.find((workload) => workload instanceof Members) as Members
      return [...usual, killingSuccessor(stage, members)]
    },
  })
  await play(world, false)
  expect(world.failure).toBeNull()
  expect(world.told.join('\n')).toContain('the run ends: the successor was killed')
})
