/** The work of a transaction grows only with its own statements. */
import { openCluster } from '@kontiki/testing'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import { Trial } from '../src/engine/trial.ts'
import { Copy } from './copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

test('after a pause, other writes wait for the transaction again', async () => {
  const migrations = ['CREATE TABLE items (n); CREATE TABLE visits (n)']
  await using cluster = openCluster(3, { database: { migrations }, seed: 1 })
  const { db } = cluster
  const trials = vi.spyOn(Trial.prototype, 'run')
  onTestFinished(() => trials.mockRestore())
  const tx = await db.begin()
  await tx.exec('INSERT INTO items VALUES (0)')
  await cluster.run(3000)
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
  const copy = new Copy({ migrations: [schema] })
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
  const { db } = new Copy({ migrations: [schema] })
  await using tx = await db.begin()
  for (const sql of [...rebuild, ...statements.slice(0, -1)]) await tx.exec(sql)
  await expect(tx.exec(statements.at(-1) as string)).rejects.toThrow('needs a cascade')
})
