/** `openCluster` with a database. */
import { openCluster } from '@kontiki/testing'
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import type { Transaction } from '../src/index.ts'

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

test('a procedure that is not deterministic is found', async () => {
  await expect(run(1, Math.random)).rejects.toMatchObject({ name: 'ClusterError' })
})
