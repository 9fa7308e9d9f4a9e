/** The files of one copy: checkpoints, snapshots, backups and imports. */
import type { ChildProcess } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { Database } from '../../src/client/database.ts'
import type { Route } from '../../src/client/route.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { Engine } from '../../src/engine/engine.ts'
import { realRuntime } from '../../src/engine/runtime.ts'
import { decodeResponse, encode } from '../../src/engine/values.ts'
import type { Transaction } from '../../src/index.ts'
import { HelperPool } from '../../src/member/helper-pool.ts'
import { Copy, newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const children: ChildProcess[] = []
const noteChild = (event: unknown) => children.push((event as { process: ChildProcess }).process)
beforeAll(() => subscribe('child_process', noteChild))
afterAll(() => void unsubscribe('child_process', noteChild))

const helpers = (): ChildProcess[] => children.filter(({ connected }) => connected)

const migrations = ['CREATE TABLE t (x)']
const insert = 'INSERT INTO t VALUES (zeroblob(500000))'

test('the write-ahead log stays small, and sync forgets only old results', async () => {
  const { db, file } = new Copy({ migrations })
  for (let i = 0; i < 200; i++) {
    await db.run(insert)
    // A server does other work too, such as hearing from its helpers.
    await db.get('SELECT count(*) FROM t')
  }
  await expect.poll(() => file.describe().fileBytes, { timeout: 60_000 }).toBeGreaterThan(15e6)
  await file.sync(199)
  expect(file.describe().walBytes).toBeLessThanOrEqual(16 * 1024 * 1024)
  expect(file.stored().results.map(([index]) => index)).toEqual([200, 201])
  await file.sync(201)
  expect(file.stored().index).toBe(201)
})

test('the timeout of a query is an answer, and not a refusal of the query', async () => {
  const { file } = new Copy()
  const endless = 'WITH n AS (SELECT 1 UNION ALL SELECT * FROM n) SELECT count(*) FROM n'
  const answer = await file.query(encode([endless, [], false, 50]))
  expect(() => decodeResponse(answer)).toThrow(expect.objectContaining({ code: 'TIMEOUT' }))
})

test('a snapshot has the state of its beginning, and replaces another state', async () => {
  const source = new Copy({ migrations })
  for (let i = 0; i < 3; i++) await source.db.run(insert)
  const { chunks } = await source.file.snapshot()
  for (let i = 0; i < 80; i++) await source.db.run(insert)
  await source.db.run('DELETE FROM t WHERE rowid < 3')
  const folder = newFolder()
  const target = new Copy({ migrations: ['CREATE TABLE old (x)'] }, folder)
  await target.db.ready()
  const broken = new Readable({ read: () => broken.destroy(new Error('given up')) }) as Readable
  await expect(target.file.restore(broken)).rejects.toThrow('given up')
  expect(await target.rows('SELECT * FROM old')).toEqual([])
  await target.file.restore(chunks)
  expect(target.file.stored().index).toBe(4)
  expect(await target.rows('SELECT rowid FROM t')).toEqual([[1], [2], [3]])
  expect(await target.rows('PRAGMA integrity_check')).toEqual([['ok']])
  await target.file.close()
  expect(readdirSync(folder)).toEqual(['2.sqlite'])
})

test.each(['a sync', 'another snapshot', 'another connection'])(
  'the checkpoint of %s does not change the file while a snapshot reads it',
  async (writer) => {
    const folder = newFolder()
    const path = join(folder, '1.sqlite')
    const { db, file } = new Copy({ migrations }, folder)
    await db.run(insert)
    const expected = await buffer((await file.snapshot()).chunks)
    const { chunks } = await file.snapshot()
    await db.run('UPDATE t SET x = randomblob(900000)')
    if (writer === 'a sync') await file.sync(0)
    else if (writer === 'another snapshot') await expect(file.snapshot()).rejects.toThrow('earlier')
    else {
      const plain = openDriver(path)
      plain.exec('PRAGMA wal_checkpoint')
      plain.close()
    }
    expect((await buffer(chunks)).equals(expected)).toBe(true)
    await file.sync(0)
    expect(file.describe().fileBytes).toBeGreaterThan(900_000)
  },
)

test('a snapshot with damaged pages replaces nothing', async () => {
  const source = new Copy({ migrations })
  await source.db.run(insert)
  const bytes = await buffer((await source.file.snapshot()).chunks)
  const folder = newFolder()
  const target = new Copy({ migrations }, folder)
  await target.db.run('INSERT INTO t VALUES (1)')
  for (const torn of [Buffer.from(bytes).fill(0, 200_000, 210_000), bytes.subarray(0, -4096)]) {
    await expect(target.file.restore(Readable.from([torn]))).rejects.toMatchObject({
      code: 'CORRUPT',
    })
  }
  expect(await target.rows('SELECT x FROM t')).toEqual([[1]])
  await target.file.close()
  expect(readdirSync(folder)).toEqual(['1.sqlite'])
})

test('a snapshot restarts a query that reads an earlier state', async () => {
  const folder = newFolder()
  const { db, file } = new Copy({ migrations: [...migrations, 'CREATE TABLE other (x)'] }, folder)
  await db.ready()
  // It is endless only while the table is empty.
  const sql = `WITH n(x) AS (SELECT count(*) FROM t UNION ALL SELECT x FROM n WHERE x = 0)
    SELECT max(x) AS x FROM n`
  const reading = db.get(sql)
  const plain = openDriver(join(folder, '1.sqlite'))
  await waitFor('the query keeps a write in the write-ahead log', async () => {
    await db.run('INSERT INTO other VALUES (1)')
    const [, frames, copied] = plain.prepare('PRAGMA wal_checkpoint(PASSIVE)').get() ?? []
    return frames !== copied
  })
  plain.close()
  await db.run('INSERT INTO t VALUES (1)')
  await file.snapshot()
  expect(await reading).toEqual({ x: 1 })
})

test('a trial or a helper reports a deleted file as damage, and creates no empty one', async () => {
  const folder = newFolder()
  const { db, file } = new Copy({}, folder)
  rmSync(join(folder, '1.sqlite'))
  const damage = { code: 'SQLITE_NOTADB' }
  await expect(db.transaction((tx) => tx.get('SELECT 1'))).rejects.toMatchObject(damage)
  await expect(file.sync(0)).rejects.toMatchObject(damage)
  expect(readdirSync(folder)).not.toContain('1.sqlite')
})

test.each(['before', 'after'])(
  'a write runs once if its helper is killed %s its commit',
  async (when) => {
    const { db } = new Copy({ migrations })
    await db.run('INSERT INTO t VALUES (1)')
    const [helper] = helpers() as [ChildProcess]
    const emit = helper.emit.bind(helper) as (name: string, ...args: unknown[]) => boolean
    helper.emit = (name: string, ...args: unknown[]) =>
      name === 'message' ? helper.kill('SIGKILL') : emit(name, ...args)
    if (when === 'before') helper.kill('SIGKILL')
    const costly = "UPDATE t SET x = x + 1 WHERE x LIKE '%' RETURNING x"
    expect(await db.all(costly)).toEqual([{ x: 2 }])
    expect(await db.all('SELECT x FROM t')).toEqual([{ x: 2 }])
  },
)

test('a checkpoint that the disk has failed fails every later sync', async () => {
  const { db, file } = new Copy({ migrations })
  await db.ready()
  const failure = Object.assign(new Error('disk I/O error'), { code: 'SQLITE_IOERR' })
  const run = vi.spyOn(HelperPool.prototype, 'run').mockRejectedValueOnce(failure)
  onTestFinished(() => run.mockRestore())
  await expect(file.snapshot()).rejects.toBe(failure)
  await expect(file.sync(0)).rejects.toBe(failure)
})

test('a backup is a plain file, and an import continues from it', async () => {
  const source = new Copy({ migrations })
  for (let i = 0; i < 4; i++) await source.db.run(insert)
  await source.db.run('DELETE FROM t WHERE rowid = 1')
  const path = join(newFolder(), 'backup.sqlite')
  await source.file.backup(path)
  const plain = openDriver(path)
  expect(plain.prepare('SELECT name FROM sqlite_schema').all().flat()).toEqual([
    '_kontiki_migrations',
    't',
  ])
  plain.close()
  const target = new Copy({ migrations: [...migrations, 'ALTER TABLE t ADD y DEFAULT 7'] })
  await target.db.ready()
  await target.db.import(path)
  expect(target.file.stored().results.map(([index]) => index)).toEqual(
    target.log.map(({ index }) => index),
  )
  expect(await target.rows('SELECT rowid, y FROM t')).toEqual([
    [2, 7],
    [3, 7],
    [4, 7],
  ])
  await expect(target.db.import(path)).rejects.toThrow('t has rows')

  const { db } = new Copy({ migrations })
  for (const bytes of [readFileSync(path).subarray(0, 700_000), Buffer.alloc(5000, 'text')]) {
    writeFileSync(path, bytes)
    await expect(db.import(path)).rejects.toMatchObject({ code: 'SQLITE_NOTADB' })
  }
  writeFileSync(`${path}-wal`, 'changes')
  await expect(db.import(path)).rejects.toThrow('has changes')
  expect(await db.all('SELECT * FROM t')).toEqual([])
})

const unchecked = 'PRAGMA ignore_check_constraints = ON;'

test.each([
  ['CREATE TABLE T (y, X); CREATE UNIQUE INDEX i ON t (x)', null],
  ['CREATE TABLE other (x)', null],
  [`CREATE TABLE other (x CHECK (random() = 1)); ${unchecked} INSERT INTO other VALUES (1)`, null],
  ['CREATE TABLE t (y)', 'it lacks the column t.x'],
  ['CREATE TABLE t (x)', 'it lacks the index i'],
  ['CREATE TABLE t (x DEFAULT (total_changes()))', 'total_changes in a write is refused'],
  ["CREATE TABLE t (x); INSERT INTO t VALUES ('stale'); CREATE INDEX i ON t (x)", 'damaged'],
])('an import of %s after the migrations fails with: %s', async (schema, problem) => {
  const path = join(newFolder(), 'app.sqlite')
  const plain = openDriver(path)
  plain.exec(schema)
  plain.close()
  const bytes = readFileSync(path)
  if (bytes.includes('stale')) bytes.write('S', bytes.lastIndexOf('stale'))
  writeFileSync(path, bytes)
  const { db } = new Copy({ migrations: [...migrations, 'CREATE UNIQUE INDEX i ON t (x)'] })
  await db.ready()
  if (problem === null) await db.import(path)
  else await expect(db.import(path)).rejects.toThrow(problem)
  expect(await db.all('SELECT x FROM t')).toEqual([])
})

test.each([
  [['CREATE TABLE t (x, y)'], 1],
  [['CREATE TABLE IF NOT EXISTS t (x)', 'ALTER TABLE t ADD y'], 1],
  [['CREATE TABLE IF NOT EXISTS t (x, y)', 'UPDATE t SET x = 2'], 2],
  [['ALTER TABLE t ADD z', 'UPDATE t SET x = 2'], 2],
])('after an import before ready(), the migrations %j leave %i', async (migrations, x) => {
  const path = join(newFolder(), 'app.sqlite')
  const plain = openDriver(path)
  plain.exec(`PRAGMA journal_mode = WAL; CREATE TABLE t (x, y UNIQUE); INSERT INTO t VALUES (1, 1);
    CREATE VIRTUAL TABLE words USING fts5 (word)`)
  plain.close()
  const { db } = new Copy({ migrations })
  await db.import(path)
  expect(await db.all('SELECT x FROM t')).toEqual([{ x }])
})

test('a member reads its copy only when that is as new as the one that has answered', async () => {
  const [leader, follower] = [new Copy({ migrations }), new Copy()]
  await leader.db.run('INSERT INTO t VALUES (1)')
  const route: Route = {
    propose: () => Promise.reject(new Error('nothing is written')),
    query: async (bytes) => leader.file.query(bytes),
    runtime: realRuntime,
    copy: {
      read: (query) => follower.file.read(query, 1000),
      reaching: (index) => follower.file.reaching(index),
      backup: async () => {},
      announced: async () => {},
      migrated: [],
      requests: null,
    },
    timeoutMs: 60_000,
  }
  const db = new Database(route, [])
  await follower.apply(leader.log.slice(0, -1))
  const sql = 'SELECT x FROM t WHERE rowid = 1'
  const reading = db.get(sql)
  await expect(db.get(sql, [], { timeoutMs: 1 })).rejects.toMatchObject({ code: 'TIMEOUT' })
  await follower.apply(leader.log.slice(-1))
  expect(await reading).toEqual({ x: 1 })
})

test.each([
  ['t', 'VALUES (?)'],
  ['counted', 'SELECT ? FROM t'],
])('a full disk is no result: the server can repeat the write to %s', async (table, rows) => {
  const apply = vi.spyOn(Engine.prototype, 'apply')
  onTestFinished(() => apply.mockRestore())
  const schema = `${migrations}; CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT, x)`
  const add = (tx: Transaction) => tx.run(`INSERT INTO ${table} (x) ${rows}`, [Buffer.alloc(5e5)])
  const copy = new Copy({ migrations: [schema], procedures: { add: { 1: add } } })
  await copy.db.run('INSERT INTO t VALUES (1)')
  const { driver } = (apply.mock.contexts[0] as Engine).connection
  driver.exec('PRAGMA max_page_count = 20')
  await expect(copy.db.call('add')).rejects.toMatchObject({ code: 'ENOSPC' })
  expect(copy.file.stored().index).toBe(2)
  driver.exec('PRAGMA max_page_count = 2000')
  expect(await copy.db.call('add')).toMatchObject({ changes: 1 })
})
