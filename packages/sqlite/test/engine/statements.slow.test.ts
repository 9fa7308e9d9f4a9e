/** Statements, batches, procedures and migrations in one copy, with a real driver. */
import { Random } from 'kontiki/internal/base/random.js'
import { beforeAll, describe, expect, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { decode, decodeResponse, encode } from '../../src/engine/values.ts'
import type { Params, Transaction } from '../../src/index.ts'
import { Copy, newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const withSchema = (schema: string): Copy => new Copy({ migrations: [schema] })

function failsWith(code: string, operation: Promise<unknown>): Promise<void> {
  return expect(operation).rejects.toMatchObject({ name: 'SqlError', code })
}

describe('values', () => {
  test('keep their type, in a write, a short query and a long one', async () => {
    const { db } = withSchema('CREATE TABLE t (id INTEGER PRIMARY KEY, v)')
    const big = [2n ** 63n - 1n, -(2n ** 63n), 2n ** 53n + 1n]
    const values = [
      null,
      1,
      -1.5,
      Infinity,
      '',
      'Zürich 🌍',
      'a\0b',
      Buffer.of(),
      Buffer.of(0, 255),
      ...big,
    ]
    for (const v of values) {
      const { rows, lastInsertRowid } = await db.run('INSERT INTO t (v) VALUES (?) RETURNING v', [
        v,
      ])
      expect(rows).toEqual([{ v }])
      expect(await db.get('SELECT v FROM t WHERE id = ?', [lastInsertRowid])).toEqual({ v })
    }
    expect(await db.all('SELECT v FROM t')).toEqual(values.map((v) => ({ v })))
    const named = await db.get("SELECT :a || '' AS a, @b AS __proto__", { a: 1, b: true })
    expect(Object.entries(named ?? {})).toEqual([
      ['a', '1'],
      ['__proto__', 1],
    ])
  })

  test.each([
    [[]],
    [[1, 2]],
    [[undefined]],
    [[new Date()]],
    [[NaN]],
    [[2n ** 63n]],
    [[[1]]],
    [{ a: 1 }],
    ['a'],
  ])('are refused: %o', (params) =>
    failsWith('BAD_INPUT', new Copy().db.get('SELECT ?', params as Params)),
  )
})

describe('equality', () => {
  test('the time is that of the entry, also in defaults, triggers and views', async () => {
    const copy =
      withSchema(`CREATE TABLE t (a, b DEFAULT CURRENT_TIMESTAMP, c DEFAULT (unixepoch()));
      CREATE VIEW v AS SELECT strftime('%H:%M:%f') AS now;
      CREATE TRIGGER g AFTER INSERT ON t BEGIN UPDATE t SET a = a || (SELECT now FROM v); END`)
    await copy.db.run("INSERT INTO t (a) VALUES (date(?, '+1 day') || time('subsec'))", ['NOW'])
    expect(await copy.rows('SELECT * FROM t')).toEqual([
      ['2001-02-0404:05:06.78904:05:06.789', '2001-02-03 04:05:06', 981173106],
    ])
    const sql = "SELECT date(x'6e6f77'), timediff('now', '2001-02-03'), date(0, 'unixepoch')"
    expect((await copy.db.tables([{ sql }]))[0]?.rows).toEqual([
      ['2001-02-03', '+0000-00-00 04:05:06.789', '1970-01-01'],
    ])
    expect(await copy.rows("SELECT date('now', 'localtime') > '2020'")).toEqual([[1]])
  })

  test.each([
    "INSERT INTO t VALUES (1, datetime('now', 'localtime'))",
    "INSERT INTO t VALUES (1, 'now')",
    'INSERT INTO t VALUES (9223372036854775807, 1)',
    'INSERT INTO counted VALUES (9223372036854775807), (NULL)',
    'INSERT INTO texts (rowid) VALUES (9223372036854775807)',
    'INSERT INTO hidden (rowid) VALUES (9223372036854775807)',
    'EXPLAIN PRAGMA defer_foreign_keys = ON',
    'INSERT INTO t SELECT 1, total_changes()',
    'INSERT INTO t SELECT 1, sqlite_version()',
    "CREATE TABLE pages AS SELECT * FROM 'dbstat'",
    'CREATE TABLE pages AS SELECT * FROM sqlite_schema',
    'DELETE FROM _kontiki_results',
    'INSERT INTO t SELECT x, x FROM endless',
  ])('refuses %s', async (sql) => {
    const copy =
      withSchema(`CREATE TABLE t (id INTEGER PRIMARY KEY, a); CREATE INDEX i ON t (date(a));
      CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT);
      CREATE VIRTUAL TABLE texts USING fts5(text); CREATE TABLE hidden (_rowid_, total_changes);
      CREATE VIEW endless AS WITH n(x) AS (SELECT 1 UNION SELECT x + 1 FROM n) SELECT x FROM n`)
    await failsWith('REFUSED', copy.db.run(sql))
    expect(await copy.rows('SELECT * FROM t')).toEqual([])
  })

  test('results and content do not depend on transactions, helpers and restarts', async () => {
    const first = withSchema(`CREATE TABLE p (id INTEGER PRIMARY KEY, r DEFAULT (random()));
      CREATE TABLE c (p REFERENCES p DEFERRABLE INITIALLY DEFERRED);
      CREATE TABLE w (k PRIMARY KEY, v) WITHOUT ROWID; CREATE VIRTUAL TABLE f USING fts5(text)`)
    const statements = [
      'INSERT INTO p (id) VALUES (?) RETURNING r',
      'INSERT OR ROLLBACK INTO p (id) VALUES (?)',
      'INSERT OR FAIL INTO p (id) VALUES (NULL), (?)',
      'INSERT INTO c VALUES (?)',
      'DELETE FROM p WHERE id = ?',
      'REPLACE INTO w VALUES (?, last_insert_rowid() + changes())',
      'UPDATE w SET v = hex(randomblob(4)) WHERE k > ?',
      'INSERT INTO f VALUES (?)',
    ]
    const random = new Random(1)
    const step = () => ({ sql: random.pick(statements), params: [random.integer(1, 12)] })
    for (let i = 0; i < 400; i++)
      await first.db.batch(i % 4 ? [step()] : [step(), step()]).catch(() => {})
    await first.db.compare()
    const failed = first.results.filter((result) => result[1] === 3).length
    expect([failed > 50, failed < 300]).toEqual([true, true])
    const folder = newFolder()
    const before = new Copy({}, folder)
    await before.apply(first.log.slice(0, 200))
    await before.file.close()
    const after = new Copy({}, folder)
    await after.apply(first.log.slice(200))
    expect([...before.results, ...after.results].map(decode)).toEqual(first.results.map(decode))
    expect(after.file.stored()).toEqual(first.file.stored())
  })

  test('a pragma in a procedure acts, whatever shares its transaction', async () => {
    const late = (tx: Transaction): void => {
      tx.run('PRAGMA defer_foreign_keys = ON')
      for (const table of ['c', 'p']) tx.run(`INSERT INTO ${table} VALUES (7)`)
    }
    const migrations = ['CREATE TABLE p (id INTEGER PRIMARY KEY); CREATE TABLE c (p REFERENCES p)']
    const copy = new Copy({ migrations, procedures: { late: { 1: late } } })
    await copy.db.ready()
    const commands = [encode(['batch']), encode(['call', 'late', null, []])]
    await copy.apply(
      commands.map((command, i) => ({ command, index: i + 2, dateMs: 0, seed: command })),
    )
    expect(await copy.rows('SELECT * FROM c')).toEqual([[7]])
  })

  test('the checksum covers each row of each table', async () => {
    const checksum = async (change: string): Promise<string> => {
      const copy =
        withSchema(`CREATE TABLE a (x); CREATE TABLE b (x, y, z, PRIMARY KEY (y, x)) WITHOUT ROWID;
        WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n LIMIT 4500) INSERT INTO a SELECT i FROM n;
        INSERT INTO b SELECT x, x % 2, 0 FROM a`)
      await copy.db.run(change)
      await copy.db.compare()
      return copy.results.slice(2).join()
    }
    const same = await checksum('UPDATE b SET z = 0')
    expect(await checksum('UPDATE a SET x = x')).toBe(same)
    expect(await checksum('UPDATE a SET x = 4500.0 WHERE x = 4500')).not.toBe(same)
    expect(await checksum('UPDATE b SET z = 1 WHERE x = 4499')).not.toBe(same)
  })
})

describe('a failure changes nothing', () => {
  const schema = `CREATE TABLE p (id INTEGER PRIMARY KEY, n UNIQUE CHECK (n > 0));
    CREATE TABLE c (p REFERENCES p); INSERT INTO p VALUES (1, 1)`

  test.each([
    ['INSERT OR FAIL INTO p VALUES (2, 2), (3, 1)', 'SQLITE_CONSTRAINT_UNIQUE'],
    ['UPDATE p SET n = 0', 'SQLITE_CONSTRAINT_CHECK'],
    ['INSERT INTO c VALUES (7)', 'SQLITE_CONSTRAINT_FOREIGNKEY'],
    ['INSERT INTO nowhere VALUES (1)', 'SQLITE_ERROR'],
    ['not sql', 'SQLITE_ERROR'],
    ['UPDATE p SET n = n + 9 RETURNING zeroblob(2000000)', 'TOO_LARGE'],
    [
      'WITH n(x) AS (SELECT 2 UNION ALL SELECT x + 1 FROM n) INSERT INTO p SELECT x, x FROM n',
      'TOO_MUCH_WORK',
    ],
    [
      'DELETE FROM p WHERE (WITH n AS (SELECT 1 UNION ALL SELECT * FROM n) SELECT count(*) FROM n)',
      'TOO_MUCH_WORK',
    ],
    [
      `WITH n(x) AS (SELECT 1 UNION SELECT x + 1 FROM n LIMIT 9999)
        UPDATE p SET n = (SELECT count(*) FROM n a, n b, n c, n d)`,
      'TOO_MUCH_WORK',
    ],
  ])('%s', async (sql, code) => {
    const copy = withSchema(schema)
    await copy.db.ready()
    const batch = copy.write('INSERT INTO p VALUES (0, 0.5)', sql)
    await expect(batch).rejects.toMatchObject({ code, statement: 1 })
    expect(await copy.rows('SELECT * FROM p')).toEqual([[1, 1]])
  })

  test('nor the next use of its statement', async () => {
    const { db } = withSchema(schema)
    const insert = 'INSERT INTO p (n) VALUES (?) RETURNING n'
    await failsWith('SQLITE_CONSTRAINT_UNIQUE', db.run(insert, [1]))
    expect(await db.get(insert, [2])).toEqual({ n: 2 })
    await failsWith('SQLITE_ERROR', db.all('SELECT json(?) AS j', ['{']))
    expect(await db.all('SELECT json(?) AS j', ['1'])).toEqual([{ j: '1' }])
  })

  test('a condition counts changed or returned rows', async () => {
    const copy = withSchema(schema)
    const change = { sql: 'UPDATE p SET n = n + 1 WHERE n = 1', expectRows: 1 }
    await failsWith(
      'CONDITION_FAILED',
      copy.db.batch([change, { sql: 'SELECT * FROM c', expectRows: 1 }]),
    )
    await failsWith('BAD_INPUT', copy.db.batch([{ sql: change.sql, expect: 0 } as never]))
    expect(await copy.db.batch([change])).toEqual([{ rows: [], changes: 1, lastInsertRowid: 0 }])
    await failsWith('CONDITION_FAILED', copy.db.batch([change]))
  })

  test('bytes that are no command have an error as their result', async () => {
    const copy = new Copy()
    const commands = [
      Uint8Array.of(),
      encode(['batch', 1]),
      encode(['checksum', ['', {}], '']),
      encode(['drop']),
    ]
    await copy.apply(
      commands.map((command, i) => ({ command, index: i + 1, dateMs: 0, seed: command })),
    )
    for (const result of copy.results) expect(() => decodeResponse(result)).toThrow(/not one for/)
  })
})

describe('limits', () => {
  const numbers = `CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, x UNIQUE);
    WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n LIMIT 20000) INSERT INTO t (x) SELECT i FROM n`

  test('an entry without a trial must not join large tables without an index', async () => {
    const copy = withSchema(`${numbers}; CREATE VIEW pairs AS SELECT count(*) FROM t a, t b, t c`)
    await copy.db.ready()
    await failsWith('TOO_MUCH_WORK', copy.write('CREATE TABLE u AS SELECT * FROM pairs'))
    await failsWith(
      'TOO_MUCH_WORK',
      copy.write('DELETE FROM t WHERE (SELECT sum(u.x * t.x) FROM t u)'),
    )
    await copy.write('CREATE TABLE u AS SELECT a.x FROM t a JOIN t b ON a.x = b.id')
    await copy.write('CREATE TABLE v AS SELECT a.x FROM u a JOIN u b USING (x)')
    await copy.write('UPDATE u SET x = x + (SELECT sum(x) FROM v)')
    await copy.write('UPDATE u SET x = x + total FROM (SELECT sum(x) AS total FROM v)')
  })

  test('only statements that certainly take little time run on the event loop', async () => {
    const { db, file } = withSchema(numbers)
    await db.ready()
    const isAtOnce = async (sql: string): Promise<boolean> => {
      const command = encode(['batch', [sql, [], null]])
      const commands = [{ command, index: file.stored().index + 1, dateMs: 0, seed: command }]
      // A batch that the machine has delayed leaves the event loop too.
      const now = performance.now()
      const clock = vi.spyOn(performance, 'now').mockReturnValue(now)
      const results = file.apply({ commands, features: [], version: 1 })
      clock.mockRestore()
      return results === (await results)
    }
    const short = [
      'INSERT INTO t (x) VALUES (-1), (-2) RETURNING *',
      'UPDATE t SET x = 0 WHERE id = 5',
    ]
    const long = [
      'SELECT count(*) FROM t',
      'UPDATE t SET x = x WHERE x > 5',
      'CREATE INDEX i ON t (x)',
      "SELECT instr(x, 'aaab') FROM t WHERE id = 1",
      'SELECT length(zeroblob(10))',
      'WITH v(x) AS (VALUES (1), (2)) SELECT count(*) FROM v a, v b',
      `INSERT OR IGNORE INTO t (x) VALUES ${new Array(2000).fill('(1)')}`,
    ]
    for (const sql of [...short, 'SELECT * FROM t WHERE x = 7'])
      expect(await isAtOnce(sql), sql).toBe(true)
    for (const sql of [...long, 'DELETE FROM t']) expect(await isAtOnce(sql), sql).toBe(false)
  })

  test('endless queries end at their timeout, while writes go on', async () => {
    const copy = withSchema('CREATE TABLE t (x)')
    await copy.db.ready()
    const sql = 'WITH n AS (SELECT 1 UNION ALL SELECT * FROM n) SELECT count(*) FROM n'
    const queries = Array.from({ length: 6 }, () => {
      return expect(copy.db.get(sql, [], { timeoutMs: 500 })).rejects.toMatchObject({
        code: 'TIMEOUT',
      })
    })
    await copy.db.run('INSERT INTO t VALUES (1)')
    await Promise.all(queries)
    expect(await copy.rows('SELECT * FROM t')).toEqual([[1]])
    await failsWith('TOO_LARGE', copy.db.all(sql.replace('count(*)', 'zeroblob(1000)')))
  })

  test('skipEntry fails one entry', async () => {
    const { db } = new Copy({ migrations: ['CREATE TABLE t (x)'], skipEntry: 2 })
    await failsWith('TOO_MUCH_WORK', db.run('INSERT INTO t VALUES (1)'))
    await db.run('INSERT INTO t VALUES (2)')
    expect(await db.all('SELECT x FROM t')).toEqual([{ x: 2 }])
  })
})

describe('procedures', () => {
  const add = (tx: Transaction, x: number): unknown => {
    tx.run('INSERT INTO t VALUES (?)', [x])
    if (x < 0) throw new Error('negative')
    return tx.get('SELECT sum(x) AS sum FROM t')
  }
  const procedures = {
    add: { 1: add, 2: (tx: Transaction, x: number) => add(tx, 10 * x) },
    waits: { 1: async (tx: Transaction) => add(tx, 1) },
    loops: {
      1(tx: Transaction): void {
        for (let x = 0; ; x++) tx.run('INSERT INTO t VALUES (?)', [x])
      },
    },
    catches: {
      1(tx: Transaction): void {
        add(tx, 5)
        try {
          add(tx, 5)
        } catch {}
      },
    },
  }
  const migrations = ['CREATE TABLE t (x UNIQUE ON CONFLICT ROLLBACK)']

  test('run in the highest version that all members have, or in the given one', async () => {
    const copy = new Copy({ migrations, procedures })
    expect(await copy.db.call('add', [1])).toEqual({ sum: 10 })
    expect(await copy.db.call('add', [2], { version: 1 })).toEqual({ sum: 12 })
    copy.features = copy.features.filter((name) => name !== 'add@2')
    expect(await copy.db.call('add', [3])).toEqual({ sum: 15 })
    await failsWith('NOT_ACTIVE', copy.db.call('add', [4], { version: 2 }))
    await failsWith('NOT_ACTIVE', copy.db.call('constructor'))
  })

  test('change nothing if they fail', async () => {
    const copy = new Copy({ migrations, procedures })
    await expect(copy.db.call('add', [-1])).rejects.toThrow('negative')
    await expect(copy.db.call('waits')).rejects.toThrow('asynchronous')
    await failsWith('TOO_MUCH_WORK', copy.db.call('loops'))
    await failsWith('SQLITE_CONSTRAINT_UNIQUE', copy.db.call('catches'))
    expect(await copy.rows('SELECT * FROM t')).toEqual([])
  })
})

describe('migrations', () => {
  const first = `CREATE TABLE p (id INTEGER PRIMARY KEY); INSERT INTO p VALUES (1);
    CREATE TABLE c (p REFERENCES p ON DELETE CASCADE); INSERT INTO c VALUES (1)`
  const rebuild = (rows: string): string => `PRAGMA foreign_keys=OFF;--> statement-breakpoint
    BEGIN TRANSACTION; CREATE TABLE n (id INTEGER PRIMARY KEY, name); INSERT INTO n ${rows};
    DROP TABLE p; ALTER TABLE n RENAME TO p; PRAGMA foreign_key_check; COMMIT;
    PRAGMA foreign_keys=ON;`

  test('run once, can rebuild a table, and must not change', async () => {
    const folder = newFolder()
    const use = async (migrations: string[], sql = 'SELECT * FROM p, c'): Promise<unknown> => {
      const copy = new Copy({ migrations }, folder)
      return copy.rows(sql).finally(() => copy.file.close())
    }
    const second = rebuild("SELECT id, 'Ada' FROM p")
    expect(await use([first])).toEqual([[1, 1]])
    await expect(use([first, rebuild('VALUES (2, 2)')])).rejects.toThrow(
      /breaks a foreign key of c/,
    )
    await expect(use([first, 'DROP TABLE c; oops'])).rejects.toThrow(/^migration 2: near "oops"/)
    await failsWith(
      'SQLITE_CONSTRAINT_FOREIGNKEY',
      use([first, second], 'UPDATE c SET p = 9 WHERE p'),
    )
    expect(await use([first.replaceAll('\n', '\r\n')])).toEqual([[1, 'Ada', 1]])
    await failsWith('MIGRATION_CHANGED', use([first, `${second} SELECT 1`]))
  })
})
