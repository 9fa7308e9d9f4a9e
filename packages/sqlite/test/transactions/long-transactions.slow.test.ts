/** The work of a transaction grows only with its own statements. */
import { AsyncResource } from 'node:async_hooks'
import { openCluster } from '@kontiki/testing'
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { Trial } from '../../src/engine/trial.ts'
import { requireDriver, SimulatedCopy } from './simulated.ts'

beforeEach(requireDriver)

test.each([1, 3])('after pause %i, other writes wait for the transaction again', async (pauses) => {
  const migrations = ['CREATE TABLE items (n); CREATE TABLE visits (n)']
  await using cluster = openCluster(3, { database: { migrations }, seed: 1 })
  const { db } = cluster
  const trials = vi.spyOn(Trial.prototype, 'run')
  onTestFinished(() => trials.mockRestore())
  const tx = await db.begin()
  await tx.exec('INSERT INTO items VALUES (0)')
  for (let n = 0; n < pauses; n++) {
    await tx.get('SELECT 1')
    await cluster.run(3000)
  }
  // The idle transaction has released the write lock.
  await db.transaction((other) => other.exec('INSERT INTO visits VALUES (0)'), { timeoutMs: 1000 })
  const writes: Promise<unknown>[] = []
  for (let n = 1; n <= 60; n++) {
    if (n % 3 === 0) writes.push(db.run('INSERT INTO visits VALUES (?)', [n]))
    await tx.exec('INSERT INTO items VALUES (?)', [n])
  }
  await Promise.all([tx.commit(), ...writes])
  const replayed = trials.mock.calls.flatMap(([one]) => (one.kind === 'step' ? one.replayed : []))
  expect(replayed.length).toBeLessThan(60)
  expect(await db.get('SELECT count(*) AS n FROM items, visits')).toEqual({ n: 61 * 21 })
})

test('a transaction that awaits writes on db waits for holdMs only twice', async () => {
  const migrations = ['CREATE TABLE items (n); CREATE TABLE audit (n)']
  await using cluster = openCluster(3, { database: { migrations }, seed: 1 })
  const tx = await cluster.db.begin()
  const startedAt = cluster.nowMs
  for (let n = 0; n < 10; n++) {
    await tx.exec('INSERT INTO items VALUES (1)')
    await cluster.db.run('INSERT INTO audit VALUES (1)')
  }
  await tx.commit()
  expect(cluster.nowMs - startedAt).toBeLessThan(6000)
})

test.each([1, 2])('after pause %i, a slow update of a busy row commits', async (pauses) => {
  const migrations = ['CREATE TABLE t (n); INSERT INTO t VALUES (0)']
  await using cluster = openCluster(3, { database: { migrations }, seed: 1 })
  const writes: Promise<unknown>[] = []
  let runs = 0
  const writeFromOutside = AsyncResource.bind(() => cluster.db.run('UPDATE t SET n = ?', [runs]))
  await cluster.db.transaction(async (tx) => {
    runs += 1
    for (let n = 0; n < pauses; n++) {
      await tx.get('SELECT 1')
      await cluster.run(2500)
    }
    await tx.get('SELECT n FROM t')
    writes.push(writeFromOutside())
    await cluster.run(600)
    await tx.run('UPDATE t SET n = n + 100')
  })
  await Promise.all(writes)
  expect(runs).toBe(pauses)
})

test('other transactions run during each further pause of a transaction', async () => {
  await using cluster = openCluster(3, {
    database: { migrations: ['CREATE TABLE t (n)'] },
    seed: 1,
  })
  const insert = 'INSERT INTO t VALUES (1)'
  const paused = await cluster.db.begin()
  await cluster.run(2500)
  await paused.get('SELECT 1')
  for (let n = 0; n < 4; n++) {
    await cluster.run(2500)
    await paused.exec(insert)
    await cluster.db.transaction((other) => other.exec(insert), { timeoutMs: 1000 })
  }
  await paused.commit()
  expect(await cluster.db.all('SELECT n FROM t')).toHaveLength(8)
})

test('a paused transaction goes on while the holder of the lock waits for it', async () => {
  await using cluster = openCluster(3, { database: { migrations: ['CREATE TABLE t (n)'] } })
  const paused = await cluster.db.begin({ holdMs: 1 })
  await using _holder = await cluster.db.begin({ holdMs: Infinity })
  await paused.exec('INSERT INTO t VALUES (1)')
  await paused.commit()
  expect(await cluster.db.all('SELECT n FROM t')).toEqual([{ n: 1 }])
})

test('a transaction that is aborted while it regains the write lock releases it', async () => {
  await using cluster = openCluster(3, { database: { migrations: ['CREATE TABLE t (n)'] } })
  const { db } = cluster
  const abort = new AbortController()
  const paused = await db.begin({ holdMs: 20_000, signal: abort.signal })
  await cluster.run(21_000)
  const holder = await db.begin()
  const waiting = paused.exec('INSERT INTO t VALUES (1)').catch((error) => error)
  await cluster.run(100)
  abort.abort()
  expect(await waiting).toBeInstanceOf(Error)
  await holder.rollback()
  await cluster.run(3000)
  await db.transaction((tx) => tx.exec('INSERT INTO t VALUES (2)'), { timeoutMs: 1000 })
  expect(await db.all('SELECT n FROM t')).toEqual([{ n: 2 }])
})

const schema = `CREATE TABLE Parent (id INTEGER PRIMARY KEY);
  CREATE TABLE child (parent REFERENCES PARENT ON DELETE CASCADE);
  CREATE TABLE plain (id INTEGER PRIMARY KEY);
  CREATE VIEW front AS SELECT id FROM parent;
  CREATE TRIGGER through INSTEAD OF DELETE ON front BEGIN DELETE FROM parent; END;
  INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1); INSERT INTO plain VALUES (1)`
const rebuild = ['PRAGMA foreign_keys = OFF', 'PRAGMA foreign_keys = ON']

test('after a rebuild, a delete that cannot need a cascade checks no foreign key', async () => {
  const copy = new SimulatedCopy({ migrations: [schema] })
  await copy.db.transaction(async (tx) => {
    for (const sql of [...rebuild, 'DELETE FROM plain']) await tx.exec(sql)
  })
  const commit = Buffer.from(copy.log.at(-1)?.command ?? []).toString()
  expect(commit).toContain('DELETE FROM plain')
  expect(commit).not.toContain('foreign_key_check')
})

test.each([
  [['DELETE FROM main."parent"']],
  [['REPLACE INTO plain SELECT id FROM parent', 'DELETE FROM front']],
  [
    [
      'CREATE TEMP TRIGGER own AFTER DELETE ON plain BEGIN DELETE FROM front; END',
      'DELETE FROM plain',
    ],
  ],
])('after a rebuild, a delete that needs a cascade fails: %s', async (statements) => {
  const { db } = new SimulatedCopy({ migrations: [schema] })
  await using tx = await db.begin()
  for (const sql of [...rebuild, ...statements.slice(0, -1)]) await tx.exec(sql)
  await expect(tx.exec(statements.at(-1) as string)).rejects.toThrow('needs a cascade')
})

test('turning foreign keys off does not undo a cascade of the same transaction', async () => {
  const copy = new SimulatedCopy({
    migrations: [
      `CREATE TABLE roles (id INTEGER PRIMARY KEY); INSERT INTO roles VALUES (1), (2);
      CREATE TABLE grants (role REFERENCES roles ON DELETE CASCADE); INSERT INTO grants VALUES (1)`,
    ],
  })
  const renew = async (id: number) => {
    const tx = await copy.db.begin()
    await tx.run('DELETE FROM roles WHERE id = ?', [id])
    await tx.run('INSERT INTO roles VALUES (?)', [id])
    await tx.exec('PRAGMA foreign_keys = OFF')
    await tx.run('INSERT INTO roles VALUES (7)')
    await tx.commit()
  }
  await expect(renew(1)).rejects.toThrow('turn foreign keys off in a transaction of its own')
  await renew(2)
  expect(await copy.rows('SELECT id FROM roles')).toEqual([[1], [2], [7]])
})

test('a rebuild does not depend on the tables whose sizes it has checked', async () => {
  const copy = new SimulatedCopy({ migrations: [schema] })
  const tx = await copy.db.begin()
  await tx.exec('DELETE FROM plain')
  for (const sql of [...rebuild, ...rebuild]) await tx.exec(sql)
  expect(await tx.get('PRAGMA foreign_keys')).toEqual({ foreign_keys: 0 })
  await tx.exec('DELETE FROM parent WHERE id = 2')
  await copy.write('INSERT INTO child VALUES (1)')
  await tx.commit()
  expect(await copy.rows('SELECT * FROM child LEFT JOIN plain')).toEqual([
    [1, null],
    [1, null],
  ])
})

test('foreign keys are off only if a transaction turns them off', async () => {
  const copy = new SimulatedCopy({ migrations: [schema] })
  const countAfter = async (...statements: string[]) => {
    await using tx = await copy.db.begin()
    for (const sql of statements) await tx.exec(sql)
    return (await tx.get('SELECT count(*) AS n FROM child'))?.n
  }
  expect(await countAfter('PRAGMA foreign_keys = OFF', 'DELETE FROM parent')).toBe(1)
  expect(await countAfter('PRAGMA foreign_keys = ON', 'DELETE FROM parent')).toBe(0)
  expect(await countAfter(...rebuild, 'DROP TABLE parent')).toBe(1)
})
