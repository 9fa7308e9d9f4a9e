/** Writes on the outer ORM object during a transaction's callback, and read-only transactions. */
import { EventEmitter, once } from 'node:events'
import { beforeAll, describe, expect, test } from 'vitest'
import { addSql, balancesOf, ignore, open, unchanged } from '../client/unawaited.ts'
import { loadLibraries, type Untyped } from '../orm-libraries.ts'
import { allSubjects } from './subjects.ts'

let libraries: Untyped

beforeAll(async () => {
  libraries = await loadLibraries()
}, 900_000)

// Prisma does not show its callbacks to an adapter.
const withCallbacks = Object.entries(allSubjects).filter(
  ([name]) => !/commit\(\)|Prisma/.test(name),
)

const textOf = (error: Untyped) => `${error?.message} ${error?.cause?.message}`

describe.each(withCallbacks)('with %s', (_, openSubject) => {
  test('a write on the outer object, or on db, fails the whole transaction', async () => {
    const db = open()
    const orm = await openSubject(libraries, db, { holdMs: 1 })
    for (const write of [
      () => orm.all(addSql(1, -30)),
      () => orm.all(addSql(1, -30)).catch(ignore),
      () => orm.transaction((inner) => inner.all(addSql(1, -30))),
      () => db.run(addSql(1, -30)),
    ]) {
      const failed = orm.transaction((tx) => tx.all(addSql(2, 30)).then(write))
      expect(await failed.catch(textOf)).toContain('a write outside the transaction')
      expect(await balancesOf(db)).toEqual(unchanged)
    }
  })

  test('other requests can write meanwhile, and so can work after the callback', async () => {
    const db = open()
    const orm = await openSubject(libraries, db, { holdMs: 1 })
    const events = new EventEmitter()
    const other = once(events, 'open').then(() => orm.all(addSql(1, 1)))
    let later: Promise<unknown> | undefined
    await orm.transaction(async (tx) => {
      later = once(events, 'ended').then(() => orm.all(addSql(1, 2)))
      await tx.all(addSql(2, 30))
      await orm.all('SELECT * FROM accounts')
      events.emit('open')
      await other
    })
    // A second callback keeps the tracking of contexts on.
    await orm.transaction(async () => {
      events.emit('ended')
      await later
    })
    expect(await balancesOf(db)).toEqual([103, 130])
  })
})

test('a callback of Knex can write on the outer object after its own commit', async () => {
  const db = open()
  const { orm } = allSubjects.Knex(libraries, db)
  await orm.transaction(async (trx: Untyped) => {
    await trx.raw(addSql(2, 30))
    await trx.commit()
  })
  await orm.transaction(async (trx: Untyped) => {
    await trx.raw(addSql(1, -10))
    await trx.raw('COMMIT')
    await orm.raw(addSql(1, -20))
  })
  expect(await balancesOf(db)).toEqual([70, 130])
})

const readOnlyTransactions = {
  Kysely: (orm: Untyped, work: (run: (sql: string) => unknown) => unknown) =>
    orm
      .transaction()
      .setAccessMode('read only')
      .execute((tx: Untyped) =>
        work((sql) => tx.executeQuery(libraries.latestKysely.CompiledQuery.raw(sql))),
      ),
  Knex: (orm: Untyped, work: (run: (sql: string) => unknown) => unknown) =>
    orm.transaction((trx: Untyped) => work((sql) => trx.raw(sql)), { readOnly: true }),
}

test.each(['Kysely', 'Knex'] as const)('a read-only transaction of %s only reads', async (name) => {
  const db = open()
  const subject = allSubjects[name](libraries, db)
  const reading = readOnlyTransactions[name](subject.orm, async (run) => {
    for (const sql of ['SAVEPOINT a', 'SELECT * FROM accounts', 'RELEASE a', addSql(1, 1)])
      await run(sql)
  })
  await expect(reading).rejects.toThrow('a write in a read-only transaction')
  await readOnlyTransactions[name](subject.orm, (run) => run('SELECT * FROM accounts'))
  await subject.transaction((tx) => tx.all(addSql(2, 30)))
  expect(await balancesOf(db)).toEqual([100, 130])
})
