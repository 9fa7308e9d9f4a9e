/** Trials: writes that may take long fail before the log, and a trial delays no other write. */

import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { openStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { decodeCommand } from '../../src/engine/commands.ts'
import { decodeResponse, encode } from '../../src/engine/values.ts'
import { defineDatabase } from '../../src/index.ts'
import { ShellSession } from '../../src/session/shell-session.ts'
import { Copy, newFolder } from '../copy.ts'
import { Members } from '../members.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const schema = `
  CREATE TABLE a (id INTEGER PRIMARY KEY, x, same);
  CREATE TABLE b (id INTEGER PRIMARY KEY, x);
  CREATE TABLE log (n);
  CREATE INDEX useless ON a (same);
  INSERT INTO a WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 12000)
    SELECT i, i, 0 FROM n;
  INSERT INTO b SELECT id, x FROM a`
/** 12,000 to the fourth power, through an index, which hides the work from any estimate. */
const days = `SELECT count(*) FROM a p JOIN a q ON q.same = p.same JOIN a r ON r.same = q.same
  JOIN a s ON s.same = r.same`
const tooMuchWork = { code: 'TOO_MUCH_WORK', outcome: 'notApplied' }

function copiesIn({ folder }: Members): string[] {
  return readdirSync(join(folder, 'a/machines/main')).filter((name) => name.startsWith('trial-'))
}

test('a write that would run for days does not hold up other writes of its member', async () => {
  const members = new Members()
  onTestFinished(() => members.close())
  const [db, other] = await members.openAll({ migrations: [schema], trialTimeoutMs: 170_000 })
  const abort = new AbortController()
  let hasEnded = false
  const endless = db.run(`INSERT INTO log ${days}`, [], { signal: abort.signal }).finally(() => {
    hasEnded = true
  })
  const aborted = expect(endless).rejects.toMatchObject({ code: 'ABORTED', outcome: 'notApplied' })
  let written = 0
  // The trial's member must apply each write before it answers the query.
  const writeAndRead = async () => {
    await other.run('INSERT INTO log VALUES (?)', [++written])
    expect(await db.get('SELECT max(n) AS n FROM log')).toEqual({ n: written })
  }
  while (copiesIn(members).length === 0) await writeAndRead()
  await writeAndRead()
  expect(hasEnded).toBe(false)
  abort.abort()
  await aborted
  await waitFor('the copies are removed', () => copiesIn(members).length === 0)
})

test('a write that would run for days fails before the log', async () => {
  const members = new Members()
  onTestFinished(() => members.close())
  const [db, other] = await members.openAll({ migrations: [schema], trialTimeoutMs: 5000 })
  const client = members.connect()
  await Promise.all([
    expect(db.run(`INSERT INTO log ${days}`)).rejects.toMatchObject(tooMuchWork),
    expect(client.transaction((tx) => tx.get(days))).rejects.toMatchObject(tooMuchWork),
  ])
  await other.run(`CREATE TRIGGER slow AFTER INSERT ON b BEGIN INSERT INTO log ${days}; END`)
  await expect(client.run('INSERT INTO b (x) VALUES (1)')).rejects.toMatchObject(tooMuchWork)
  await other.run('INSERT INTO log VALUES (1)')
  expect(await db.all('SELECT n FROM log')).toEqual([{ n: 1 }])
  await waitFor('the copies are removed', () => copiesIn(members).length === 0)
  await db.compare()
})

test('a correlated subquery works, and only writes that may be long are tried', async () => {
  const copy = new Copy({ migrations: [schema] })
  const isTried = async (sql: string): Promise<unknown> => {
    await copy.db.run(sql)
    return decodeCommand(copy.log.at(-1)?.command as Uint8Array)[2]
  }
  const correlated = 'UPDATE a SET same = (SELECT count(*) FROM b WHERE b.x <= a.x) WHERE x = 70'
  const old = { command: encode(['batch', [correlated, [], null]]), dateMs: 0, seed: encode(1) }
  expect(await isTried(correlated)).toBe(true)
  expect(await copy.rows('SELECT same FROM a WHERE id = 70')).toEqual([[70]])
  await copy.db.transaction((tx) => tx.run(correlated.replace('70', '80')))
  expect(await copy.rows('SELECT same FROM a WHERE id = 80')).toEqual([[80]])
  // The entry of an earlier release keeps its result.
  await copy.apply([{ ...old, index: copy.log.length + 1 }])
  expect(() => decodeResponse(copy.results.at(-1) as Uint8Array)).toThrow('without an index')
  for (const sql of [
    'INSERT INTO log VALUES (1)',
    `INSERT INTO log VALUES ${'(1), '.repeat(200)} (1)`,
    'UPDATE b SET x = x + 1 RETURNING id',
    'DELETE FROM a WHERE same = 70',
    'CREATE INDEX x ON b (x)',
  ]) {
    expect(await isTried(sql), sql.slice(0, 40)).toBe(false)
  }
})

test('an endless migration fails, and a trial leaves nothing behind', async () => {
  const folder = newFolder()
  const first = new Copy({ migrations: [schema] }, folder)
  await first.db.ready()
  await first.file.close()
  const endless = `PRAGMA foreign_keys = OFF; DROP TABLE b; INSERT INTO log ${days}`
  const { db, log } = new Copy({ migrations: [schema, endless], trialTimeoutMs: 500 }, folder)
  await expect(db.ready()).rejects.toMatchObject(tooMuchWork)
  expect(log).toEqual([])
  expect(await new Copy({}, folder).rows('SELECT count(*) FROM b')).toEqual([[12_000]])
})

test('exec accepts a query with a large result', async () => {
  const { db } = new Copy({ migrations: [schema] })
  await db.transaction((tx) => tx.exec('SELECT zeroblob(10000) FROM a'))
  const read = db.transaction((tx) => tx.all('SELECT zeroblob(10000) FROM a'))
  await expect(read).rejects.toMatchObject({ code: 'TOO_LARGE' })
})

test("a session's last_insert_rowid() needs a transaction, where it has a value", async () => {
  const copy = new Copy({ migrations: ['CREATE TABLE t (id INTEGER PRIMARY KEY, parent)'] })
  const session = new ShellSession(copy.db)
  const child = 'INSERT INTO t (parent) VALUES (last_insert_rowid())'
  await expect(session.execute(child)).rejects.toThrow('put BEGIN before the insert')
  for (const sql of ['BEGIN', 'INSERT INTO t VALUES (20, NULL)', child, 'COMMIT']) {
    await session.execute(sql)
  }
  expect(await copy.rows('SELECT parent FROM t WHERE id = 21')).toEqual([[20]])
})

test("in a store, a query has the store's timeout", async () => {
  const machines = { db: defineDatabase({ migrations: [schema] }) }
  await using store = await openStore({ dataDir: newFolder(), machines, timeoutMs: 1234 })
  await store.machines.db.ready()
  await expect(store.machines.db.get(days)).rejects.toThrow('stopped after 1234 ms')
})
