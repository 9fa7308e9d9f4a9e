/** What the text of a statement, or a setting, decides by itself. These tests need no driver. */
import { expect, test } from 'vitest'
import { lockSettingsOf } from '../../src/client/transaction-settings.ts'
import { estimateByText, sumEstimates, uncertainMs } from '../../src/engine/needs-trial.ts'
import { parseSavepoint } from '../../src/engine/transaction-commands.ts'

const padded = (sql: string, length = 4097): string => sql.padEnd(length)

test('the text shows which writes need a trial, and which of them may never end', () => {
  const undecided = [
    padded('UPDATE t SET x = 1', 4096),
    padded('DROP INDEX i', 4096),
    padded('CREATE TABLE t (x, y AS (x))'),
    padded('CREATE TEMP VIEW v AS SELECT (1), (2)'),
    'CREATE TEMPORARY TRIGGER g DELETE ON t BEGIN SELECT (1), (2); END',
    'CREATE VIRTUAL TABLE t USING m ((1))',
    'CREATE UNIQUE INDEX i ON t (x, unlike, likes)',
    'ALTER TABLE t ADD x',
    'DROP VIEW v',
    'PRAGMA table_info(t)',
    'WITH a AS (SELECT 1) DELETE FROM t',
    '',
  ]
  const uncertain = [
    padded(' insert INTO t VALUES (1)'),
    padded('REPLACE INTO t VALUES (1)'),
    padded('DROP INDEX i'),
    '; DROP TABLE t',
    'CREATE TEMP TABLE t AS VALUES (1)',
    "CREATE INDEX i ON t (replace(x, 'a', 'b'))",
    'CREATE INDEX i ON t (x || x)',
    "CREATE INDEX view ON t (x) WHERE x LIKE 'a'",
    "CREATE INDEX i ON t (x) WHERE x GLOB 'a'",
    'ALTER TABLE t ADD x CHECK (x)',
    'ALTER TABLE t ADD x AS (y)',
    'REINDEX',
  ]
  const unbounded = [
    padded("UPDATE t SET x = replace(x, 'a', 'b')"),
    padded('INSERT INTO t SELECT 1'),
    'CREATE TABLE t AS SELECT (1)',
  ]
  for (const [statements, ms] of [
    [undecided, null],
    [uncertain, uncertainMs],
    [unbounded, Infinity],
  ] as const) {
    for (const sql of statements) expect(estimateByText([sql]), sql.trim()).toBe(ms)
  }
  expect(estimateByText(['BEGIN', 'CREATE TABLE t (x)', 'COMMIT', 'END'])).toBeNull()
  expect(estimateByText(['CREATE TABLE t (x)', 'DELETE FROM t'])).toBe(Infinity)
  expect(estimateByText(['REINDEX', 'CREATE TABLE t AS SELECT 1'])).toBe(Infinity)
})

test('the estimate of a write grows with its values, and with each copy of a table', () => {
  const [copy, insert, scan] = ['INSERT INTO t SELECT 1', 'INSERT INTO t VALUES (1)', 'SELECT 1']
  const estimates = new Map([copy, insert, scan].map((sql) => [sql, 10]))
  expect(sumEstimates([insert, scan, scan], estimates, 100)).toBe(30)
  expect(sumEstimates([insert, scan], estimates, 3000)).toBe(60)
  expect(sumEstimates([copy, copy, scan], estimates, 100)).toBe(70)
  expect(sumEstimates([scan, 'another'], estimates, 100)).toBe(Infinity)
})

test('each form of a statement on a savepoint gets a name with a prefix', () => {
  const forms = ['savepoint', 'release', 'release savepoint', 'rollback to']
  for (const form of [...forms, 'rollback transaction to', 'rollback to savepoint']) {
    expect(parseSavepoint(padded(`${form.toUpperCase()} "A b";;`, 1000))).toBe(`${form} "_a b"`)
  }
  const others = ['ROLLBACK', 'EXPLAIN RELEASE a', 'RELEASE a b', '-- savepoint', 'SELECT a']
  for (const sql of [...others, padded('RELEASE a', 1001)]) expect(parseSavepoint(sql)).toBeNull()
})

test('the settings of the write lock have defaults, and wrong values are refused', () => {
  const name = 'x'.repeat(200)
  expect([{}, { exclusive: true }, { exclusive: name, holdMs: 5 }].map(lockSettingsOf)).toEqual([
    { claim: '', holdMs: 2000 },
    { claim: 'an exclusive transaction', holdMs: 600_000 },
    { claim: name, holdMs: 5 },
  ])
  for (const exclusive of [1, '', `${name}x`, null] as never[]) {
    expect(() => lockSettingsOf({ exclusive })).toThrow('exclusive')
  }
  expect(() => lockSettingsOf({ holdMs: -1 })).toThrow('holdMs')
})
