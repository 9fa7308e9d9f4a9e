/** `kontiki sql` with scripts as people save them, and with the text of sqlite3's `.dump`. */
import { once } from 'node:events'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { type Ended, freePorts, Program } from '@kontiki/testing/internal/process/index.js'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { loadLeadingDump } from '../../src/dump/dump.ts'
import { openDatabase } from '../../src/index.ts'
import { SqlError } from '../../src/sql/errors.ts'
import { newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const kontiki = join(import.meta.dirname, '../../../../bin/kontiki.js')

async function start(migrations: string[] = []) {
  const address = `127.0.0.1:${await freePorts(1)}`
  const place = { id: 'a', servers: { a: address }, dataDir: newFolder(), bootstrap: true }
  const db = await openDatabase({ ...place, migrations, timeoutMs: 60_000 })
  onTestFinished(() => db.close())
  await db.ready()
  const startShell = (...args: string[]): Program =>
    new Program([process.execPath, kontiki, 'sql', '--servers', address, ...args])
  const shell = (input: string | Buffer, ...args: string[]): Promise<Ended> => {
    const program = startShell(...args)
    program.child.stdin?.on('error', () => {}).end(input)
    return program.end(120_000)
  }
  const rows = async (sql: string) => (await db.table(sql)).rows
  return { db, shell, startShell, rows }
}

const failure = (problem: RegExp) => ({ status: 1, stderr: expect.stringMatching(problem) })

/** As sqlite3 3.40 writes it. */
const dump = (body: string): string =>
  `PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n${body}\nCOMMIT;\n`

const blog = `CREATE TABLE posts (author REFERENCES users, text);
INSERT INTO posts VALUES(1,replace('a\\nb','\\n',char(10)));
CREATE TABLE users (id INTEGER PRIMARY KEY AUTOINCREMENT, photo);
INSERT INTO users VALUES(1,X'00');
ANALYZE sqlite_schema;
INSERT INTO sqlite_stat1 VALUES('users',NULL,'1');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('users',7);
CREATE TRIGGER greet AFTER INSERT ON users BEGIN INSERT INTO posts VALUES (new.id, 'hi'); END;`

const search = `PRAGMA writable_schema=ON;
INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)VALUES('table','f','f',0,
  'CREATE VIRTUAL TABLE f using fts5(x)');
CREATE TABLE IF NOT EXISTS 'f_data'(id INTEGER PRIMARY KEY, block BLOB);
INSERT INTO f_data VALUES(1,X'0101');
INSERT INTO f_data VALUES(10,X'000000000101010001010101');
INSERT INTO f_data VALUES(137438953473,X'0000000b0330686901020204');
CREATE TABLE IF NOT EXISTS 'f_idx'(segid, term, pgno, PRIMARY KEY(segid, term)) WITHOUT ROWID;
INSERT INTO f_idx VALUES(1,X'',2);
CREATE TABLE IF NOT EXISTS 'f_content'(id INTEGER PRIMARY KEY, c0);
INSERT INTO f_content VALUES(1,'hi');
CREATE TABLE IF NOT EXISTS 'f_docsize'(id INTEGER PRIMARY KEY, sz BLOB);
INSERT INTO f_docsize VALUES(1,X'01');
CREATE TABLE IF NOT EXISTS 'f_config'(k PRIMARY KEY, v) WITHOUT ROWID;
INSERT INTO f_config VALUES('version',4);
PRAGMA writable_schema=OFF;`

test('an error names its line, and text in another encoding is not stored', async () => {
  const { shell, rows } = await start(['CREATE TABLE people (name)'])
  const script = "-- Seed\r\nINSERT INTO people VALUES ('Müller');\r\n"
  expect(await shell(Buffer.from(script, 'latin1'))).toMatchObject(failure(/line 2 is not valid/))
  expect(await shell('', '--', script.replace('ü', '\ufffd'))).toMatchObject(
    failure(/not valid UTF-8/),
  )
  const utf16 = Buffer.from(`\ufeff${script}\r\nSELECT\r\n  age FROM people;${script}`, 'utf16le')
  expect(await shell(utf16)).toMatchObject(failure(/^kontiki sql: line 4: .*no such column: age/))
  expect(await rows('SELECT name FROM people')).toEqual([['Müller']])
})

test.for([
  { start: '', keptCount: 3000 },
  { start: 'BEGIN;', keptCount: 0 },
])('a long script after "$start" stops in the line of its error', async (given) => {
  const { shell, rows } = await start(['CREATE TABLE t (id INTEGER PRIMARY KEY)'])
  const inserts = (from: number): string =>
    Array.from({ length: 1500 }, (_, i) => `INSERT INTO t VALUES (${from + i});\n`).join('')
  const between = 'DELETE FROM t WHERE id < 0; SELECT max(id) FROM t;\n'
  const script = given.start + inserts(0) + between + inserts(1500) + inserts(2999)
  const ended = await shell(script)
  expect(ended).toMatchObject(failure(/^kontiki sql: line 3002: UNIQUE constraint failed/))
  const changed = '(changed rows: 1\n){1500}'
  expect(ended.stdout).toMatch(RegExp(`changed rows: 0\n[^c]*1499\\s*\n${changed}$`))
  expect(ended.stdout.match(/changed rows: 1\n/g)).toHaveLength(3000)
  expect(await rows('SELECT count(*) FROM t')).toEqual([[given.keptCount]])
})

test('a script gets the output of its changes before it sends more', async () => {
  const { startShell } = await start(['CREATE TABLE t (id)'])
  const program = startShell()
  let output = ''
  program.child.stdout?.on('data', (part) => (output += part))
  program.child.stdin?.write(`BEGIN TRANSACTION;\n${'INSERT INTO t VALUES (1);\n'.repeat(3)}`)
  await vi.waitFor(() => expect(output.match(/changed rows: 1/g)).toHaveLength(3), 60_000)
  program.child.stdin?.end('COMMIT;\n')
  expect(await program.end(60_000)).toMatchObject({ status: 0 })
})

test('a script rebuilds a table in a transaction, and an error rolls that back', async () => {
  const { shell, rows } = await start([
    `CREATE TABLE users (id INTEGER PRIMARY KEY, age); INSERT INTO users VALUES (1, 36);
    CREATE TABLE posts (author REFERENCES users ON DELETE CASCADE); INSERT INTO posts VALUES (1)`,
  ])
  const rebuild = `CREATE TABLE new (id INTEGER PRIMARY KEY); INSERT INTO new SELECT id FROM users;
    DROP TABLE users; ALTER TABLE new RENAME TO users;`
  expect(await shell(dump(`${rebuild}\nSELECT age;`))).toMatchObject(failure(/line 5: /))
  expect(await rows('SELECT * FROM users, posts')).toEqual([[1, 36, 1]])
  expect(await shell(dump(rebuild))).toMatchObject({ status: 0, stderr: '' })
  expect(await rows('SELECT * FROM users, posts')).toEqual([[1, 1]])
})

test('a small dump adds its tables to a database with rows, or changes nothing', async () => {
  const { shell, rows } = await start(['CREATE TABLE other AS SELECT 1'])
  const broken = dump(`${blog}\nINSERT INTO users VALUES(1,NULL);`)
  expect(await shell(broken)).toMatchObject(failure(/line 12: UNIQUE/))
  const after = 'INSERT INTO users (photo) VALUES (NULL)'
  expect(await shell(dump(blog) + after)).toMatchObject({ status: 0, stderr: '' })
  expect(await shell(dump(blog))).toMatchObject(failure(/line 3: .*exists.* lacks other/))
  expect(await rows('SELECT * FROM posts, other')).toEqual([
    [1, 'a\nb', 1],
    [8, 'hi', 1],
  ])
})

const books = 'CREATE TABLE books (writer REFERENCES writers)'
const writers = 'CREATE TABLE writers (id INTEGER PRIMARY KEY)'
const plainDump = (body: string): string => `BEGIN TRANSACTION;\n${body}\nCOMMIT;\n`

test.each([
  [
    "Python's iterdump",
    `${books}; INSERT INTO "books" VALUES(7); ANALYZE "sqlite_master";
    ${writers}; INSERT INTO "writers" VALUES(7);`,
  ],
  [
    'a database whose foreign key needs a later index',
    `CREATE TABLE writers (id); INSERT INTO "writers" VALUES(7);
    CREATE TABLE books (writer REFERENCES writers (id)); INSERT INTO "books" VALUES(7);
    CREATE UNIQUE INDEX ids ON writers (id);`,
  ],
  [
    'a tool that drops tables and names columns',
    `DROP TABLE IF EXISTS "books"; ${books}; DROP TABLE IF EXISTS "writers"; ${writers};
    INSERT INTO "books" ("writer") VALUES (7); INSERT INTO "writers" ("id") VALUES (7),\n (8);`,
  ],
])('a dump without a pragma loads, from %s', async (_, body) => {
  const { shell, rows } = await start(['CREATE TABLE other AS SELECT 1'])
  expect(await shell(plainDump(body))).toMatchObject({ status: 0, stderr: '' })
  expect(await rows('SELECT * FROM other, books JOIN writers ON id = writer')).toEqual([[1, 7, 7]])
})

test("a full-text index loads from Python's dump, which has its rows twice", async () => {
  const { shell, rows } = await start()
  const body = search.replace('CREATE TABLE', `INSERT INTO "f" VALUES('hi');\nCREATE TABLE`)
  expect(await shell(plainDump(body))).toMatchObject({ status: 0, stderr: '' })
  expect(await rows("SELECT x FROM f('hi')")).toEqual([['hi']])
})

test.each([
  ['a transaction', `${writers}; INSERT INTO writers VALUES(7); INSERT INTO books VALUES(7);`],
  ['a dump', `INSERT INTO books VALUES(7); ${writers}; INSERT INTO writers VALUES(7);`],
])('a program can wait for the output of the first statements of %s', async (_, rest) => {
  const { startShell, rows } = await start()
  const program = startShell()
  const { stdin, stdout } = program.child
  onTestFinished(() => void stdin?.end())
  for (const sql of ['BEGIN TRANSACTION', books]) {
    stdin?.write(`${sql};\n`)
    await once(stdout as Readable, 'data')
  }
  stdin?.end(`${rest} COMMIT;\n`)
  expect(await program.end(120_000)).toMatchObject({ status: 0, stderr: '' })
  expect(await rows('SELECT * FROM books, writers')).toEqual([[7, 7]])
})

test('a truncated dump is reported as such, wherever it ends', async () => {
  const { shell, rows } = await start()
  for (const end of ['', 'CREATE TA']) {
    const script = `BEGIN TRANSACTION;\n${books};\nINSERT INTO books VALUES(7);\n${end}`
    expect(await shell(script)).toMatchObject(failure(/ends before its COMMIT/))
  }
  expect(await rows('PRAGMA table_info(books)')).toEqual([])
})

test('a dump of a damaged file fails, but a script may roll back', async () => {
  const { shell, rows } = await start()
  for (const body of ['', `${books};`]) {
    const script = dump(body).replace('COMMIT;', 'ROLLBACK; -- due to errors')
    expect(await shell(script)).toMatchObject(failure(/ends with ROLLBACK.*damaged/))
  }
  for (const script of [plainDump(`${books};`), dump(`${books}; SELECT 1;`)]) {
    const trial = script.replace('COMMIT;', 'ROLLBACK;')
    expect(await shell(trial)).toMatchObject({ status: 0, stderr: '' })
  }
  expect(await rows('PRAGMA table_info(books)')).toEqual([])
})

test('a script that only resembles a dump runs as written, and replaces nothing', async () => {
  const { shell, rows } = await start([`${writers}; INSERT INTO writers VALUES (1)`])
  expect(await shell(plainDump(`${books}; ${writers};`))).toMatchObject(failure(/already exists/))
  const { stdout } = await shell(plainDump(`${books}; INSERT INTO writers VALUES(2);`))
  expect(stdout).toContain('changed rows: 1')
  expect(await rows('SELECT * FROM writers')).toEqual([[1], [2]])
})

test('a script that creates and fills related tables prints its results', async () => {
  const { shell } = await start()
  const script = plainDump(`${writers}; ${books}; INSERT INTO writers VALUES (7) RETURNING id;`)
  expect(await shell(script, '--json')).toMatchObject({ status: 0, stdout: '{"id":7}\n' })
})

test('a script that violates a foreign key fails in that line, and changes nothing', async () => {
  const { shell, rows } = await start()
  const script = plainDump(`${writers}; ${books};\nINSERT INTO books VALUES (7);`)
  expect(await shell(script)).toMatchObject(failure(/line 3: FOREIGN KEY.*foreign_keys=OFF/))
  expect(await rows('PRAGMA table_info(books)')).toEqual([])
})

test('a script that drops a table after filling it is not reordered', async () => {
  const { shell } = await start()
  const body = `${books}; INSERT INTO books VALUES (NULL); ${writers}; DROP TABLE IF EXISTS books;`
  expect(await shell(plainDump(body))).toMatchObject(failure(/no such table/))
})

test('a large dump with a full-text index fills the tables of the migrations', async () => {
  const { db, shell, rows } = await start(['CREATE TABLE posts (author REFERENCES users, text)'])
  const posts = `INSERT INTO posts VALUES(1,'${'x'.repeat(100)}');\n`.repeat(20_000)
  const text = dump(`${blog}\n${posts}${search}`)
  expect(await shell(text.slice(0, -8))).toMatchObject(failure(/ends before its COMMIT/))
  const foreign = text.replace('COMMIT;', `ATTACH '${join(newFolder(), 'x')}' AS x;`)
  expect(await shell(foreign)).toMatchObject(failure(/line 20028: .*no such statement/))
  expect(await shell(text)).toMatchObject({ status: 0, stderr: '' })
  expect(await shell(text)).toMatchObject(failure(/has rows/))
  await db.run("INSERT INTO f VALUES ('hi there')")
  expect(await rows("SELECT x FROM f('hi')")).toEqual([['hi'], ['hi there']])
  expect(await rows('SELECT count(*) FROM posts')).toEqual([[20_001]])
})

const d1Export = (body: string): string => `PRAGMA defer_foreign_keys=TRUE;\n${body}\n`
const countries = `CREATE TABLE "Länder" (id INTEGER PRIMARY KEY AUTOINCREMENT);
INSERT INTO "Länder" VALUES(1);`
const counters = `DELETE FROM sqlite_sequence; INSERT INTO sqlite_sequence VALUES('Länder',5);`

test.each([
  ['sqlite3 3.40', dump(countries + counters)],
  [
    'sqlite3 3.53',
    dump(`${countries} PRAGMA writable_schema=ON;
      CREATE TABLE IF NOT EXISTS sqlite_sequence(name,seq); ${counters}
      PRAGMA writable_schema=OFF;`),
  ],
  ['Python', plainDump(countries + counters)],
  ['D1', d1Export(countries + counters)],
])('a dump of %s adds its AUTOINCREMENT counter, and keeps the others', async (_, script) => {
  const { shell, rows } = await start([
    'CREATE TABLE users (id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO users VALUES (9)',
  ])
  expect(await shell(script)).toMatchObject({ status: 0, stderr: '' })
  expect((await rows('SELECT * FROM sqlite_sequence')).flat()).toEqual(['users', 9, 'Länder', 5])
})

test('a dump restores the counter of a table, however its name is written', async () => {
  const { shell, rows } = await start()
  const names = {
    'a`b': '`a``b`',
    'c[[d': '[c[[d]',
    e: 'e/* comment */',
    f: 'f-- comment\n',
    'g\u00a0h': 'g\u00a0h',
    'i"j': '"i""j"',
    k: 'k',
  }
  const tables = Object.values(names).map(
    (name) => `CREATE TABLE ${name}(id INTEGER PRIMARY KEY AUTOINCREMENT);`,
  )
  const stored = Object.keys(names)
  const inserts = stored.map((name) => `INSERT INTO "${name.replace('"', '""')}" VALUES(1);`)
  const counts = stored.map((name) => `INSERT INTO sqlite_sequence VALUES('${name}',5);`)
  const script = dump([...tables, ...inserts, 'DELETE FROM sqlite_sequence;', ...counts].join('\n'))
  expect(await shell(script)).toMatchObject({ status: 0, stderr: '' })
  expect(await rows('SELECT * FROM sqlite_sequence')).toEqual(stored.map((name) => [name, 5]))
})

test.each([1, 15_000])(
  'an export of D1 with %i rows loads completely or not at all',
  async (count) => {
    const { shell, rows } = await start()
    const writer = 'INSERT INTO "writers" ("id") VALUES(7);'
    const inserts = 'INSERT INTO "books" ("writer") VALUES(7);\n'.repeat(count)
    const script = d1Export(`${books};\n${inserts}${writers};\n${writer}`)
    expect(await shell(script + writer)).toMatchObject(failure(/UNIQUE/))
    expect(await rows('PRAGMA table_info(books)')).toEqual([])
    const ended = await shell(`${script}SELECT count(*) AS n FROM books, writers`, '--json')
    expect(ended).toMatchObject({ status: 0, stdout: `{"n":${count}}\n` })
  },
)

test('beside other tables, a large export of D1 runs as written, with advice', async () => {
  const { shell, rows } = await start(['CREATE TABLE other AS SELECT 1'])
  const inserts = `INSERT INTO texts VALUES('${'x'.repeat(200_000)}');\n`.repeat(4)
  const script = d1Export(`CREATE TABLE texts (x);\n${inserts}`)
  expect(await shell(script)).toMatchObject({ status: 0, stderr: '' })
  expect(await shell(script)).toMatchObject(failure(/line 2: .*a database without tables/))
  expect(await rows('SELECT count(*) FROM texts, other')).toEqual([[4]])
})

const countedTables = `CREATE TABLE users (id INTEGER PRIMARY KEY AUTOINCREMENT);
CREATE TABLE posts (id INTEGER PRIMARY KEY AUTOINCREMENT, text); INSERT INTO users VALUES (9)`
const post = `INSERT INTO "posts" VALUES(1,'');`
const largePosts = `INSERT INTO "posts" VALUES(NULL,'${'x'.repeat(200_000)}');`.repeat(3)
const reset = 'DELETE FROM sqlite_sequence;'
const counter = (table: string): string => `INSERT INTO "sqlite_sequence" VALUES('${table}',5);`

test.each([
  ['lower case', `create table t (x); create index i on t (x); ${reset}`, 'users,9'],
  ['only rows', post + counter('posts'), 'posts,5,users,9'],
  ['only rows, and a reset', post + reset + counter('posts'), 'posts,5,users,9'],
  ['large rows', `${largePosts}ANALYZE sqlite_schema;${counter('posts')}`, 'posts,5,users,9'],
  ['a lower counter', counter('users'), 'users,9'],
  ['only a reset', reset, ''],
  ['a reset after its rows', post + reset, ''],
  ['a reset after other statements', `${post} DELETE FROM posts; ${reset}`, ''],
])('the counters after a script with the first line of D1 and %s', async (_, body, expected) => {
  const { shell, rows } = await start([countedTables])
  expect(await shell(d1Export(body))).toMatchObject({ status: 0, stderr: '' })
  expect((await rows('SELECT * FROM sqlite_sequence ORDER BY name')).join()).toBe(expected)
})

test('an export of D1 without a schema loads completely or not at all', async () => {
  const { shell, rows } = await start([`${books}; ${writers}`])
  const writer = (id: number): string => `INSERT INTO "writers" ("id") VALUES(${id})`
  const script = d1Export(`${writer(1)};\nINSERT INTO "books" ("writer") VALUES(7);`)
  expect(await shell(script)).toMatchObject(failure(/FOREIGN KEY/))
  expect(await shell(script + writer(1))).toMatchObject(failure(/line 4: UNIQUE/))
  expect(await rows('SELECT id FROM writers')).toEqual([])
  const ended = await shell(`${script}${writer(7)}; ${writer(8)} RETURNING id`, '--json')
  expect(ended).toMatchObject({ status: 0, stdout: '{"id":8}\n' })
  expect(await rows('SELECT writer FROM books')).toEqual([[7]])
})

test('an export of D1 that takes too long as one write runs statement by statement', async () => {
  const { db } = await start([countedTables])
  vi.spyOn(db, 'batch').mockRejectedValueOnce(new SqlError('TIMEOUT', 'too slow'))
  const insert = 'INSERT INTO users VALUES(1)'
  async function* script() {
    yield { sql: 'PRAGMA defer_foreign_keys=TRUE', line: 1 }
    yield { sql: insert, line: 2 }
  }
  const remaining: string[] = []
  const target = { db, showProgress: vi.fn(), importFile: vi.fn() }
  for await (const { sql } of loadLeadingDump(target, script())) remaining.push(sql)
  expect(remaining).toEqual([insert])
  expect(db.batch).toHaveBeenCalledOnce()
})

test('a long dump shows the line that it has reached, until its import begins', async () => {
  const { db, rows } = await start()
  let progress: (() => string) | null = null
  const showProgress = (text: () => string) => {
    progress = text
    return () => {
      progress = null
    }
  }
  const shown: (string | undefined)[] = []
  const insert = `INSERT INTO t VALUES('${'x'.repeat(300_000)}')`
  const head = ['PRAGMA foreign_keys=OFF', 'BEGIN TRANSACTION', 'CREATE TABLE t (v)']
  async function* script() {
    for (const [at, sql] of [...head, ...Array(5).fill(insert), 'COMMIT'].entries()) {
      shown.push(progress?.())
      yield { sql, line: at + 1 }
    }
  }
  const importFile = (path: string): Promise<void> => {
    shown.push(progress?.())
    return db.import(path)
  }
  await loadLeadingDump({ db, showProgress, importFile }, script()).next()
  const lines = [7, 8].map((line) => `reading the dump: line ${line}`)
  expect(shown.slice(-3)).toEqual([...lines, undefined])
  expect(await rows('SELECT count(*) FROM t')).toEqual([[5]])
})

test('a script without foreign keys ends at a temporary table outside a transaction', async () => {
  const { shell, rows } = await start(['CREATE TABLE t (a); INSERT INTO t VALUES (1)'])
  const script =
    'PRAGMA foreign_keys = OFF; CREATE TABLE temp.old AS SELECT * FROM t; DROP TABLE t;'
  expect(await shell(script)).toMatchObject(failure(/create it in a transaction/))
  expect(await rows('SELECT a FROM t')).toEqual([[1]])
})

test('a commit is refused until its temporary table is dropped', async () => {
  const { shell, rows } = await start(['CREATE TABLE t (a); INSERT INTO t VALUES (1)'])
  const save = 'BEGIN; CREATE TEMP TABLE old AS SELECT * FROM t; DELETE FROM t;'
  const restore = 'INSERT INTO t SELECT a + 1 FROM old;'
  expect(await shell(`${save} COMMIT; ${restore}`)).toMatchObject(failure(/table old would end/))
  expect(await rows('SELECT a FROM t')).toEqual([[1]])
  expect(await shell(`${save} ${restore} DROP TABLE old; COMMIT;`)).toMatchObject({ status: 0 })
  expect(await rows('SELECT a FROM t')).toEqual([[2]])
})
