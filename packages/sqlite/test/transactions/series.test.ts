/** Statements that are sent together, or run without a wait, have the effect of single ones. */
import { promiseHooks } from 'node:v8'
import { KontikiError } from 'kontiki'
import { Random } from 'kontiki/internal/base/random.js'
import { beforeEach, expect, test, vi } from 'vitest'
import { decodeRequest, isRequest } from '../../src/engine/requests.ts'
import { Trial } from '../../src/engine/trial.ts'
import { encodeError, malformed, type Table } from '../../src/engine/values.ts'
import { ShellSession } from '../../src/session/shell-session.ts'
import { requireDriver, SimulatedCopy, untilTestEnds } from './simulated.ts'

beforeEach(requireDriver)

const insert = 'INSERT INTO t VALUES (?, ?)'
const range = (length: number) => Array.from({ length }, (_, i) => i)
const inserts = (count: number) => range(count).map((i) => ({ sql: insert, params: [i + 1, 'a'] }))

async function open(schema = ['CREATE TABLE t (id INTEGER PRIMARY KEY, note)']) {
  const copy = new SimulatedCopy()
  for (const sql of schema) await copy.write(sql)
  return copy
}

/** Returns a client, and the kinds of its requests for statements. */
function connect(copy: SimulatedCopy, { hasSeries = true } = {}) {
  const kinds: string[] = []
  const db = copy.connect({
    async query(bytes, settings) {
      const kind = bytes.length > 0 && isRequest(bytes) ? decodeRequest(bytes).kind : ''
      if (kind.startsWith('step')) kinds.push(kind)
      if (kind === 'steps' && !hasSeries) return encodeError(malformed())
      return await copy.route.query(bytes, settings)
    },
  })
  return { db, kinds }
}

test('a client sends the batch of a transaction in few requests', async () => {
  const { db, kinds } = connect(await open())
  const results = await db.transaction((tx) => tx.batch(inserts(600)))
  expect(results.map(({ lastInsertRowid }) => lastInsertRowid)).toEqual(range(601).slice(1))
  expect(kinds.length).toBeLessThan(10)
  expect(await db.get('SELECT count(*) AS n FROM t')).toEqual({ n: 600 })
})

test('a failure in such a batch has its position, and the transaction continues', async () => {
  const { db } = connect(await open())
  await db.transaction(async (tx) => {
    await tx.run(insert, [30, 'first'])
    const failure = { code: 'SQLITE_CONSTRAINT_PRIMARYKEY', statement: 29 }
    await expect(tx.batch(inserts(50))).rejects.toMatchObject(failure)
    await tx.batch(inserts(3))
  })
  expect((await db.table('SELECT id FROM t')).rows.flat()).toEqual([1, 2, 3, 30])
})

test('a leader of the last release gets the statements one by one', async () => {
  const { db, kinds } = connect(await open(), { hasSeries: false })
  await db.transaction((tx) => tx.batch(inserts(20)))
  expect(kinds.filter((kind) => kind === 'steps')).toHaveLength(1)
  expect(await db.get('SELECT count(*) AS n FROM t')).toEqual({ n: 20 })
})

test('each of many slow statements has its own timeout', async () => {
  const copy = await open()
  copy.slowDownTrials()
  const slow = { sql: "INSERT INTO t (note) VALUES ('takes 400 ms')" }
  await using tx = await copy.db.begin({ timeoutMs: 1000 })
  // This moves the trial to a helper.
  await tx.exec('PRAGMA foreign_keys = OFF')
  await tx.batch(new Array(10).fill(slow))
  expect(copy.clock.now()).toBeGreaterThan(2000)
})

const parent = 'CREATE TABLE t (id INTEGER PRIMARY KEY, note)'
const child = 'CREATE TABLE c (id INTEGER PRIMARY KEY, note REFERENCES t ON DELETE CASCADE'
const schemas = [
  [parent, `${child})`],
  [parent, `${child} DEFERRABLE INITIALLY DEFERRED)`],
  [
    parent,
    `${child})`,
    `CREATE TRIGGER before BEFORE INSERT ON t
       BEGIN REPLACE INTO c VALUES (1000 + new.id + changes(), NULL); END`,
  ],
]

/** Returns a script whose statement at `faultAt` fails, at once or at its commit. */
function scriptOf(random: Random, faultAt: number): string[] {
  return range(30).map((i) => {
    if (i === faultAt) {
      const verb = random.pick(['INSERT', 'INSERT OR FAIL', 'INSERT OR ROLLBACK'])
      const duplicate = `${verb} INTO t VALUES (99, 'new'), (0, 'again')`
      return random.pick([duplicate, `INSERT INTO c VALUES (NULL, ${i + 1})`])
    }
    if (i === 25) return random.pick(['DELETE FROM t WHERE id = 3', 'UPDATE t SET note = id'])
    if (i === 9) return 'INSERT INTO c VALUES (NULL, 3)'
    return `INSERT INTO t VALUES (${i}, ${random.pick(["'it''s'", '0.1', "x'00'", '-7'])})`
  })
}

test.for(range(24))('script %i has the effect of its single statements', async (seed) => {
  const random = new Random(seed)
  const script = scriptOf(random, random.pick([-1, 1, 12, 20, 29]))
  const start = [[], ['BEGIN'], [], ['PRAGMA foreign_keys = OFF', 'BEGIN']][seed % 4] ?? []
  const run = async (areTogether: boolean) => {
    const { db } = await open(schemas[seed % 3])
    const session = new ShellSession(db)
    const changes: number[] = []
    const note = (table: Table) => void changes.push(table.changes)
    let failure: unknown = null
    try {
      for (const sql of start) await session.execute(sql)
      if (areTogether) await session.executeChanges(script, note)
      else for (const sql of script) note(await session.execute(sql))
      if (session.inTransaction) await session.execute('COMMIT')
    } catch (error) {
      failure = String(error)
    }
    await session.execute('ROLLBACK')
    const { rows } = await db.table('SELECT *, typeof(note) FROM t UNION ALL SELECT *, 0 FROM c')
    return { changes, failure, rows }
  }
  expect(await run(true)).toEqual(await run(false))
})

test.for(['SELECT 1', 'BEGIN'])('a script after %s is sent together', async (start) => {
  const copy = await open()
  const { db, kinds } = connect(copy)
  const session = new ShellSession(db)
  const script = range(100).map((i) => `INSERT INTO t VALUES (${i}, 'row ${i}')`)
  await session.execute(start)
  await session.executeChanges(script, () => {})
  if (session.inTransaction) await session.execute('COMMIT')
  expect(kinds.length + copy.log.length).toBeLessThan(10)
  expect(await db.get('SELECT count(*) AS n FROM t')).toEqual({ n: 100 })
})

const notes = (verb = 'INSERT') => range(20).map((i) => `${verb} INTO t (note) VALUES (${i})`)
const withDefault = (value: string) => [`CREATE TABLE t (note, time DEFAULT (${value}))`]
const trigger = (event: string) =>
  `CREATE TRIGGER count AFTER ${event} ON t BEGIN SELECT count(*) FROM t; END`

test.for([
  { what: 'seconds', schema: withDefault('CURRENT_TIMESTAMP'), commits: 1 },
  { what: 'formatted seconds', schema: withDefault("strftime('%s')"), commits: 1 },
  { what: 'milliseconds', schema: withDefault("unixepoch('subsec')"), commits: 20 },
  { what: 'formatted milliseconds', schema: withDefault("strftime('%H:%M:%f')"), commits: 20 },
  { what: 'Julian days', schema: withDefault('julianday()'), commits: 20 },
  { what: 'a trigger on updates', schema: [parent, trigger('UPDATE')], commits: 1 },
  { what: 'a trigger on inserts', schema: [parent, trigger('INSERT')], commits: 20 },
  { what: 'OR IGNORE', verb: 'INSERT OR IGNORE', commits: 1 },
  { what: 'OR REPLACE', verb: 'INSERT OR REPLACE', commits: 20 },
  { what: 'REPLACE', verb: 'replace', commits: 20 },
])('20 inserts with $what have $commits commits', async ({ schema, verb, commits }) => {
  const copy = await open(schema)
  const session = new ShellSession(copy.db)
  await session.execute('DELETE FROM t')
  const entriesBefore = copy.log.length
  await session.executeChanges(notes(verb), () => {})
  expect(copy.log.length - entriesBefore).toBe(commits)
})

test('inserts that together exceed a low commandBytesMax are sent one by one', async () => {
  const copy = await open()
  const db = copy.connect({
    async propose(bytes, settings) {
      if (bytes.length > 300) throw new KontikiError('TOO_LARGE', 'notApplied', 'too large')
      return await copy.route.propose(bytes, settings)
    },
  })
  await new ShellSession(db).executeChanges(notes(), () => {})
  expect((await db.table('SELECT note FROM t')).rows.flat()).toEqual(range(20))
})

test("a statement in a member's transaction needs few promises", async () => {
  const copy = await open()
  await using tx = await copy.connect({ copy: copy.asOwnCopy() }).begin()
  await tx.run(insert, [0, 'first'])
  let count = 0
  const stopCounting = promiseHooks.onInit(() => void count++)
  for (const { sql, params } of inserts(50)) await tx.run(sql, params)
  stopCounting()
  expect(count / 50).toBeLessThan(10)
})

test("a member's trial stays open while it is used, and ends when it is idle", async () => {
  const copy = await open()
  await using tx = await copy.connect({ copy: copy.asOwnCopy() }).begin({ holdMs: 60_000 })
  const runs = untilTestEnds(vi.spyOn(Trial.prototype, 'run')).mock.calls
  const replayCount = () => runs.filter(([one]) => one.kind === 'step' && one.replayed[0]).length
  for (const { sql, params } of inserts(5)) {
    await tx.run(sql, params)
    await copy.clock.sleep(6000)
  }
  expect(replayCount()).toBe(0)
  await copy.clock.sleep(5000)
  expect(await tx.get('SELECT count(*) AS n FROM t')).toEqual({ n: 5 })
  expect(replayCount()).toBe(1)
})

test('a look at the promise of an awaited statement does not count for a later one', async () => {
  const { db } = await open()
  await db.transaction(async (tx) => {
    const first = tx.run(insert, [1, 'a'])
    await first
    const second = tx.run(insert, [2, 'b'])
    expect(['changes' in first, Reflect.get(first, 'rows')]).toEqual([false, undefined])
    await second
  })
  expect(await db.get('SELECT count(*) AS n FROM t')).toEqual({ n: 2 })
})

test('a batch with a hole is refused before its first statement', async () => {
  const { db } = await open()
  const statements = inserts(3)
  Reflect.deleteProperty(statements, 1)
  await db.transaction(async (tx) => {
    await expect(tx.batch(statements)).rejects.toMatchObject({ code: 'BAD_INPUT' })
  })
  expect(await db.all('SELECT id FROM t')).toEqual([])
})

test('the shell refuses changes() only outside of a transaction', async () => {
  const { db } = await open(['CREATE TABLE changes (n)'])
  const shell = new ShellSession(db)
  const script = ['INSERT INTO changes (n) VALUES (7)', 'INSERT INTO changes VALUES (changes())']
  await shell.execute(script[0] as string)
  await expect(shell.execute(script[1] as string)).rejects.toThrow('put BEGIN before')
  for (const sql of ['BEGIN', ...script, 'COMMIT']) await shell.execute(sql)
  expect(await db.all('SELECT n FROM changes')).toEqual([{ n: 7 }, { n: 7 }, { n: 1 }])
})
