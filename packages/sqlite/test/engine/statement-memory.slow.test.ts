/** The memory of prepared statements under SQL that keeps changing. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { Connection } from '../../src/engine/connection.ts'
import { StatementCache } from '../../src/engine/statement-memory.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const marks = (count: number): string => Array(count).fill('?').join(', ')
const evenIds = (count: number): number[] => Array.from({ length: count }, (_, i) => 2 * i)

function open(): Connection {
  const connection = new Connection(':memory:')
  onTestFinished(() => connection.close())
  connection.driver.exec(`CREATE TABLE t (id INTEGER PRIMARY KEY, "it's?");
    WITH n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT 2000)
    INSERT INTO t SELECT i, 'x' FROM n`)
  return connection
}

test('lists of 1 to 1,000 ids share 64 statements', () => {
  const connection = open()
  const prepare = vi.spyOn(connection.driver, 'prepare')
  for (let count = 1; count <= 1000; count++) {
    const statement = connection.query(`SELECT count(*) FROM t WHERE id IN (${marks(count)})`)
    expect(connection.run(statement, evenIds(count), 1000)[1]).toEqual([[count]])
  }
  expect(prepare.mock.calls.filter(([sql]) => sql.startsWith('SELECT count'))).toHaveLength(64)
})

test.each([
  ['SELECT id FROM t WHERE id > ? AND id NOT IN (LIST) LIMIT ?', 19],
  ['SELECT id FROM t WHERE id in(LIST) OR id + 1 IN ( LIST )', 34],
  [`SELECT "it's?" AS a, 'IN (LIST)' AS b /* ? ' */ FROM t -- ?\n WHERE id IN (LIST)`, 17],
  ['SELECT id IN (LIST) FROM t LIMIT 5', 17],
  ['SELECT json_array(LIST) AS a', 17],
  ['SELECT id FROM t WHERE id IN (LIST + 1)', 17],
])('%s has the same result as in SQLite', (text, count) => {
  const connection = open()
  const sql = text.replaceAll('LIST', marks(17))
  const values = evenIds(count)
  const plain = connection.driver.prepare(sql)
  const [columns, rows] = connection.run(connection.query(sql), values, 1e6)
  expect(columns).toEqual(plain.columns)
  expect(rows.map(String)).toEqual(plain.all(...values.map(BigInt)).map(String))
  expect(() => connection.run(connection.query(sql), [], 1e6)).toThrow(`of ${count} values`)
})

test('a numbered parameter after a list keeps its value', () => {
  const connection = open()
  const query = connection.query(`SELECT id FROM t WHERE id IN (${marks(17)}) AND id > ?18`)
  expect(connection.run(query, [...evenIds(17), 30], 1000)[1]).toEqual([[32]])
})

test("a list at SQLite's limit for parameters is not padded beyond it", () => {
  const connection = open()
  const query = connection.query(`SELECT count(*) FROM t WHERE id IN (${marks(32_766)})`)
  expect(connection.run(query, evenIds(32_766), 1000)[1]).toEqual([[1000]])
})

test.each(['', 'RETURNING id'])('freeing a large value keeps the error of INSERT %s', (ending) => {
  const connection = open()
  const insert = connection.write(`INSERT INTO t VALUES (?, ?) ${ending}`)
  const large = 'x'.repeat(10_000)
  expect(() => connection.run(insert, [1, large], 1000)).toThrow('UNIQUE')
  connection.run(insert, [null, large], 1000)
  expect(connection.own('SELECT count(*) FROM t').get()).toEqual([2001n])
})

test('the cache drops its oldest statements when their memory exceeds its limit', () => {
  const cache = new StatementCache()
  const keys = evenIds(100).map(String)
  for (const key of keys) cache.add(key, { prepared: { bytes: 1_000_000 } })
  cache.add('huge', { prepared: { bytes: 20_000_000 } })
  expect([...keys, 'huge'].filter((key) => cache.get(key))).toEqual(keys.slice(-50))
})

test.each([
  ['statements', 6000, `connection.driver.prepare('SELECT 1 IN (${marks(1000)}), ' + i)`],
  ['values', 450, `connection.run(connection.write('SELECT length(?), ' + i), [large], 1000)`],
])('the memory of past %s is freed', async (_, count, step) => {
  const built = JSON.stringify(new URL('../../dist/engine/connection.js', import.meta.url))
  const program = `import { Connection } from ${built}
    const connection = new Connection(':memory:')
    const large = Buffer.alloc(1e6)
    const recent = []
    const before = process.memoryUsage.rss()
    let peak = before
    for (let i = 0; i < ${count}; i++) {
      // Like a cache, keep each result until it has survived some minor collections.
      recent[i % 100] = ${step}
      globalThis.garbage = Array(10_000).fill(i)
      await new Promise(setImmediate)
      peak = Math.max(peak, process.memoryUsage.rss())
    }
    process.stdout.write(String(peak - before))`
  const run = promisify(execFile)
  const { stdout } = await run(process.execPath, ['--input-type=module', '-e', program])
  expect(Number.parseInt(stdout, 10)).toBeLessThan(250e6)
})
