/** The calls of an interactive transaction, on a follower and from a client. */
import { beforeAll, beforeEach, describe, expect, test } from 'vitest'
import type { Database, InteractiveTransaction } from '../../src/index.ts'
import { hasDriver, openMembers, requireDriver } from './simulated.ts'

beforeEach(requireDriver)

const count = async (db: Pick<Database, 'get'>, table: string) =>
  (await db.get(`SELECT count(*) AS n FROM ${table}`))?.n

describe.each(['a member', 'a client'])('a transaction of %s', (kind) => {
  let db: Database
  let other: Database
  beforeAll(async () => {
    if (!hasDriver()) return undefined
    const { cluster, leader, follower, client } = await openMembers({})
    db = kind === 'a member' ? follower : client
    other = leader
    return () => cluster.close()
  })

  test('sees its own writes, which others see only after the commit', async () => {
    await db.run('CREATE TABLE own (id INTEGER PRIMARY KEY, r DEFAULT (random()), at)')
    const insert = "INSERT INTO own (at) VALUES (datetime('subsec')) RETURNING *"
    const rows = await db.transaction(async (tx) => {
      const inserted = await Promise.all([tx.get(insert), tx.get(insert)])
      expect(await tx.get('SELECT last_insert_rowid() AS id')).toEqual({ id: 2 })
      expect(await tx.all('SELECT * FROM own')).toEqual(inserted)
      expect([await count(db, 'own'), await count(other, 'own')]).toEqual([0, 0])
      return inserted
    })
    expect(rows[0]?.r).not.toEqual(rows[1]?.r)
    expect(await other.all('SELECT * FROM own')).toEqual(rows)
  })

  test('changes nothing if its callback throws, and refuses calls after its end', async () => {
    let kept!: InteractiveTransaction
    const failing = db.transaction(async (tx) => {
      kept = tx
      await tx.run('CREATE TABLE never (n)')
      throw new RangeError('no')
    })
    await expect(failing).rejects.toThrow(RangeError)
    await expect(kept.run('SELECT 1')).rejects.toThrow('the transaction has ended')
    await expect(db.all('SELECT * FROM never')).rejects.toThrow('no such table')
    await expect(db.run('BEGIN')).rejects.toThrow('db.transaction')
  })

  test('goes on after a failed statement or batch, and has savepoints', async () => {
    await db.run('CREATE TABLE once (n UNIQUE)')
    const tx = await db.begin()
    const values = [1]
    const first = tx.run('INSERT INTO once VALUES (?)', values)
    values[0] = 9
    await first
    const unique = { code: 'SQLITE_CONSTRAINT_UNIQUE' }
    await expect(tx.run('INSERT OR FAIL INTO once VALUES (2), (1)')).rejects.toMatchObject(unique)
    await expect(tx.run('COMMIT')).rejects.toMatchObject({ code: 'REFUSED' })
    await expect(tx.run('RELEASE statement')).rejects.toThrow('no such savepoint: statement')
    await expect(tx.run('ROLLBACK TO _own')).rejects.toThrow('no such savepoint: _own')
    const batch = [{ sql: 'INSERT INTO once VALUES (3)' }, { sql: 'SELECT 1', expectRows: 2 }]
    await expect(tx.batch(batch)).rejects.toMatchObject({ code: 'CONDITION_FAILED', statement: 1 })
    await expect(tx.batch([{ sql: 'SAVEPOINT a' }])).rejects.toThrow('inside a batch')
    await expect(tx.run('RELEASE " batch"')).rejects.toThrow('no such savepoint')
    await expect(tx.exec(7 as never)).rejects.toMatchObject({ code: 'BAD_INPUT' })
    await tx.batch([
      { sql: 'UPDATE once SET n = 1 WHERE n = 1', expectRows: 1 },
      { sql: 'SELECT 1 UNION SELECT 2', expectRows: 2 },
    ])
    await expect(tx.run('RELEASE " batch"')).rejects.toThrow('no such savepoint')
    for (const sql of [
      ...['SAVEPOINT a;', 'INSERT INTO once VALUES (4)', 'savepoint "b"', 'DROP TABLE once'],
      ...['ROLLBACK TO SAVEPOINT B', 'INSERT INTO once VALUES (5)', 'RELEASE a'],
    ]) {
      await tx.run(sql)
    }
    await tx.commit()
    expect((await other.table('SELECT n FROM once')).rows).toEqual([[1], [4], [5]])
  })

  test('ends with OR ROLLBACK, a broken deferred key, or too many bytes', async () => {
    await db.run(
      'CREATE TABLE tree (id PRIMARY KEY, up REFERENCES tree DEFERRABLE INITIALLY DEFERRED)',
    )
    const endedBy = async (sql: string, params: string[] = []) => {
      const tx = await db.begin()
      await tx.run('INSERT INTO tree VALUES (1, NULL)')
      await tx.run(sql, params).catch(() => {})
      return tx.commit().catch(({ code }) => code)
    }
    expect(await endedBy('INSERT OR ROLLBACK INTO tree VALUES (1, 1)')).toMatch('PRIMARYKEY')
    expect(await endedBy('INSERT INTO tree VALUES (2, 3)')).toMatch('FOREIGNKEY')
    expect(await endedBy('INSERT INTO tree VALUES (?, 1)', ['x'.repeat(16e6)])).toBe('TOO_LARGE')
    expect(await count(db, 'tree')).toBe(0)
  })

  test('rebuilds a table with foreign keys off, and checks them at the commit', async () => {
    await db.transaction(async (tx) => {
      await tx.run('CREATE TABLE parent (id INTEGER PRIMARY KEY, old)')
      await tx.run('CREATE TABLE child (parent REFERENCES parent ON DELETE CASCADE)')
      await tx.run('INSERT INTO parent VALUES (1, 2)')
      await tx.run('INSERT INTO child VALUES (1)')
    })
    const rebuild = (where: string) => async (tx: InteractiveTransaction) => {
      expect(await tx.all("SELECT * FROM sqlite_master WHERE name = 'parent'")).toHaveLength(1)
      await tx.run('CREATE TABLE next (id INTEGER PRIMARY KEY)')
      expect(await tx.get('PRAGMA foreign_keys')).toEqual({ foreign_keys: 1 })
      await tx.run('PRAGMA foreign_keys = OFF')
      await tx.exec(`INSERT INTO next SELECT id FROM parent WHERE ${where}`)
      await tx.run('DROP TABLE parent')
      await tx.run('ALTER TABLE next RENAME TO parent')
      await tx.run('PRAGMA foreign_keys = ON')
      expect(await tx.all('PRAGMA table_info(parent)')).toHaveLength(1)
    }
    await expect(db.transaction(rebuild('false'))).rejects.toThrow('breaks a foreign key of child')
    await db.transaction(rebuild('true'))
    expect(await other.all('SELECT * FROM parent, child')).toEqual([{ id: 1, parent: 1 }])
    await db.transaction((tx) => tx.run('DELETE FROM parent'))
    expect(await count(other, 'child')).toBe(0)
  })

  test('that stops blocks nobody for good, and cannot commit what it has read before', async () => {
    await db.batch([{ sql: 'CREATE TABLE one (n)' }, { sql: 'INSERT INTO one VALUES (0)' }])
    const increment = async (tx: InteractiveTransaction) => {
      const { n } = (await tx.get('SELECT n FROM one')) as { n: number }
      await tx.run('UPDATE one SET n = ?', [n + 1])
    }
    const stopped = await db.begin({ holdMs: 100 })
    await increment(stopped)
    await other.transaction(increment)
    await expect(stopped.commit()).rejects.toMatchObject({ code: 'CONFLICT', statement: 0 })
    let runs = 0
    const overtaken = async (tx: InteractiveTransaction) => {
      await increment(tx)
      if (++runs === 1) await other.run('UPDATE one SET n = n + 10')
    }
    await db.transaction(overtaken, { holdMs: 100 })
    expect([runs, await other.get('SELECT n FROM one')]).toEqual([2, { n: 12 }])
  })

  test('that stays open lets a plain write go ahead within its timeout', async () => {
    await db.run('CREATE TABLE ahead (n)')
    await using tx = await db.begin({ holdMs: Infinity })
    expect(await count(tx, 'ahead')).toBe(0)
    await other.run('INSERT INTO ahead VALUES (1)', [], { timeoutMs: 8000 })
    expect(await count(db, 'ahead')).toBe(1)
    // The second read must not mix two states.
    await expect(count(tx, 'ahead')).rejects.toMatchObject({ code: 'CONFLICT' })
  })

  test('reports a write lock that it does not get, and ends with its signal', async () => {
    const abort = new AbortController()
    const tx = await db.begin({ holdMs: Infinity, signal: abort.signal })
    const late = { code: 'TIMEOUT', outcome: 'notApplied' }
    await expect(other.begin({ timeoutMs: 300 })).rejects.toMatchObject(late)
    abort.abort()
    await (await other.begin()).rollback()
    await expect(tx.commit()).rejects.toMatchObject({ code: 'ABORTED' })
    await other.compare()
  })
})
