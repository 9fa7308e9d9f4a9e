/**
 * Checks the default snapshots of `defineMachine`, with objects that two collections share and
 * objects without a prototype. The servers restart and receive snapshots, and their state must
 * equal that of a reference that was never serialized.
 */
import { isDeepStrictEqual } from 'node:util'
import { defineMachine } from 'kontiki/internal/api/machines/index.js'
import { openCluster } from '../open-cluster.ts'
import { problemOf } from './bad-deploys.ts'
import type { Stage } from './stage.ts'

interface Account {
  balance: number
}

function emptyState() {
  return {
    byName: new Map<string, Account>(),
    byCard: new Map<string, Account>(),
    /** An object without a prototype, so `constructor` is an ordinary key in it. */
    visits: null as Record<string, number> | null,
  }
}

type State = ReturnType<typeof emptyState>

const commands = {
  issue: ({ byName, byCard }: State, { name, card }: CardInput): void => {
    const account = byName.get(name) ?? { balance: 0 }
    byName.set(name, account)
    byCard.set(card, account)
  },
  pay: ({ byCard }: State, { card }: CardInput): void => {
    const account = byCard.get(card)
    if (account !== undefined) account.balance += 1
  },
  visit: (state: State, { name }: CardInput): void => {
    state.visits ??= Object.create(null) as Record<string, number>
    state.visits[name] = (state.visits[name] ?? 0) + 1
  },
}

interface CardInput {
  readonly name: string
  readonly card: string
}

function summarize({ byName, byCard, visits }: State): unknown {
  return [[...byName], [...byCard], Object.entries(visits ?? {})]
}

const bank = defineMachine({
  version: 1,
  state: emptyState,
  commands,
  queries: { summary: summarize },
})

const commandCount = 40

export async function checkSharedState(stage: Stage, seed: number): Promise<void> {
  const { random, options, marks } = stage
  const cluster = openCluster(options.size, {
    machine: bank,
    seed,
    snapshots: { logEntriesMax: 8 },
    raft: { trailingEntriesMax: 2 },
    trace: (line) => {
      stage.world.told.push(`defineMachine, ${line}`)
      if (line.includes('restores a snapshot')) marks.hit('state with shared objects restored')
    },
  })
  const expected = emptyState()
  // Also test shared objects and null prototypes separately: one can hide a bug in the other.
  const used = random.pick([['issue', 'pay'], ['visit'], ['issue', 'pay', 'visit']] as const)
  const problem = await problemOf(cluster, async () => {
    for (let count = 0; count < commandCount; count++) {
      const command = random.pick<keyof typeof commands>(used)
      const name = random.pick(['ada', 'bob', 'constructor', 'toString'])
      const input = { name, card: random.pick(['1', '2', '3']) }
      commands[command](expected, input)
      await cluster.commands[command](input)
      if (random.chance(0.1)) cluster.restart(random.pick(cluster.serverIds))
    }
    await cluster.settle()
    const found = await cluster.queries.summary()
    const [one, other] = [found, summarize(expected)].map((value) => JSON.stringify(value))
    return isDeepStrictEqual(found, summarize(expected)) ? null : `a state is ${one}, not ${other}`
  })
  stage.check('snapshots keep objects', problem)
}
