/** Large requests do their work in steps. These tests count that work. */
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { clockOf } from '../../src/client/statements.ts'
import { Scanner } from '../../src/sql/scanner.ts'
import { column, execute, start, transactionBatch } from './hrana.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

/** Calls `before` at each call of a method. A spy would keep the arguments of all calls. */
function observe(owner: object, name: string, before: (first: unknown) => void): void {
  const original = Reflect.get(owner, name)
  onTestFinished(() => void Reflect.set(owner, name, original))
  Reflect.set(owner, name, function (this: unknown, ...args: unknown[]) {
    before(args[0])
    return original.apply(this, args)
  })
}

const rowCount = 1500
/** These words occur in users' data, and must not cause another pass over the tokens. */
const note = 'create temp, replace changes() from __new_t'
const rows = Array.from({ length: rowCount }, (_, i) => `(${i}, '${note}')`)
const insert = `INSERT INTO t VALUES ${rows}`
const inserts = rows.map((_, i) => `INSERT INTO t VALUES (${i}, NULL)`)
const script = (sql: string) => ({ type: 'sequence', sql })
const dump = (sql: string) => script(`PRAGMA foreign_keys=OFF; BEGIN; ${sql}; COMMIT`)
const float = { type: 'float', value: 1 }

test.each([
  ['a dump of many statements', [dump(inserts.join(';'))]],
  ['a dump of one statement', [dump(insert)]],
  ['a batch', [transactionBatch(...inserts)]],
  ['an insert after WITH', [dump(`WITH n AS (VALUES ${rows}) INSERT INTO t SELECT * FROM n`)]],
  ['an insert with a float', [execute(`${insert} RETURNING :a`, { args: [float] })]],
  ['a prepared insert', [{ type: 'describe', sql: `${insert} RETURNING id` }, execute(insert)]],
  ['a long query', [execute(insert), dump(`SELECT 1 FROM t WHERE (id, note) IN (VALUES ${rows})`)]],
  [
    'an insert whose foreign keys are checked',
    [script(`BEGIN; PRAGMA foreign_keys=OFF; PRAGMA foreign_keys=ON; ${insert}; COMMIT`)],
  ],
])('%s reads few tokens between two chances to pause', async (_, requests) => {
  const { db, stream } = await start('CREATE TABLE t (id INTEGER PRIMARY KEY, note)')
  let tokens = 0
  let mostTokens = 0
  observe(Scanner.prototype, 'token', () => (mostTokens = Math.max(mostTokens, ++tokens)))
  observe(clockOf(db), 'pace', () => (tokens = 0))
  const results = await stream.send(...requests)
  expect(results.filter(({ code }) => code !== undefined)).toEqual([])
  expect(await column(db, 'SELECT count(DISTINCT id) FROM t')).toEqual([rowCount])
  expect(mostTokens).toBeLessThan(5000)
})

test('a dump that fails in its last part changes nothing', async () => {
  const { db, stream } = await start('CREATE TABLE t (id INTEGER PRIMARY KEY, note)')
  const [result] = await stream.send(dump([...inserts, inserts[0]].join(';')), { type: 'close' })
  expect(result.code).toMatch(/^SQLITE_CONSTRAINT/)
  expect(await column(db, 'SELECT count(*) FROM t')).toEqual([0])
})

test('a rebuild in the first part of a long batch keeps the child rows', async () => {
  const create = 'CREATE TABLE t (id INTEGER PRIMARY KEY, note)'
  const { db, stream } = await start(`${create}; ${inserts[0]};
    CREATE TABLE children (parent REFERENCES t ON DELETE CASCADE); INSERT INTO children VALUES (0)`)
  const copy = 'CREATE TABLE saved AS SELECT * FROM t'
  const rebuild = [copy, 'DROP TABLE t', create, 'INSERT INTO t SELECT * FROM saved']
  await stream.send(transactionBatch(...rebuild, ...inserts.slice(1)))
  expect(await column(db, 'SELECT count(*) FROM t')).toEqual([rowCount])
  expect(await column(db, 'SELECT parent FROM children')).toEqual([0])
})
