/** A correct program is never refused or stopped, under crashes and changes of the members. */
import { CommandRefused, defineMachine } from 'kontiki'
import { Random } from 'kontiki/internal/base/random.js'
import { expect, test } from 'vitest'
import { initialState, randomCommand } from '../../../../test/harness/random-commands.ts'
import { sampleSeed, wantsAllCases } from '../../../../test/harness/sample.ts'
import { openCluster } from '../../src/index.ts'

const free = Object.freeze({ plan: 'free' })

const machine = defineMachine({
  version: 1,
  state: () => ({ mixed: initialState(), log: [] as object[] }),
  commands: {
    change(state, seed: string) {
      state.log.push({ seed, at: new Date(), number: Math.random(), free })
      try {
        randomCommand(seed, true)(state.mixed)
      } catch {
        throw new CommandRefused('halfway')
      }
    },
  },
  queries: { count: ({ log }) => log.reverse().length },
})

const seeds = Array.from({ length: wantsAllCases ? 200 : 6 }, (_, at) => sampleSeed() + at)

test.each(seeds)('seed %i', async (seed) => {
  const random = new Random(seed)
  const settings = {
    seed,
    snapshots: { logEntriesMax: random.pick([8, 40, 10_000]) },
    timeoutMs: 60_000,
  }
  await using cluster =
    seed % 2 === 0
      ? openCluster(3, { ...settings, machine })
      : openCluster(3, { ...settings, store: true, machines: { machine } })
  const calls = 'connect' in cluster ? cluster.connect('ada').machines.machine : cluster
  const anyServer = () => random.pick(cluster.serverIds)
  const faults = [
    () => cluster.restart(anyServer()),
    () => cluster.restart(cluster.leader ?? anyServer()),
    () => cluster.replaceServer(anyServer()),
    () => (cluster.serverIds.length > 3 ? cluster.removeServer(anyServer()) : cluster.addServer()),
    () => cluster.run(random.between(0, 3000)),
  ]
  let kept = 0
  const change = (name: string) =>
    calls.commands.change(name).then(
      () => kept++,
      (error) => expect(error).toMatchObject({ code: 'REFUSED', reason: 'halfway' }),
    )
  for (let round = 0; round < 8; round++) {
    const changes = Array.from({ length: 5 }, (_, at) => change(`${seed}/${round}/${at}`))
    await cluster.run(random.between(0, 10))
    await random.pick<() => unknown>(faults)()
    await Promise.all(changes)
    expect(await calls.queries.count()).toBe(kept)
  }
  await cluster.settle()
  await cluster.run(5000)
  expect(cluster.serverIds.map((id) => cluster.status(id)?.dispute).filter(Boolean)).toEqual([])
})
