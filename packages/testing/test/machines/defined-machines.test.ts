/** Clusters in simulated time whose servers run different programs. */
import { defineMachine } from 'kontiki'
import { afterEach, expect, test } from 'vitest'
import { openCluster } from '../../src/index.ts'
import { closeClusters, opened } from '../clusters.ts'

afterEach(closeClusters)

const oldProgram = defineMachine({
  version: 1,
  state: () => ({ value: 0 }),
  commands: {
    add(state, amount: number) {
      state.value += amount
      return state.value
    },
  },
  queries: { value: (state) => state.value },
})

/** From version 2 on, `add` adds twice the amount. */
const newProgram = defineMachine({
  version: 2,
  state: () => ({ value: 0 }),
  commands: {
    add(state, amount: number, { version }) {
      state.value += version < 2 ? amount : 2 * amount
      return state.value
    },
    reset(state) {
      state.value = 0
    },
  },
  queries: { value: (state) => state.value },
})

test('a server that is down keeps its old program usable', async () => {
  const upgraded = new Set(['s1'])
  const machineOn = (id: string) => (upgraded.has(id) ? newProgram : oldProgram)
  const cluster = openCluster(3, { machine: newProgram, machineOn })
  opened.push(cluster)
  await cluster.commands.add(1)
  cluster.crash('s3')
  upgraded.add('s2')
  cluster.restart('s2')
  await cluster.run(5000)
  expect(await cluster.commands.add(1)).toBe(2)
  cluster.restart('s3')
  await cluster.settle()
  expect(cluster.status('s3')?.features?.active?.version).toBe(1)
})

test('servers agree during a rolling deploy, whatever fails', async () => {
  for (let seed = 1; seed <= 5; seed++) {
    const upgraded = new Set(['s1'])
    const machineOn = (id: string) => (upgraded.has(id) ? newProgram : oldProgram)
    const cluster = openCluster(3, { machine: newProgram, machineOn, seed, faults: true })
    opened.push(cluster)
    expect(await cluster.commands.add(1)).toBe(1)
    await expect(cluster.commands.reset()).rejects.toMatchObject({ code: 'NOT_ACTIVE' })
    for (const id of ['s2', 's3']) {
      expect(await cluster.commands.add(1)).toBe(id === 's2' ? 2 : 3)
      upgraded.add(id)
      cluster.restart(id)
    }
    await cluster.until(() => {
      return cluster.serverIds.every((id) => cluster.status(id)?.features?.active?.version === 2)
    })
    expect(await cluster.commands.add(1)).toBe(5)
    await cluster.commands.reset()
    expect(await cluster.queries.value()).toBe(0)
    await cluster.settle()
  }
})
