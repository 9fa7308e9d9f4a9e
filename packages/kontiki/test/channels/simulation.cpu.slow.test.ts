/** Channels under the simulator's faults. `SEEDS=100` tries more of them. */

import { withLimitsOfSeed } from '@kontiki/testing/internal/programs/limits.js'
import { createWorkloads, play, programOptions } from '@kontiki/testing/internal/programs/run.js'
import { Stage } from '@kontiki/testing/internal/programs/stage.js'
import { faultNamed, HostWorld, Marks } from '@kontiki/testing/internal/sim/index.js'
import { Random } from 'kontiki/internal/base/random.js'
import { Channel } from 'kontiki/internal/store/channels/index.js'
import { afterEach, expect, test, vi } from 'vitest'

const seeds = Array.from({ length: Number(process.env.SEEDS ?? 4) }, (_, at) => at + 1)
const overrides = { servers: 3, foreign: null, safetyMs: 16_000, faults: null, programs: true }

afterEach(() => void vi.restoreAllMocks())

async function failureOf(seed: number) {
  const only = { activities: ['channel' as const], hasUpgrade: false, smallQuotaBytes: null }
  const options = { ...programOptions(seed, overrides), ...only }
  const world = new HostWorld({
    ...{ options, faultNamed, marks: new Marks(), random: new Random(seed) },
    createWorkloads: (created) => createWorkloads(new Stage(created, options)),
  })
  await play(world, false)
  return world.failure
}

test.each(seeds)('channels keep their guarantees with seed %i', async (seed) => {
  expect(await withLimitsOfSeed(seed, () => failureOf(seed))).toBeNull()
})

test('the simulator notices a repeated message', async () => {
  const { publish } = Channel.prototype
  vi.spyOn(Channel.prototype, 'publish').mockImplementation(function (this: Channel, message) {
    return publish.call(this, message).then(() => publish.call(this, message))
  })
  expect((await failureOf(1))?.detail).toMatch(/is stored after/)
})

test('the simulator notices a missed message', async () => {
  const { subscribe } = Channel.prototype
  vi.spyOn(Channel.prototype, 'subscribe').mockImplementation(function (this: Channel, settings) {
    const messages = subscribe.call(this, settings)
    messages.next().catch(() => {})
    return messages
  })
  expect((await failureOf(1))?.detail).toMatch(/receives message \d+ but not/)
})
