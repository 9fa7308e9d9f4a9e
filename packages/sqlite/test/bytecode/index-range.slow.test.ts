/** Which statements with a loop over an index run on the event loop, and which in a helper. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { Connection } from '../../src/engine/connection.ts'
import { Engine, internalTablesSql } from '../../src/engine/engine.ts'
import { decodeResponse, encode } from '../../src/engine/values.ts'
import { newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

/** Customer 1 has 100 orders, customer 2 has 101, and customer 3 has a single large one. */
const schema = `
  CREATE TABLE customers (id INTEGER PRIMARY KEY, total);
  INSERT INTO customers VALUES (1, 0), (2, 0), (3, 0);
  CREATE TABLE orders (id INTEGER PRIMARY KEY, customer INTEGER, day, city TEXT, note);
  CREATE INDEX by_customer ON orders (customer, day);
  WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 201)
  INSERT INTO orders SELECT i, 1 + (i > 100), i % 7, 'Oslo', '' FROM n;
  INSERT INTO orders VALUES (NULL, 3, 0, 'Lima', zeroblob(300000))`

const total = `UPDATE customers SET total = (SELECT count(*) FROM orders WHERE customer = ?1)
  WHERE id = ?1 RETURNING total`
const remove = 'DELETE FROM orders WHERE'

/** The clock stands still, because a slow batch is left to a helper too. */
const runtime = {
  now: () => 0,
  cpuMs: () => 0,
  wallClock: () => 0,
  newId: () => '',
  isSimulated: false,
}

function apply(role: 'server' | 'helper', sql: string, params: unknown, setUp = ''): unknown[] {
  const engine = new Engine(':memory:', { role, runtime })
  onTestFinished(() => engine.connection.close())
  engine.connection.driver.exec(`${internalTablesSql}; ${schema}; ${setUp}`)
  const command = encode(['batch', [sql, params, null]])
  const commands = [{ index: 1, dateMs: 0, seed: new Uint8Array(16), command }]
  return engine.apply({ commands, features: [] }).map((result) => decodeResponse(result))
}

test.each<[string, unknown]>([
  [total, [1]],
  [`${remove} customer = ?`, [1]],
  [`${remove} customer = ?`, [null]],
  [`${remove} day = :day AND customer = :customer`, { customer: 2, day: 3 }],
  ['UPDATE orders SET note = ? WHERE customer = ? RETURNING id', [2, 1]],
  ['SELECT id FROM orders WHERE customer = ?', [1]],
])('%s with %j runs on the event loop, with the result of a helper', (sql, params) => {
  expect(apply('server', sql, params)).toEqual([apply('helper', sql, params)[0]])
})

test.each<[string, string, unknown[], string?]>([
  ['many rows', total, [2]],
  ['many rows, whose key is converted', `${remove} customer = ?`, ['2']],
  [
    'many rows without a key',
    `${remove} customer IS ?`,
    [null],
    'UPDATE orders SET customer = NULL',
  ],
  [
    'many rows without a second key',
    `${remove} customer = ? AND day IS ?`,
    [2, null],
    'UPDATE orders SET day = NULL',
  ],
  ['a large row', `${remove} customer = ?`, [3]],
  ['a large value', 'UPDATE orders SET note = ? WHERE customer = ?', ['x'.repeat(3000), 1]],
  ['a value of any size', 'UPDATE orders SET note = randomblob(9) WHERE customer = ?', [1]],
  ['a costly function', `${remove} customer = ? AND note LIKE '%a%'`, [1]],
  ['an open range', `${remove} customer >= ?`, [1]],
  ['a closed range', `${remove} customer BETWEEN ? AND ?`, [1, 2]],
  ['several keys', `${remove} customer IN (?, ?)`, [1, 2]],
  ['a computed key', `${remove} customer = coalesce(?, ?)`, [2, 1]],
  ['a second loop', `${remove} customer = ? AND note = (SELECT max(note) FROM orders)`, [1]],
  [
    'a loop inside another',
    `UPDATE orders SET note =
      (SELECT count(*) FROM orders o WHERE customer = ?1 AND o.id < orders.id) WHERE customer = ?1`,
    [1],
  ],
  [
    'a large value from another table',
    'UPDATE orders SET note = (SELECT total FROM customers WHERE id = ?1) WHERE customer = ?1',
    [1],
    'UPDATE customers SET total = zeroblob(300000)',
  ],
  [
    'many rows for a key from the changed row',
    `UPDATE customers SET total = (SELECT count(*) FROM orders WHERE customer = total)
      WHERE id = ?`,
    [1],
    'UPDATE customers SET total = 2',
  ],
  [
    'a key that the statement itself changes',
    `UPDATE customers SET total = 2 + (SELECT count(*) FROM customers first CROSS JOIN orders
      WHERE first.id = 1 AND customer = first.total AND +day < customers.id) WHERE id IN (?, ?)`,
    [1, 2],
  ],
  [
    'a trigger',
    `${remove} customer = ?`,
    [1],
    'CREATE TRIGGER t AFTER DELETE ON orders BEGIN UPDATE customers SET total = 0; END',
  ],
  [
    "many rows in the index's collation",
    `${remove} city = ? COLLATE NOCASE`,
    ['oslo'],
    'CREATE INDEX i ON orders (city COLLATE NOCASE)',
  ],
  [
    'an expression',
    `${remove} lower(city) = ?`,
    ['oslo'],
    'CREATE INDEX i ON orders (lower(city))',
  ],
  [
    'a partial index',
    `${remove} city = ? AND day < 9`,
    ['Oslo'],
    'CREATE INDEX i ON orders (city) WHERE day < 9',
  ],
  ['a range whose measurement fails', total, [1], 'CREATE TABLE pragma_index_list (a)'],
])('a write with %s is left to a helper', (_, sql, params, setUp) => {
  expect(apply('server', sql, params, setUp)).toEqual([])
  expect(apply('helper', sql, params, setUp)).toHaveLength(1)
})

test('a range is measured without reading the overflow pages of its rows', () => {
  const path = join(newFolder(), 'photos.sqlite')
  const writer = new Connection(path)
  writer.driver.exec(`CREATE TABLE photos (album, image, created, title);
    CREATE INDEX by_album ON photos (album);
    INSERT INTO photos VALUES (1, zeroblob(100000), 1700000000, 'Raft')`)
  writer.close()
  // Break the chain of overflow pages, which follow the pages of the schema, table and index.
  writeFileSync(path, readFileSync(path).fill(0xff, 3 * 4096))
  const connection = new Connection(path)
  onTestFinished(() => connection.close())
  const count = connection.write('SELECT count(*) FROM photos WHERE album = ?')
  expect(connection.isQuick(count, [1])).toBe(true)
  expect(() => connection.driver.exec('SELECT created FROM photos')).toThrow('malformed')
})
