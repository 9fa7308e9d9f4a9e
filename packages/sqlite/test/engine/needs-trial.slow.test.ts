/** Writes and procedures that really take long fail in their trial. */
import { beforeAll, expect, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import type { Transaction } from '../../src/index.ts'
import { Copy } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const series = (count: number) =>
  `WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})`

test('a long upsert that scans a child table for each row fails before the log', async () => {
  const copy = new Copy({ trialTimeoutMs: 200 })
  await copy.write(
    'CREATE TABLE products (id INTEGER PRIMARY KEY)',
    'CREATE TABLE sales (product REFERENCES products)',
    `${series(3000)} INSERT INTO products SELECT i FROM n`,
    `${series(100_000)} INSERT INTO sales SELECT 1 + i % 3000 FROM n`,
  )
  const ids = Array.from({ length: 3000 }, (_, i) => i + 1)
  const upsert = `INSERT INTO products VALUES ${ids.map(() => '(?)')}
    ON CONFLICT DO UPDATE SET id = excluded.id`
  await expect(copy.db.run(upsert, ids)).rejects.toMatchObject({ code: 'TOO_MUCH_WORK' })
  expect(copy.log).toHaveLength(1)
})

test('a slow procedure fails before the log, and a brief one is trusted', async () => {
  const all = (tx: Transaction, ...statements: string[]) => statements.map((sql) => tx.all(sql))
  const scans = (tx: Transaction) => all(tx, ...new Array(9000).fill('SELECT sum(x) FROM t'))
  const procedures = { all: { 1: all }, scans: { 1: scans }, empty: { 1: () => null } }
  const copy = new Copy({ procedures, trialTimeoutMs: 1500 })
  await copy.write(
    `CREATE TABLE t AS ${series(100_000)} SELECT 0 AS x FROM n`,
    'CREATE INDEX useless ON t (x)',
  )
  const insert = "INSERT INTO t SELECT 1 WHERE 'a' LIKE 'a'"
  const join = 'SELECT count(*) FROM t a JOIN t b USING (x) JOIN t c USING (x)'
  const tooMuchWork = { code: 'TOO_MUCH_WORK', outcome: 'notApplied' }
  await expect(copy.db.call('all', [insert, join])).rejects.toMatchObject(tooMuchWork)
  await expect(copy.db.call('scans')).rejects.toMatchObject(tooMuchWork)
  expect(copy.log).toHaveLength(1)
  await copy.db.call('all', [insert])
  expect(await copy.rows('SELECT sum(x) FROM t')).toEqual([[1]])
  const trials = vi.spyOn(copy.file.requests.trials, 'run')
  for (let i = 0; i < 50; i++) await copy.db.call('empty')
  expect(trials.mock.calls.length).toBeLessThan(10)
})
