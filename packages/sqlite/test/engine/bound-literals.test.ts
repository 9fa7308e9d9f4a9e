/** Queries that differ only in integers share a statement, and keep their results. */
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { Connection } from '../../src/engine/connection.ts'
import { requireDriver } from '../transactions/simulated.ts'

beforeEach(requireDriver)

function open(): Connection {
  const connection = new Connection(':memory:')
  onTestFinished(() => connection.close())
  connection.driver.exec(`CREATE TABLE t (id INTEGER PRIMARY KEY, text TEXT, real REAL, any);
    WITH n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT 50)
    INSERT INTO t SELECT i, i, i / 2.0, iif(i % 2, i, '' || i) FROM n`)
  return connection
}

test.each([
  'SELECT * FROM t WHERE id = N',
  'SELECT * FROM t WHERE (id > ? AND id <= N) LIMIT ?',
  'SELECT * FROM t ORDER BY id LIMIT 20 OFFSET N',
  'SELECT * FROM t ORDER BY id LIMIT N, 20',
])('%s is prepared once', (text) => {
  const connection = open()
  connection.query(text.replace(/\bN\b/, '2'))
  const prepare = vi.spyOn(connection.driver, 'prepare')
  for (let n = 3; n < 30; n++) connection.query(text.replace(/\bN\b/, String(n)))
  expect(prepare).not.toHaveBeenCalled()
})

test.each([
  'SELECT * FROM t WHERE text = 14 AND real = 7 AND any <> 14',
  'SELECT * FROM t WHERE text < 2 AND id <> 11',
  'SELECT * FROM t WHERE real > 2.5 AND id < 2e1 AND id < 0x1f AND id < 3_0 AND id <> 7.',
  'SELECT * FROM t WHERE id < 9223372036854775808 AND id > 7 / 2 AND id < 1 << 4 AND id < 2 || 3',
  "SELECT id = 5, ' = 6' FROM t /* = 7 */ WHERE id = 5 -- = 8",
  'SELECT * FROM (SELECT id = 5 FROM t WHERE id < 7 LIMIT 3 OFFSET 4) LIMIT 9 OFFSET 2',
  'SELECT (SELECT id FROM t WHERE id = 4), count(*) FILTER (WHERE id < 9) FROM t WHERE id > 3',
  'SELECT id = 5 FROM t WHERE id < 7 UNION SELECT id = 6 FROM t WHERE id > 8 ORDER BY id = 5',
  'SELECT id, text FROM t WHERE id > ? AND id < 30 AND id <> ? ORDER BY 2 LIMIT 3, ?',
  'SELECT id FROM t WHERE id < 30 AND id > ?1 AND id <> ?1 + 2',
])('%s has the same result as in SQLite', (sql) => {
  const connection = open()
  const query = connection.query(sql)
  const values = [4, 11, 6].slice(0, query.positions)
  const literals = [...values]
  const plain = connection.driver.prepare(
    sql.replaceAll('?1', '4').replaceAll('?', () => String(literals.shift())),
  )
  const [columns, rows] = connection.run(query, values, 1e6)
  expect(rows).not.toEqual([])
  expect([columns, rows.map(String)]).toEqual([plain.columns, plain.all().map(String)])
})

test('a padded list and a literal each keep their values', () => {
  const connection = open()
  for (const count of [18, 17, 19]) {
    const ids = Array.from({ length: count }, (_, i) => i)
    const sql = `SELECT id FROM t WHERE id > 14 AND id IN (${ids.map(() => '?').join(', ')})`
    expect(connection.run(connection.query(sql), ids, 1000)[1].flat()).toEqual(ids.slice(15))
  }
})

test('errors describe the original query', () => {
  const connection = open()
  expect(() => connection.query('SELECT * FROM t WHERE id = 2 OFFSET 3')).toThrow('"OFFSET"')
  expect(() => connection.query('SELECT 1 offset 3')).toThrow('near "3"')
  const query = connection.query('SELECT * FROM t WHERE id = 2 AND text = ?')
  expect(() => connection.run(query, [], 1000)).toThrow('an array of 1 values')
})

test('a comparison keeps its literal if an index has a number', () => {
  const connection = open()
  connection.driver.exec('CREATE INDEX few ON t (text) WHERE real = 2')
  connection.refresh()
  const { sql } = connection.query('SELECT * FROM t WHERE real = 2 LIMIT 5 OFFSET 5')
  expect(sql).toBe('SELECT * FROM t WHERE real = 2 LIMIT 5 OFFSET ?')
})

test('a page after a key of two columns is read as one range of the index', () => {
  const connection = open()
  connection.driver.exec('CREATE INDEX sorted ON t (real)')
  connection.refresh()
  const page = 'SELECT id FROM t WHERE real > 7 OR (real = 7 AND id > 13) ORDER BY real, id LIMIT 5'
  const { sql, slots } = connection.query(page)
  const plan = connection.driver.prepare(`EXPLAIN QUERY PLAN ${sql}`).all(...slots)
  expect(plan.map((step) => step.at(-1))).toEqual(['SEARCH t USING COVERING INDEX sorted (real>?)'])
})
