/** A dump gives the same schema, rows and rowids in our driver and in sqlite3. */
import { execFileSync, spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { contentOf, sampleSql } from '../../../../test/harness/sqlite-sample.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { isSqlite3Statement } from '../../src/dump/dump-statements.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { dumpOf, terminated } from '../../src/export/index.ts'
import { statementsOf } from '../../src/sql/sql-text.ts'
import { newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

function fileOf(sql: string): string {
  const path = join(newFolder(), 'file.sqlite')
  const file = openDriver(path)
  file.allowSchemaWrites()
  file.exec(sql)
  file.close()
  return path
}

const dumpText = (path: string): string => [...dumpOf(path)].join('')

test('a dump loads with the same content, and has only statements that the shell loads', () => {
  const path = fileOf(sampleSql)
  const dump = dumpText(path)
  expect(contentOf(fileOf(dump))).toEqual(contentOf(path))
  const others = statementsOf(dump).filter((sql) => !isSqlite3Statement(sql))
  expect(others).toEqual([
    'PRAGMA foreign_keys=OFF',
    'BEGIN TRANSACTION',
    'COMMIT',
    'PRAGMA user_version=7',
  ])
})

test('sqlite3 reads each number and text exactly', ({ skip }) => {
  skip(spawnSync('sqlite3', ['--version']).status !== 0, 'sqlite3 is not installed')
  const path = fileOf(`${sampleSql};
    CREATE TABLE reals AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 6300)
      SELECT pow(10, i / 10.0 - 323) AS v FROM n`)
  const loaded = join(newFolder(), 'loaded.sqlite')
  execFileSync('sqlite3', ['-bail', loaded], { input: dumpText(path) })
  expect(contentOf(loaded)).toEqual(contentOf(path))
})

test('a table without gaps in its rowids has plain statements', () => {
  const path = fileOf(`CREATE TABLE t (a TEXT PRIMARY KEY, b);
    INSERT INTO t VALUES ('z', 1.5), ('it''s', 100.0)`)
  expect(dumpText(path)).toContain(`"t" VALUES('z',1.5);\nINSERT INTO "t" VALUES('it''s',100.0);`)
})

test.each(["x'61ff'", "x'610062'", "x'efbfbd'"])('the text %s is dumped once, exactly', (bytes) => {
  const path = fileOf(`CREATE TABLE t (k PRIMARY KEY, v) WITHOUT ROWID;
    INSERT INTO t VALUES (1, 'a' || char(10)), (2, CAST(${bytes} AS TEXT)), (3, x'ab'), (4, 0.25)`)
  const loaded = openDriver(fileOf(dumpText(path)))
  expect(loaded.prepare("SELECT typeof(v) || ' ' || lower(hex(v)) FROM t").all().flat()).toEqual([
    'text 610a',
    `text ${bytes.slice(2, -1)}`,
    'blob ab',
    'real 302e3235',
  ])
  loaded.close()
})

test('a database in UTF-16 is dumped as UTF-8', () => {
  const path = fileOf("PRAGMA encoding = 'UTF-16be'; CREATE TABLE t AS SELECT 'é😀'")
  expect(dumpText(path)).toContain("VALUES('é😀');")
})

test.each([
  ['CREATE VIEW v AS SELECT 1 -- one', '\n;'],
  ['CREATE VIEW v AS SELECT 1 /* one', '*/;'],
  ["CREATE VIEW v AS SELECT '--'", ';'],
])('the definition %j is ended by %j', (sql, ending) => {
  expect(terminated(sql)).toBe(sql + ending)
})
