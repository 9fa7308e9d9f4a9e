/** Which timeouts of simulated programs an outage explains. */
import { KontikiError } from 'kontiki/internal/base/errors.js'
import { expect, test } from 'vitest'
import { tolerate } from '../../src/programs/outages.ts'
import type { Stage } from '../../src/programs/stage.ts'
import { CheckedSimulation } from '../../src/sim/world/failure.ts'

/** Runs a task whose last call times out at 20 s, in an outage that has begun at 10 s. */
function timeOutAfter(waitedMs: number): Promise<unknown> {
  const world = new CheckedSimulation()
  const parts = { world, options: { pace: 1 }, hadOutage: () => world.now >= 10_000 }
  const stage = Object.defineProperty(parts, 'now', { get: () => world.now }) as unknown as Stage
  const error = new KontikiError('TIMEOUT', 'unknown', `not answered within ${waitedMs} ms`)
  const task = new Promise((_, reject) => world.at(20_000, () => reject(error)))
  const judged = tolerate(stage, 'p1', task)
  world.run(20_001)
  return judged
}

test('an outage explains a timeout only if the call has not hung before it', async () => {
  await expect(timeOutAfter(11_000)).resolves.toBeUndefined()
  await expect(timeOutAfter(15_000)).rejects.toThrow('within 15000 ms')
})
