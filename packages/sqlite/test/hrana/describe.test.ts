/** The clients for Rust and Python describe each statement, which must not delay a quick one. */
import type { DefinedRunner } from 'kontiki/internal/api/machines/index.js'
import { beforeEach, expect, test, vi } from 'vitest'
import { defineDatabase } from '../../src/index.ts'
import { libsqlHandler } from '../../src/libsql.ts'
import type { DatabaseFile } from '../../src/member/database-file.ts'
import { openSimulated } from '../../src/member/simulated.ts'
import { SimulatedClock } from '../clock.ts'
import { Copy, newFolder } from '../copy.ts'
import { requireDriver } from '../transactions/simulated.ts'
import { RawStream } from './hrana.ts'

beforeEach(requireDriver)

const schema = `CREATE TABLE t (id INTEGER PRIMARY KEY, a);
  CREATE TABLE keyed (id PRIMARY KEY) WITHOUT ROWID;
  WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000)
  INSERT INTO t SELECT i, i FROM n`

async function start() {
  const folder = newFolder()
  const helperMs = vi.fn(() => 0)
  const process = { runtime: new SimulatedClock(), ended: new AbortController().signal, helperMs }
  const file = openSimulated(defineDatabase().create() as DefinedRunner, folder, process)
  const { db } = new Copy({}, folder, file as DatabaseFile)
  for (const sql of schema.split(';')) await db.run(sql)
  const stream = new RawStream(libsqlHandler(db, { insecure: true }))
  const describe = async (sql: string) => (await stream.send({ type: 'describe', sql }))[0]
  return { db, helperMs, stream, describe }
}

test('a quick statement is described without a helper', async () => {
  const { helperMs, describe } = await start()
  for (const sql of [
    'INSERT INTO t (a) VALUES (?)',
    'INSERT INTO t (a) VALUES (?) RETURNING id',
    'UPDATE t SET a = ? WHERE id = ? RETURNING *',
    'SELECT a FROM t WHERE id = ?',
    'SELECT a FROM t WHERE id = ? LIMIT 1',
  ]) {
    helperMs.mockClear()
    expect(await describe(sql)).toHaveProperty('cols')
    expect.soft(helperMs, sql).not.toHaveBeenCalled()
  }
})

test('a description follows the schema, and accepts a table without a rowid', async () => {
  const { db, stream, describe } = await start()
  expect(await describe('DELETE FROM t')).toHaveProperty('cols')
  await db.run('DROP TABLE t')
  expect((await describe('DELETE FROM t')).message).toContain('no such table')
  const insert = 'INSERT INTO keyed VALUES (1) RETURNING id'
  await stream.codes('BEGIN')
  expect(await describe(insert)).toMatchObject({ cols: [{ name: 'id' }] })
  expect(await stream.codes(insert, 'COMMIT')).toEqual(['ok', 'ok'])
})

test('a table of a WITH clause can have the name of the verb', async () => {
  const { describe } = await start()
  const sql = 'WITH replace AS (SELECT 1) REPLACE INTO t (a) SELECT * FROM replace RETURNING id'
  expect(await describe(sql)).toMatchObject({ cols: [{ name: 'id' }] })
})
