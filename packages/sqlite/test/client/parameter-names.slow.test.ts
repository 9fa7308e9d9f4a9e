/** Named parameters with and without their prefixes. */
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { Copy } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

test.each(['$seatNo', ':seatNo', '@seatNo', '$1'])('each call accepts the key %s', async (name) => {
  const copy = new Copy({ migrations: ['CREATE TABLE t (x)'] })
  const { db } = copy
  const sql = `INSERT INTO t VALUES (${name} * ${name})`
  await db.run(sql, { [name]: 1 })
  await db.batch([{ sql, params: { [name]: 2 } }])
  await db.transaction((tx) => tx.table(sql, { [name]: 3 }))
  await db.transaction((tx) => tx.exec(sql, { [name]: 4 }))
  expect(await db.all(`SELECT sum(x) + ${name} AS n FROM t`, { [name]: 1 })).toEqual([{ n: 31 }])
  // Members of earlier releases reject such a log entry, so all members must.
  await expect(copy.propose(['batch', [sql, { [name]: 1 }, null]])).rejects.toThrow('has no value')
})

test('a bare name takes precedence, and two values for one name are refused', async () => {
  const { db } = new Copy()
  expect(await db.get('SELECT $a AS a', { $a: 1, a: 2 })).toEqual({ a: 2 })
  await expect(db.get('SELECT $a, :a', { $a: 1, ':a': 2 })).rejects.toThrow('two values')
})

test.each([
  'SELECT sum(x = :a), sum(x = :b) FROM t',
  'SELECT DISTINCT :a AS first, *, @b, $a /* last */ FROM t ORDER BY x, :b',
  "WITH c AS (SELECT :b, :a) SELECT :a, '?', :b, (SELECT max(:a, :b)) UNION SELECT :b, 1, :a, 2;",
  'SELECT x IS DISTINCT FROM :a, x IS DISTINCT FROM :b FROM t',
  'INSERT INTO t SELECT :b RETURNING :a, :b',
  'SELECT ?2, ?1',
])('the columns of %s have the names that SQLite gives them', async (sql) => {
  const schema = 'CREATE TABLE t (x); INSERT INTO t VALUES (1)'
  const plain = openDriver(':memory:')
  plain.exec(schema)
  const { columns } = plain.prepare(sql)
  plain.close()
  const { db } = new Copy({ migrations: [schema] })
  const params = sql.includes('?1') ? [1, 2] : { a: 1, b: 2 }
  const rows = [
    await db.get(sql, params),
    (await db.all(sql, params))[0],
    (await db.batch([{ sql, params }]))[0]?.rows[0],
    (await db.transaction((tx) => tx.run(sql, params))).rows[0],
  ]
  for (const row of rows) expect(Object.keys(row ?? {})).toEqual(columns)
  expect((await db.table(sql, params)).columns).toEqual(columns)
})

test('the result of a log entry keeps the column names of earlier releases', async () => {
  const result = await new Copy().propose(['batch', ['SELECT :a, :b', { a: 1, b: 2 }, null]])
  expect(result).toEqual([[['?', '?'], [[1, 2]], 0, 0]])
})
