/** The groups with many tables: migrations, statements across the tables, and changes of them. */
import { equal } from 'node:assert/strict'
import { nodeSqlite, openSql, type SqlCalls, type SqlDatabase } from './databases.ts'
import { rowsIn } from './items.ts'
import { listOf, repeat, textOf } from './repetition.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'

export const sqlSchemaGroups: readonly SweepGroup[] = [
  { name: 'sql-schema', size: 200, step: 20, peer: nodeSqlite, measure: measureSchema },
  { name: 'sql-migrations', size: 100, step: 10, peer: nodeSqlite, measure: measureMigrations },
]

/** The tables form a tree, in which each has four children. */
function tableWithRow(at: number): string {
  return `
    CREATE TABLE t${at} (
      id INTEGER PRIMARY KEY,
      parent INTEGER REFERENCES t${at >> 2} ON DELETE CASCADE,
      name TEXT,
      edits INTEGER DEFAULT 0
    );
    CREATE INDEX p${at} ON t${at} (parent);
    INSERT INTO t${at} (id) VALUES (1);
    CREATE TRIGGER e${at} AFTER UPDATE OF name ON t${at} BEGIN
      UPDATE t${at} SET edits = edits + 1 WHERE id = new.id;
    END`
}

function emptyTable(at: number): string {
  return `
    CREATE TABLE t${at} (id INTEGER PRIMARY KEY, name TEXT, created INTEGER);
    CREATE INDEX i${at} ON t${at} (created)`
}

async function measureSchema(trial: Trial, n: number): Promise<void> {
  let db: SqlDatabase | undefined
  await trial.time('open with n migrations with rows', async () => {
    db = await openSql(trial, listOf(n, tableWithRow))
  })
  if (db !== undefined) await measureTables(trial, n, db)
}

async function measureTables(trial: Trial, n: number, db: SqlDatabase): Promise<void> {
  const insert = (calls: SqlCalls, at: number) =>
    calls.run(`INSERT INTO t${at % n} (parent, name) VALUES (1, ?)`, [textOf(at)])
  await trial.time('the first insert into each table', () => repeat(n, 1, (at) => insert(db, at)))
  await trial.time('400 inserts across the tables', () => repeat(400, 1, (at) => insert(db, at)))
  await trial.time('200 transactions across the tables', () =>
    repeat(200, 1, (at) =>
      db.transaction(async (tx) => {
        await tx.get(`SELECT * FROM t${at % n} WHERE id = ?`, [2])
        await insert(tx, at)
        const update = `UPDATE t${at % n} SET name = ? WHERE id = 2`
        equal((await tx.run(update, [textOf(at)])).changes, 1)
      }),
    ),
  )
  await trial.time('2000 queries across the tables', () =>
    repeat(2000, 1, async (at) => {
      const sql = `SELECT id, name AS n${at % 5} FROM t${at % n} WHERE id = ?`
      equal((await db.get(sql, [1]))?.id, 1)
    }),
  )
  await trial.time('100 deletes of a parent', () =>
    repeat(100, 1, async (at) => {
      const id = 1_000_000 + at
      await db.run('INSERT INTO t1 (id, parent) VALUES (?, 1)', [id])
      equal((await db.run('DELETE FROM t1 WHERE id = ?', [id])).changes, 1)
    }),
  )
  await trial.time('20 ADD COLUMN', () =>
    repeat(20, 1, (at) => db.run(`ALTER TABLE t${at} ADD COLUMN extra TEXT`)),
  )
  await trial.time('20 ADD COLUMN in a transaction', () =>
    db.transaction((tx) =>
      repeat(20, 1, (at) => tx.run(`ALTER TABLE t${at} ADD COLUMN more TEXT`)),
    ),
  )
}

async function measureMigrations(trial: Trial, n: number): Promise<void> {
  await trial.time('open with n migrations without rows', async () => {
    const db = await openSql(trial, listOf(n, emptyTable))
    equal(await rowsIn(db, `t${n - 1}`), 0)
  })
}
