/** A simulated program accepts the error of an outage only if the record of faults explains it. */

import { KontikiError } from 'kontiki/internal/base/errors.js'
import { Random } from 'kontiki/internal/base/random.js'
import { expect, test } from 'vitest'
import { tolerate } from '../../src/programs/outages.ts'
import { programOptions } from '../../src/programs/run.ts'
import { Stage } from '../../src/programs/stage.ts'
import { faultNamed, HostWorld, Marks, Operator } from '../../src/sim/index.ts'

function quietWorld() {
  const overrides = { servers: 3, foreign: null, safetyMs: 1000, faults: null, programs: true }
  const options = { ...programOptions(1, overrides), pace: 1 }
  const world = new HostWorld({
    ...{ options, faultNamed, marks: new Marks(), random: new Random(1) },
    createWorkloads: (created) => [new Operator(created)],
  })
  const stage = new Stage(world, options)
  const wait = (): void => {
    for (const ms of [0, 20_000]) world.later(ms, () => {})
    world.run(world.now + 20_000)
  }
  const accepts = async (name: string, code: 'TIMEOUT' | 'SESSION_EXPIRED') => {
    const call = Promise.reject(new KontikiError(code, 'unknown', 'no answer'))
    const [{ status }] = await Promise.allSettled([tolerate(stage, name, call)])
    return status === 'fulfilled'
  }
  wait()
  return { faults: world.faults, wait, accepts }
}

test('a timeout needs a recent outage that concerns its program', async () => {
  const { faults, wait, accepts } = quietWorld()
  expect(await accepts('p1', 'TIMEOUT')).toBe(false)
  faults.addOutage('p1', 'is paused')
  expect(await accepts('p1', 'TIMEOUT')).toBe(true)
  expect(await accepts('p2', 'TIMEOUT')).toBe(false)
  wait()
  expect(await accepts('p1', 'TIMEOUT')).toBe(false)
})

test('only a restore explains an expired session', async () => {
  const { faults, accepts } = quietWorld()
  faults.addOutage('cluster', 'stop')
  expect(await accepts('p1', 'SESSION_EXPIRED')).toBe(false)
  faults.addOutage('cluster', 'restore')
  expect(await accepts('p1', 'SESSION_EXPIRED')).toBe(true)
})
