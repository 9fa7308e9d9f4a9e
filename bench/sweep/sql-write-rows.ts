/** The groups that write with SQL: many small statements, and single large ones. */
import { equal } from 'node:assert/strict'
import { nodeSqlite, openSql } from './databases.ts'
import { createItems, fillItems, insertItem, insertWithLiteral, paramsOf, rowsIn } from './items.ts'
import { listOf, repeat } from './repetition.ts'
import type { Access } from './stores.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'

export const sqlWriteGroups: readonly SweepGroup[] = [
  insertGroup('sql-insert', 10_000, 'member'),
  insertGroup('sql-insert-thread', 5000, 'thread'),
  insertGroup('sql-insert-client', 5000, 'client'),
  { name: 'sql-large', size: 200_000, step: 1000, peer: nodeSqlite, measure: measureLarge },
]

function insertGroup(name: string, size: number, access: Access): SweepGroup {
  return { name, size, peer: nodeSqlite, measure: (trial, n) => measureInserts(trial, n, access) }
}

async function measureInserts(trial: Trial, n: number, access: Access): Promise<void> {
  const db = await openSql(trial, [createItems], access)
  await trial.time('single inserts in a transaction', () =>
    db.transaction((tx) => repeat(n, 1, (at) => tx.run(insertItem, paramsOf(at)))),
  )
  await trial.time('read and update in a transaction', () =>
    db.transaction((tx) =>
      repeat(n / 2, 1, async (at) => {
        const row = await tx.get('SELECT stock FROM items WHERE id = ?', [at + 1])
        await tx.run('UPDATE items SET stock = ? WHERE id = ?', [Number(row?.stock) + 1, at + 1])
      }),
    ),
  )
  await trial.time('batch', () =>
    db.batch(listOf(n, (at) => ({ sql: insertItem, params: paramsOf(at) }))),
  )
  await db.run('UPDATE items SET stock = 0')
  const insertMany = insertItem + ', (?, ?, ?)'.repeat(499)
  await trial.time('5n rows, 500 in a statement', () =>
    repeat(n / 100, 1, () => db.run(insertMany, listOf(500, paramsOf).flat())),
  )
  await trial.time('n/10 inserts with literals', () =>
    repeat(n / 10, 1, (at) => db.run(insertWithLiteral(at))),
  )
  equal(await rowsIn(db), 7 * n + n / 10)
}

async function measureLarge(trial: Trial, n: number): Promise<void> {
  const db = await openSql(trial, [createItems, fillItems(10), 'DELETE FROM items'])
  const updateAll = 'UPDATE items SET stock = stock + 1'
  await trial.time('INSERT SELECT', async () => equal((await db.run(fillItems(n))).changes, n))
  await trial.time('UPDATE all', async () => equal((await db.run(updateAll)).changes, n))
  await trial.time('UPDATE all in a transaction', () =>
    db.transaction(async (tx) => equal((await tx.run(updateAll)).changes, n)),
  )
  await trial.time('CREATE INDEX', () => db.run('CREATE INDEX names ON items (name)'))
  await trial.time('300 small writes', () =>
    repeat(300, 1, (at) => db.run('UPDATE items SET stock = 0 WHERE id = ?', [at + 1])),
  )
  await trial.time('100 updates of 300 rows', () =>
    repeat(100, 1, async (at) => {
      const sql = 'UPDATE items SET stock = 0 WHERE id > ? AND id <= ?'
      equal((await db.run(sql, [at, at + 300])).changes, 300)
    }),
  )
  await trial.time('100 transactions with a page of 300', () =>
    repeat(100, 1, (at) =>
      db.transaction(async (tx) => {
        await tx.run('UPDATE items SET stock = 1 WHERE id = ?', [at + 1])
        equal((await tx.all('SELECT id FROM items WHERE id > ? LIMIT 300', [at])).length, 300)
      }),
    ),
  )
  await trial.time('DELETE half', async () => {
    equal((await db.run('DELETE FROM items WHERE id % 2 = 0')).changes, n / 2)
  })
}
