/** The groups that read with SQL: scans, pages, wide rows and searches. */
import { equal } from 'node:assert/strict'
import { nodeSqlite, openSql } from './databases.ts'
import { createItems, fillItems, withNumbers } from './items.ts'
import { listOf, repeat, textOf } from './repetition.ts'
import type { Access } from './stores.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'

export const sqlReadGroups: readonly SweepGroup[] = [
  readGroup('sql-read', 100_000, 'member'),
  readGroup('sql-read-thread', 50_000, 'thread'),
  readGroup('sql-read-client', 50_000, 'client'),
  { name: 'sql-wide', size: 5000, peer: nodeSqlite, measure: measureWide },
  { name: 'sql-search', size: 20_000, step: 500, peer: nodeSqlite, measure: measureSearches },
]

function readGroup(name: string, size: number, access: Access): SweepGroup {
  const measure = (trial: Trial, n: number) => measureReads(trial, n, access)
  return { name, size, step: 1000, peer: nodeSqlite, measure }
}

async function measureReads(trial: Trial, n: number, access: Access): Promise<void> {
  const db = await openSql(trial, [createItems, fillItems(n)], access)
  const checkAll = (rows: readonly Readonly<Record<string, unknown>>[]): void => {
    equal(rows.length, n)
    equal(rows.at(-1)?.id, n)
  }
  // This row includes the start of a helper process, unless the table is small.
  await trial.time('the first scan of the table', async () => {
    equal((await db.get('SELECT count(stock) AS n FROM items'))?.n, n)
  })
  if (access !== 'client') {
    await trial.time('all rows', async () => checkAll(await db.all('SELECT * FROM items')))
  }
  await trial.time('all rows in a transaction', async () => {
    checkAll(await db.transaction((tx) => tx.all('SELECT * FROM items')))
  })
  for (const size of [20, 500]) {
    await trial.time(`n/200 pages of ${size} rows`, () =>
      repeat(n / 200, 1, async (at) => {
        const sql = 'SELECT * FROM items WHERE id > ? ORDER BY id LIMIT ?'
        equal((await db.all(sql, [at, size])).length, size)
      }),
    )
  }
  await trial.time('n/200 filtered pages of 20 rows', () =>
    repeat(n / 200, 1, async (at) => {
      const sql = 'SELECT * FROM items WHERE id > ? AND stock > 0 ORDER BY id LIMIT 20'
      equal((await db.all(sql, [at])).length, 20)
    }),
  )
  await trial.time('10 sums of the table', () =>
    repeat(10, 1, async () => {
      equal((await db.get('SELECT sum(stock) AS s FROM items'))?.s, n * 49.5)
    }),
  )
  await trial.time('n/200 IN lists of 200', () =>
    repeat(n / 200, 1, async (first) => {
      const ids = listOf(200, (at) => first + at + 1)
      const sql = `SELECT * FROM items WHERE id IN (${ids.map(() => '?').join()})`
      equal((await db.all(sql, ids)).length, 200)
    }),
  )
  await trial.time('n/100 distinct query texts', () =>
    repeat(n / 100, 1, async (at) => {
      equal((await db.get(`SELECT * FROM items WHERE id = ${at + 1}`))?.id, at + 1)
    }),
  )
}

async function measureWide(trial: Trial, n: number): Promise<void> {
  const values = listOf(100, (at) => (at % 2 === 1 ? `i * ${at}` : "'text ' || i"))
  const db = await openSql(trial, [
    `CREATE TABLE wide (${listOf(100, (at) => `c${at}`).join()})`,
    `${withNumbers(n)} INSERT INTO wide SELECT ${values.join()} FROM n`,
    'CREATE TABLE files (id INTEGER PRIMARY KEY, data)',
  ])
  await db.all('SELECT * FROM wide')
  await trial.time('rows of 100 columns', async () => {
    equal((await db.all('SELECT * FROM wide')).length, n)
  })
  const files = { blobs: Buffer.alloc(500_000, 7), texts: textOf(0, 500_000) }
  for (const [kind, data] of Object.entries(files)) {
    await trial.time(`write n/100 ${kind} of 500 KB`, () =>
      repeat(n / 100, 1, (at) => db.run('REPLACE INTO files VALUES (?, ?)', [at, data])),
    )
    await trial.time(`read n/100 ${kind} of 500 KB`, () =>
      repeat(n / 100, 1, async (at) => {
        const row = await db.get('SELECT data FROM files WHERE id = ?', [at])
        equal((row?.data as typeof data | undefined)?.length, data.length)
      }),
    )
  }
}

async function measureSearches(trial: Trial, n: number): Promise<void> {
  const db = await openSql(trial, [
    'CREATE VIRTUAL TABLE pages USING fts5(body)',
    `${withNumbers(n)} INSERT INTO pages SELECT 'page number w' || i FROM n`,
    'CREATE TABLE docs (id INTEGER PRIMARY KEY, doc TEXT)',
  ])
  await trial.time('200 inserts into FTS5', () =>
    repeat(200, 1, (at) => db.run('INSERT INTO pages VALUES (?)', [textOf(at)])),
  )
  await trial.time('500 searches', () =>
    repeat(500, 1, async (at) => {
      equal((await db.all('SELECT * FROM pages WHERE pages MATCH ?', [`w${at + 1}`])).length, 1)
    }),
  )
  const upsert =
    "INSERT INTO docs VALUES (?, '{}') ON CONFLICT DO UPDATE SET doc = json_set(doc, '$.a', ?)"
  await trial.time('200 upserts with json_set', () =>
    repeat(200, 1, (at) => db.run(upsert, [at % 10, at])),
  )
  await trial.time('500 scans of 10 rows', () =>
    repeat(500, 1, async () => {
      equal((await db.all("SELECT * FROM docs WHERE doc LIKE '{%' ORDER BY doc")).length, 10)
    }),
  )
}
