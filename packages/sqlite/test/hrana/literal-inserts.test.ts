/** The literals of a long script become parameters, and store the same values. */
import { KontikiError } from 'kontiki'
import { Random } from 'kontiki/internal/base/random.js'
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { withLiteralsBound } from '../../src/client/literal-inserts.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { SqlError } from '../../src/index.ts'
import { libsqlHandler } from '../../src/libsql.ts'
import { requireDriver, SimulatedCopy } from '../transactions/simulated.ts'
import { close, RawStream } from './hrana.ts'

beforeEach(requireDriver)

const schema = `CREATE TABLE "t ""1""" (plain, a TEXT, b INTEGER, c REAL, d NUMERIC);
  CREATE TABLE copies (plain);
  CREATE TRIGGER copy AFTER INSERT ON "t ""1""" BEGIN INSERT INTO copies VALUES (new.plain); END`
const described = (name: string) => `typeof(${name}), quote(${name}), hex(${name})`
const queries = [
  `SELECT ${['plain', 'a', 'b', 'c', 'd'].map(described)} FROM "t ""1""" ORDER BY rowid`,
  `SELECT ${described('plain')} FROM copies ORDER BY rowid`,
]

const corners = [
  ...['0', '-0', '007', '9007199254740993', '9223372036854775807', '-9223372036854775808'],
  ...['1.0', '-0.0', '1e3', '1E-400', '9.0e+999', '-9.0e+999', '0.1', '2.4703282292062328e-324'],
  ...["''", "''''", "'1'", "'1.50'", "'?, :a)'", "'-- é 😀\n'", "x''", "X'00fF'", 'NULL', 'null'],
  "'it''s Ada''s'",
  "replace('a\\nb','\\n',char(10))",
]
/** A statement with one of these keeps all of its literals. */
const others = ['9223372036854775808', '0x10', '1_000', '.5', '5.', '- 5', '1 + 1', 'TRUE', '(9)-5']

function literalFrom(random: Random): string {
  const digits = (count: number) =>
    Array.from({ length: count }, () => random.pick([...'0123456789']))
  const real = `${digits(3).join('')}.${digits(20).join('')}e-${digits(2).join('')}`
  return random.pick([random.pick(corners), random.pick(corners), real])
}

function start() {
  const { db } = new SimulatedCopy({ migrations: [schema] })
  const stream = new RawStream(libsqlHandler(db, { insecure: true }))
  const send = async (sql: string) => (await stream.send({ type: 'sequence', sql }, close))[0]
  return { db, send }
}

test.each(['', 'PRAGMA foreign_keys=OFF;'])(
  '%s a script stores what SQLite stores',
  async (first) => {
    const random = new Random(1)
    const row = (literal: string) => `(${literal},${literal}, ${literal} ,\n${literal},${literal})`
    const rows = [...corners, ...others].flatMap((literal) => [row(literal), row(literal)])
    for (let i = 0; i < 100; i++)
      rows.push(`${row(literalFrom(random))}, ${row(literalFrom(random))}`)
    const inserts = rows.map((values) => `INSERT INTO "t ""1""" VALUES${values};`)
    const script = `${first} BEGIN; ${inserts.join('\n')} COMMIT`
    const plain = openDriver(':memory:')
    onTestFinished(() => plain.close())
    plain.exec(`${schema}; ${script}`)
    const { db, send } = start()
    expect(await send(script)).toEqual({ type: 'sequence' })
    for (const sql of queries) {
      expect((await db.table(sql)).rows).toEqual(plain.prepare(sql).all())
    }
  },
)

test('the inserts of a long script share their prepared statement', async () => {
  const { db, send } = start()
  const tables = vi.spyOn(db, 'tables')
  const inserts = Array.from({ length: 100 }, (_, i) => `INSERT INTO copies VALUES ('no. ${i}');`)
  await send(`BEGIN; ${inserts.join('')} COMMIT`)
  const texts = new Set(tables.mock.lastCall?.[0].map(({ sql }) => sql))
  expect([...texts]).toEqual([
    "INSERT INTO copies VALUES ('no. 0')",
    'INSERT INTO copies VALUES(?)',
  ])
})

test.each(corners)('%j becomes a parameter', (literal) => {
  const sql = `INSERT OR IGNORE INTO [t] ("a", b) VALUES (1, ${literal})`
  expect(withLiteralsBound({ sql, params: [] }).sql).toMatch(/VALUES\(\?,[^'\d]+\)$/)
})

test.each([
  "INSERT INTO t VALUES (x'0')",
  "INSERT INTO t VALUES ('a\0')",
  "INSERT INTO t VALUES ('a' 'b')",
  'INSERT INTO t VALUES ((1) 2.5)',
  'INSERT INTO t VALUES (1, ?)',
  'INSERT INTO t VALUES (1) RETURNING 2',
  'INSERT INTO t VALUES (1) ON CONFLICT (a) WHERE b = 1 DO NOTHING',
  'INSERT INTO t VALUES (likelihood(1, 0.5))',
  'INSERT INTO t SELECT 1 ORDER BY 1',
])('%j stays as it is', (sql) => {
  const statement = { sql, params: [] }
  expect(withLiteralsBound(statement)).toBe(statement)
})

test('a statement with more values than SQLite has parameters stays as it is', () => {
  const statement = { sql: `INSERT INTO t VALUES (1)${',(1)'.repeat(40_000)}`, params: [] }
  expect(withLiteralsBound(statement) === statement).toBe(true)
})

const longScript = `BEGIN; ${'INSERT INTO copies VALUES (-1);'.repeat(100)} COMMIT`

test.each([
  new SqlError('TOO_LARGE', 'a write has at most 16000000 bytes'),
  new KontikiError('TOO_LARGE', 'notApplied', 'larger writes are not active yet'),
])('a script is sent with its literals if %s', async (tooLarge) => {
  const { db, send } = start()
  const tables = vi.spyOn(db, 'tables').mockRejectedValueOnce(tooLarge)
  await send(longScript)
  expect(tables.mock.lastCall?.[0][1]?.sql).toBe('INSERT INTO copies VALUES (-1)')
  expect(await db.get('SELECT sum(plain) AS sum FROM copies')).toEqual({ sum: -100 })
})

test('a script with an unknown outcome is not sent again', async () => {
  const { db, send } = start()
  const tables = vi.spyOn(db, 'tables')
  tables.mockRejectedValueOnce(new KontikiError('TIMEOUT', 'unknown', 'no answer'))
  expect(await send(longScript)).toMatchObject({ code: 'OUTCOME_UNKNOWN' })
  expect(tables).toHaveBeenCalledOnce()
})
