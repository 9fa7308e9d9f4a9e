/** `openCluster` with a database. */
import { randomUUID } from 'node:crypto'
import { openCluster } from '@kontiki/testing'
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { defineDatabase, type Transaction } from '../../src/index.ts'
import { bank, checkBank, transfer } from '../bank.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const migrations = ["CREATE TABLE t (n, r DEFAULT (random()), at DEFAULT (datetime('subsec')))"]

async function run(seed: number, stored: (n: number) => number = (n) => n): Promise<unknown[]> {
  const add = (tx: Transaction, n: number): void =>
    void tx.run('INSERT INTO t (n) VALUES (?)', [stored(n)])
  const database = { migrations, procedures: { add: { 1: add } } }
  const cluster = openCluster(3, { database, seed, faults: true })
  try {
    for (let n = 0; n < 80; n++) {
      await cluster.db.call('add', [n])
      await cluster.run(100)
    }
    await cluster.settle()
    return await cluster.db.all('SELECT * FROM t')
  } finally {
    await cluster.close()
  }
}

test('each write is applied once under faults, and a seed repeats its run', async () => {
  const rows = await run(1)
  expect(rows).toMatchObject(Array.from({ length: 80 }, (_, n) => ({ n })))
  expect(await run(1)).toEqual(rows)
  expect(await run(2)).not.toEqual(rows)
})

test('the first large write of a new cluster works while a member is down', async () => {
  await using cluster = openCluster(3, { database: { migrations } })
  await cluster.settle()
  cluster.crash(cluster.leader as string)
  await cluster.db.run('INSERT INTO t (n) VALUES (length(?))', ['x'.repeat(3e6)])
  expect(await cluster.db.all('SELECT n FROM t')).toEqual([{ n: 3e6 }])
})

/** Returns numbers that differ between members, but not between the two runs on one member. */
function differingBetweenMembers(): () => number {
  let runs = 0
  return () => (new Error().stack?.includes('procedure-trial') ? 0 : Math.floor(runs++ / 2))
}

test('a procedure is refused if two runs differ, but may change its own values', async () => {
  const insert = 'INSERT INTO t (n) VALUES (?) RETURNING n'
  const add = (tx: Transaction): void => void tx.run(insert, [randomUUID()])
  const change = (tx: Transaction, blobs: Uint8Array[]): unknown => {
    const row = tx.get<{ n: Uint8Array }>(insert, [blobs.pop() ?? null])
    return [row?.n.reverse()[0], tx.get('SELECT random() AS r'), Math.random()]
  }
  const procedures = { add: { 1: add }, change: { 1: change } }
  await using cluster = openCluster(3, { database: { migrations, procedures } })
  for (const _ of [1, 2]) {
    await expect(cluster.db.call('add')).rejects.toMatchObject({
      code: 'PROCEDURE_FAILED',
      outcome: 'notApplied',
      message: expect.stringContaining('as arguments'),
    })
  }
  expect(await cluster.db.all('SELECT n FROM t')).toEqual([])
  expect(await cluster.db.call('change', [[Uint8Array.of(1, 2)]])).toContain(2)
  await cluster.settle()
})

test('a procedure that differs only between the members is found', async () => {
  await expect(run(1, differingBetweenMembers())).rejects.toMatchObject({ name: 'ClusterError' })
})

test("the time and the random numbers of a procedure are its entry's", async () => {
  const add = (tx: Transaction): unknown =>
    tx.get("INSERT INTO t (n, r) VALUES (?, ?) RETURNING n, r, at || 'Z' AS at", [
      Math.random(),
      `${new Date().toISOString()} ${Date.now()}`,
    ])
  const database = { migrations, procedures: { add: { 1: add } } }
  await using cluster = openCluster(3, { database })
  const call = () => cluster.db.call('add') as Promise<{ n: number; r: string; at: string }>
  const [first, second] = [await call(), await call()]
  await cluster.settle()
  expect(first.n).not.toBe(second.n)
  expect(first.r).toBe(`${new Date(first.at).toISOString()} ${Date.parse(first.at)}`)
})

/** Returns the transfers, and how often a callback ran. */
async function runBank(seed: number, faults: boolean): Promise<[unknown[], number]> {
  await using cluster = openCluster(3, { database: { migrations: [bank] }, seed, faults })
  const { db } = cluster
  const done: number[] = []
  let runs = 0
  // This client stops in the middle of its transaction.
  await transfer(await db.begin(), 0, 1, 500)
  const callers = Array.from({ length: 4 }, async (_, caller) => {
    for (let i = 0; i < 12; i++) {
      const id = await db.transaction(async (tx) => {
        runs += 1
        const id = await transfer(tx, (caller + i) % 3, i % 4, i)
        await tx.run('UPDATE transfers SET target = target WHERE id = ? RETURNING random()', [id])
        // With faults, some transactions also lose the write lock.
        if (faults && runs % 9 === 0) await cluster.run(3000)
        return id
      })
      done.push(id)
    }
  })
  const plain = async () => {
    for (let i = 0; i < 30; i++) {
      await db.batch([
        { sql: 'UPDATE accounts SET balance = balance + 2 * id - 1 WHERE id < 2' },
        { sql: 'INSERT INTO transfers VALUES (NULL, 0, 1, 1, NULL)' },
      ])
      await cluster.run(faults ? 500 : 20)
    }
  }
  await Promise.all([...callers, plain()])
  await cluster.settle()
  await checkBank(db, done)
  return [await db.all('SELECT * FROM transfers'), runs]
}

test('transactions are serializable beside plain writes and under faults', async () => {
  const runs = []
  for (let seed = 1; seed <= 4; seed++) runs.push(await runBank(seed, true))
  // Otherwise no conflict would have been tested.
  for (const [, count] of runs) expect(count).toBeGreaterThan(48)
  expect(await runBank(1, true)).toEqual(runs[0])
})

test('without faults, no transaction has to run twice', async () => {
  expect((await runBank(1, false))[1]).toBe(48)
})

async function runService(seed: number): Promise<unknown> {
  const machines = { db: defineDatabase({ migrations: [bank] }) }
  await using cluster = openCluster(3, { store: true, machines, seed, faults: true })
  const done: number[] = []
  const work = async (name: string): Promise<void> => {
    const store = cluster.connect(name)
    for (let i = 0; i < 10; i++) {
      const pay = () => store.machines.db.transaction((tx) => transfer(tx, i % 3, 3, i))
      done.push(await store.lock('payments', pay, { ttl: '1m' }))
      await store.sleep(500)
    }
  }
  await Promise.all(['ada', 'bob'].map(work))
  await cluster.settle()
  await checkBank(cluster.connect('auditor').machines.db, done)
  return [done, cluster.nowMs]
}

test('a store with a database runs locks and transactions, twice alike', async () => {
  expect(await runService(1)).toEqual(await runService(1))
})

test('a procedure in a store that is not deterministic is found', async () => {
  const next = differingBetweenMembers()
  const add = (tx: Transaction): void => void tx.run('INSERT INTO t (n) VALUES (?)', [next()])
  const machines = { db: defineDatabase({ migrations, procedures: { add: { 1: add } } }) }
  await using cluster = openCluster(3, { store: true, machines })
  await cluster.connect('ada').machines.db.call('add')
  const message = expect.stringMatching(/not deterministic: .*".[0-9a-f]{64}/)
  await expect(cluster.settle()).rejects.toMatchObject({ name: 'ClusterError', message })
})

test('a database with a store, and a backup, are refused with fitting advice', async () => {
  const database = { migrations }
  expect(() => openCluster(1, { store: true, database } as never)).toThrow('put it into machines')
  await using cluster = openCluster(1, { database })
  await expect(cluster.db.backup('unwritten')).rejects.toThrow('or there is none')
})

test('endless statements fail, and queries have the simulated time', async () => {
  await using cluster = openCluster(1, { database: { migrations } })
  const endless = 'WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n'
  for (const sql of [endless, `INSERT INTO t (n) ${endless}`]) {
    await expect(cluster.db.all(sql)).rejects.toMatchObject({ code: 'TOO_MUCH_WORK' })
  }
  const today = await cluster.db.get('SELECT date() AS day, count(n) AS count FROM t')
  expect(today).toEqual({ day: '2030-01-01', count: 0 })
})

test('the seed fixes the random numbers of queries', async () => {
  const draw = async () => {
    await using cluster = openCluster(1, { database: {}, seed: 1 })
    return [await cluster.db.get('SELECT random()'), await cluster.db.get('SELECT random()')]
  }
  const first = await draw()
  expect(first[0]).not.toEqual(first[1])
  expect(await draw()).toEqual(first)
})

test('the first server with a new program runs its migrations', async () => {
  const program = (...later: string[]) => {
    return { db: defineDatabase({ migrations: ['CREATE TABLE t (a)', ...later] }) }
  }
  let machines = program()
  await using cluster = openCluster(3, {
    store: true,
    machines,
    machinesOn: () => machines,
    seed: 1,
  })
  const { db } = cluster.connect('old').machines
  await db.run('INSERT INTO t VALUES (1)')
  machines = program('ALTER TABLE t ADD b; UPDATE t SET b = a')
  cluster.crash('s1')
  cluster.restart('s1')
  await cluster.run(10_000)
  expect(await db.all('SELECT * FROM t')).toEqual([{ a: 1, b: 1 }])
  await cluster.settle()
  machines = program('ALTER TABLE t ADD b; UPDATE t SET b = a', 'no SQL')
  cluster.crash('s2')
  cluster.restart('s2')
  await expect(cluster.settle()).rejects.toThrow('migration 3')
})
