/**
 * Random transactions, batches and procedures run at the same time on the leader, a follower and a
 * client. Plain SQLite must have the same results when it runs them one after the other.
 */
import { Random } from 'kontiki/internal/base/random.js'
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { type Driver, openDriver } from '../../src/engine/driver.ts'
import type { Database, OpenTransaction, Transaction } from '../../src/index.ts'
import { openMembers, requireDriver } from './simulated.ts'

beforeEach(requireDriver)

const schema = `CREATE TABLE history (id INTEGER PRIMARY KEY, name);
  CREATE TABLE items (id INTEGER PRIMARY KEY, key UNIQUE, n);
  CREATE TABLE parts (item REFERENCES items ON DELETE CASCADE, n);
  INSERT INTO items VALUES (1, 1, 1), (2, 2, 2), (3, 3, 3)`

const statements = [
  'INSERT INTO items (key, n) VALUES (#, #)',
  'INSERT INTO parts VALUES (#, #)',
  'INSERT INTO parts SELECT id, # FROM items WHERE key = #',
  'UPDATE items SET n = (3 * n + #) % 1000 WHERE key < #',
  'UPDATE items SET n = n + 1 WHERE key = # RETURNING n',
  'UPDATE items SET n = n + (SELECT count(*) FROM parts WHERE parts.n < items.key)',
  'DELETE FROM items WHERE key = #',
  'SELECT n FROM items WHERE key = #',
  'SELECT * FROM items ORDER BY id',
  'ALTER TABLE parts ADD extra# DEFAULT #',
  'CREATE INDEX by# ON parts (abs(n))',
]
const savepoints = ['SAVEPOINT a', 'SAVEPOINT a', 'ROLLBACK TO a', 'RELEASE a']
const contents = ['items', 'parts'].map((table) => `SELECT rowid AS r, * FROM ${table} ORDER BY 1`)

/** Statements that take effect together, and what the program has seen of them. */
type Call = readonly [statements: readonly string[], seen: unknown[] | 'failed' | 'succeeded']

/** A transaction or a plain write. Its first statement adds its name to the table `history`. */
interface Unit {
  readonly calls: Call[]
  readonly beganAt: number
  readonly endedAt: number
}

/** Returns the results of statements in plain SQLite. */
function runPlain(plain: Driver, all: readonly string[]): Call[1] {
  const isSavepoint = savepoints.includes(all[0] ?? '')
  const run = (sql: string) => {
    const statement = plain.prepare(sql)
    const rows = statement.columns.length > 0 ? statement.all() : []
    if (statement.columns.length === 0) statement.run()
    const isChange = /^(INSERT|UPDATE|DELETE)/.test(sql)
    const counters = plain.prepare(`SELECT ${isChange ? 'changes(), last_insert_rowid()' : '0, 0'}`)
    const [changes, lastInsertRowid] = (counters.get() ?? []).map(Number)
    const objectOf = (row: unknown[]) =>
      Object.fromEntries(statement.columns.map((name, i) => [name, Number(row[i])]))
    return { rows: rows.map(objectOf), changes, lastInsertRowid }
  }
  if (!isSavepoint) plain.exec('SAVEPOINT call')
  try {
    return all.map(run)
  } catch {
    if (!isSavepoint) plain.exec('ROLLBACK TO call')
    return 'failed'
  } finally {
    if (!isSavepoint) plain.exec('RELEASE call')
  }
}

function unlessOfSql(error: { code?: string }): 'failed' {
  if (/^SQLITE_(ERROR|CONSTRAINT)/.test(error.code ?? '')) return 'failed'
  throw error
}

class Caller {
  conflicts = 0
  readonly #db: Database
  readonly #random: Random
  readonly #sleep: (ms: number) => Promise<void>

  constructor(db: Database, random: Random, sleep: (ms: number) => Promise<void>) {
    this.#db = db
    this.#random = random
    this.#sleep = sleep
  }

  /** Returns the calls of a new unit; null if it must have had no effect. */
  async run(name: string): Promise<Call[] | null> {
    const first = `INSERT INTO history (name) VALUES ('${name}')`
    if (this.#random.chance(0.6)) return this.#transaction(first)
    const all = [first, this.#draw(), this.#draw()]
    const sent = this.#random.chance(0.5)
      ? this.#db.call<unknown[]>('runAll', all)
      : this.#db.batch(all.map((sql) => ({ sql })))
    const seen = await sent.catch(unlessOfSql)
    return seen === 'failed' ? null : [[all, seen]]
  }

  #draw(): string {
    return this.#random.pick(statements).replaceAll('#', () => `${this.#random.integer(1, 6)}`)
  }

  async #transaction(first: string): Promise<Call[] | null> {
    const random = this.#random
    const abort = new AbortController()
    const settings = { holdMs: 200, exclusive: random.chance(0.2), signal: abort.signal }
    await using tx = await this.#db.begin(settings)
    try {
      const calls = [await this.#call(tx, first)]
      for (let left = random.integer(1, 5); left > 0; left--) {
        calls.push(
          await this.#call(tx, random.chance(0.3) ? random.pick(savepoints) : this.#draw()),
        )
        // The transaction loses the write lock.
        if (random.chance(0.12)) await this.#sleep(600)
      }
      if (random.chance(0.1)) return null
      if (random.chance(0.1)) {
        abort.abort()
        await expect(tx.commit()).rejects.toMatchObject({ code: 'ABORTED' })
        return null
      }
      await tx.commit()
      return calls
    } catch (error) {
      if (!tx.hasConflict) throw error
      this.conflicts += 1
      return null
    }
  }

  async #call(tx: OpenTransaction, sql: string): Promise<Call> {
    const way = this.#random.pick(['exec', 'read', 'unread', 'unread', 'batch'])
    const isBatch = way === 'batch' && !/history/.test(sql) && !savepoints.includes(sql)
    const all = isBatch ? [sql, this.#draw()] : [sql]
    const send = async (): Promise<Call[1]> => {
      if (isBatch) return tx.batch(all.map((sql) => ({ sql })))
      if (way === 'exec') return tx.exec(sql).then(() => 'succeeded')
      const result = await tx.run(sql)
      // The copy reads the counters now. Otherwise the comparison reads them after the commit.
      return [way === 'read' ? { ...result } : result]
    }
    return [all, await send().catch(unlessOfSql)]
  }
}

test.for([1, 2])('seed %i has the results of a serial run', async (seed) => {
  const runAll = (tx: Transaction, ...all: string[]) => all.map((sql) => tx.run(sql))
  const definition = { migrations: [schema], procedures: { runAll: { 1: runAll } } }
  const { cluster, leader, follower, client } = await openMembers(definition, seed)
  onTestFinished(() => cluster.close())
  const units = new Map<unknown, Unit>()
  const work = async (db: Database, number: number): Promise<number> => {
    const caller = new Caller(db, new Random(`${seed} ${number}`), (ms) => cluster.run(ms))
    for (let i = 0; i < 10; i++) {
      const [name, beganAt] = [`${number}.${i}`, cluster.nowMs]
      const calls = await caller.run(name)
      if (calls !== null) units.set(name, { calls, beganAt, endedAt: cluster.nowMs })
    }
    return caller.conflicts
  }
  const isolateLeader = async (): Promise<void> => {
    await cluster.until(() => units.size >= 10)
    const old = cluster.leader as string
    cluster.partition(
      [old],
      cluster.serverIds.filter((id) => id !== old),
    )
    await cluster.until(() => cluster.leader !== old)
    cluster.heal()
  }
  const callers = Promise.all([leader, follower, follower, client, client].map(work))
  const [conflicts] = await Promise.all([callers, isolateLeader()])
  expect(Math.max(...conflicts)).toBeGreaterThan(0)
  await cluster.settle()

  const order = (await client.table('SELECT name FROM history ORDER BY id')).rows.flat()
  expect(order.toSorted()).toEqual([...units.keys()].sort())
  const plain = openDriver(':memory:')
  onTestFinished(() => plain.close())
  plain.exec(`PRAGMA foreign_keys = ON; ${schema}`)
  let latestBegin = 0
  for (const name of order) {
    const { calls, beganAt, endedAt } = units.get(name) as Unit
    expect(endedAt, `${name} follows a later write`).toBeGreaterThanOrEqual(latestBegin)
    latestBegin = Math.max(latestBegin, beganAt)
    plain.exec('BEGIN')
    for (const [all, seen] of calls) {
      const expected = runPlain(plain, all)
      const isIgnored = seen === 'succeeded' && expected !== 'failed'
      expect(seen, `${name}: ${all.join('; ')}`).toEqual(isIgnored ? seen : expected)
    }
    plain.exec('COMMIT')
  }
  expect(await follower.batch(contents.map((sql) => ({ sql })))).toEqual(runPlain(plain, contents))
})
