/** Interactive transactions in real clusters: on members, in workers and from clients. */
import { connectStore, openStore } from 'kontiki'
import { assert, beforeAll, expect, onTestFinished, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { connectDatabase, type Database, defineDatabase, openDatabase } from '../../src/index.ts'
import { bank, checkBank, transfer } from '../bank.ts'
import { newFolder } from '../copy.ts'
import { Members } from '../members.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const count = async (db: Pick<Database, 'get'>, table: string) =>
  (await db.get(`SELECT count(*) AS n FROM ${table}`))?.n

test('16 callers on three members, beside plain writes, see no conflict', async () => {
  const members = new Members()
  onTestFinished(() => members.close())
  const all = await members.openAll({ migrations: [bank] })
  const done: number[] = []
  let isOver = false
  // These inserts take the rowids that the transactions return.
  const plain = all.map(async (db) => {
    while (!isOver) await db.run('INSERT INTO transfers (source, target, amount) VALUES (0, 0, 0)')
  })
  const callers = Array.from({ length: 16 }, async (_, caller) => {
    for (let i = 0; i < 5; i++) {
      const tx = await (all[caller % 3] as Database).begin({ holdMs: 60_000 })
      const id = await transfer(tx, (caller + i) % 10, (3 * caller + 7 * i) % 10, 1 + i)
      await tx.commit()
      done.push(id)
    }
  })
  await Promise.all(callers).finally(() => {
    isOver = true
  })
  await Promise.all(plain)
  expect(new Set(done).size).toBe(80)
  await checkBank(all[0], done)
  await all[0].compare()
})

test('transfers stay serializable while leaders and a client stop', async () => {
  const members = new Members()
  onTestFinished(() => members.close())
  const all = await members.openAll({ migrations: [bank] })
  const client = members.connect()
  const done: number[] = []
  const transfers = () =>
    Array.from({ length: 40 }, async (_, i) => {
      done.push(await client.transaction((tx) => transfer(tx, i % 10, (i * 3) % 7, i)))
    })
  for (let round = 0; round < 2; round++) {
    const running = transfers()
    await Promise.race(running)
    const at = Math.max(
      0,
      all.findIndex(({ server }) => server.status().role === 'leader'),
    )
    await all[at]?.close()
    await Promise.all(running)
    all[at] = await members.open(at, { migrations: [bank] })
  }
  const stopped = members.connect()
  await transfer(await stopped.begin({ holdMs: Infinity }), 0, 1, 500)
  await stopped.close()
  await Promise.all(transfers())
  await checkBank(client, done)
  expect(await count(client, 'transfers')).toBe(120)
})

test('a worker, a store and its client have transactions, and share one queue', async () => {
  const [first, second] = (await freePorts(2)).map((port) => {
    const reached = { servers: `a=127.0.0.1:${port}`, timeoutMs: 60_000 }
    return { reached, own: { ...reached, id: 'a', dataDir: newFolder(), bootstrap: true } }
  })
  assert(first && second)
  await using member = await openDatabase({ ...first.own, migrations: [bank] })
  await using worker = await openDatabase({ ...first.own, migrations: [bank] })
  await using client = connectDatabase({ ...first.reached, migrations: [bank] })
  const machines = { db: defineDatabase({ migrations: [bank] }) }
  await using store = await openStore({ ...second.own, machines })
  await using remote = connectStore({ ...second.reached, machines })
  for (const handles of [
    [member, worker, client],
    [store.machines.db, remote.machines.db],
  ]) {
    const running = [...handles, ...handles].map(async (db: Database, i) => {
      const tx = await db.begin({ holdMs: 60_000 })
      const id = await transfer(tx, 0, 1, i)
      await tx.commit()
      return id
    })
    await checkBank(handles[0] as Database, await Promise.all(running))
  }
})
