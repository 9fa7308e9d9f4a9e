/** A definition works, or is refused when it is created, or causes a warning then. */
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { Database } from '../../src/client/database.ts'
import { decodeQuery } from '../../src/engine/commands.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { Engine, internalTablesSql } from '../../src/engine/engine.ts'
import { realEngineRuntime } from '../../src/engine/engine-runtime.ts'
import { databaseFeatures } from '../../src/engine/features.ts'
import { isRequest } from '../../src/engine/requests.ts'
import { decodeResponse, encode } from '../../src/engine/values.ts'
import { statementsOf } from '../../src/sql/sql-text.ts'
import { Copy, newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const table = 'CREATE TABLE t (id INTEGER PRIMARY KEY, x, at)'
const local = "datetime('now', 'localtime')"
const counting = 'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 3)'
const insert = "INSERT INTO t (x) VALUES ('2001-02-03')"
const trigger = (value: string, event = 'INSERT') =>
  `CREATE TRIGGER touch AFTER ${event} ON t BEGIN UPDATE t SET at = ${value}; END`
const touch = trigger(local)

/** With each of these, the engine refuses `insert`. */
const unusable = [
  touch,
  trigger(`${local} WHERE id = new.id`),
  trigger("strftime('%H', new.x, '+1 day', ('UTC'))"),
  trigger(`(${counting} SELECT max(i) FROM n)`),
  trigger(`CASE WHEN 1 THEN 1 END || ifnull(1, 2) || ${local}`),
  `CREATE TRIGGER IF NOT EXISTS main."a b" INSERT ON t WHEN time(new.x, 'utc') BEGIN SELECT 1; END`,
  `CREATE VIEW v AS ${counting} SELECT i FROM n; ${trigger('(SELECT max(i) FROM v)')}`,
  `${trigger('(SELECT d FROM w)')}; CREATE VIEW v AS SELECT ${local} d;
    CREATE VIEW w AS SELECT * FROM v`,
  `${trigger("date('now')")}; CREATE INDEX day ON t (date(x))`,
  `CREATE INDEX day ON t (date(x)); CREATE VIEW v AS SELECT date('now') > date(x) d FROM t;
    ${trigger('(SELECT max(d) FROM v)')}`,
  "CREATE UNIQUE INDEX day ON t (date(x, 'localtime'))",
  "CREATE INDEX recent ON t (x) WHERE x < date('now')",
  'ALTER TABLE t ADD COLUMN y CHECK (x < date())',
  "ALTER TABLE t ADD age AS (timediff('now', x))",
  "DROP TABLE t; CREATE TABLE t (x, CONSTRAINT past CHECK (x < strftime('%F')))",
  "DROP TABLE t; CREATE TABLE t (x, day GENERATED ALWAYS AS (date(x, 'utc')) STORED)",
  'DROP TABLE t; CREATE TABLE t (x, rowid, _rowid_, oid)',
]

/** With each of these, `insert` works, but the engine refuses the other statement. */
const restricted = [
  [`CREATE VIEW v AS SELECT ${local}`, 'INSERT INTO t (x) SELECT * FROM v'],
  [`CREATE VIEW v AS ${counting} SELECT i FROM n`, 'INSERT INTO t (x) SELECT * FROM v'],
  [`DROP TABLE t; CREATE TABLE t (x DEFAULT (${local}))`, 'INSERT INTO t DEFAULT VALUES'],
  [
    "DROP TABLE t; CREATE TABLE t (x DEFAULT (date('now')) CHECK (x IS date(x)))",
    'INSERT INTO t DEFAULT VALUES',
  ],
  [
    `CREATE INDEX day ON t (date(x)); ${trigger("date('now')", 'UPDATE OF x')}`,
    'UPDATE t SET x = 1',
  ],
  [
    `CREATE VIEW v AS SELECT 1 AS one, ${local} AS d; ${trigger('(SELECT one FROM v)')}`,
    'UPDATE t SET x = (SELECT d FROM v)',
  ],
  [
    `CREATE INDEX day ON t (date(x)); CREATE VIEW v AS SELECT date('now') d;
      ${trigger('(SELECT d FROM v)', 'UPDATE OF x')}`,
    'UPDATE t SET x = 1',
  ],
  [trigger(`coalesce(new.x, ${local})`), 'INSERT INTO t DEFAULT VALUES'],
  [trigger(`CASE WHEN new.x IS NULL THEN ${local} END`), 'INSERT INTO t DEFAULT VALUES'],
  ["ALTER TABLE t ADD y CHECK (y IS NULL OR y < date('now'))", 'INSERT INTO t (y) VALUES (1)'],
  ...[
    touch.replace('BEGIN', 'WHEN new.x IS NULL BEGIN'),
    touch.replace('BEGIN', 'BEGIN SELECT RAISE(IGNORE) WHERE new.x NOT NULL;'),
    trigger(`${local} WHERE id = new.id AND x IS NULL`),
    trigger(`(SELECT ${local} WHERE new.x IS NULL)`),
    `CREATE TRIGGER touch INSERT ON t WHEN new.x IS NULL AND ${local} BEGIN SELECT 1; END`,
    `CREATE VIEW v AS SELECT ${local} d; ${trigger('coalesce(new.x, (SELECT d FROM v))')}`,
    "CREATE INDEX touch ON t (date(id, 'localtime')) WHERE x IS NULL",
  ].map((script) => [script, 'INSERT INTO t DEFAULT VALUES'] as const),
  ...[
    `CREATE VIEW v AS SELECT x, ${local} AS at FROM t; ${trigger('(SELECT x FROM v)')}`,
    `CREATE VIEW v AS SELECT ${local} AS at FROM t; ${trigger('(SELECT count(*) FROM v)')}`,
    `CREATE VIEW v AS SELECT * FROM (SELECT x, ${local} at FROM t);
      ${trigger('(SELECT x FROM v)')}`,
  ].map((script) => [script, 'UPDATE t SET x = (SELECT at FROM v)'] as const),
] as const

const usable = [
  trigger('"X" || "rowid" || new."id" || (SELECT "n" FROM (SELECT count(*) "n" FROM "t"))'),
  trigger(`(SELECT "value" FROM json_each('[1]'))`),
  `ALTER TABLE t RENAME id TO k; ALTER TABLE t ADD y; ${trigger('"k" || "y"')}`,
  trigger("datetime('now')"),
  trigger("iif(new.x IN ('localtime', 'utc'), 1, 0) /* date(x, 'localtime') */"),
  trigger('(WITH n AS (SELECT 1 AS n UNION SELECT 2 AS n) SELECT max(n) FROM n)'),
  `CREATE VIEW v AS SELECT date('now') d; ${trigger('(SELECT max(d) FROM v)')}`,
  `${touch}; DROP TRIGGER touch`,
  `${touch}; ALTER TABLE t RENAME TO old; DROP TABLE old; ${table}`,
  "ALTER TABLE t ADD y CHECK (x < date('now')); ALTER TABLE t DROP COLUMN y",
  'CREATE INDEX day ON t (date(x)); CREATE TABLE time (at CHECK (at < CURRENT_TIMESTAMP))',
  "DROP TABLE t; CREATE TABLE t (x, at DATETIME(3) DEFAULT (datetime('now')) CHECK (at > ''))",
  'DROP TABLE t; CREATE TABLE t (x PRIMARY KEY, rowid, _rowid_, oid) WITHOUT ROWID',
]

const refused = { code: 'REFUSED', outcome: 'notApplied' }
const stepsOf = (script: string) => statementsOf(script).map((sql) => ({ sql }))

function watchWarnings(): () => unknown[] {
  const spy = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => spy.mockRestore())
  return () => spy.mock.calls.map(([, options]) => (options as { code?: string })?.code)
}

/** Applies statements as entries of the log, which no client has checked. */
function applyUnchecked(statements: readonly string[]): void {
  const engine = new Engine(':memory:', { role: 'helper', runtime: realEngineRuntime })
  onTestFinished(() => engine.connection.close())
  engine.connection.driver.exec(internalTablesSql)
  for (const [i, sql] of statements.entries()) {
    const command = encode(['batch', [sql, [], null]])
    const commands = [{ index: i + 1, dateMs: 1e12, seed: new Uint8Array(16), command }]
    for (const result of engine.apply({ commands, features: databaseFeatures({}) })) {
      decodeResponse(result)
    }
  }
}

function fileWith(script: string): string {
  const path = join(newFolder(), 'app.sqlite')
  const file = openDriver(path)
  file.exec(script)
  file.close()
  return path
}

test('the log accepts each unusable definition, and refuses the write that uses it', () => {
  for (const script of unusable) {
    const definitions = [table, ...statementsOf(script)]
    applyUnchecked(definitions)
    expect(() => applyUnchecked([...definitions, insert]), script).toThrow('is refused')
  }
})

const routes: Record<string, (copy: Copy, script: string) => Promise<unknown>> = {
  batch: ({ db }, script) => db.batch(stepsOf(script)),
  transaction: ({ db }, script) => db.transaction((tx) => tx.batch(stepsOf(script))),
  migration: ({ route }, script) => new Database(route, [script]).ready(),
  import: ({ db }, script) => db.import(fileWith(`${table}; ${script}`)),
}

test.each(Object.keys(routes))('each unusable definition is refused by %s', async (route) => {
  const copy = new Copy()
  await copy.write(table)
  for (const script of unusable) {
    await expect(routes[route]?.(copy, script), script).rejects.toMatchObject(refused)
  }
  await copy.db.run(insert)
})

test('comments and empty statements around a definition do not hide it', async () => {
  const { db } = new Copy({ migrations: [table] })
  await db.run(`CREATE VIEW v AS SELECT ${local} d`)
  for (const empty of [';', ' ;\n; ', '-- a\n;', ';/* a */', `/*${' '.repeat(100_000)}*/`]) {
    for (const sql of [empty + touch, `${empty}${trigger('(SELECT d FROM v)')};${empty}`]) {
      await expect(db.run(sql)).rejects.toMatchObject(refused)
      await expect(db.batch([{ sql }])).rejects.toMatchObject(refused)
      await expect(db.transaction((tx) => tx.run(sql))).rejects.toMatchObject(refused)
    }
  }
  await db.batch([{ sql: touch }, { sql: '; DROP TRIGGER touch' }])
  await db.run(insert)
})

test('a definition that works in some uses causes a warning, and others cause none', async () => {
  const warnings = watchWarnings()
  const { db } = new Copy()
  const clear = stepsOf(`DROP TABLE IF EXISTS t; ${table}`)
  for (const [script, failing] of [...restricted, ...usable.map((one) => [one, null] as const)]) {
    // Each warning is emitted only once in a process.
    const id = randomUUID().slice(0, 8)
    const own = (sql: string) => sql.replace(/\b(t|v|touch)\b/g, `$1_${id}`)
    const before = warnings().length
    await db.batch([...clear, ...stepsOf(script)].map(({ sql }) => ({ sql: own(sql) })))
    const codes = [...new Set(warnings().slice(before))]
    expect(codes, script).toEqual(failing === null ? [] : ['KONTIKI_RESTRICTED_DEFINITION'])
    await db.run(own(insert))
    if (failing !== null) await expect(db.run(own(failing)), script).rejects.toMatchObject(refused)
    await db.batch(stepsOf(own('DROP TABLE t; DROP VIEW IF EXISTS v')))
  }
})

test('a view that only queries read works on a new database', async () => {
  const { db } = new Copy({ migrations: [`CREATE VIEW v AS SELECT ${local} > '2020' AS late`] })
  expect(await db.get('SELECT * FROM v')).toEqual({ late: 1 })
})

test('a definition is judged together with those that the database has', async () => {
  const { db } = new Copy({ migrations: [table, `CREATE VIEW v AS SELECT ${local} AS d`] })
  const reading = trigger('(SELECT d FROM v)')
  await expect(db.run(reading)).rejects.toThrow("'localtime' of the view v in the trigger touch")
  await db.run(trigger("date('now')"))
  await expect(db.run('CREATE INDEX day ON t (date(x))')).rejects.toMatchObject(refused)
})

test('the error names the migration, unless a later migration drops the definition', async () => {
  const copy = new Copy()
  const migrations = [table, `SELECT 1; ${touch}`, 'CREATE VIEW v AS SELECT 1']
  await expect(new Database(copy.route, migrations).ready()).rejects.toMatchObject({
    message: expect.stringMatching(/^migration 2: 'localtime' in the trigger touch is refused/),
    statement: 1,
  })
  await new Database(copy.route, [...migrations, 'DROP TRIGGER touch']).run(insert)
})

test('a database that has an unusable definition can keep it, and can drop it', async () => {
  const copy = new Copy()
  await copy.propose(['migrate', 1, `${table}; ${touch}`])
  const db = new Database(copy.route, [`${table}; ${touch}`, 'CREATE VIEW v AS SELECT 1'])
  await db.run(touch.replace('TRIGGER', 'TRIGGER IF NOT EXISTS'))
  await db.transaction((tx) => tx.batch(stepsOf(`DROP TABLE t; ${table}; ${touch}`)))
  await expect(db.run(insert)).rejects.toMatchObject(refused)
  await db.run('DROP TRIGGER touch')
  await db.run(insert)
})

test('a transaction is judged by its end', async () => {
  const { db } = new Copy({ migrations: [table] })
  await db.transaction(async (tx) => {
    for (const sql of ['SAVEPOINT s', touch, 'ROLLBACK TO s', insert]) await tx.exec(sql)
  })
})

test('writes that are not awaited keep their order behind a checked one', async () => {
  const { db } = new Copy({ migrations: [table] })
  await db.run(insert)
  await Promise.all([db.run(trigger("'touched'")), db.run(insert)])
  expect(await db.all('SELECT at FROM t')).toEqual([{ at: 'touched' }, { at: 'touched' }])
})

test('the check of a write sees the column that an earlier write adds', async () => {
  const { db } = new Copy({ migrations: [table] })
  await db.ready()
  await Promise.all([db.run('ALTER TABLE t ADD y'), db.run(trigger('"y"')), db.run(insert)])
})

test.each([
  trigger('"insert"'),
  trigger('datetime("now")'),
  'CREATE TRIGGER touch INSERT ON t WHEN new.x = "new" BEGIN SELECT 1; END',
  'CREATE TRIGGER touch INSERT ON t BEGIN SELECT RAISE(ABORT, "too late") WHERE 0; END',
  `CREATE VIEW v ("d") AS SELECT "text" FROM t; ${trigger('(SELECT d FROM v)')}`,
])('a double-quoted string that would stop writes is refused: %s', async (script) => {
  expect(() => applyUnchecked([table, ...statementsOf(script), insert])).toThrow('no such column')
  await expect(new Copy({ migrations: [table, script] }).db.ready()).rejects.toThrow(
    /^migration 2: .* is refused: .* single quotes/,
  )
})

test('a schema that exceeds one result is checked to its end', async () => {
  const large = (n: number) => `CREATE TRIGGER large${n} DELETE ON t BEGIN
    SELECT '${'x'.repeat(200_000)}'; END`
  const copy = new Copy()
  for (const sql of [table, ...[1, 2, 3, 4, 5, 6].map(large)]) await copy.write(sql)
  const { db } = copy
  await db.run(`CREATE VIEW v AS SELECT ${local} AS d`)
  const reading = trigger('(SELECT d FROM v)')
  await expect(db.run(reading)).rejects.toMatchObject(refused)
  await expect(db.transaction((tx) => tx.exec(reading))).rejects.toMatchObject(refused)
  const steps = stepsOf('PRAGMA foreign_keys = OFF; PRAGMA foreign_keys = ON; DELETE FROM t')
  await db.transaction((tx) => tx.batch([...steps, { sql: trigger("'touched'") }]))
})

test('a statement that creates nothing does not have the whole schema checked', async () => {
  const create = "CREATE TABLE IF NOT EXISTS log (at DEFAULT (datetime('now')))"
  const { db, route } = new Copy({ migrations: [table, create, trigger('1')] })
  await db.ready()
  const queries = vi.spyOn(route, 'query')
  // Only the query for the whole schema has an empty text as its parameter.
  const hasReadSchema = () =>
    queries.mock.calls.some(([bytes]) => !isRequest(bytes) && `${decodeQuery(bytes)[1]}` === '')
  await db.run(create)
  await db.transaction((tx) => tx.run(create))
  expect(hasReadSchema()).toBe(false)
  const replace = `DROP TRIGGER touch; ${touch.replace('TRIGGER', 'TRIGGER IF NOT EXISTS')}`
  await expect(db.batch(stepsOf(replace))).rejects.toMatchObject(refused)
  expect(hasReadSchema()).toBe(true)
})

test.each([
  ['INSERT', `INSERT INTO other (at) SELECT ${local} FROM other`],
  ['INSERT', `UPDATE other SET at = ${local} WHERE id = new.id`],
  ['INSERT', `UPDATE "Other" SET at = ${local}`],
  ['INSERT', 'UPDATE t SET at = (SELECT d FROM v)'],
  ['DELETE', `UPDATE t SET at = ${local} WHERE x = old.x`],
])('a trigger that may find no row is accepted: %s, %s', async (event, statement) => {
  const other = `CREATE TABLE other (id, at); CREATE VIEW v AS SELECT ${local} d FROM other`
  const { db } = new Copy({ migrations: [table, other] })
  await db.run(`CREATE TRIGGER rare AFTER ${event} ON t BEGIN ${statement}; END`)
  await db.run(insert)
  expect((await db.run('DELETE FROM t')).changes).toBe(1)
})

test('a new migration is refused if a comment hides lines that end with CR', async () => {
  const hidden = 'CREATE TABLE rooms (x);\r-- Seats\rCREATE TABLE seats (x);\r'
  const applied = new Copy({ migrations: [hidden, 'CREATE TABLE other\r(x); -- One\r-- Two'] })
  await applied.propose(['migrate', 1, hidden])
  expect(await applied.rows('SELECT * FROM other')).toEqual([])

  const refused = new Copy({ migrations: [hidden] })
  await expect(refused.db.ready()).rejects.toThrow('migration 1 is refused: a -- comment hides SQL')
  expect(refused.log).toEqual([])

  const corrected = new Copy({ migrations: [hidden, 'create table seats(x)'] })
  expect(await corrected.rows('SELECT * FROM rooms, seats')).toEqual([])
})

test('a migration runs although its string contains a CR', async () => {
  const copy = new Copy({ migrations: ["CREATE TABLE t (x); INSERT INTO t VALUES ('a\rb')"] })
  expect(await copy.rows('SELECT * FROM t')).toEqual([['a\rb']])
})

test('a migration runs although its comment contains a CR', async () => {
  const copy = new Copy({ migrations: ['-- A pasted\rnote\nCREATE TABLE seats (x)'] })
  expect(await copy.rows('SELECT * FROM seats')).toEqual([])
})
