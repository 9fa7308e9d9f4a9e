/** Named parameters with and without their prefixes. */
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import { Copy } from './copy.ts'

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
