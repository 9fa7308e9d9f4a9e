/** The spans of SQL, and the stacks of its errors. */
import { SpanKind } from '@opentelemetry/api'
import { beforeAll, describe, expect, test, vi } from 'vitest'
import type { Telemetry } from '../../packages/kontiki/src/index.ts'
import type { Database } from '../../packages/sqlite/src/index.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { durationMs, errorOf, Traces } from './sdk.ts'
import { closing, databaseAs, newPlace, sqlite, storeAs, type Way, ways } from './subjects.ts'

beforeAll(provideDriver, 900_000)

const migrations = [
  `CREATE TABLE users (name TEXT UNIQUE); INSERT INTO users VALUES ('secret');
   CREATE TABLE posts (author TEXT REFERENCES users (name) DEFERRABLE INITIALLY DEFERRED)`,
]
const insert = 'INSERT INTO users VALUES (?)'
const duplicate = "INSERT INTO users VALUES ('secret')"
const orphan = "INSERT INTO posts VALUES ('secret author')"
const slowQuery = `WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 900000)
  SELECT sum(n) FROM c`

async function open(place: string, way: Way, telemetry?: Telemetry): Promise<Database> {
  if (place === 'alone') return await databaseAs(way, telemetry, migrations)
  return (await storeAs(way, telemetry, { db: sqlite.defineDatabase({ migrations }) })).machines.db
}

async function useEachCall(db: Database): Promise<void> {
  await db.run(insert, ['secret 1'])
  await db.get('SELECT * FROM users', [], { consistency: 'stale' })
  await errorOf(db.run(duplicate))
  await errorOf(db.all('SELECT * FROM users WHERE name = "secret"'))
  await db.batch([2, 3].map((n) => ({ sql: insert, params: [`secret ${n}`] })))
  await db.transaction((tx) => tx.exec('DELETE FROM posts'))
  await errorOf(db.transaction(() => Promise.reject(new RangeError('secret'))))
  const tx = await db.begin()
  await tx.run(orphan)
  await errorOf(tx.commit())
}

/** Expects that each kind of failure has a stack with the function that has awaited it. */
async function expectCallersInStacks(db: Database): Promise<void> {
  const tx = await db.begin()
  await tx.run(orphan)
  const calls = [
    () => tx.run(duplicate),
    () => tx.exec(duplicate),
    () => tx.batch([{ sql: duplicate }]),
    () => tx.commit(),
    () => tx.get('SELECT 1'),
    () => db.table(duplicate),
    () => db.all('SELECT * FROM missing'),
    () => db.get('SELECT * FROM missing', [], { consistency: 'stale' }),
    () => db.batch([{ sql: duplicate }]),
    () => db.call('missing'),
    () => db.transaction((inner) => inner.run(duplicate)),
    () => db.transaction((inner) => inner.run(orphan)),
  ]
  async function registerUser(call: () => Promise<unknown>): Promise<void> {
    await call()
  }
  for (const call of calls) {
    const error = await errorOf(registerUser(call))
    expect(error).toBeInstanceOf(sqlite.SqlError)
    expect.soft(error.stack, String(call)).toMatch(/registerUser .*sql\.slow\.test\.ts:\d+/)
  }
}

describe.each(['alone', 'in a store'])('a database %s', (place) => {
  test.each(ways)('has one span for each call, with its time and error: %s', async (way) => {
    const traces = new Traces()
    const db = await open(place, way, traces.telemetry)
    const withoutRequests = (lines: string[]) =>
      lines.filter((line) => place !== 'alone' || !/^ +kontiki\.(propose|query)$/.test(line))
    expect(withoutRequests(await traces.request(() => useEachCall(db)))).toEqual([
      'INSERT users',
      'SELECT users',
      'INSERT users: SQLITE_CONSTRAINT_UNIQUE',
      'SELECT users: SQLITE_ERROR',
      'BATCH INSERT users',
      'TRANSACTION',
      '  DELETE posts',
      'TRANSACTION: RangeError',
      'TRANSACTION: SQLITE_CONSTRAINT_FOREIGNKEY',
      '  INSERT posts',
    ])

    // The pings that accompany a slow query have no spans.
    const slow = await traces.request(() => db.get(slowQuery))
    expect(slow).toEqual(place === 'alone' ? ['SELECT c', '  kontiki.query'] : ['SELECT c'])
    const requestMs = durationMs(traces.last('request'))
    expect(durationMs(traces.last('SELECT c'))).toBeGreaterThan(requestMs / 2)

    const concurrent = Array.from({ length: 10 }, (_, n) =>
      traces.request(async () => {
        await db.transaction((tx) => tx.run(insert, [`inside ${n}`]))
        await db.run(insert, [`outside ${n}`])
      }),
    )
    for (const lines of await Promise.all(concurrent)) {
      expect(withoutRequests(lines)).toEqual(['TRANSACTION', '  INSERT users', 'INSERT users'])
      const ofWrite = lines.slice(lines.indexOf('INSERT users'))
      expect(ofWrite.includes('  kontiki.propose')).toBe(place === 'alone')
    }
    await expectCallersInStacks(db)
  })
})

test.each(ways)("without a tracer, an error's stack names the caller: %s", async (way) => {
  const limit = Error.stackTraceLimit
  await expectCallersInStacks(await open('alone', way))
  expect(Error.stackTraceLimit).toBe(limit)
})

test("spans have the attributes of OpenTelemetry's conventions for databases", async () => {
  const traces = new Traces()
  const db = await open('in a store', 'member', traces.telemetry)
  await useEachCall(db)
  expect(traces.last('INSERT users').kind).toBe(SpanKind.CLIENT)
  expect(traces.last('INSERT users').attributes).toEqual({
    'db.system.name': 'sqlite',
    'db.namespace': 'db',
    'db.operation.name': 'INSERT',
    'db.query.summary': 'INSERT users',
    'db.query.text': insert,
    'db.response.status_code': 'SQLITE_CONSTRAINT_UNIQUE',
    'error.type': 'SQLITE_CONSTRAINT_UNIQUE',
    'kontiki.outcome': 'notApplied',
  })
  expect(traces.last('BATCH INSERT users').attributes).toMatchObject({
    'db.operation.name': 'BATCH INSERT',
    'db.operation.batch.size': 2,
    'db.query.text': insert,
  })
  await errorOf(db.call('rename', ['secret']))
  expect(traces.last('CALL rename').attributes['db.stored_procedure.name']).toBe('rename')
})

test('a rollback has an error only if the last statement has failed', async () => {
  const traces = new Traces()
  const db = await open('in a store', 'member', traces.telemetry)
  const lines = await traces.request(async () => {
    for (const recovers of [false, true]) {
      const tx = await db.begin()
      await errorOf(tx.run(duplicate))
      if (recovers) await tx.get('SELECT 1')
      await tx.rollback()
    }
  })
  const transactions = lines.filter((line) => line.startsWith('TRANSACTION'))
  expect(transactions).toEqual(['TRANSACTION: SQLITE_CONSTRAINT_UNIQUE', 'TRANSACTION'])
})

test.each([false, true])('transaction calls a wrapped begin; traced: %s', async (isTraced) => {
  const db = await open('in a store', 'member', isTraced ? new Traces().telemetry : undefined)
  const begin = vi.spyOn(db, 'begin')
  await db.transaction((tx) => tx.run(insert, ['Ada']))
  expect(begin).toHaveBeenCalledOnce()
})

test('a value that looks like a name stays out of the spans', async () => {
  const traces = new Traces()
  const db = await open('in a store', 'member', traces.telemetry)
  const lines = await traces.request(async () => {
    await db.run('CREATE TABLE notes (text DEFAULT secret)')
    await errorOf(db.run("INSERT INTO users VALUES ('it's secret')"))
    await errorOf(db.batch([{ sql: duplicate }, { sql: 'DELETE FROM users WHERE name = secret' }]))
    await errorOf(db.run({ secret: true } as never))
  })
  expect(lines.map((line) => line.split(':')[0])).toEqual([
    'CREATE',
    'INSERT users',
    'BATCH',
    'SQL',
  ])
  expect(traces.spans.filter((one) => 'db.query.text' in one.attributes)).toEqual([])
})

test('a database alone keeps the spans of its requests, except in the background', async () => {
  const traces = new Traces()
  const db = await open('alone', 'member', traces.telemetry)
  // The member has announced its build of SQLite, and has run the migration.
  expect(traces.ended('kontiki.propose')).toEqual([])
  expect(await traces.request(() => db.run(insert, ['Ada']))).toContain('  kontiki.propose')
})

test('in an outage, statements and transactions end their spans with the error', async () => {
  const traces = new Traces()
  const member = await sqlite.openDatabase(newPlace())
  const servers = member.server.address
  await member.close()
  const db = closing(
    sqlite.connectDatabase({ servers, telemetry: traces.telemetry, timeoutMs: 400 }),
  )
  const calls = () => Promise.all([db.get('SELECT 1'), db.begin()].map(errorOf))
  const lines = await traces.request(calls)
  expect(lines).toEqual(['SELECT: TIMEOUT', '  kontiki.query: TIMEOUT', 'TRANSACTION: TIMEOUT'])
})
