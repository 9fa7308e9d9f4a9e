/**
 * Databases that were written before `revision-4`, when `changes()` could be wrong. In `sales`, the
 * orders 0 to 4 are on all members, and order 5 only on a. The other recordings have no orders.
 */
import { renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as current from '@kontiki/sqlite'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { openDriver } from '../../packages/sqlite/src/engine/driver.ts'
import { waitFor } from '../harness/waiting.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import type { Place } from './programs.ts'
import { unpackCluster } from './recordings.ts'

beforeAll(provideDriver, 900_000)

const ids = ['a', 'b', 'c']
const patienceMs = 240_000
const schema = `CREATE TABLE stock (id INTEGER PRIMARY KEY, items);
  INSERT INTO stock VALUES (1, 1e6);
  CREATE TABLE orders (id INTEGER PRIMARY KEY); CREATE TABLE changes (text)`
const take = 'UPDATE stock SET items = items - 1 WHERE id = 1 AND items > 0'
const order = 'INSERT INTO orders SELECT ? WHERE changes() = 1'

const procedures: current.Procedures = {
  sell: {
    1(tx, id: number, isAvailable: boolean) {
      tx.run(isAvailable ? take : 'DELETE FROM stock WHERE id = 0')
      tx.run(order, [id])
    },
  },
  note: { 1: (tx) => tx.run("INSERT INTO changes (text) VALUES ('a procedure')") },
}

async function startCluster(places: readonly Place[], migrations = [schema]) {
  const { servers } = places[0] as Place
  const members = new Map<string, current.DatabaseMember>()
  const errors: unknown[] = []
  /** The warnings about differences that no majority can repair. */
  const differences: string[] = []
  const dataDirOf = (id: string) => (places[ids.indexOf(id)] as Place).dataDir
  const restart = async (id: string): Promise<void> => {
    await members.get(id)?.close()
    const place = places[ids.indexOf(id)] as Place
    const db = await current.openDatabase({ ...place, migrations, procedures })
    onTestFinished(() => db.close())
    db.server.on('error', (error) => errors.push(error))
    db.server.on('warning', ({ code, text }) => code === 'DIVERGED' && differences.push(text))
    members.set(id, db)
  }
  await Promise.all(ids.map((id) => restart(id)))
  const client = current.connectDatabase({ servers, timeoutMs: 60_000 })
  onTestFinished(() => client.close())
  const expectOnAll = async (sql: string, rows: unknown[][]): Promise<void> => {
    await client.compare()
    for (const db of members.values()) {
      expect((await db.table(sql)).rows).toEqual(rows)
      expect(db.server.status().cluster?.repairs ?? []).toEqual([])
    }
    expect(errors).toEqual([])
  }
  const member = (id: string) => members.get(id) as current.DatabaseMember
  return { member, differences, client, dataDirOf, restart, expectOnAll }
}

type Cluster = Awaited<ReturnType<typeof startCluster>>

const patient = { timeout: 600_000 }

const hasStopped = (db: current.DatabaseMember) => db.server.status().role === 'stopped'
const isServing = (db: current.DatabaseMember) =>
  !hasStopped(db) && !db.server.status().cluster?.repairs?.pending
const ordersOf = async (db: current.Database) => (await db.table('SELECT id FROM orders')).rows

/** Waits until the copies are equal, or the cluster reports that it cannot make them so. */
function awaitVerdict({ client, member, differences }: Cluster) {
  const look = async () => {
    if (differences.length > 0 || ids.map(member).some(hasStopped)) return 'reported'
    await client.compare({ timeoutMs: 20_000 })
    return 'equal'
  }
  return waitFor('equal copies, or a report', look, patienceMs)
}

/** Follows "Choose the right data" in the manual, and checks that the chosen orders remain. */
async function chooseRightData({ member, dataDirOf, restart }: Cluster): Promise<void> {
  const chosen = ids.findLast((id) => isServing(member(id))) as string
  const orders = await ordersOf(member(chosen))
  const wrong = ids.filter((id) => id !== chosen)
  for (const id of wrong) await member(id).close()
  for (const id of wrong) {
    renameSync(join(dataDirOf(id), 'machines'), `${dataDirOf(id)}-machines`)
    writeFileSync(join(dataDirOf(id), 'diverged'), 'pending\n')
  }
  await Promise.all(wrong.map((id) => restart(id)))
  for (const id of ids) expect(await ordersOf(member(id))).toEqual(orders)
}

/** Sells with a statement that no member has in its cache, and checks each member's copy. */
async function expectRightSales({ client, member }: Cluster, firstId: number): Promise<void> {
  const sold = Array.from({ length: 10 }, (_, i) => firstId + i)
  for (const id of sold)
    await client.batch([{ sql: take }, { sql: order.toLowerCase(), params: [id] }])
  await client.compare()
  for (const db of ids.map(member)) {
    expect((await ordersOf(db)).flat().filter((id) => Number(id) >= firstId)).toEqual(sold)
    expect(await db.get('SELECT items FROM stock')).toEqual({ items: 1e6 - firstId - sold.length })
  }
}

test('a copy that differs from the two others is repaired', patient, async () => {
  const cluster = await startCluster(await unpackCluster('0.6.0: sales'))
  expect(await awaitVerdict(cluster)).toBe('equal')
  for (const id of ids) expect((await ordersOf(cluster.member(id))).flat()).toEqual([0, 1, 2, 3, 4])
  await expectRightSales(cluster, 6)
})

test('three different copies are reported and made equal', patient, async () => {
  const places = await unpackCluster('0.6.0: sales')
  const file = openDriver(join(places[1].dataDir, 'machines/main/1.sqlite'))
  file.exec('DELETE FROM orders WHERE id = 0')
  file.close()
  const cluster = await startCluster(places)
  expect(await awaitVerdict(cluster)).toBe('reported')
  await chooseRightData(cluster)
  await expectRightSales(cluster, 6)
})

test('changes() in a default of the schema is right', patient, async () => {
  const migrations = [schema, 'CREATE TABLE counts (count DEFAULT (changes()))']
  const places = await unpackCluster('0.6.0: changes() as a default')
  const { client, member, expectOnAll } = await startCluster(places, migrations)
  await Promise.all(ids.map((id) => member(id).ready({ timeoutMs: patienceMs })))
  await client.run('INSERT INTO counts DEFAULT VALUES')
  await expectOnAll('SELECT * FROM counts', [[0]])
})

/** Each of these stores one order, and needs `revision-4` for that. */
const firstUses: Record<string, (db: current.Database) => Promise<unknown>> = {
  'changes()': (db) => db.batch([{ sql: take }, { sql: order, params: [1] }]),
  // Adapters such as that of Knex use `begin`, which cannot repeat the transaction.
  'a large result': async (db) => {
    await using tx = await db.begin()
    await tx.all('SELECT zeroblob(2000000) FROM stock')
    await tx.run('INSERT INTO orders VALUES (1)')
    await tx.commit()
  },
}

test.each([
  { use: 'changes()', down: 'leader' },
  { use: 'a large result', down: 'follower' },
])('after the upgrade, $use works while the $down is down', patient, async (given) => {
  const { member, restart, expectOnAll } = await startCluster(
    await unpackCluster('0.6.0: no sales'),
  )
  const hasRevision4 = (id: string) =>
    member(id).server.status().features?.active?.names.includes('disk.revision-4')
  await waitFor('the activation', () => ids.every(hasRevision4), patienceMs)
  const down = await waitFor(`a ${given.down}`, () => {
    return ids.find((id) => member(id).server.status().role === given.down)
  })
  await member(down).close()
  await firstUses[given.use]?.(member(ids.find((id) => id !== down) as string))
  await restart(down)
  await expectOnAll('SELECT id FROM orders', [[1]])
})
