/** The spans of the ORMs' statements, and the stacks of their errors. */
import { sqliteTable, text } from 'drizzle-orm/sqlite-core'
import * as kysely from 'kysely'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { errorOf, Traces } from '../../../../test/traces/sdk.ts'
import { closing, newPlace } from '../../../../test/traces/subjects.ts'
import { openStore, type Telemetry } from '../../../kontiki/src/index.ts'
import { drizzle } from '../../src/drizzle.ts'
import {
  type Database,
  defineDatabase,
  knexConfig,
  kyselyDialect,
  prismaAdapter,
} from '../../src/index.ts'
import { loadLibraries, prismaSchema, type Untyped } from '../orm-libraries.ts'

let libraries: Untyped

beforeAll(async () => {
  libraries = await loadLibraries()
}, 900_000)

interface Subject {
  readonly orm: Untyped
  insert(on: Untyped, name: string): PromiseLike<unknown>
  transaction(work: (tx: Untyped) => Promise<void>): Promise<unknown>
}

function openKysely(db: Database, module: Untyped): Subject {
  const orm = new module.Kysely({ dialect: kyselyDialect(db, module) })
  return {
    orm,
    insert: (on, name) => on.insertInto('User').values({ name }).execute(),
    transaction: (work) => orm.transaction().execute(work),
  }
}

const subjects = Object.entries<(db: Database) => Subject>({
  Kysely: (db) => openKysely(db, kysely),
  'the latest Kysely': (db) => openKysely(db, libraries.latestKysely),
  Drizzle(db) {
    const orm = drizzle(db)
    const users = sqliteTable('User', { name: text() })
    return {
      orm,
      insert: (on, name) => on.insert(users).values({ name }),
      transaction: (work) => orm.transaction(work),
    }
  },
  Knex(db) {
    const orm = libraries.knex(knexConfig(db, libraries.knex))
    onTestFinished(() => orm.destroy())
    return {
      orm,
      insert: (on, name) => on('User').insert({ name }),
      transaction: (work) => orm.transaction(work),
    }
  },
  Prisma(db) {
    const orm = new libraries.PrismaClient({ adapter: prismaAdapter(db) })
    return {
      orm,
      insert: (on, name) => on.user.create({ data: { name } }),
      transaction: (work) => orm.$transaction(work, { maxWait: 60_000, timeout: 60_000 }),
    }
  },
})

async function openDb(telemetry?: Telemetry): Promise<Database> {
  const machines = { db: defineDatabase({ migrations: [prismaSchema] }) }
  const store = closing(await openStore({ ...newPlace(), machines, telemetry }))
  await store.ready()
  return store.machines.db
}

test.each(subjects)('concurrent requests have their own spans with %s', async (_, open) => {
  const traces = new Traces()
  const { orm, insert, transaction } = open(await openDb(traces.telemetry))
  // The first call of Prisma also reads the format of the stored dates.
  await insert(orm, 'first')
  const requests = [1, 2, 3, 4].map((n) =>
    traces.request(async () => {
      const addUser = async (tx: Untyped) => void (await insert(tx, `secret inside ${n}`))
      await insert(orm, `secret ${n}`)
      await transaction(addUser)
      await errorOf(transaction(addUser))
    }),
  )
  for (const lines of await Promise.all(requests)) {
    expect(lines).toEqual([
      'INSERT User',
      'TRANSACTION',
      '  INSERT User',
      'TRANSACTION: SQLITE_CONSTRAINT_UNIQUE',
      '  INSERT User: SQLITE_CONSTRAINT_UNIQUE',
    ])
  }
})

test.each(subjects)("an error's stack names the caller with %s", async (_, open) => {
  const { orm, insert, transaction } = open(await openDb())
  // Vitest raises the limit, so restore Node's default.
  const limit = Error.stackTraceLimit
  Error.stackTraceLimit = 10
  onTestFinished(() => {
    Error.stackTraceLimit = limit
  })
  async function registerUser(on: Untyped): Promise<void> {
    await insert(on, 'Ada')
  }
  await registerUser(orm)
  expect.soft((await errorOf(registerUser(orm))).stack).toContain('registerUser')
  expect.soft((await errorOf(transaction(registerUser))).stack).toContain('registerUser')
})
