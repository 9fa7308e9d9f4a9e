/** What programs of earlier releases read from the results of the simulator. */
import { expect, test } from 'vitest'
import { runSeed, Summary } from '../../src/deprecated/sim.ts'

test('a summary accepts counts without checks', () => {
  const summary = new Summary()
  const { checks: _, ...counts } = summary
  summary.addCounts({ ...counts, seeds: 2, marks: { hit: [] } })
  expect(summary.seeds).toBe(2)
})

test('the servers of a run still say which faults they have', () => {
  const { members } = runSeed(1, { servers: 1, foreign: 0, safetyMs: 1, faults: [], members: true })
  const kinds = { isDamaged: expect.any(Boolean), isDisturbed: expect.any(Boolean) }
  expect(members?.servers[0]).toMatchObject({ ...kinds, cuts: 0 })
  members?.servers[0]?.disturb(1000)
  expect(members?.faults.healthySince('s1')).toBe(Infinity)
})

test('the operator of a run still excuses a second cluster, until the first one exists', () => {
  const { members } = runSeed(1, { servers: 1, foreign: 0, safetyMs: 1, faults: [], members: true })
  const excuses = (name: string) =>
    members?.operator.excuses(members.servers[0] as never, { name, message: '' })
  expect(excuses('SecondClusterError')).toBe(false)
  Object.assign(members ?? {}, { clusterId: '' })
  expect(excuses('SecondClusterError')).toBe(true)
  expect(excuses('Error')).toBe(false)
})

test('the oracle of a run still reports a command that no client sent', () => {
  const { world, failure } = runSeed(1, { servers: 1, foreign: 0, safetyMs: 1, faults: [] })
  expect(failure).toBeNull()
  world.clients?.oracle.execute('s1', 1e6, { index: 9, term: 1 } as never, new Uint8Array())
  expect(JSON.stringify(world.failure)).toContain('s1 executes write 1000000')
})
