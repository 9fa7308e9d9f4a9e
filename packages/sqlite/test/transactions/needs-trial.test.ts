/** A write skips its trial only if its cost is known to be small. */
import { openCluster } from '@kontiki/testing'
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { decodeCommand } from '../../src/engine/commands.ts'
import { Engine } from '../../src/engine/engine.ts'
import { estimate, uncertainMs } from '../../src/engine/needs-trial.ts'
import { SimulatedClock } from '../clock.ts'
import type { Copy } from '../copy.ts'
import { requireDriver, SimulatedCopy } from './simulated.ts'

beforeEach(requireDriver)

const wasTried = ({ log }: Copy) => decodeCommand(log.at(-1)?.command as Uint8Array)[2]

test('statements that can hide any amount of work are tried', async () => {
  const copy = new SimulatedCopy()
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
  const copy = new SimulatedCopy()
  const rows = 'WITH n (x) AS (SELECT 1 UNION ALL SELECT x FROM n LIMIT 101) SELECT x FROM n'
  await copy.write(`CREATE TABLE t AS ${rows}`, 'CREATE TABLE large AS SELECT zeroblob(1e7)')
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
  const copy = new SimulatedCopy()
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
  const copy = new SimulatedCopy()
  await copy.write('CREATE TABLE t (x)')
  const resume = delayTrials(copy)
  const join = copy.db.run('INSERT INTO t SELECT count(*) FROM t a, t b')
  await Promise.all([1, 2].map((x) => copy.db.run('INSERT INTO t VALUES (?)', [x])))
  resume()
  await join
  expect(await copy.rows('SELECT x FROM t')).toEqual([[1], [2], [4]])
})

test('a remote client keeps its first writes out of the log while they are held', async () => {
  const copy = new SimulatedCopy()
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
  const copy = new SimulatedCopy()
  await copy.write('CREATE TABLE t (x)')
  const insert = (x: number) => copy.db.run('INSERT INTO t VALUES (?)', [x])
  const tx = await copy.db.begin({ holdMs: Infinity })
  // The estimates of the two writes precede the transaction.
  vi.spyOn(copy.file.requests, 'isHeld').mockReturnValueOnce(false).mockReturnValueOnce(false)
  const apply = copy.apply.bind(copy)
  const answers: (() => void)[] = []
  copy.apply = (entries) => apply(entries).then(() => new Promise((answer) => answers.push(answer)))
  const writes = [insert(1), insert(2)]
  while (answers.length < 2) await copy.clock.sleep(1)
  copy.apply = apply
  for (const answer of answers.reverse()) answer()
  await copy.clock.sleep(1)
  await tx.commit()
  await Promise.all(writes)
  expect(await copy.rows('SELECT x FROM t')).toEqual([[1], [2]])
})

test('a batch with many scans is tried, and a batch of inserts is not', async () => {
  const { db, log } = new SimulatedCopy({
    migrations: ['CREATE TABLE b (x); CREATE TABLE log (n)'],
  })
  const isTried = async (sql: string): Promise<unknown> => {
    await db.run(sql)
    await db.batch(Array.from({ length: 101 }, () => ({ sql })))
    return decodeCommand(log.at(-1)?.command as Uint8Array)[2]
  }
  expect(await isTried('DELETE FROM b WHERE x = 0')).toBe(true)
  expect(await isTried('INSERT INTO log VALUES (1)')).toBe(false)
})

test('changes of the schema that compute rows, and chains of triggers, are tried', async () => {
  const chain = [0, 1, 2].map((n) => {
    const inserts = `INSERT INTO t${n + 1} VALUES (1);`.repeat(40)
    return `CREATE TRIGGER g${n} BEFORE INSERT ON t${n} BEGIN ${inserts} END`
  })
  const tables = [0, 1, 2, 3].map((n) => `CREATE TABLE t${n} (x)`)
  const copy = new SimulatedCopy({ migrations: [[...tables, ...chain].join(';')] })
  const expected = {
    'CREATE UNIQUE INDEX plain ON t0 (x)': false,
    'ALTER TABLE t0 ADD COLUMN y': false,
    'INSERT INTO t2 VALUES (1)': false,
    'CREATE INDEX computed ON t0 (hex(x))': true,
    'ALTER TABLE t0 ADD COLUMN z CHECK (hex(x))': true,
    'INSERT INTO t0 (x) VALUES (1)': true,
    'DROP TABLE t3': true,
  }
  for (const [sql, isTried] of Object.entries(expected)) {
    await copy.db.run(sql)
    expect(decodeCommand(copy.log.at(-1)?.command as Uint8Array)[2], sql).toBe(isTried)
  }
})

test('an estimate follows from the size of the database, or the length of the statement', () => {
  const runtime = new SimulatedClock()
  const engine = new Engine(':memory:', { role: 'server', runtime })
  onTestFinished(() => engine.connection.close())
  // Three pages remain in use.
  engine.connection.driver.exec(`CREATE TABLE t (x); CREATE TABLE computed (x, y AS (x + 1));
    CREATE TABLE freed AS SELECT zeroblob(50000); DROP TABLE freed;
    CREATE TRIGGER twice AFTER INSERT ON computed BEGIN INSERT INTO t VALUES (1); END;
    CREATE TRIGGER again AFTER INSERT ON computed BEGIN INSERT INTO t VALUES (2); END`)
  const scanMs = (3 * 4096) / 25_000
  const [scan, insert] = ['UPDATE t SET x = 1', 'INSERT INTO t VALUES (1)']
  for (const [sql, ms] of [
    [scan, scanMs],
    [insert, 0.024],
    ['INSERT INTO computed VALUES (1)', 2 * 0.031],
    ['CREATE TABLE u (x)', 0],
    ['CREATE VIEW v AS SELECT * FROM computed JOIN t ON computed.x', 0],
    ['CREATE INDEX i ON T (x)', scanMs],
    ['CREATE INDEX i ON Computed (x)', uncertainMs],
    ['ALTER TABLE t ADD y', scanMs],
  ] as const) {
    expect(estimate(engine, [sql], false), sql).toEqual([ms])
  }
  expect(estimate(engine, [scan, insert], false, scanMs)).toEqual([uncertainMs, 0.024])
  expect(estimate(engine, [insert], true)).toEqual([0.024])
  expect(estimate(engine, [insert, scan], true)).toBe(true)
  for (const sql of ['DELETE FROM missing', 'DROP TABLE t', "SELECT x LIKE 'a' FROM t"]) {
    expect(estimate(engine, [sql], false), sql).toBe(true)
  }
  // On a slow host, only the first statement is prepared.
  vi.spyOn(runtime, 'now').mockImplementation(() => (runtime.nowMs += 6))
  expect([[insert], [insert, scan]].map((all) => estimate(engine, all, false))).toEqual([
    [0.024],
    true,
  ])
})

test('a long insert of parameters is tried only if a short one can scan', async () => {
  const copy = new SimulatedCopy()
  await copy.write(
    'CREATE TABLE plain (id INTEGER PRIMARY KEY AUTOINCREMENT, x UNIQUE)',
    'CREATE TABLE counted (id, x)',
    `CREATE TRIGGER counts AFTER INSERT ON counted BEGIN
      UPDATE plain SET id = id WHERE x + 1 < 0; END`,
    'CREATE TABLE parent (id INTEGER PRIMARY KEY, x REFERENCES plain (x))',
    'CREATE TABLE child (parent REFERENCES parent)',
  )
  const values = Array.from({ length: 501 }, (_, i) => i)
  const insertInto = (table: string) =>
    copy.db.run(`INSERT INTO ${table} VALUES (null, ?)${', (null, ?)'.repeat(500)}`, values)
  for (const [table, isTried] of Object.entries({ plain: false, counted: true, parent: true })) {
    expect(await insertInto(table)).toMatchObject({ changes: 501, lastInsertRowid: 501 })
    expect(wasTried(copy), table).toBe(isTried)
  }
  await expect(insertInto('plain')).rejects.toThrow('UNIQUE constraint failed: plain.x')
  expect(await copy.db.get('SELECT count(*) AS n FROM plain')).toEqual({ n: 501 })
})
