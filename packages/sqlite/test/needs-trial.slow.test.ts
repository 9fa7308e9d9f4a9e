/** A write skips its trial only if its cost is known to be small. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { openCluster } from '@kontiki/testing'
import { beforeAll, expect, test, vi } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import { decodeCommand } from '../src/engine/commands.ts'
import type { Transaction } from '../src/index.ts'
import { Copy } from './copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const series = (count: number) =>
  `WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})`

const wasTried = ({ log }: Copy) => decodeCommand(log.at(-1)?.command as Uint8Array)[2]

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

test('statements that can hide any amount of work are tried', async () => {
  const copy = new Copy()
  await copy.write(
    'CREATE TABLE a (id INTEGER PRIMARY KEY, x)',
    'CREATE TABLE b (x)',
    'CREATE INDEX by_x ON b (x)',
    'CREATE TABLE computed (x, y AS (hex(x)))',
    'CREATE VIRTUAL TABLE words USING fts5 (text)',
  )
  const count = 'SELECT count(*) FROM b WHERE b.x > a.x'
  const expected = {
    'INSERT INTO a VALUES (1, randomblob(16)), (2, 0)': false,
    'DELETE FROM b WHERE x IN (1, 2, 3) RETURNING x': false,
    "INSERT INTO words VALUES ('rebuild the house')": false,
    'CREATE INDEX partial ON a (x DESC) WHERE x IS NOT NULL': false,
    'CREATE TABLE empty (x, y AS (x + 1))': false,
    [`INSERT INTO a VALUES (1, 0), (2, 0) ON CONFLICT DO UPDATE SET x = (${count})`]: true,
    [`UPDATE a SET x = (${count}) WHERE id IN (1, 2, 3)`]: true,
    'UPDATE a SET x = randomblob(100000)': true,
    "INSERT INTO words (words) VALUES ('re' || 'build')": true,
    "CREATE INDEX matching ON a (x) WHERE x GLOB '*a*b'": true,
    [`CREATE INDEX padded ON a /* ${' '.repeat(5000)} */ (hex(x))`]: true,
    'CREATE INDEX generated ON computed (y)': true,
    'CREATE TABLE filled AS VALUES (zeroblob(10))': true,
  }
  for (const [sql, isTried] of Object.entries(expected)) {
    await copy.db.run(sql)
    expect.soft(wasTried(copy), sql.slice(0, 60)).toBe(isTried)
  }
})

test('a scan is tried if the database is too large for its time', async () => {
  const copy = new Copy()
  await copy.write('CREATE TABLE t (x)', 'CREATE TABLE large AS SELECT zeroblob(1e7)')
  const isTried = async (count: number, sql: string, timeoutMs = 5000, params: string[] = []) => {
    await copy.db.batch(new Array(count).fill({ sql, params }), { timeoutMs })
    return wasTried(copy)
  }
  for (const scan of ['UPDATE t SET x = 1', 'DELETE FROM t', 'DROP INDEX IF EXISTS i']) {
    expect(await isTried(8, scan), scan).toBe(false)
    expect(await isTried(20, scan), scan).toBe(true)
    expect(await isTried(20, scan, 60_000), scan).toBe(false)
  }
  expect(await isTried(20, 'UPDATE t SET x = 1 WHERE rowid = 1')).toBe(false)
  expect(await isTried(8, 'INSERT INTO t SELECT * FROM t')).toBe(true)
  expect(await isTried(1, 'UPDATE t SET x = ?', 5000, ['x'.repeat(100_000)])).toBe(true)
})

test('a later write does not overtake a write that is in its trial', async () => {
  await using cluster = openCluster(3, {
    database: { migrations: ['CREATE TABLE t (x)'] },
    seed: 1,
  })
  const { db } = cluster
  await db.run('UPDATE t SET x = 2')
  const long = `INSERT INTO t VALUES ${'(1), '.repeat(1000)} (1)`
  const [, update] = await Promise.all([db.run(long), db.run('UPDATE t SET x = 2')])
  expect(update.changes).toBe(1001)
})

/** Keeps all trials of a copy from beginning until the returned function is called. */
function delayTrials({ file: { requests } }: Copy): () => void {
  const run = requests.trials.run.bind(requests.trials)
  let resume = () => {}
  const resumed = new Promise<void>((resolve) => {
    resume = resolve
  })
  vi.spyOn(requests.trials, 'run').mockImplementation((one) => resumed.then(() => run(one)))
  return resume
}

test.each([
  ['a long insert', `INSERT INTO t VALUES ${'(1), '.repeat(1000)} (1)`],
  ['a scan that writes large values', 'UPDATE t SET x = randomblob(9)'],
  ['an index on an expression', 'CREATE INDEX i ON t (x || x)'],
])('no write overtakes %s, however long its trial takes', async (_, sql) => {
  const copy = new Copy()
  await copy.write('CREATE TABLE t (x)')
  const resume = delayTrials(copy)
  const insert = (timeoutMs: number) => copy.db.run('INSERT INTO t VALUES (2)', [], { timeoutMs })
  const [first, hasty, last] = [copy.db.run(sql), insert(300), insert(60_000)]
  await expect(hasty).rejects.toMatchObject({ code: 'TIMEOUT', outcome: 'notApplied' })
  resume()
  await Promise.all([first, last])
  expect(copy.log.slice(1).map(({ command }) => decodeCommand(command)[2])).toEqual([true, false])
})

test('writes overtake a trial that may never end, in their own order', async () => {
  const copy = new Copy()
  await copy.write('CREATE TABLE t (x)')
  const resume = delayTrials(copy)
  const join = copy.db.run('INSERT INTO t SELECT count(*) FROM t a, t b')
  await Promise.all([1, 2].map((x) => copy.db.run('INSERT INTO t VALUES (?)', [x])))
  resume()
  await join
  expect(await copy.rows('SELECT x FROM t')).toEqual([[1], [2], [4]])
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

test('a remote client keeps its first writes out of the log while they are held', async () => {
  const copy = new Copy()
  await copy.write('CREATE TABLE t (x)')
  const tx = await copy.db.begin({ exclusive: true })
  const before = copy.log.length
  const write = copy.db.run('INSERT INTO t VALUES (1)', [], { timeoutMs: 300 })
  await expect(write).rejects.toMatchObject({ code: 'TIMEOUT' })
  expect(copy.log).toHaveLength(before)
  await tx.rollback()
})

test('writes keep their order while they wait for a transaction', async () => {
  await using cluster = openCluster(3, {
    database: { migrations: ['CREATE TABLE t (x)'] },
    seed: 1,
  })
  const { db } = cluster
  const tx = await db.begin({ holdMs: Infinity })
  const long = `INSERT INTO t VALUES ${'(1), '.repeat(1000)} (1)`
  const writes = [long, 'UPDATE t SET x = 2'].map((sql) => db.run(sql, [], { timeoutMs: Infinity }))
  await cluster.run(3000)
  await tx.commit()
  expect(await Promise.all(writes)).toMatchObject([{ changes: 1001 }, { changes: 1001 }])
})

test('a write that the log has held back stays ahead of a later write', async () => {
  const copy = new Copy()
  await copy.write('CREATE TABLE t (x)')
  const insert = (x: number) => copy.db.run('INSERT INTO t VALUES (?)', [x])
  const tx = await copy.db.begin({ holdMs: Infinity })
  // The estimates of the two writes precede the transaction.
  vi.spyOn(copy.file.requests, 'isHeld').mockReturnValueOnce(false).mockReturnValueOnce(false)
  const apply = copy.apply.bind(copy)
  const answers: (() => void)[] = []
  copy.apply = (entries) => apply(entries).then(() => new Promise((answer) => answers.push(answer)))
  const writes = [insert(1), insert(2)]
  await expect.poll(() => answers.length).toBe(2)
  copy.apply = apply
  for (const answer of answers.reverse()) answer()
  await nextTurn()
  await tx.commit()
  await Promise.all(writes)
  expect(await copy.rows('SELECT x FROM t')).toEqual([[1], [2]])
})
