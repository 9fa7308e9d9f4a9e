/** Deploys of wrong migrations, in simulated time. */

import { defineMachine } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { openCluster } from '../src/index.ts'
import { defineShop, runBadDeploys } from '../src/programs/bad-deploys.ts'
import { runRollbacks } from '../src/programs/rollbacks.ts'

test('a leader with a corrected migration waits for a follower with the wrong one', async () => {
  const [old, broken, corrected] = [defineShop(), defineShop(() => true), defineShop(() => false)]
  const programs = new Map<string, typeof old>()
  const cluster = openCluster(3, { machine: old, machineOn: (id) => programs.get(id) ?? old })
  onTestFinished(() => cluster.close())
  const deploy = async (id: string, program: typeof old) => {
    programs.set(id, program)
    cluster.crash(id)
    await cluster.commands.step()
    cluster.restart(id)
    await cluster.run(10_000)
    return (await cluster.queries.counts())[1]
  }
  await cluster.commands.step()
  const [last = '', ...others] = cluster.serverIds
  for (const id of others) await deploy(id, corrected)
  expect([await deploy(last, broken), await deploy(last, corrected)]).toEqual([0, 1])
})

test.for([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12])('no member stops, with seed %i', async (seed) => {
  expect(await runBadDeploys(seed, () => {})).toBeNull()
})

test.for([1, 2, 3, 4, 5, 6, 7, 8])(
  'unused features are rolled back, with seed %i',
  async (seed) => {
    expect(await runRollbacks(seed, () => {})).toBeNull()
  },
)

test.for([4, 10_000])(
  'a new query is rolled back, with snapshots after %i entries',
  async (max) => {
    const program = (queries: { count?: (state: number[]) => number }) => {
      const commands = { add: (state: number[]) => state.push(0) }
      const all = queries as Required<typeof queries>
      return {
        main: defineMachine({ version: 1, state: (): number[] => [], commands, queries: all }),
      }
    }
    const [old, machines] = [program({}), program({ count: (state) => state.length })]
    let current = old
    const snapshots = { logEntriesMax: max }
    const cluster = openCluster(3, { store: true, machines, machinesOn: () => current, snapshots })
    onTestFinished(() => cluster.close())
    const { commands, queries } = cluster.connect('ada').machines.main
    await commands.add()
    const results: unknown[] = []
    for (current of [machines, old, machines]) {
      for (const id of cluster.serverIds) {
        cluster.restart(id)
        await commands.add()
        await cluster.settle()
      }
      results.push(await queries.count().catch(({ code }) => code))
    }
    expect(results).toEqual([4, 'NOT_ACTIVE', 10])
  },
)
