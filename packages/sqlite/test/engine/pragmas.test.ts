/** What each pragma does, beside SQLite itself, and under the rules of earlier releases. */
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { Connection } from '../../src/engine/connection.ts'
import { type Driver, openDriver } from '../../src/engine/driver.ts'
import { revision5, revision6 } from '../../src/engine/features.ts'
import { libsqlHandler } from '../../src/libsql.ts'
import { filePragmas } from '../../src/member/jobs.ts'
import { parseForeignKeys } from '../../src/sql/pragma.ts'
import { fixedSettings } from '../../src/sql/pragma-settings.ts'
import { type Copy, newFolder } from '../copy.ts'
import { execute, RawStream } from '../hrana/hrana.ts'
import { requireDriver, SimulatedCopy } from '../transactions/simulated.ts'

beforeEach(requireDriver)

const schema = `CREATE TABLE users (id INTEGER PRIMARY KEY, name);
  CREATE INDEX names ON users (name);
  CREATE TABLE notes (owner REFERENCES users ON DELETE CASCADE);
  INSERT INTO users VALUES (1, 'Ada'); INSERT INTO notes VALUES (1)`
const write = 'UPDATE users SET name = name'

function rowsOf(driver: Driver, sql: string): unknown[][] {
  const statement = driver.prepare(sql)
  if (statement.columns.length === 0) statement.run()
  const rows = statement.columns.length === 0 ? [] : statement.all()
  return rows.map((row) => row.map((value) => (typeof value === 'bigint' ? Number(value) : value)))
}

function openPlain() {
  const plain = openDriver(':memory:')
  onTestFinished(() => plain.close())
  plain.exec(`PRAGMA foreign_keys = ON; ${schema}`)
  return (sql: string) => rowsOf(plain, sql)
}

/** Returns the rows of a statement alone, in a batch, and in a transaction that commits. */
async function rowsEverywhere({ db }: Copy, sql: string): Promise<unknown[]> {
  const alone = await db.table(sql)
  const [inBatch] = await db.tables([{ sql }, { sql: write }])
  const inTransaction = await db.transaction((tx) => tx.exec(write).then(() => tx.table(sql)))
  return [alone.rows, inBatch?.rows, inTransaction.rows]
}

test('a switch has the value that SQLite reads', () => {
  const plain = openPlain()
  const words = ['ON', 'Yes', 'true', 'off', 'no', 'FALSE', 'disabled', 'full', "'on'", '"1"', "''"]
  const numbers = ['0', '1', '2', '00', '-1', '+1', "'+1'", '0x10', '1.5', '.5']
  const largeNumbers = ['257', '4294967297']
  for (const value of [...words, ...numbers, ...largeNumbers]) {
    for (const sql of [`PRAGMA foreign_keys=${value}`, `pragma "main".[Foreign_Keys](${value});`]) {
      plain(sql)
      const [[isOn] = []] = plain('PRAGMA foreign_keys')
      expect(parseForeignKeys(sql), sql).toBe(isOn ? 'on' : 'off')
    }
  }
  // Releases of SQLite disagree about this value, but all members must read it alike.
  expect(parseForeignKeys('PRAGMA foreign_keys = 256')).toBe('off')
  for (const rest of ['= ?', '= 0 0', '(0', '= 0; SELECT 1', '']) {
    expect(parseForeignKeys(`PRAGMA foreign_keys ${rest}`)).toBeNull()
  }
})

test('a pragma that reads the schema works everywhere, in each form', async () => {
  const copy = new SimulatedCopy({ migrations: [schema] })
  const plain = openPlain()
  const ofTables = ['table_info', 'table_xinfo', 'table_list', 'index_list', 'foreign_key_check']
  const calls = [
    ...ofTables.map((name) => [name, 'users']),
    ['foreign_key_list', 'notes'],
    ['index_info', 'names'],
    ['index_xinfo', 'names'],
  ]
  const statements = calls.flatMap(([name, object]) => [
    `PRAGMA ${name}(${object})`,
    `/* a */ PRAGMA 'main'."${name}" = '${object}';`,
    `SELECT * FROM pragma_${name}('${object}')`,
    ...(name === 'foreign_key_check' ? [] : [`PRAGMA temp.${name}("${object}")`]),
  ])
  statements.push('PRAGMA temp.table_list', 'PRAGMA temp.foreign_key_check', 'PRAGMA encoding')
  statements.push('SELECT * FROM pragma_foreign_key_check', 'PRAGMA temp.user_version')
  for (const sql of statements) {
    expect(await rowsEverywhere(copy, sql), sql).toEqual(Array(3).fill(plain(sql)))
  }
})

test('an entry lists the tables in the order of their names', async () => {
  const { db } = new SimulatedCopy({ migrations: [schema] })
  for (const sql of [
    'PRAGMA main.table_list',
    "SELECT * FROM pragma_table_list WHERE schema = 'main'",
  ]) {
    const [table] = await db.tables([{ sql }])
    const names = table?.rows.map(([, name]) => name) ?? []
    expect(names).toContain('notes')
    expect(names).toEqual(names.toSorted())
  }
})

test('a write can read a pragma of the schema, but a trigger cannot', async () => {
  const copy = new SimulatedCopy({ migrations: [schema] })
  const insert = "INSERT INTO users (name) SELECT name FROM pragma_table_info('notes')"
  await copy.db.run(insert)
  expect(await copy.rows('SELECT name FROM users WHERE id = 2')).toEqual([['owner']])
  const trigger = `CREATE TRIGGER t AFTER DELETE ON notes BEGIN ${insert}; END`
  await expect(copy.db.run(trigger)).rejects.toMatchObject({ code: 'REFUSED' })
})

test('the table of settings has the values of a member', () => {
  const connection = new Connection(`${newFolder()}/file`)
  onTestFinished(() => connection.close())
  connection.driver.exec(`PRAGMA journal_mode = WAL; ${filePragmas}`)
  for (const [name, { inForce }] of fixedSettings) {
    // Some pragmas cannot be read, and `cache_spill` returns a number of pages for ON.
    const [value = inForce] = rowsOf(connection.driver, `PRAGMA ${name}`)[0] ?? []
    const actual = name === 'cache_spill' ? Math.sign(Number(value)) : value
    expect(String(actual).toLowerCase(), name).toBe(String(inForce))
  }
})

test('a setting takes only the value that is in force', async () => {
  const copy = new SimulatedCopy({ migrations: [schema] })
  for (const [name, { inForce, echoes }] of fixedSettings) {
    const rows = await rowsEverywhere(copy, `PRAGMA main.${name} = '${inForce}'`)
    expect(rows, name).toEqual(Array(3).fill(echoes ? [[inForce]] : []))
    const refusal = copy.db.run(`PRAGMA ${name}(${inForce === 0 ? 1 : 0})`)
    await expect(refusal, name).rejects.toThrow(`all members keep the value ${inForce}`)
  }
})

test("each pragma of SQLite's list is answered, or refused with its own reason", async () => {
  const { db } = new SimulatedCopy({ migrations: [schema] })
  const refused: unknown[] = []
  for (const name of openPlain()('PRAGMA pragma_list').flat()) {
    await db.table(`PRAGMA ${name}`).catch(({ code, message }) => {
      expect([code, message]).toEqual(['REFUSED', expect.not.stringContaining('no pragma')])
      if (name !== 'default_cache_size' && !/_directory$/.test(String(name))) refused.push(name)
    })
  }
  const maintenance = ['incremental_vacuum', 'optimize', 'shrink_memory', 'wal_checkpoint']
  expect(refused).toEqual(['data_version', ...maintenance])
})

test.each([
  ['PRAGMA other.table_info(users)', 'no attached database other'],
  ['PRAGMA temp.user_version = 1', 'only in one connection'],
  ['PRAGMA schema_version = 1', 'it can only be read'],
  ['PRAGMA forein_keys = ON', 'no pragma with this name'],
  ['PRAGMA query_only = 0 1', 'syntax error'],
  ['PRAGMA page_count', 'can differ between members'],
  ['SELECT * FROM main.pragma_table_list', 'can differ between members'],
])('a transaction refuses %s, and goes on', async (sql, reason) => {
  const copy = new SimulatedCopy({ migrations: [schema] })
  await copy.db.transaction(async (tx) => {
    await expect(tx.table(sql)).rejects.toThrow(reason)
    await tx.exec(write)
  })
})

test('queries and ignored pragmas work in each kind of call', async () => {
  const copy = new SimulatedCopy({ migrations: [`PRAGMA main.foreign_keys = ON; ${schema}`] })
  await copy.db.table('PRAGMA temp.table_info(users)')
  await copy.db.run('PRAGMA legacy_alter_table = OFF')
  for (const sql of ['table_info(users)', 'foreign_key_check', 'journal_mode = WAL']) {
    await rowsEverywhere(copy, `PRAGMA ${sql}`)
  }
  const statements = ['BEGIN', 'PRAGMA "synchronous" = OFF', 'PRAGMA synchronous', write, 'COMMIT']
  const stream = new RawStream(libsqlHandler(copy.db, { insecure: true }))
  const results = await stream.send(...statements.map((sql) => execute(sql)))
  expect(results.map(({ rows }) => rows.length)).toEqual([0, 0, 1, 0, 0])
})

test.each([
  ['PRAGMA temp.table_info(users)', 'PRAGMA temp is refused: it would affect only one connection'],
  ['PRAGMA query_only = 0', 'PRAGMA query_only is refused: it would affect only one connection'],
  ['PRAGMA table_list', 'PRAGMA table_list in a write is refused: it differs by server'],
  [
    'SELECT * FROM pragma_table_list',
    'pragma_table_list in a write is refused: it differs by server',
  ],
])('an earlier entry with %s keeps its error, even after a trial', async (sql, message) => {
  const copy = new SimulatedCopy({ migrations: [schema] })
  await using tx = await copy.db.begin()
  await tx.table(sql)
  await tx.rollback()
  copy.features = copy.features.filter((name) => name !== revision5)
  await expect(copy.write(sql)).rejects.toMatchObject({ code: 'REFUSED', message })
})

test("a connection's cache gives no new pragma to an entry without the feature", () => {
  const connection = new Connection(`${newFolder()}/file`)
  onTestFinished(() => connection.close())
  const sql = 'SELECT * FROM pragma_table_list'
  connection.isRevision5 = true
  connection.write(sql)
  connection.isRevision5 = false
  expect(() => connection.write(sql)).toThrow('is refused')
})

test.each([
  ['main.foreign_keys = OFF', 'foreign keys are always on'],
  ['foreign_keys = disabled', null],
])('a migration with %s keeps child rows, unless its entry is older', async (pragma, error) => {
  const rebuild = `PRAGMA ${pragma}; DELETE FROM users; INSERT INTO users VALUES (1, 'Eve')`
  const copy = new SimulatedCopy({ migrations: [schema, rebuild] })
  expect(await copy.rows('SELECT * FROM notes')).toEqual([[1]])
  const old = new SimulatedCopy()
  old.features = old.features.filter((name) => name !== revision5 && name !== revision6)
  await old.propose(['migrate', 1, schema])
  const applied = old.propose(['migrate', 2, rebuild])
  if (error !== null) await expect(applied).rejects.toThrow(error)
  else expect([await applied, await old.rows('SELECT * FROM notes')]).toEqual([null, []])
})
