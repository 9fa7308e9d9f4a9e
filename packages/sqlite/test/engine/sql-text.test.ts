/** What is read from the text of SQL. These tests need no driver. */
import { expect, test } from 'vitest'
import { parse, splitScript, statementsOf } from '../../src/sql/sql-text.ts'

test('a script is split at semicolons outside of strings, comments and triggers', () => {
  const trigger = 'CREATE TRIGGER t AFTER INSERT ON a BEGIN SELECT CASE 1 WHEN 1 THEN 2 END; END'
  const script = `SELECT ';''', "a;", [b;] /* ; */; -- ;\n;; ${trigger}; SELECT 2 -- end`
  expect(statementsOf(script)).toEqual([
    `SELECT ';''', "a;", [b;] /* ; */`,
    trigger,
    'SELECT 2 -- end',
  ])
  expect(splitScript("SELECT 1; SELECT 'a;").rest).toBe("SELECT 'a;")
  expect(splitScript('SELECT 1; /* open\n').rest).toBe(' /* open\n')
  expect(statementsOf('SELECT 1; /* open')).toEqual(['SELECT 1'])
})

test.each([
  ['select 1', true],
  ['/* insert */ VALUES (1)', true],
  ['WITH a AS (SELECT 1) SELECT replace(1, 2, 3)', true],
  ['WITH replace(x) AS (SELECT 1) DELETE FROM t', false],
  ['WITH a AS (SELECT 1) INSERT INTO t(x) SELECT * FROM a', false],
  ['INSERT INTO t VALUES (1) RETURNING *', false],
  ['EXPLAIN QUERY PLAN DELETE FROM t', true],
  ['PRAGMA main.table_info(t)', true],
  ['PRAGMA user_version', true],
  ['PRAGMA user_version = 3', false],
])('%s is a query: %s', (sql, isRead) => {
  expect(parse(sql).isRead).toBe(isRead)
})

test.each([
  ["ATTACH 'other.db' AS other", /outside/],
  ["\ufeff-- \n VACUUM INTO 'copy.db'", /backup/],
  ['BEGIN IMMEDIATE', /db\.transaction/],
  ['ANALYZE', /statistics/],
  [`SELECT "load_extension"('x')`, /outside/],
  ['CREATE TEMP TABLE t (a)', /temporary/],
  ['CREATE TABLE IF NOT EXISTS "temp".t (a)', /temporary/],
  ['PRAGMA foreign_keys = OFF', /always on/],
  ['PRAGMA journal_mode(DELETE)', /one connection/],
  ['EXPLAIN PRAGMA writable_schema = ON', /would run the pragma/],
  ['SELECT 1; DROP TABLE t', /one statement/],
  ['-- nothing', /one statement/],
])('%s is refused with a reason', (sql, reason) => {
  expect(() => parse(sql)).toThrow(reason)
})

test.each([
  "INSERT INTO t VALUES ('sqlite_master'), ('load_extension')",
  "UPDATE t SET a = 'dbstat', _kontiki_a = 1 WHERE b IN ('dbstat', 'sqlite_stmt')",
  "INSERT INTO t SELECT 1, 'dbstat' FROM a, json_each('dbstat') WHERE b IS DISTINCT FROM 'dbstat'",
  "INSERT INTO t SELECT * FROM (VALUES ('dbstat'), ('dbstat')) JOIN u ON f(1, 'dbstat')",
  'CREATE TABLE pragma_notes (pragma_page_count, load_extension TEXT)',
  'PRAGMA main.journal_mode = "WAL"',
])('%s only looks like the use of a table of SQLite', (sql) => {
  expect(parse(sql, 'entry').nonDeterministicError).toBeNull()
})

test.each([
  "SELECT * FROM a, 'dbstat'",
  "SELECT * FROM a JOIN b ON f(1, 2) = (SELECT 1 WHERE 1), (('dbstat'))",
  "SELECT * FROM (SELECT 1) window, main.'sqlite_master'",
  "SELECT 1 IN 'pragma_page_count'",
  "UPDATE OR IGNORE '_kontiki_start' SET entry = 1",
  'UPDATE t SET a = 1 FROM u, sqlite_schema',
  'DROP TABLE IF EXISTS main._kontiki_results',
  'ALTER TABLE t RENAME TO _kontiki_t',
  'CREATE TRIGGER g AFTER UPDATE OF entry ON _kontiki_start BEGIN SELECT 1; END',
  "CREATE VIRTUAL TABLE f USING fts5(sql, content = 'sqlite_master')",
  'CREATE VIRTUAL TABLE f USING dbstat',
  'CREATE VIEW v AS SELECT * FROM sqlite_master',
  'PRAGMA table_list',
])('%s reads or writes what differs by server', (sql) => {
  expect(parse(sql, 'entry').nonDeterministicError?.code).toBe('REFUSED')
})

test('parameters become plain ones, and strings stay as they are', () => {
  expect(parse("SELECT ?2, ?, ':a?', ?1")).toMatchObject({
    sql: "SELECT ?, ?, ':a?', ?",
    slots: [1, 2, 0],
  })
  expect(parse('SELECT :Name, @b, $c, a$b').slots).toEqual(['Name', 'b', 'c'])
})

test('the refusal of a temporary object has the text by which all releases recognize it', () => {
  const message =
    'a temporary object is refused: it would exist only in one connection of each server'
  expect(() => parse('CREATE TEMP TABLE t (a)', 'entry', false)).toThrow(
    expect.objectContaining({ code: 'REFUSED', message }),
  )
})
