/** A deploy before the first activation, while each program still has its own initial state. */
import { defineMachine } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { openCluster } from '../../src/index.ts'

test('an early snapshot neither hides a new field nor counts as a difference', async () => {
  const program = (version: number, state: object) =>
    defineMachine({ version, state: () => ({ ...state }), commands: { all: (all) => all } })
  const [old, current] = [program(1, { a: 1 }), program(2, { a: 1, b: 2 })]
  const upgraded = new Set(['s2'])
  const machineOn = (id: string) => (upgraded.has(id) ? current : old)
  const often = { snapshots: { logEntriesMax: 1 }, snapshotEveryEntries: 1 }
  const cluster = openCluster(3, { machine: current, machineOn, ...often })
  onTestFinished(() => cluster.close())
  cluster.crash('s3')
  await cluster.until(() =>
    ['s1', 's2'].every((id) => Number(cluster.status(id)?.snapshotIndex) > 0),
  )
  expect(cluster.status('s1')?.features?.active).toBeNull()
  for (const id of ['s1', 's3']) upgraded.add(id)
  cluster.crash('s2')
  for (const id of ['s1', 's3']) cluster.restart(id)
  await cluster.until(() => cluster.leader === 's1')
  await cluster.settle()
  expect(await cluster.commands.all()).toEqual({ a: 1, b: 2 })
})
