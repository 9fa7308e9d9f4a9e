/** What could make copies differ or stop all of them, and the results of earlier releases. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { checkVersion, openDriver } from '../../src/engine/driver.ts'
import { revision2 } from '../../src/engine/features.ts'
import { HelperPool } from '../../src/member/helper-pool.ts'
import { deterministicError } from '../../src/sql/errors.ts'
import { Copy, newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const largest = 2n ** 63n - 1n
const numbers = (count: number): string =>
  `WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${count})`

async function withSchema(schema: string, features = [revision2]): Promise<Copy> {
  const copy = new Copy()
  copy.features = features
  await copy.propose(['migrate', 1, schema])
  return copy
}

function newFile(script: string): string {
  const path = join(newFolder(), 'app.sqlite')
  const file = openDriver(path)
  file.exec(`PRAGMA foreign_keys = OFF; ${script}`)
  file.close()
  return path
}

describe('errors', () => {
  test.each([
    [{ errcode: 779 }, 'SQLITE_CORRUPT', 'unknown'],
    [{ name: 'SqliteError', code: 'SQLITE_CORRUPT_INDEX' }, 'SQLITE_CORRUPT', 'unknown'],
    [{ name: 'SqliteError', code: 'SQLITE_SCHEMA' }, 'SQLITE_INTERNAL', 'unknown'],
    [{ errcode: 17 }, 'SQLITE_INTERNAL', 'unknown'],
    [{ errcode: 2067 }, 'SQLITE_CONSTRAINT_UNIQUE', 'notApplied'],
    [{ errcode: 778 }, undefined, undefined],
    [{ name: 'SqliteError', code: 'UNKNOWN_SQLITE_ERROR_9226' }, undefined, undefined],
    [{ code: 'ENOSPC', syscall: 'write' }, undefined, undefined],
  ])('%o is the result %s', (fields, code, outcome) => {
    const shared = deterministicError(Object.assign(new Error('any text'), fields))
    expect([shared?.code, shared?.outcome]).toEqual([code, outcome])
  })

  test('a write that crashes its helpers fails, and queries wait for confirmation', async () => {
    const copy = await withSchema('CREATE TABLE t (x)')
    let confirm = (): void => {}
    copy.file.confirmFailure = () => new Promise((resolve) => (confirm = resolve))
    const run = vi.spyOn(HelperPool.prototype, 'run')
    onTestFinished(() => run.mockRestore())
    run.mockRejectedValueOnce(Object.assign(new Error('ended'), { code: 'SIGKILL' }))
    await expect(copy.write('DELETE FROM t')).rejects.toMatchObject({ code: 'SIGKILL' })
    run.mockRejectedValueOnce(Object.assign(new Error('ended'), { code: 'SIGSEGV' }))
    await expect(copy.write('DELETE FROM t')).rejects.toMatchObject({ code: 'CRASHED' })
    await copy.write('INSERT INTO t VALUES (1)')
    const early = copy.file.read(['SELECT 1', [], false, 20], 1000)
    await expect(early).rejects.toMatchObject({ code: 'TIMEOUT' })
    expect(copy.file.reaching(0)).not.toBeNull()
    const waiting = copy.rows('SELECT x FROM t')
    confirm()
    expect(await waiting).toEqual([[1]])
  })
})

test('the largest rowid is refused, also if it is gone at the end of the statement', async () => {
  const copy = await withSchema(`CREATE TABLE t (id INTEGER PRIMARY KEY, code UNIQUE);
    CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT); CREATE TABLE go (x);
    CREATE TABLE users (id INTEGER PRIMARY KEY AUTOINCREMENT, email UNIQUE);
    CREATE TRIGGER g AFTER INSERT ON go BEGIN INSERT INTO t VALUES (1, 1);
      UPDATE t SET id = new.x WHERE id = 1; INSERT INTO t (code) VALUES (2);
      DELETE FROM t WHERE id = new.x; END`)
  const batches = [
    [`REPLACE INTO t VALUES (${largest}, 'x'), (NULL, 'x')`],
    [`REPLACE INTO t VALUES (${largest - 1n}, 'x'), (NULL, 'x'), (NULL, 'x')`],
    [`INSERT INTO go VALUES (${largest})`],
    [`INSERT OR IGNORE INTO counted SELECT value FROM json_each('[${largest}, 5, null]')`],
    [`INSERT INTO counted VALUES (${largest - 1n})`, 'INSERT INTO counted VALUES (NULL), (NULL)'],
    [`INSERT OR IGNORE INTO users VALUES (1, 'ada'), (${largest}, 'ada'), (NULL, 'bob')`],
    [
      `INSERT INTO users VALUES (${largest - 1n}, 'ada')`,
      `INSERT OR IGNORE INTO users (email) VALUES ('ada'), ('bob')`,
    ],
    [`INSERT INTO sqlite_sequence VALUES ('counted', 1e19)`, 'INSERT INTO counted VALUES (NULL)'],
  ]
  for (const batch of batches) {
    // The refusal names the first statement that has brought a counter near its end.
    const failure = {
      message: expect.stringMatching(/^the rowid/),
      statement: batch[0]?.includes('sqlite_sequence') ? 1 : 0,
    }
    await expect(copy.write(...batch), batch.join()).rejects.toMatchObject(failure)
  }
  await copy.write('INSERT INTO go VALUES (7)', "REPLACE INTO t VALUES (NULL, 'x'), (NULL, 'x')")
  expect(await copy.rows('SELECT id FROM t ORDER BY id')).toEqual([[8], [10]])
})

test('a full-text index that takes no more segments fails the write', async () => {
  const path = newFile(`CREATE VIRTUAL TABLE f USING fts5(text);
    INSERT INTO f (f, rank) VALUES ('automerge', 0), ('crisismerge', 2000)`)
  const file = openDriver(path)
  const insert = "INSERT INTO f VALUES ('word')"
  file.exec('PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY')
  expect(() => file.exec(`${insert};`.repeat(5000))).toThrow('disk is full')
  file.close()
  const copy = new Copy()
  await copy.db.import(path)
  await expect(copy.write(insert)).rejects.toThrow('the full-text index f has too many segments')
})

test('a query neither writes nor sees the writes of the server itself', async () => {
  const copy = await withSchema(`CREATE TABLE t (x); CREATE VIRTUAL TABLE f USING fts4(text);
    CREATE VIEW latest AS SELECT last_insert_rowid() AS id`)
  for (const sql of ['changes()', 'total_changes()', '* FROM latest', 'optimize(f) FROM f']) {
    await expect(copy.db.get(`SELECT ${sql}`)).rejects.toThrow('in a query is refused')
  }
  const tables = await copy.write('INSERT INTO t (rowid) VALUES (7)', 'SELECT * FROM latest')
  expect((tables as unknown[][])[1]?.[1]).toEqual([[7]])
})

test('a write reads the schema, without the page numbers of one server', async () => {
  const { db } = await withSchema('CREATE TABLE t (x)')
  const tables = await db.tables([
    { sql: "SELECT * FROM sqlite_master WHERE name = 't'" },
    { sql: 'WITH RECURSIVE p AS (SELECT rootpage FROM sqlite_schema) SELECT DISTINCT * FROM p' },
    { sql: "SELECT name FROM pragma_table_info('t')" },
    { sql: 'PRAGMA foreign_key_check' },
    { sql: 'PRAGMA foreign_keys = ON' },
  ])
  const table = ['table', 't', 't', 0, 'CREATE TABLE t (x)']
  expect(tables.map(({ rows }) => rows)).toEqual([[table], [[0]], [['x']], [], []])
})

test('the checksum reads each row of a key with two directions once', async () => {
  const sums = async (change: string): Promise<string[]> => {
    const copy = await withSchema(`CREATE TABLE t (a, b, c, v,
      PRIMARY KEY (a COLLATE NOCASE, b DESC, c)) WITHOUT ROWID;
      ${numbers(4500)} INSERT INTO t SELECT substr('aAb', i % 3 + 1, 1), i % 7, i, 0 FROM n;
      ${change}`)
    const all: string[] = []
    for (let at = ['t'] as unknown[]; at[0] === 't'; ) {
      const [sum, next] = (await copy.propose(['checksum', at as never, ''])) as [string, unknown[]]
      all.push(sum)
      at = next
    }
    return all
  }
  const before = await sums('')
  // These are the rows on both sides of the first boundary.
  const after = await sums(`UPDATE t SET v = 1 WHERE c IN
    (SELECT c FROM t ORDER BY a COLLATE NOCASE, b DESC, c LIMIT 2 OFFSET 1999)`)
  expect(before.map((sum, i) => sum === after[i])).toEqual([false, false, true])
})

test('queries that overlap let the write-ahead log be emptied', async () => {
  const copy = await withSchema(`CREATE TABLE t (id INTEGER PRIMARY KEY, data); CREATE TABLE r (x);
    ${numbers(1000)} INSERT INTO r SELECT i FROM n`)
  let isOn = true
  const readers = [1, 2, 3].map(async () => {
    while (isOn) await copy.rows('SELECT count(*) FROM r a, r b WHERE a.x * b.x % 7 = 0')
  })
  let [largestBytes, shrinks] = [0, 0]
  await waitFor(
    'the log has shrunk twice',
    async () => {
      for (let i = 0; i < 16; i++) await copy.write('REPLACE INTO t VALUES (1, randomblob(200000))')
      await copy.rows('SELECT count(*) FROM r')
      const bytes = Number(copy.file.describe().walBytes)
      if (bytes < largestBytes) shrinks += 1
      largestBytes = bytes
      return shrinks === 2
    },
    60_000,
  ).finally(() => {
    isOn = false
  })
  await Promise.all(readers)
})

describe('builds', () => {
  const schema = `CREATE TABLE t (x, glob); CREATE TABLE parent (id INTEGER PRIMARY KEY);
    CREATE TABLE users (email, parent REFERENCES parent ON DELETE SET NULL);
    CREATE INDEX folded ON users (lower(email)); CREATE VIEW sounds AS SELECT soundex(x) FROM t;
    CREATE TABLE log (x); CREATE TRIGGER g AFTER INSERT ON log BEGIN SELECT * FROM sounds; END`

  test('writes refuse what the builds treat differently, until the builds are equal', async () => {
    const copy = await withSchema(schema)
    const own = copy.file.describeBuild()
    const other = own
      .replace(/^(unicode|limitedDelete|version) .*/gm, '$1 other')
      .replace(/^function (soundex|geopoly)\n/gm, '')
    const announce = (id: string, build: string, members = '[]') =>
      copy.propose(['report', 'build', id, build, members])
    const refused = {
      "INSERT INTO t (x) VALUES (upper('ä'))": 'upper in a write',
      "UPDATE t SET x = 1 WHERE x LIKE 'ä'": 'like in a write',
      "INSERT INTO users (email) VALUES ('Ä')": 'lower in the index folded',
      'DELETE FROM parent': 'lower in the index folded',
      'INSERT INTO log VALUES (1)': 'soundex in the view sounds',
      'CREATE VIRTUAL TABLE shapes USING geopoly': 'geopoly in a write',
    }
    await announce('a', own)
    await copy.write('INSERT INTO log VALUES (1)')
    await announce('b', other)
    for (const [sql, what] of Object.entries(refused)) {
      await expect(copy.write(sql)).rejects.toThrow(`${what} is refused: the members have builds`)
    }
    await expect(copy.write('DELETE FROM t LIMIT 1')).rejects.toThrow('delete with limit')
    await expect(copy.write('DELETE t')).rejects.toThrow('its reason is left out')
    await expect(copy.write('DELETE FROM nothing_here')).rejects.toThrow('no such table')
    await copy.write(
      "INSERT INTO t (x) VALUES ('upper(')",
      'DELETE FROM t WHERE x IN (SELECT 1 LIMIT 1)',
    )
    expect(await copy.rows("SELECT upper('a')")).toEqual([['A']])
    await announce('a', own, '["a"]')
    for (const sql of Object.keys(refused)) await copy.write(sql)
  })

  test('an import keeps the builds, and refuses what they treat differently', async () => {
    const copy = await withSchema('SELECT 1')
    await copy.propose(['report', 'build', 'a', 'unicode 1', '[]'])
    await copy.propose(['report', 'build', 'b', 'unicode 2', '[]'])
    await expect(copy.db.import(newFile(schema))).rejects.toThrow('lower in the index folded')
    await copy.db.import(newFile('CREATE TABLE t (x)'))
    await expect(copy.write("SELECT upper('a')")).rejects.toThrow('the members have builds')
  })

  test('the driver can be chosen, and an old SQLite is refused', async () => {
    const isNew = Number.parseInt(process.versions.node, 10) >= 24
    const { db } = new Copy({ driver: isNew ? 'node:sqlite' : 'better-sqlite3' })
    await db.run('CREATE TABLE t (x)')
    if (!isNew) expect(() => new Copy({ driver: 'node:sqlite' })).toThrow('use Node.js 24.12')
    expect(() => checkVersion('3.9.2')).toThrow('3.49.0 is needed')
    checkVersion('3.100.0 with ICU')
  })
})

describe('imports', () => {
  test('replace the rows of migrations, but no other rows', async () => {
    const path = newFile('CREATE TABLE t (x); INSERT INTO t VALUES (5)')
    const seeded = async (): Promise<Copy> => {
      const copy = await withSchema('CREATE TABLE t (x); INSERT INTO t VALUES (1)')
      await copy.propose(['migrate', 2, 'INSERT INTO t VALUES (2)'])
      return copy
    }
    const [unused, used] = [await seeded(), await seeded()]
    await unused.db.import(path)
    await expect(unused.db.import(path)).rejects.toThrow('t has rows')
    await used.db.run('UPDATE t SET x = 3 WHERE rowid = 1')
    await used.propose(['migrate', 3, 'INSERT INTO t VALUES (4)'])
    await expect(used.db.import(path)).rejects.toThrow('t has rows')
  })

  test('refuse a file that would not take writes', async () => {
    const { db } = new Copy()
    const readOnly = newFile('CREATE TABLE t (x)')
    writeFileSync(readOnly, readFileSync(readOnly).fill(3, 18, 19))
    await expect(db.import(readOnly)).rejects.toMatchObject({ code: 'SQLITE_NOTADB' })
    const refused = {
      "CREATE TABLE t (x DEFAULT (date('now', 'LocalTime')))": "'localtime' in the table t",
      [`CREATE TABLE t (x); INSERT INTO t (rowid) VALUES (${largest})`]: 'the rowid',
      'CREATE TABLE _kontiki_migrations (x)': 'no such column',
    }
    for (const [script, text] of Object.entries(refused)) {
      await expect(db.import(newFile(script))).rejects.toThrow(text)
    }
    await db.import(
      newFile(`CREATE TABLE t (zone CHECK (zone IN ('local', 'utc')));
        CREATE VIEW v AS SELECT date('now', 'localtime')`),
    )
  })

  test('an old orphan does not fail a migration, and a new one does', async () => {
    const copy = new Copy()
    await copy.db.import(
      newFile(`CREATE TABLE p (id INTEGER PRIMARY KEY); CREATE TABLE c (p REFERENCES p);
        CREATE TABLE odd (x REFERENCES c (p)); INSERT INTO p VALUES (1);
        INSERT INTO c VALUES (1), (5)`),
    )
    const migrate = (number: number, sql: string) =>
      copy.propose(['migrate', number, `PRAGMA foreign_keys = OFF; ${sql}`])
    await expect(migrate(1, 'DELETE FROM p')).rejects.toThrow('breaks a foreign key of c')
    await migrate(1, 'DROP TABLE odd; ALTER TABLE c RENAME TO children')
    await migrate(2, `${numbers(200_000)} SELECT i, 'is more than a result may have' FROM n`)
  })
})

describe('before the activation of the second revision', () => {
  test('entries have the results of earlier releases', async () => {
    const copy = await withSchema('CREATE TABLE t (x)', [])
    const failures = {
      "INSERT INTO t VALUES ('dbstat')": 'dbstat in a write is refused: it differs by server',
      'SELECT * FROM sqlite_master': 'sqlite_master in a write is refused: it differs by server',
      'PRAGMA table_info(t)': 'PRAGMA table_info in a write is refused: it differs by server',
      BEGIN: 'BEGIN is refused: each call is one transaction; use a batch or a procedure',
    }
    for (const [sql, message] of Object.entries(failures)) {
      await expect(copy.write(sql)).rejects.toMatchObject({ code: 'REFUSED', message })
    }
    await expect(copy.write('PRAGMA foreign_keys = ON')).rejects.toThrow('always on')
    await copy.propose(['report', 'build', 'a', 'unicode 1', '[]'])
    expect(await copy.rows('SELECT run FROM _kontiki_reports')).toEqual([['build']])
    await copy.propose(['migrate', 2, 'INSERT INTO t VALUES (1)'])
    await expect(copy.db.import(newFile('CREATE TABLE t (x)'))).rejects.toThrow('t has rows')
  })

  test('an import keeps its statistics, and the first entry afterwards drops them', async () => {
    const copy = await withSchema('SELECT 1', [])
    await copy.db.import(
      newFile(`CREATE TABLE t (a, b); CREATE INDEX a ON t (a); CREATE INDEX b ON t (b);
        ${numbers(100)} INSERT INTO t SELECT i, 0 FROM n; ANALYZE`),
    )
    const plan = () => copy.rows('EXPLAIN QUERY PLAN SELECT * FROM t WHERE a = 1 AND b = 0')
    expect(String(await plan())).toContain('INDEX a')
    copy.features = [revision2]
    await copy.write('INSERT INTO t VALUES (0, 0)')
    await expect(copy.rows('SELECT * FROM sqlite_stat1')).rejects.toThrow('no such table')
    expect(String(await plan())).toContain('INDEX b')
  })
})
