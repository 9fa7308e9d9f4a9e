/** Loops of writes and of transactions on separate clients of a cluster, in simulated time. */
import { openCluster } from '@kontiki/testing'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { defineDatabase } from '../../src/index.ts'

type Call = () => Promise<unknown>

const schema = `
  CREATE TABLE counters (id INTEGER PRIMARY KEY, name TEXT, n);
  INSERT INTO counters VALUES (1, 'visits', 0)`
const increment = 'UPDATE counters SET n = n + 1 WHERE id = 1'
const incrementWithTrial = `
  UPDATE counters SET n = n + 1 WHERE id IN (SELECT id FROM counters WHERE name LIKE 'v%')`

async function openClients() {
  const machines = { db: defineDatabase({ migrations: [schema] }) }
  const cluster = openCluster(3, {
    store: true,
    seed: process.env.SEED ?? 1,
    machines,
    snapshotEveryEntries: Infinity,
  })
  onTestFinished(() => cluster.close())
  const connect = async (name: string) => {
    const { db } = cluster.connect(name).machines
    await db.transaction((tx) => tx.run(increment))
    await db.run(increment)
    return db
  }
  const transactor = await connect('transactor')
  /** Fails with `CONFLICT` if a write goes ahead of it. */
  const transact = async (): Promise<void> => {
    await using tx = await transactor.begin()
    await tx.get('SELECT n FROM counters WHERE id = 1')
    await tx.run(increment)
    await tx.commit()
  }
  /** Runs each call in a loop for a second, and returns how often each has run. */
  const runLoops = (...calls: Call[]): Promise<number[]> => {
    const endsAt = cluster.nowMs + 1000
    const loop = async (call: Call): Promise<number> => {
      let count = 0
      for (; cluster.nowMs < endsAt; count++) await call()
      return count
    }
    return Promise.all(calls.map(loop))
  }
  return { cluster, connect, transact, runLoops, db: await connect('writer') }
}

function copies(count: number, call: Call): Call[] {
  return Array.from({ length: count }, () => call)
}

beforeAll(provideDriver, 900_000)

test('writes with a short timeout cause no conflict', async () => {
  const { db, transact, runLoops } = await openClients()
  const write = () => db.run(increment, [], { timeoutMs: 60 })
  const counts = await runLoops(write, ...copies(3, transact))
  expect(Math.min(...counts)).toBeGreaterThan(5)
})

test.each([
  ['waiting writes of its own client', false],
  ['the trials of another client', true],
])('a write with a short timeout causes no conflict behind %s', async (_, hasTrials) => {
  const { cluster, connect, db, transact, runLoops } = await openClients()
  const other = await connect('other')
  const patientWrites = hasTrials
    ? copies(8, () => other.run(incrementWithTrial))
    : [() => db.run(increment), () => other.run(increment)]
  const urgentWrite = async (): Promise<void> => {
    await cluster.run(20)
    await db.run(increment, [], { timeoutMs: 60 })
  }
  const counts = await runLoops(urgentWrite, ...patientWrites, ...copies(3, transact))
  expect(Math.min(...counts)).toBeGreaterThan(1)
})

test('one loop of transactions makes progress beside many writes with a trial', async () => {
  const { db, transact, runLoops } = await openClients()
  const [count] = await runLoops(transact, ...copies(8, () => db.run(incrementWithTrial)))
  expect(count).toBeGreaterThan(15)
})

test('one loop of writes makes progress beside many transactions', async () => {
  const { db, transact, runLoops } = await openClients()
  const [count] = await runLoops(() => db.run(increment), ...copies(4, transact))
  expect(count).toBeGreaterThan(23)
})
