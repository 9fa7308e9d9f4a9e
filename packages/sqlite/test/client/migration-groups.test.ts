/** A long list of migrations shares entries, and has the results of one entry for each. */
import { KontikiError } from 'kontiki'
import { beforeEach, expect, test } from 'vitest'
import { Database } from '../../src/client/database.ts'
import { revision6 } from '../../src/engine/features.ts'
import { encode, malformed } from '../../src/engine/values.ts'
import { requireDriver, SimulatedCopy } from '../transactions/simulated.ts'

beforeEach(requireDriver)

function tables(prefix: string, count = 10): string[] {
  const create = (name: string) => `CREATE TABLE ${name} (v); INSERT INTO ${name} VALUES (1)`
  return Array.from({ length: count }, (_, i) => create(prefix + i))
}

const family = `CREATE TABLE parent (id INTEGER PRIMARY KEY, name);
  CREATE TABLE child (id REFERENCES parent ON DELETE CASCADE);
  CREATE TABLE late (id REFERENCES parent DEFERRABLE INITIALLY DEFERRED);
  INSERT INTO parent VALUES (1, 'a'); INSERT INTO child VALUES (1)`

const rebuild = `CREATE TABLE next (id INTEGER PRIMARY KEY, name);
  INSERT INTO next SELECT * FROM parent; DROP TABLE parent; ALTER TABLE next RENAME TO parent`

/** Returns the error of the last list, and the schema and rows after all lists have run. */
async function outcomeOf(lists: readonly string[][], copy = new SimulatedCopy()) {
  let error: string | undefined
  for (const list of lists) {
    await new Database(copy.route, list).ready().catch(({ code, message }) => {
      error = `${code} ${message}`
    })
    if (error !== undefined) break
  }
  const schema = await copy.rows('SELECT name, sql FROM sqlite_schema ORDER BY name')
  const read = (table: string) => copy.rows(`SELECT * FROM ${table}`)
  const rows = await Promise.all(['parent', 'child', 'late', '_kontiki_migrations'].map(read))
  return { error, schema, rows }
}

test.each([
  ['a mistake', ['CREATE TABLE a0 (v)'], /^SQLITE_ERROR migration 12: /],
  [
    'a deferred key that only the next script satisfies',
    ['INSERT INTO late VALUES (2)', "INSERT INTO parent VALUES (2, 'b')"],
    /^SQLITE_CONSTRAINT_FOREIGNKEY migration 12: /,
  ],
  [
    'a pragma that ends with its script',
    [
      'PRAGMA defer_foreign_keys = ON',
      "INSERT INTO child VALUES (2); INSERT INTO parent VALUES (2, 'b')",
    ],
    /^SQLITE_CONSTRAINT_FOREIGNKEY migration 13: /,
  ],
  [
    'a temporary table that ends with its script',
    ['CREATE TEMP TABLE scratch (v)', 'INSERT INTO scratch VALUES (1)'],
    /migration 13: no such table/,
  ],
  ['a rebuild without foreign keys', [`PRAGMA foreign_keys = OFF; ${rebuild}`], null],
  ['a rebuild that must keep its children', [rebuild], null],
  ['a cascade after a rebuild', [rebuild, 'DELETE FROM parent'], null],
  [
    'a dropped parent that only the next script brings back',
    [
      'INSERT INTO late VALUES (1)',
      'DROP TABLE parent',
      "CREATE TABLE parent (id INTEGER PRIMARY KEY, name); INSERT INTO parent VALUES (1, 'b')",
    ],
    /^SQLITE_CONSTRAINT_FOREIGNKEY migration 13: /,
  ],
  [
    'a trigger that breaks a deferred key',
    [
      'CREATE TRIGGER orphan AFTER INSERT ON a0 BEGIN INSERT INTO late VALUES (2); END',
      'INSERT INTO a0 VALUES (2)',
      "INSERT INTO parent VALUES (2, 'b')",
    ],
    /^SQLITE_CONSTRAINT_FOREIGNKEY migration 13: /,
  ],
  [
    'a conflict that rolls back',
    ["INSERT OR ROLLBACK INTO parent VALUES (1, 'b')"],
    /^SQLITE_CONSTRAINT_PRIMARYKEY migration 12: /,
  ],
  [
    'a trigger that reads the last rowid',
    [
      `CREATE TRIGGER follow AFTER INSERT ON a0
        BEGIN INSERT INTO parent VALUES (NULL, last_insert_rowid() || ' ' || changes()); END`,
      'INSERT INTO a0 VALUES (2)',
    ],
    null,
  ],
  [
    'a full-text index',
    [
      'CREATE VIRTUAL TABLE words USING fts5(v)',
      "INSERT INTO words VALUES ('a')",
      "INSERT INTO words VALUES ('b')",
      'INSERT INTO parent SELECT NULL, hex(block) FROM words_data',
    ],
    null,
  ],
  ['a count of changes', ['INSERT INTO parent VALUES (5, changes())'], null],
  ['a last rowid', ['INSERT INTO parent VALUES (5, last_insert_rowid())'], /^REFUSED migration 12/],
])('a list with %s ends as if each script came in its own deploy', async (_, scripts, error) => {
  const all = [family, ...tables('a'), ...scripts, ...tables('b', 2)]
  const singly = await outcomeOf(all.map((_, at) => all.slice(0, at + 1)))
  expect(singly.error).toEqual(error === null ? undefined : expect.stringMatching(error))
  expect(await outcomeOf([all])).toEqual(singly)
})

test('a long list needs few entries, also for clients that start together', async () => {
  const copy = new SimulatedCopy()
  const migrations = tables('t', 150)
  await Promise.all([1, 2].map(() => new Database(copy.route, migrations).ready()))
  expect(await copy.rows('SELECT count(*) FROM _kontiki_migrations')).toEqual([[150]])
  expect(await copy.rows('SELECT v FROM t0 UNION ALL SELECT v FROM t149')).toEqual([[1], [1]])
  const entries = copy.log.filter(({ command }) => Buffer.from(command).includes('migrate'))
  expect(entries.length).toBeLessThanOrEqual(4)
})

test('each script of a group gets its own random values', async () => {
  const inserts = Array(10).fill('INSERT INTO t VALUES (random())')
  const { db } = new SimulatedCopy({ migrations: ['CREATE TABLE t (v UNIQUE)', ...inserts] })
  expect(await db.get('SELECT count(*) AS n FROM t')).toEqual({ n: 10 })
})

test('a group whose first script has run ends before the scripts without a trial', async () => {
  const copy = new SimulatedCopy()
  const [first = '', ...further] = tables('t', 3)
  expect(await copy.propose(['migrate', 1, first])).toBe(null)
  expect(await copy.propose(['migrate', 1, first, ...further])).toBe(1)
  expect(await copy.propose(['migrate', 2, ...(further as [string, string])])).toBe(3)
})

test('before the sixth revision, a group is malformed, and the scripts go singly', async () => {
  const copy = new SimulatedCopy()
  copy.features = copy.features.filter((name) => name !== revision6)
  const group = ['migrate', 1, 'SELECT 1', 'SELECT 2'] as const
  await expect(copy.propose(group)).rejects.toThrow(malformed())
  await expect(copy.propose(['write', encode(group), true, true])).rejects.toThrow(malformed())
  await new Database(copy.route, tables('t', 20)).ready()
  expect(await copy.rows('SELECT count(*) FROM _kontiki_migrations')).toEqual([[20]])
})

test('ready waits until a full disk has space for the migrations', async () => {
  const { route, clock } = new SimulatedCopy()
  const fullUntil = clock.now() + 10_000
  const full = () => Promise.reject(new KontikiError('DISK_FULL', 'notApplied', 'it is full'))
  const propose: typeof route.propose = (...call) =>
    clock.now() < fullUntil ? full() : route.propose(...call)
  const db = new Database({ ...route, propose }, tables('t', 1))
  await expect(db.ready({ timeoutMs: 2000 })).rejects.toMatchObject({ code: 'DISK_FULL' })
  await db.ready()
  expect(await db.all('SELECT v FROM t0')).toEqual([{ v: 1 }])
})
