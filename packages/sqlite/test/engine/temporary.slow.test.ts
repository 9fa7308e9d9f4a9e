/** Temporary tables, which exist until the end of their migration, transaction or batch. */
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { revision2 } from '../../src/engine/features.ts'
import type { Transaction } from '../../src/index.ts'
import { typedResultMark } from '../../src/sql/sql-text.ts'
import { Copy } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const tags = "CREATE TABLE tags (name TEXT); INSERT INTO tags VALUES ('a'), ('b')"
const script = [
  'CREATE TEMP TABLE child (name REFERENCES kept ON DELETE RESTRICT)',
  'CREATE TABLE temp.kept (name PRIMARY KEY)',
  'CREATE INDEX of_child ON child (name)',
  'CREATE TEMP TRIGGER keep AFTER DELETE ON tags BEGIN INSERT INTO kept VALUES (old.name); END',
  "CREATE TEMPORARY VIEW marked AS SELECT name || '!' FROM temp.kept",
  'DELETE FROM tags',
  'INSERT INTO child SELECT * FROM kept',
  'INSERT INTO tags SELECT * FROM marked',
]

test('temporary objects last for one entry, however the entries are grouped', async () => {
  const procedures = { mark: { 1: (tx: Transaction) => script.map((sql) => tx.run(sql)) } }
  const copy = new Copy({ migrations: [tags, script.join(';')], procedures })
  await copy.db.transaction(async (tx) => {
    for (const sql of script) await tx.run(sql)
    expect(await tx.get('SELECT count(*) AS count FROM kept')).toEqual({ count: 2 })
  })
  await copy.db.batch(script.map((sql) => ({ sql })))
  await copy.db.call('mark')
  await copy.db.call('mark')
  await expect(copy.rows('SELECT * FROM kept')).rejects.toThrow('no such table')
  await expect(copy.write('DELETE FROM kept')).rejects.toThrow('no such table')
  const follower = new Copy({ procedures })
  await follower.apply(copy.log)
  expect(follower.results).toEqual(copy.results)
  expect(await follower.rows('SELECT name FROM tags')).toEqual([['a!!!!!'], ['b!!!!!']])
})

test('a temporary table can return with other columns', async () => {
  const { db } = new Copy()
  for (const end of ['rollback', 'commit', 'commit'] as const) {
    const tx = await db.begin()
    await tx.run('SAVEPOINT start')
    for (const column of ['a', end]) {
      await tx.run('ROLLBACK TO start')
      await tx.run(`CREATE TEMP TABLE t AS SELECT 1 AS "${column}"`)
      expect(await tx.all('SELECT * FROM t')).toEqual([{ [column]: 1 }])
    }
    await tx[end]()
  }
})

test.each([
  "CREATE TEMP TABLE t AS SELECT json(name) FROM tags WHERE name = 'other'",
  `DELETE FROM tags RETURNING name${typedResultMark}`,
])('a commit notices a conflict of %j', async (sql) => {
  const copy = new Copy({ migrations: [tags] })
  const tx = await copy.db.begin()
  await tx.run(sql)
  await copy.write("INSERT INTO tags VALUES ('other')")
  await expect(tx.commit()).rejects.toMatchObject({ code: 'CONFLICT' })
})

test('a temporary table is refused where it could make the copies differ', async () => {
  const copy = new Copy({ migrations: [tags] })
  const create = 'CREATE TEMP TABLE t (id INTEGER PRIMARY KEY, a UNIQUE)'
  await expect(copy.db.run(create)).rejects.toThrow('in a transaction')
  for (const sql of [
    'INSERT INTO t VALUES (9223372036854775807, 1)',
    'REPLACE INTO t VALUES (9223372036854775807, 1), (NULL, 2), (5, 1)',
    'ALTER TABLE t RENAME TO Tags',
    'CREATE TABLE main.t (a)',
    'CREATE TEMP TABLE _kontiki_results (a, b)',
    'CREATE TEMP TABLE u (id INTEGER PRIMARY KEY AUTOINCREMENT)',
    'CREATE VIRTUAL TABLE temp.u USING fts5 (a)',
    'SELECT rootpage FROM temp.sqlite_schema',
  ]) {
    await expect(copy.write(create, sql), sql).rejects.toMatchObject({
      code: 'REFUSED',
      statement: 1,
    })
  }
  copy.features = [revision2]
  await expect(copy.write(create, 'SELECT 1')).rejects.toThrow(
    'a temporary object is refused: it would exist only in one connection of each server',
  )
})
