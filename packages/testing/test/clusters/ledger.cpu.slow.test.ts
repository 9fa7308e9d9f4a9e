/** A ledger under random faults and changes of the members, with and without a bug. */
import { defineMachine, jsonCodec } from 'kontiki'
import { Random } from 'kontiki/internal/base/random.js'
import { expect, test } from 'vitest'
import { wantsAllCases } from '../../../../test/harness/sample.ts'
import { ClusterError, openCluster } from '../../src/index.ts'

interface Ledger {
  balances: number[]
  /** The amounts that have left one account, and have not reached another. */
  inTransit: number[]
}

const json = jsonCodec<Ledger>()
const sum = 300

function ledgerWith(stored: (ledger: Ledger) => Ledger) {
  return defineMachine({
    version: 1,
    state: (): Ledger => ({ balances: [100, 100, 100], inTransit: [] }),
    commands: {
      send({ balances, inTransit }, { from, amount }: { from: number; amount: number }) {
        const balance = balances[from] as number
        if (balance < amount) return
        balances[from] = balance - amount
        inTransit.push(amount)
      },
      receive({ balances, inTransit }, to: number) {
        balances[to] = (balances[to] as number) + (inTransit.shift() ?? 0)
      },
    },
    queries: { sum: ({ balances, inTransit }) => [...balances, ...inTransit].reduce(add) },
    snapshot: (ledger) => [json.encode(stored(ledger))],
    restore: ([bytes]) => json.decode(bytes as Uint8Array),
  })
}

const add = (one: number, other: number): number => one + other
const correct = ledgerWith((ledger) => ledger)
/** Its snapshots restore to equal snapshots, so only a member that uses one can reveal the bug. */
const forgetful = ledgerWith((ledger) => ({ ...ledger, inTransit: [] }))

/** Moves money for six simulated seconds. Returns the sums that were read, and the changes. */
async function run(machine: typeof correct, seed: number) {
  const changes = { added: 0, removed: 0, replaced: 0 }
  let size = 3
  const trace = (line: string): void => {
    const next = /the members are (.*)/.exec(line)?.[1]?.split(' ').length
    if (next === undefined) return
    changes[next > size ? 'added' : next < size ? 'removed' : 'replaced'] += 1
    size = next
  }
  const cluster = openCluster(3, { machine, seed, faults: true, memberChanges: true, trace })
  const random = new Random(seed)
  const sums = new Set<number>()
  const send = () => {
    return cluster.commands.send({ from: random.integer(0, 2), amount: random.integer(1, 5) })
  }
  try {
    while (cluster.nowMs < 6000) {
      await Promise.all([
        send(),
        send(),
        cluster.commands.receive(random.integer(0, 2)),
        cluster.queries.sum().then((read) => sums.add(read)),
        cluster.run(200),
      ])
    }
    await cluster.settle()
    for (const id of cluster.serverIds) {
      const reply = cluster.machine(id)?.query(['sum']) as { value: number }
      sums.add(reply.value)
    }
    return { sums: [...sums], changes }
  } finally {
    await cluster.close()
  }
}

const seeds = Array.from({ length: wantsAllCases ? 200 : 5 }, (_, at) => at + 1)

test('the ledger keeps its sum', { timeout: 600_000 }, async () => {
  const total = { added: 0, removed: 0, replaced: 0 }
  for (const seed of seeds) {
    const { sums, changes } = await run(correct, seed)
    expect(sums, `seed ${seed}`).toEqual([sum])
    for (const kind of ['added', 'removed', 'replaced'] as const) total[kind] += changes[kind]
  }
  process.stdout.write(`changes of members in ${seeds.length} seeds: ${JSON.stringify(total)}\n`)
  expect(Object.values(total).reduce(add)).toBeGreaterThan(seeds.length)
  if (wantsAllCases) expect(Math.min(...Object.values(total))).toBeGreaterThan(seeds.length / 4)
})

test('most seeds find a snapshot that loses money', { timeout: 600_000 }, async () => {
  const found = { byComparison: 0, bySum: 0 }
  for (const seed of seeds) {
    try {
      const { sums } = await run(forgetful, seed)
      if (sums.some((read) => read !== sum)) found.bySum += 1
    } catch (error) {
      if (!(error instanceof ClusterError) || !/the snapshot/.test(error.message)) throw error
      found.byComparison += 1
    }
  }
  process.stdout.write(`of ${seeds.length} seeds, the bug was found: ${JSON.stringify(found)}\n`)
  expect(found.byComparison + found.bySum).toBeGreaterThan(seeds.length / 2)
})
