/**
 * Deploys a program with a further command and a further state machine, and rolls it back, under
 * requests and restarts. The new features must work once all members have them, even if a member is
 * down.
 */

import { defineMachine } from 'kontiki/internal/api/machines/index.js'
import { Random } from 'kontiki/internal/base/random.js'
import { openCluster } from '../open-cluster.ts'
import { defineChecks } from '../sim/index.ts'
import { problemOf } from './bad-deploys.ts'

const checking = defineChecks('deploys', ['a new command works once all members have it'])
const increment = (state: { count: number }): number => ++state.count
const counter = defineMachine({
  version: 1,
  state: () => ({ count: 0 }),
  commands: { add: increment },
  queries: { count: ({ count }) => count },
})
const machineWithNewCommand = defineMachine({
  version: 1,
  state: () => ({ count: 0, marks: 0 }),
  commands: { add: increment, mark: (state) => ++state.marks },
})
const [old, machines] = [{ main: counter }, { main: machineWithNewCommand, second: counter }]

/** Runs the deploys and rollbacks for one seed. Returns a description of the failure, or null. */
export function runRollbacks(seed: number, trace: (line: string) => void): Promise<string | null> {
  const random = new Random(`rollbacks ${seed}`)
  const programs = new Map<string, typeof old | typeof machines>()
  const machinesOn = (id: string) => programs.get(id) ?? old
  const snapshots = { logEntriesMax: random.pick([4, 10_000]) }
  const cluster = openCluster(3, { store: true, machines, machinesOn, seed, snapshots, trace })
  const { main, second } = cluster.connect('ada').machines
  const { serverIds } = cluster
  let count = 0
  const deploy = async (program: typeof old | typeof machines, ids = serverIds): Promise<void> => {
    for (const id of ids) {
      programs.set(id, program)
      cluster.restart(id)
      await main.commands.add()
      count += 1
      await cluster.settle()
      await cluster.run(random.pick([1, 1200]))
    }
  }
  return problemOf(cluster, async () => {
    await deploy(old, serverIds.slice(0, 1))
    await deploy(machines)
    await deploy(old, [random.pick(serverIds)])
    const early = await main.commands.mark().catch(({ code }) => code)
    if (early !== 'NOT_ACTIVE') return `a new command gave ${early} during a rollback`
    await deploy(old)
    await deploy(machines)
    const shows = (id: string) => cluster.status(id)?.features?.active?.names ?? []
    await cluster.until(() => serverIds.every((id) => shows(id).includes('machines.second@1')))
    if (random.chance(0.5)) for (const id of serverIds) cluster.restart(id)
    const down = random.pick(serverIds)
    cluster.crash(down)
    const consistency = random.pick(['stale', 'linearizable'] as const)
    const found = await Promise.all([main.commands.mark(), main.commands.add()])
    found.push(await second.queries.count(undefined, { consistency }), await second.commands.add())
    cluster.restart(down)
    await cluster.settle()
    const expected = [1, count + 1, 0, 1]
    checking('a new command works once all members have it')
    return `${found}` === `${expected}` ? null : `the first calls gave ${found}, not ${expected}`
  })
}
