/** `new Date()` in a function that a procedure calls. */
import { openCluster } from '@kontiki/testing'
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import type { Transaction } from '../../src/index.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const RealDate = Date

const today = (): string => new Date().toISOString().slice(0, 10)
/** The search for `new Date()` does not look into a Map. */
const hidden = new Map([['today', today]])
const hiddenDay = (): string => hidden.get('TODAY'.toLowerCase())?.() ?? ''
const entryTime = (): string => new Date(Date.now()).toISOString()
const isDateClass = (kind: unknown): boolean => kind === Date

function clusterThatStores(value: () => string) {
  const add = (tx: Transaction): void => void tx.run('INSERT INTO t VALUES (?)', [value()])
  const database = { migrations: ['CREATE TABLE t (n)'], procedures: { add: { 1: add } } }
  return openCluster(3, { database })
}

test("a helper's new Date() gives the entry's time", async () => {
  const now = (): Date => new Date()
  await using cluster = clusterThatStores(() => `${+now() - Date.now()} ${+now()}`)
  await cluster.db.call('add')
  const rows = await cluster.db.all('SELECT n FROM t')
  expect(rows).toEqual([{ n: expect.stringMatching(/^0 \d+$/) }])
})

test('a procedure that stores the real time is refused', async () => {
  await using cluster = clusterThatStores(hiddenDay)
  await expect(cluster.db.call('add')).rejects.toMatchObject({
    code: 'PROCEDURE_FAILED',
    outcome: 'notApplied',
    message: expect.stringContaining('new Date(Date.now())'),
  })
  expect(await cluster.db.all('SELECT n FROM t')).toEqual([])
  expect(Date).toBe(RealDate)
})

test("a helper may log new Date(), store the entry's time, and compare with Date", async () => {
  const logged: string[] = []
  await using cluster = clusterThatStores(() => {
    logged.push(today())
    return `${isDateClass(RealDate)} ${entryTime()}`
  })
  await cluster.db.call('add')
  await cluster.settle()
  const rows = await cluster.db.all('SELECT n FROM t')
  expect(rows).toEqual([{ n: expect.stringMatching(/^true \d{4}-/) }])
})

test.each([
  ['has thrown', ['throw']],
  ['has passed since a refusal', ['date', 'plain']],
])('the trial is not skipped after a call that %s', async (_, earlier) => {
  const add = (tx: Transaction, kind: string): void => {
    if (kind === 'throw') throw new Error('invalid')
    tx.run('INSERT INTO t VALUES (?)', [kind === 'date' ? hiddenDay() : kind])
  }
  const database = { migrations: ['CREATE TABLE t (n)'], procedures: { add: { 1: add } } }
  await using cluster = openCluster(1, { database })
  for (const kind of earlier) await cluster.db.call('add', [kind]).catch(() => {})
  await expect(cluster.db.call('add', ['date'])).rejects.toThrow('new Date(Date.now())')
})
