/** Knex, Prisma, better-auth and the latest Kysely. */
import { AsyncResource } from 'node:async_hooks'
import { integer, sqliteTable, text } from 'drizzle-orm/sqlite-core'
import * as kysely from 'kysely'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { drizzle } from '../../src/drizzle.ts'
import { revision2 } from '../../src/engine/features.ts'
import { type Database, knexConfig, kyselyDialect, prismaAdapter } from '../../src/index.ts'
import { typedResultMark } from '../../src/sql/sql-text.ts'
import { Copy } from '../copy.ts'
import { migratedShop, openInstances, raisePrice, shop, wholeShop } from '../instances.ts'
import { loadLibraries, prismaSchema, type Untyped } from '../orm-libraries.ts'

let libraries: Untyped

beforeAll(async () => {
  libraries = await loadLibraries()
}, 900_000)

function openKnex(db: Database): Untyped {
  const knex = libraries.knex(knexConfig(db, libraries.knex, { holdMs: 60_000 }))
  onTestFinished(() => knex.destroy())
  return knex
}

test('migrations of Knex run once on three instances, and keep child rows', async () => {
  const all = await openInstances([shop])
  const runs: string[] = []
  const steps: Record<string, (knex: Untyped) => Promise<unknown>> = {
    cents: (knex) => knex('prices').update({ amount: knex.raw('amount * 100') }),
    drop: (knex) => knex.schema.alterTable('users', (table: Untyped) => table.dropColumn('age')),
    // An instance of the previous version writes to the table that has just been copied.
    // Its write is no part of the migration's callback, whichever instance runs that.
    write: AsyncResource.bind(() =>
      expect(
        all[1].run("INSERT INTO users (name) VALUES ('Bob')", [], { timeoutMs: 2000 }),
      ).rejects.toThrow('a migration'),
    ),
    alter: (knex) =>
      knex.schema.alterTable('users', (table: Untyped) => table.text('name').notNullable().alter()),
  }
  const migrationSource = {
    getMigrations: async () => Object.keys(steps),
    getMigrationName: (name: string) => name,
    getMigration: async (name: string) => ({
      up: (knex: Untyped) => runs.push(name) && steps[name]?.(knex),
      down: async () => {},
    }),
  }
  const instances = all.map(openKnex)
  await Promise.all(instances.map((knex) => knex.migrate.latest({ migrationSource })))
  expect(runs).toEqual(['cents', 'drop', 'write', 'alter'])
  expect(await all[0].all(wholeShop)).toEqual(migratedShop)
  const [knex] = instances
  expect(await knex('knex_migrations_lock').pluck('is_locked')).toEqual([0])
  expect(await knex.migrate.rollback({ migrationSource })).toEqual([1, runs.toReversed()])

  // Unlike `dropColumn`, `alter` first reads whether foreign keys are on.
  await knex.transaction(steps.alter)
  // Outside of a transaction, Knex turns the foreign keys off itself, and then on again.
  await knex.schema.alterTable('users', (table: Untyped) => table.setNullable('name'))
  await knex.schema.alterTable('users', (table: Untyped) => table.text('name').alter())
  expect(await all[0].all(wholeShop)).toEqual(migratedShop)
  await knex('users').del()
  expect(await knex('posts')).toEqual([])
})

test('transactions of Knex are isolated, nest and roll back', async () => {
  const instances = (await openInstances([shop])).map(openKnex)
  const amount = await raisePrice(instances, (knex) =>
    knex.transaction(async (tx: Untyped) => {
      const [price] = await Promise.all([tx('prices').first(), tx('users').first()])
      await tx('prices').update({ amount: price.amount + 1 })
    }),
  )
  const [knex] = instances
  expect(await knex('prices')).toEqual([{ amount }])
  await knex.transaction(async () => {})
  await knex.transaction(async (tx: Untyped) => {
    expect(await tx('users').insert({ name: 'Bob', age: new Date(7) })).toEqual([2])
    expect(await knex('users').pluck('name')).toEqual(['Ada'])
    const inner = tx.transaction(async (nested: Untyped) => {
      await nested('users').insert({ name: 'Eve' })
      await nested('users').insert({ name: 'Ada' })
    })
    await expect(inner).rejects.toMatchObject({ code: 'SQLITE_CONSTRAINT_UNIQUE' })
  })
  const undone = await knex.transaction()
  expect(await undone('users').del()).toBe(2)
  await undone.rollback()
  await expect(knex.raw('BEGIN')).rejects.toMatchObject({ code: 'REFUSED' })
  expect(await knex('users').orderBy('id').pluck('age')).toEqual([36, 7])
  await knex('users').insert([{ name: 'Eve' }, { name: 'Joe', age: 3 }])
  expect(await knex('users').where({ name: 'Eve' }).pluck('age')).toEqual([null])
})

test("Knex's hook afterCreate runs the calls of both SQLite drivers", async () => {
  const { db } = new Copy({ migrations: [shop] })
  const keysAfter = async (afterCreate: (connection: Untyped, done: Untyped) => void) => {
    const config = knexConfig(db, libraries.knex)
    const pool = { ...config.pool, afterCreate }
    const knex = libraries.knex({ ...config, pool, log: { warn() {} } })
    onTestFinished(() => knex.destroy())
    return (await knex.raw('PRAGMA foreign_keys'))[0].foreign_keys
  }
  const withoutCallback = (call: (connection: Untyped) => void) =>
    keysAfter((own, done) => {
      call(own)
      done()
    })
  expect(await keysAfter((own, done) => own.run('PRAGMA foreign_keys = ON', done))).toBe(1)
  const tuning = 'PRAGMA journal_mode = WAL; PRAGMA busy_timeout = 5000; PRAGMA foreign_keys = 0'
  expect(await keysAfter((own, done) => own.exec(tuning, done))).toBe(0)
  expect(await withoutCallback((own) => own.pragma('foreign_keys = OFF'))).toBe(0)
  const queries = vi.spyOn(db, 'table')
  await withoutCallback((own) => own.pragma('journal_mode = WAL'))
  expect(queries).not.toHaveBeenCalled()
  const layout = 'PRAGMA auto_vacuum = INCREMENTAL; PRAGMA page_size = 8192'
  expect(await keysAfter((own, done) => own.exec(layout, done))).toBe(1)
  await withoutCallback((own) => own.prepare('UPDATE prices SET amount = ?').run(6))
  expect(await db.all('SELECT * FROM prices')).toEqual([{ amount: 6 }])
  await expect(withoutCallback((own) => own.pragma('query_only = 1'))).rejects.toThrow('query_only')
  await expect(withoutCallback((own) => own.loadExtension('x'))).rejects.toThrow('afterCreate')
})

test('the latest Kysely migrates and streams', async () => {
  const { latestKysely, Migrator } = libraries
  const { db } = new Copy({ migrations: [shop] })
  const builder = new latestKysely.Kysely({ dialect: kyselyDialect(db, latestKysely) })
  const up = (own: Untyped) => own.insertInto('prices').values({ amount: 6 }).execute()
  const provider = { getMigrations: async () => ({ 1: { up } }) }
  const { results } = await new Migrator({ db: builder, provider }).migrateToLatest()
  expect(results).toMatchObject([{ status: 'Success' }])
  const amounts = []
  for await (const row of builder.selectFrom('prices').selectAll().stream())
    amounts.push(row.amount)
  expect(amounts).toEqual([5, 6])
})

test('raw queries of Drizzle have the same rows in a batch as alone', async () => {
  const orm = drizzle(new Copy().db)
  const [one, none] = ['SELECT 1 AS a, 2 AS b', 'SELECT 1 WHERE 0']
  const queries = [orm.all(one), orm.get(one), orm.get(none), orm.values(one)] as const
  const expected = [[{ a: 1, b: 2 }], { a: 1, b: 2 }, undefined, [[1, 2]]]
  expect(await Promise.all(queries)).toEqual(expected)
  expect(await orm.batch(queries)).toEqual(expected)
})

test('Prisma stores each type, has its error codes, and runs transactions', async () => {
  const { PrismaClient, Prisma } = libraries
  const transactionOptions = { maxWait: 60_000, timeout: 60_000 }
  const clients = (await openInstances([prismaSchema])).map((db) => {
    return new PrismaClient({ adapter: prismaAdapter(db, { holdMs: 60_000 }), transactionOptions })
  })
  const [prisma] = clients
  const ada = {
    ...{ name: 'Ada', visits: 5, born: new Date('1815-12-10'), isAdmin: true, score: 0.5 },
    ...{ large: 2n ** 60n + 1n, price: new Prisma.Decimal('1.25'), photo: Uint8Array.of(0, 255) },
    data: { tags: ['a'] },
  }
  await prisma.user.create({ data: { ...ada, posts: { create: [{}, {}] } } })
  const found = await prisma.user.findFirst({ where: { born: ada.born }, include: { posts: true } })
  expect(found).toEqual({ ...ada, id: 1, posts: [1, 2].map((id) => ({ id, authorId: 1 })) })
  expect(
    await prisma.$queryRaw`SELECT id, large, score, photo FROM User WHERE name = ${'Ada'}`,
  ).toEqual([{ id: 1, large: ada.large, score: 0.5, photo: ada.photo }])
  await expect(prisma.user.create({ data: ada })).rejects.toMatchObject({ code: 'P2002' })
  await expect(prisma.post.create({ data: { authorId: 9 } })).rejects.toMatchObject({
    code: 'P2003',
  })
  const visits = await raisePrice(clients, (client) =>
    client.$transaction(async (tx: Untyped) => {
      const user = await tx.user.findFirst()
      await tx.user.update({ where: { id: 1 }, data: { visits: user.visits + 1 } })
    }),
  )
  const undone = prisma.$transaction([prisma.post.deleteMany(), prisma.user.create({ data: ada })])
  await expect(undone).rejects.toMatchObject({ code: 'P2002' })
  await prisma.$transaction(async (tx: Untyped) => {
    const inner = tx.$transaction(async (nested: Untyped) => {
      await nested.post.deleteMany()
      throw new Error('undo')
    })
    await expect(inner).rejects.toThrow('undo')
  })
  const counted = { visits: true, _count: true }
  expect(await prisma.user.findMany({ select: counted })).toEqual([
    { visits, _count: { posts: 2 } },
  ])
})

test.each([
  ['born', "('Ada', '1970-01-01 00:00:01', 1000)"],
  ['seen', "('Ada', 1000, '1970-01-01 00:00:01')"],
])('Prisma refuses only range filters on a column with the other format: %s', async (odd, row) => {
  const rows = `ALTER TABLE User ADD seen DATETIME;
    INSERT INTO User (name, born, seen) VALUES ${row}`
  const { db } = new Copy({ migrations: [prismaSchema, rows] })
  const adapter = prismaAdapter(db, { timestampFormat: 'unixepoch-ms' })
  const { user } = new libraries.PrismaClient({ adapter })
  await user.create({ data: { name: 'Eve', born: new Date(3000) } })
  await user.update({ where: { name: 'Eve' }, data: { born: new Date(4000) } })
  const purged = user.deleteMany({ where: { born: { lte: new Date(2000) } } })
  if (odd === 'born') await expect(purged).rejects.toThrow('some stored dates are strings')
  else expect(await purged).toEqual({ count: 1 })
})

test('Prisma divides decimals, and has settings for dates and raw queries', async () => {
  const old = "INSERT INTO User (name, born, isAdmin, price) VALUES ('Ada', 2000, 1, 5)"
  const copy = new Copy({ migrations: [prismaSchema, old] })
  const open = (settings: object) =>
    new libraries.PrismaClient({ adapter: prismaAdapter(copy.db, settings) })
  const prisma = open({ timestampFormat: 'unixepoch-ms' })
  await prisma.user.deleteMany({ where: { born: { lt: new Date(1000) } } })
  await prisma.user.updateMany({ data: { price: { divide: 2 } } })
  const read = (client: Untyped) =>
    client.$queryRaw`SELECT born, isAdmin, price, count(*) AS count, 5 / ${2} AS half FROM User`
  expect(await read(prisma)).toEqual([{ born: 2000, isAdmin: 1, price: 2.5, count: 1, half: 2 }])
  const price = new libraries.Prisma.Decimal(2.5)
  expect(await read(open({ nativeValues: true }))).toEqual([
    { born: new Date(2000), isAdmin: true, price, count: 1n, half: 2.5 },
  ])
  expect(() => open({ timestampFormat: 'ms' })).toThrow('unixepoch-ms')
  expect(() => open({ nativeValues: 'yes' })).toThrow('nativeValues')

  // Members of earlier releases ignore the mark, and all members must store the same result.
  copy.features = [revision2]
  expect(await copy.write(`SELECT id FROM User${typedResultMark}`)).toEqual([[['id'], [[1]], 0, 0]])
})

function authTables(): object {
  const table = (name: string, texts: string[], dates: string[], others = {}) =>
    sqliteTable(name, {
      ...Object.fromEntries(['id', ...texts].map((column) => [column, text()])),
      ...Object.fromEntries(
        ['createdAt', 'updatedAt', ...dates].map((one) => [one, integer({ mode: 'timestamp_ms' })]),
      ),
      ...others,
    })
  const tokens = ['accessToken', 'refreshToken', 'idToken', 'scope']
  return {
    user: table('user', ['name', 'email', 'image'], [], {
      emailVerified: integer({ mode: 'boolean' }),
    }),
    session: table('session', ['token', 'userId', 'ipAddress', 'userAgent'], ['expiresAt']),
    account: table(
      'account',
      ['accountId', 'providerId', 'userId', 'password', ...tokens],
      ['accessTokenExpiresAt', 'refreshTokenExpiresAt'],
    ),
    verification: table('verification', ['identifier', 'value'], ['expiresAt']),
  }
}

test('better-auth signs up users in transactions, through Kysely and Drizzle', async () => {
  const { betterAuth, drizzleAdapter, getMigrations } = libraries
  const [a, b, c] = await openInstances()
  const options = (database: unknown) => ({
    database,
    baseURL: 'http://127.0.0.1',
    secret: '5b0e7d91c3a8f4265d17e9b08c4fa362',
    emailAndPassword: { enabled: true },
    telemetry: { enabled: false },
    logger: { disabled: true },
  })
  const byKysely = (db: Database) =>
    options({ dialect: kyselyDialect(db, kysely), type: 'sqlite', transaction: true })
  await (await getMigrations(byKysely(a))).runMigrations()
  const settings = { provider: 'sqlite', schema: authTables(), transaction: true }
  const all = [byKysely(a), byKysely(b), options(drizzleAdapter(drizzle(c), settings))]
  const apis = all.map((one) => betterAuth(one).api)
  const user = (name: string) => ({
    body: { name, email: `${name}@example.com`, password: 'password' },
  })
  await Promise.all(apis.map((api, i) => api.signUpEmail(user(`user${i}`))))
  expect(await apis[0].signInEmail(user('user1'))).toMatchObject({ user: { name: 'user1' } })
  expect(await apis[2].signInEmail(user('user2'))).toMatchObject({ user: { name: 'user2' } })

  // A sign-up that fails after it has inserted the user leaves no user.
  await a.run("CREATE TRIGGER fail BEFORE INSERT ON account BEGIN SELECT RAISE(ABORT, 'no'); END")
  for (const api of apis) await expect(api.signUpEmail(user('late'))).rejects.toThrow()
  expect(await b.get('SELECT count(*) AS users FROM user')).toEqual({ users: 3 })
})
