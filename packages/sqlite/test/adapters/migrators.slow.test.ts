/** The migrators of the ORMs wait for each other, and keep every migration that they report. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as kysely from 'kysely'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { drizzle, migrate } from '../../src/drizzle.ts'
import { type Database, knexConfig, kyselyDialect } from '../../src/index.ts'
import { foreignKeysOff as off, foreignKeysOn as on } from '../../src/sql/pragma.ts'
import { Copy, newFolder } from '../copy.ts'
import { family, removeBob } from '../foreign-keys/family.ts'
import { migratedShop, shop, wholeShop } from '../instances.ts'
import { Members } from '../members.ts'
import { loadLibraries, type Untyped } from '../orm-libraries.ts'

let libraries: Untyped

beforeAll(async () => {
  libraries = await loadLibraries()
}, 900_000)

function migrateDrizzle(db: Database, ...scripts: string[]): Promise<void> {
  const migrationsFolder = newFolder()
  const entries = scripts.map((_, i) => ({ when: i + 1, tag: i }))
  mkdirSync(join(migrationsFolder, 'meta'))
  writeFileSync(join(migrationsFolder, 'meta/_journal.json'), JSON.stringify({ entries }))
  for (const [i, sql] of scripts.entries()) writeFileSync(join(migrationsFolder, `${i}.sql`), sql)
  return migrate(drizzle(db), { migrationsFolder })
}

function openKnex(db: Database): Untyped {
  const knex = libraries.knex(knexConfig(db, libraries.knex))
  onTestFinished(() => knex.destroy())
  return knex
}

function migrateKnex(knex: Untyped, sql: string): Promise<unknown> {
  const migrationSource = {
    getMigrations: async () => ['first'],
    getMigrationName: String,
    getMigration: async () => ({ up: (tx: Untyped) => tx.raw(sql), down() {} }),
  }
  return knex.migrate.latest({ migrationSource })
}

const kyselys = {
  'Kysely 0.28': (): Untyped => kysely,
  'the latest Kysely': (): Untyped => ({ ...libraries.latestKysely, Migrator: libraries.Migrator }),
}

/** Each migration is a list of statements. `adapt` returns the instance for the Migrator. */
function kyselyMigrator(
  module: Untyped,
  db: Database,
  scripts: string[][],
  adapt = (builder: Untyped) => builder,
): Untyped {
  const migrations = scripts.map((statements) => ({
    async up(own: Untyped) {
      for (const sql of statements) await module.sql.raw(sql).execute(own)
    },
    async down() {},
  }))
  const builder = adapt(new module.Kysely({ dialect: kyselyDialect(db, module) }))
  const provider = { getMigrations: async () => ({ ...migrations }) }
  return new module.Migrator({ db: builder, provider })
}

const migrateKysely = (load: () => Untyped) => async (db: Database, sql: string) => {
  const { error } = await kyselyMigrator(load(), db, [[sql]]).migrateToLatest()
  if (error) throw error
}

const migrators: Record<string, (db: Database, sql: string) => Promise<unknown>> = {
  Drizzle: migrateDrizzle,
  Knex: (db, sql) => migrateKnex(openKnex(db), sql),
  'Kysely 0.28': migrateKysely(kyselys['Kysely 0.28']),
  'the latest Kysely': migrateKysely(kyselys['the latest Kysely']),
}

const raise = 'UPDATE prices SET amount = amount + 1'

test('each migrator waits for a migration that outlasts the timeout of its database', async () => {
  const members = new Members()
  onTestFinished(() => members.close())
  const [first] = await members.openAll({ migrations: [shop] })
  const hasty = members.connect({ timeoutMs: 200 })
  // Prisma's migrations are those of the database.
  const prisma = members.connect({ timeoutMs: 200, migrations: [shop, raise] })
  const migration = await first.begin({ exclusive: 'a migration' })
  await migration.run('UPDATE prices SET amount = amount * 100')
  const runs = Object.values(migrators).map((run) => run(hasty, raise))
  const ends = Promise.allSettled([...runs, prisma.ready()])
  await expect(first.run(raise, [], { timeoutMs: 2000 })).rejects.toThrow('a migration')
  await migration.commit()
  expect((await ends).filter(({ status }) => status === 'rejected')).toEqual([])
  // Both versions of Kysely have the same table of migrations.
  expect(await first.all('SELECT amount FROM prices')).toEqual([{ amount: 504 }])
})

// Queries wait too, while a member applies a long migration.
test.each(Object.entries(migrators))('no statement of %s has the usual timeout', async (_, run) => {
  const { db } = new Copy({ migrations: [shop] })
  await db.ready()
  const spies = (['table', 'run', 'get', 'all'] as const).map((name) => vi.spyOn(db, name))
  await run(db, raise)
  const calls = spies.flatMap((spy): Untyped[] => spy.mock.calls)
  expect(calls.length).toBeGreaterThan(1)
  expect(calls.filter(([, , settings]) => settings?.timeoutMs !== 600_000)).toEqual([])
})

test('the statements of a program keep the usual timeout', async () => {
  const { db } = new Copy({ migrations: [shop] })
  const knex = openKnex(db)
  await migrateKnex(knex, raise)
  // In a transaction, Knex's migrator changes the configuration of the whole instance.
  await knex.transaction((tx: Untyped) => migrateKnex(tx, raise))
  const spy = vi.spyOn(db, 'table')
  await knex('users').orderBy('id').select('name')
  const builder = new kysely.Kysely<Untyped>({ dialect: kyselyDialect(db, kysely) })
  await builder.selectFrom('users').select('id').where('id', '=', 1).execute()
  await builder.introspection.getTables()
  expect(new Set(spy.mock.calls.map(([, , settings]) => settings))).toEqual(new Set([undefined]))
})

test("Drizzle's migrations can have COMMIT and BEGIN, and stay all or nothing", async () => {
  const { db } = new Copy({ migrations: [shop] })
  const rebuild = `UPDATE prices SET amount = amount * 100;
    -- SQLite ignores the pragma in a transaction.
    COMMIT; PRAGMA foreign_keys=OFF; BEGIN;--> statement-breakpoint
    CREATE TABLE next (id INTEGER PRIMARY KEY, name TEXT);
    INSERT INTO next SELECT id, name FROM users; DROP TABLE users; ALTER TABLE next RENAME TO users;
    end transaction; PRAGMA foreign_keys=ON; begin immediate`
  const before = await db.all(wholeShop)
  for (const last of ['DROP TABLE missing', 'ROLLBACK']) {
    await expect(migrateDrizzle(db, `${rebuild}; ${last}`)).rejects.toThrow(/missing|rollback/i)
    expect(await db.all(wholeShop)).toEqual(before)
  }
  await migrateDrizzle(db, rebuild)
  expect(await db.all(wholeShop)).toEqual(migratedShop)
})

describe.each(Object.entries(kyselys))('the Migrator of %s', (_, load) => {
  const orAction = { kind: 'OrActionNode', action: 'abort' }
  const withPlugin = (transformQuery: (query: Untyped) => unknown) => (builder: Untyped) =>
    builder.withPlugin({ transformQuery, transformResult: async ({ result }: Untyped) => result })

  test.each([
    ['a schema', (builder: Untyped) => builder.withSchema('main')],
    [
      'a plugin that changes the text',
      withPlugin(({ node }) => ({ ...node, ...(node.into && { orAction }) })),
    ],
  ])('keeps only the successful migrations, with %s', async (_, adapt) => {
    const copy = new Copy({ migrations: [shop] })
    const scripts = [[raise], [raise], [raise, 'DROP TABLE missing']]
    const migrator = kyselyMigrator(load(), copy.db, scripts, adapt)
    const { results } = await migrator.migrateToLatest()
    expect(results.map(({ status }: Untyped) => status)).toEqual(['Success', 'Success', 'Error'])
    const state = 'SELECT amount, (SELECT count(*) FROM kysely_migration) FROM prices'
    expect(await copy.rows(state)).toEqual([[7, 2]])
    expect(await migrator.migrateDown()).toMatchObject({ results: [{ status: 'Success' }] })
    expect(await copy.rows(state)).toEqual([[7, 1]])
  })

  test('fails if the dialect does not recognize the record of a migration', async () => {
    const copy = new Copy({ migrations: [shop] })
    const { TableNode } = load()
    const into = TableNode.createWithSchema('main', 'kysely_migration')
    const isRecord = (node: Untyped) => node.into?.table.identifier.name === 'kysely_migration'
    const adapt = withPlugin(({ node }) => (isRecord(node) ? { ...node, into } : node))
    const end = await kyselyMigrator(load(), copy.db, [[raise]], adapt).migrateToLatest()
    expect(end).toEqual({ error: expect.objectContaining({ code: 'REFUSED' }) })
    expect(await copy.rows('SELECT * FROM prices')).toEqual([[5]])
  })
})

test.each([
  [[off], [on], 0],
  [[off], [on, off], 1],
  [[off], ['BEGIN', on, 'COMMIT'], 1],
  [[], [off], 0],
])("after %j and Kysely's migration %j, a DELETE leaves %i rows", async (before, script, left) => {
  collectWarnings()
  const { db } = new Copy({ migrations: [family] })
  const builder = new kysely.Kysely({ dialect: kyselyDialect(db, kysely) })
  for (const sql of before) await kysely.sql.raw(sql).execute(builder)
  const { error } = await kyselyMigrator(kysely, db, [script], () => builder).migrateToLatest()
  await kysely.sql.raw(removeBob).execute(builder)
  expect([error, (await db.all('SELECT * FROM notes')).length]).toEqual([undefined, left])
})

test("the OFF of Drizzle's migration covers all its rebuilds, and no other migration", async () => {
  const { db } = new Copy({
    migrations: [
      `CREATE TABLE notes (id INTEGER PRIMARY KEY, total);
      CREATE TABLE orders (id INTEGER PRIMARY KEY, total);
      CREATE TABLE items (orderId REFERENCES orders ON DELETE CASCADE);
      INSERT INTO orders VALUES (1, 1.5); INSERT INTO items VALUES (1)`,
    ],
  })
  const rebuild = (table: string) => `
    CREATE TABLE \`__new_${table}\` (id INTEGER PRIMARY KEY, total INTEGER);
    INSERT INTO \`__new_${table}\` SELECT id, total * 100 FROM \`${table}\`;
    DROP TABLE \`${table}\`;
    ALTER TABLE \`__new_${table}\` RENAME TO \`${table}\`;`
  const first = `PRAGMA foreign_keys=OFF; ${rebuild('notes')} PRAGMA foreign_keys=ON;`
  const refill = `DROP TABLE orders; CREATE TABLE orders (id INTEGER PRIMARY KEY, total);
    INSERT INTO orders VALUES (1, 7)`
  for (const scripts of [[first, rebuild('orders')], [first + refill]])
    await expect(migrateDrizzle(db, ...scripts)).rejects.toThrow('has other rows')
  await migrateDrizzle(db, first + rebuild('orders'))
  const joined = await db.all('SELECT total FROM items JOIN orders ON id = orderId')
  expect(joined).toEqual([{ total: 150 }])
})
