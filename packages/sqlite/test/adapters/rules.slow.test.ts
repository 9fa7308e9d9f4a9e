/** The rules of transactions. Each holds for `db.transaction` and for every adapter. */
import { AsyncResource } from 'node:async_hooks'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { migrate } from '../../src/drizzle.ts'
import { type AdapterSettings, type Database, prismaAdapter } from '../../src/index.ts'
import { type Calls, findBlocking } from '../blocking.ts'
import { newFolder } from '../copy.ts'
import { openInstances } from '../instances.ts'
import { Members } from '../members.ts'
import { loadLibraries, prismaSchema, type Untyped } from '../orm-libraries.ts'
import { type Subject, subjects, wrapKysely } from './subjects.ts'

type Name = keyof typeof subjects

const names = Object.keys(subjects) as Name[]
const members = new Members()
let libraries: Untyped
let db: Database
/** Another instance of the program. */
let other: Database

beforeAll(async () => {
  libraries = await loadLibraries()
  ;[db, other] = await members.openAll({ migrations: [prismaSchema] })
}, 900_000)
afterAll(() => members.close())
beforeEach(async () => {
  const seed = ["INSERT INTO User (id, name) VALUES (1, 'first')", 'INSERT INTO Post VALUES (1, 1)']
  await db.batch(['DELETE FROM User', ...seed].map((sql) => ({ sql })))
})

const open = (name: Name, settings: AdapterSettings = { holdMs: 60_000 }) =>
  subjects[name](libraries, db, settings)
const add = (to: Pick<Subject, 'all'>, name: string) =>
  to.all(`INSERT INTO User (name) VALUES ('${name}')`)
const added = async () =>
  (await other.table('SELECT name FROM User WHERE id > 1 ORDER BY name')).rows.flat()
const posts = async () => (await other.all('SELECT 1 FROM Post')).length
const ignore = () => {}

async function addAndFail(tx: Subject): Promise<never> {
  await add(tx, 'undone')
  throw new Error('undo')
}

/** Fails a transaction while a second branch of it still writes, and waits for that branch. */
async function failOneBranch(parent: Subject): Promise<void> {
  let branch: Promise<void> | undefined
  const keepAdding = async (tx: Subject) => {
    for (let i = 0; i < 10; i++) await add(tx, `branch ${i}`).catch(ignore)
  }
  const failed = parent.transaction((tx) => {
    branch = keepAdding(tx)
    return Promise.all([addAndFail(tx), branch])
  })
  await expect(failed).rejects.toThrow('undo')
  await branch
}

describe.each(names)('the end of a transaction of %s', (name) => {
  test('a commit stores all parallel branches, and hides them until then', async () => {
    const orm = open(name)
    await orm.transaction(async (tx) => {
      await Promise.all([add(tx, 'a'), add(tx, 'b')])
      expect(await orm.all('SELECT name FROM User')).toEqual([{ name: 'first' }])
    })
    expect(await added()).toEqual(['a', 'b'])
  })

  test('a branch that outlives the rollback stores nothing', async () => {
    await failOneBranch(open(name))
    expect(await added()).toEqual([])
  })

  test.each(['commit', 'rollback'])('every statement is refused after the %s', async (end) => {
    let ended!: Subject
    const work = async (tx: Subject) => {
      ended = tx
      await (end === 'commit' ? add(tx, 'a') : addAndFail(tx))
    }
    await open(name).transaction(work).catch(ignore)
    await expect(add(ended, 'late')).rejects.toThrow()
    await expect(ended.all('SELECT 1')).rejects.toThrow()
    expect(await added()).toEqual(end === 'commit' ? ['a'] : [])
  })

  const endless = `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 9999)
    SELECT count(*) FROM n a, n b, n c`
  test.each([
    ['OR ROLLBACK', "INSERT OR ROLLBACK INTO User (name) VALUES ('first')", 60_000],
    ['a timeout', endless, 1000],
  ])('the commit fails after %s that the program has caught', async (_, fatal, timeoutMs) => {
    const caught = open(name, { timeoutMs }).transaction(async (tx) => {
      await add(tx, 'before')
      await tx.all(fatal).catch(ignore)
      await add(tx, 'after').catch(ignore)
    })
    await expect(caught).rejects.toThrow()
    expect(await added()).toEqual([])
  })
})

/** The other subjects refuse a raw COMMIT or ROLLBACK, and their transaction continues. */
const withRawEnds: Name[] = ['Drizzle', 'Knex', 'Knex with commit()']

test.each(names)('no statement of %s escapes through a raw end', async (name) => {
  for (const ends of [['ROLLBACK'], ['ROLLBACK', 'COMMIT'], ['COMMIT'], ['END', 'ROLLBACK']]) {
    const failed = open(name).transaction(async (tx) => {
      await add(tx, ends.join())
      for (const end of ends) await tx.all(end).catch(ignore)
      await addAndFail(tx)
    })
    await expect(failed).rejects.toThrow()
  }
  expect(await added()).toEqual(withRawEnds.includes(name) ? ['COMMIT', 'END,ROLLBACK'] : [])
})

describe.each(withRawEnds)('a raw end in %s', (name) => {
  test('can be followed by a pragma and BEGIN, or be the last statement', async () => {
    await open(name).transaction(async (tx) => {
      await add(tx, 'a')
      for (const sql of ['COMMIT', 'PRAGMA foreign_keys = OFF', 'BEGIN']) await tx.all(sql)
      await tx.all("REPLACE INTO User (id, name) VALUES (1, 'first')")
      await add(tx, 'b')
      await tx.all('COMMIT')
    })
    expect([await added(), await posts()]).toEqual([['a', 'b'], 1])
  })

  test('fails the transaction, even if the program has caught its error', async () => {
    const caught = open(name).transaction(async (tx) => {
      await tx.all('PRAGMA defer_foreign_keys = ON')
      await tx.all('INSERT INTO Post VALUES (2, 0)')
      await tx.all('COMMIT').catch(ignore)
      await add(tx, 'late').catch(ignore)
    })
    await expect(caught).rejects.toThrow(/commit/i)
    expect(await added()).toEqual([])
  })
})

test('a migration of Knex continues after a raw end, and releases its lock', async () => {
  const up = (tx: Untyped) => tx.raw('COMMIT').then(() => tx('User').insert({ name: 'a' }))
  const migrationSource = {
    getMigrations: async () => ['first'],
    getMigrationName: String,
    getMigration: async () => ({ up, down: ignore }),
  }
  await open('Knex').orm.migrate.latest({ migrationSource })
  expect(await added()).toEqual(['a'])
  expect(await db.all('SELECT is_locked FROM knex_migrations_lock')).toEqual([{ is_locked: 0 }])
})

test('a text among blobs stays a text in a raw query of Prisma', async () => {
  const rows = await open('Prisma').all("VALUES (x'41'), ('abc'), (1)")
  const [blob, ...others] = rows.map((row) => row.column1)
  expect([[...blob], ...others]).toEqual([[0x41], 'abc', 1])
})

test('a write of Prisma with too large a result has its outcome and fitting advice', async () => {
  const data = { name: 'a'.repeat(1_100_000) }
  const error = await open('Prisma')
    .orm.user.create({ data })
    .catch((thrown: unknown) => thrown)
  expect(error.meta.driverAdapterError.outcome).toBe('notApplied')
  expect(error.message).toContain('return fewer columns')
  expect(await added()).toEqual([])
})

test("a failed commit of Prisma's nested write has its outcome", async () => {
  await db.run('CREATE TABLE pinned (post REFERENCES Post DEFERRABLE INITIALLY DEFERRED)')
  onTestFinished(async () => void (await db.run('DROP TABLE pinned')))
  await db.run('INSERT INTO pinned VALUES (1)')
  const data = { visits: 1, posts: { deleteMany: {} } }
  const failed = open('Prisma').orm.user.update({ where: { id: 1 }, data })
  const { code, meta } = await failed.catch((thrown: unknown) => thrown)
  expect([code, meta.outcome ?? meta.driverAdapterError?.outcome]).toEqual(['P2003', 'notApplied'])
})

describe.each(names)('a failure in a transaction of %s', (name) => {
  test('a failed statement or nested transaction undoes only itself', async () => {
    await open(name).transaction(async (tx) => {
      await add(tx, 'a')
      await expect(add(tx, 'a')).rejects.toThrow()
      await tx.transaction(async (nested) => {
        await add(nested, 'b')
        await expect(nested.transaction(addAndFail)).rejects.toThrow('undo')
      })
      const failed = tx.transaction(async (nested) => {
        await nested.transaction((innermost) => add(innermost, 'c'))
        await addAndFail(nested)
      })
      await expect(failed).rejects.toThrow('undo')
    })
    expect(await added()).toEqual(['a', 'b'])
  })

  test('a foreign key that fails the commit reaches the caller', async () => {
    const broken = open(name).transaction(async (tx) => {
      await tx.all('PRAGMA defer_foreign_keys = ON')
      await tx.all('INSERT INTO Post VALUES (2, 0)')
      await add(tx, 'a')
    })
    await expect(broken).rejects.toThrow(/commit|foreign key/i)
    const error: Untyped = await broken.catch((thrown) => thrown)
    expect(error.outcome ?? error.cause?.outcome).toBe('notApplied')
    if (name === 'Prisma') expect(error.code).toBe('P2003')
    expect(await added()).toEqual([])
  })

  test('a conflict reaches the caller, unless the callback runs again', async () => {
    let runs = 0
    const end: Untyped = await open(name, { holdMs: 1 })
      .transaction(async (tx) => {
        const [{ visits }] = await tx.all('SELECT visits FROM User WHERE id = 1')
        await add(tx, `saw ${visits}`)
        if (++runs === 1) await other.run('UPDATE User SET visits = 7')
      })
      .catch((error) => error)
    if (name === 'db.transaction') return expect(await added()).toEqual(['saw 7'])
    expect(end?.code ?? end?.cause?.code).toBe(name === 'Prisma' ? 'P2034' : 'CONFLICT')
    expect(await added()).toEqual([])
  })

  test('foreign keys that the transaction has turned off stay on for others', async () => {
    const orm = open(name)
    const failed = orm.transaction(async (tx) => {
      await tx.all('PRAGMA foreign_keys = OFF')
      expect(await orm.all('PRAGMA foreign_keys')).toEqual([{ foreign_keys: 1 }])
      await addAndFail(tx)
    })
    await expect(failed).rejects.toThrow('undo')
    await orm.all('DELETE FROM User')
    expect(await posts()).toBe(0)
  })
})

test('no commit succeeds without a majority, and each error has its outcome', async () => {
  const [own, ...others] = await openInstances([prismaSchema])
  let loseMajority = ignore
  const lost = new Promise<void>((resolve) => {
    loseMajority = resolve
  })
  const ends: Promise<Untyped>[] = []
  for (const name of names) {
    const orm = subjects[name](libraries, own, { holdMs: 1, timeoutMs: 8000 })
    await new Promise((written, failed) => {
      const end = orm.transaction(async (tx) => {
        await add(tx, name).then(written)
        await lost
      })
      end.catch(failed)
      ends.push(end.catch((error) => error))
    })
  }
  await Promise.all(others.map((member) => member.close()))
  loseMajority()
  const closed = subjects.Prisma(libraries, others[0]).orm.user.create({ data: { name: 'a' } })
  await expect(closed).rejects.toMatchObject({ code: 'CLOSED', meta: { outcome: 'notApplied' } })
  const outcomes = (await Promise.all(ends)).map((error) => error?.outcome ?? error?.cause?.outcome)
  expect(outcomes).toEqual(names.map(() => expect.stringMatching(/^(unknown|notApplied)$/)))
})

// The other libraries do not tell their driver to which savepoint a statement belongs.
describe.each<Name>(['Drizzle', 'Knex', 'Knex with commit()'])('nested in %s', (name) => {
  test('a branch that outlives the nested rollback stores nothing', async () => {
    await open(name).transaction(failOneBranch)
    expect(await added()).toEqual([])
  })

  test('of parallel nested transactions, only the failed one is undone', async () => {
    const works = [(tx: Subject) => add(tx, 'a'), addAndFail, (tx: Subject) => add(tx, 'b')]
    await open(name).transaction((tx) => Promise.allSettled(works.map(tx.transaction)))
    expect(await added()).toEqual(['a', 'b'])
  })
})

test('the running branches of a failed nested transaction of Prisma store nothing', async () => {
  const create = Array.from({ length: 20 }, (_, i) => ({ id: i + 2 }))
  const upsert = create.map((post) => ({ where: post, create: post, update: {} }))
  for (const own of [db, members.connect()]) {
    await subjects.Prisma(libraries, own).transaction(async (tx) => {
      await failOneBranch(tx)
      let write: Promise<unknown> | undefined
      const failed = tx.transaction((nested) => {
        write = nested.orm.user.update({ where: { id: 1 }, data: { posts: { upsert } } })
        return Promise.all([write, addAndFail(nested)])
      })
      await expect(failed).rejects.toThrow('undo')
      await write?.catch(ignore)
      await add(tx, own === db ? 'a' : 'b')
    })
  }
  expect([await added(), await posts()]).toEqual([['a', 'b'], 1])
})

test('a call of Prisma that meets a nested rollback names that cause', async () => {
  const tx = await (await prismaAdapter(db).connect()).startTransaction()
  onTestFinished(() => tx.rollback())
  await tx.createSavepoint('nested')
  const undoing = tx.rollbackToSavepoint('nested')
  const beside = tx.queryRaw({ sql: 'SELECT 1', args: [], argTypes: [] })
  await expect(beside).rejects.toThrow('a nested transaction has failed')
  await undoing
})

test('a nested callback of Drizzle can use the outer object, and the commit waits', async () => {
  await open('Drizzle').transaction(async (tx) => {
    void tx.transaction(async () => {
      await add(tx, 'a')
      await tx.transaction((innermost) => add(innermost, 'b'))
    })
  })
  expect(await added()).toEqual(['a', 'b'])
})

test.each(names.slice(1))('a pragma on the whole of %s applies to later calls', async (name) => {
  const orm = open(name)
  await orm.all('PRAGMA foreign_keys = OFF')
  await orm.transaction((tx) => tx.all('PRAGMA foreign_keys = ON'))
  const replace = "REPLACE INTO User (id, name) VALUES (1, 'first')"
  await Promise.all([orm.all(replace), orm.all(replace), orm.transaction((tx) => tx.all(replace))])
  if (name === 'Drizzle') await orm.orm.batch([orm.orm.run(replace)])
  expect(await posts()).toBe(1)
  await orm.all('PRAGMA foreign_keys = ON')
  await orm.all(replace)
  expect(await posts()).toBe(0)
})

test.each<Name>(['Kysely', 'Knex'])('a pragma waits for the release in %s', async (name) => {
  const { orm, all } = open(name, { holdMs: 1 })
  const inAnotherRequest = AsyncResource.bind(all)
  const check = async (allOfOwn: Subject['all']): Promise<void> => {
    expect(await allOfOwn('PRAGMA foreign_keys')).toEqual([{ foreign_keys: 0 }])
    await inAnotherRequest('DELETE FROM User')
  }
  if (name === 'Knex') {
    await orm.transaction((tx: Untyped) => check((sql) => tx.raw(sql)), {
      enforceForeignCheck: false,
    })
  } else {
    await orm.connection().execute(async (own: Untyped) => {
      await wrapKysely(own).all('PRAGMA foreign_keys = OFF')
      await check(wrapKysely(own).all)
    })
    expect(await all('PRAGMA foreign_keys')).toEqual([{ foreign_keys: 0 }])
    await all('PRAGMA foreign_keys = ON')
  }
  expect(await posts()).toBe(0)
  expect(await all('PRAGMA foreign_keys')).toEqual([{ foreign_keys: 1 }])
})

test.each<[Name, (tx: Untyped) => Promise<unknown>]>([
  ['Drizzle', (tx) => tx.run("INSERT INTO User (name) VALUES ('a')")],
  ['Kysely', (tx) => tx.insertInto('User').values({ name: 'a' }).returning('name').execute()],
  ['Kysely 0.28 with commit()', (tx) => tx.insertInto('User').values({ name: 'a' }).execute()],
  ['Knex', (tx) => tx.raw("INSERT INTO User (name) VALUES ('a')")],
  ['Knex', (tx) => tx('User').insert({ name: 'a' })],
  ['Prisma', (tx) => tx.user.createMany({ data: [{ name: 'a' }] })],
])('a rowid that a program of %s has not read causes no conflict', async (name, insert) => {
  await open(name, { holdMs: 1, nativeValues: true }).transaction(async ({ orm }) => {
    await insert(orm)
    await add(other, 'b')
  })
  expect(await added()).toEqual(['a', 'b'])
})

test("Kysely's counters conflict only once they are read", async () => {
  const { InsertResult } = libraries.latestKysely
  const { orm } = open('Kysely', { holdMs: 1 })
  const overtaken = (name: string, see: (inserted: Untyped) => unknown) =>
    orm.transaction().execute(async (tx: Untyped) => {
      const inserted = await tx.insertInto('user').values({ name }).executeTakeFirstOrThrow()
      const updated = await tx.updateTable('user').set({ data: '[1]' }).executeTakeFirst()
      const first = tx.updateTable('user').set({ visits: 1 }).where('id', '=', 1)
      expect(await first.returning('data as ownData').execute()).toEqual([{ ownData: '[1]' }])
      const deleted = await tx.deleteFrom('user').where('name', '=', 'other').executeTakeFirst()
      see(inserted)
      await add(other, 'other')
      return [inserted, updated, deleted]
    })
  const results = await overtaken('a', ignore)
  const { id }: Untyped = await db.get("SELECT id FROM User WHERE name = 'a'")
  expect(results[0]).toStrictEqual(new InsertResult(BigInt(id), 1n))
  expect(results.slice(1)).toEqual([{ numUpdatedRows: 3n }, { numDeletedRows: 1n }])
  await expect(overtaken('b', (one) => one.insertId)).rejects.toMatchObject({ code: 'CONFLICT' })
})

test("Kysely's plugins and compiled queries get the usual results in a transaction", async () => {
  const { CamelCasePlugin, ParseJSONResultsPlugin, UpdateResult } = libraries.latestKysely
  await open('Kysely').transaction(async ({ orm }) => {
    const update = orm.updateTable('user').set({ visits: 1 })
    for (const plugin of [new CamelCasePlugin(), new ParseJSONResultsPlugin()]) {
      expect(await update.withPlugin(plugin).execute()).toStrictEqual([new UpdateResult(1n)])
    }
    expect(await orm.executeQuery(update.compile())).toMatchObject({
      rows: [],
      numAffectedRows: 1n,
    })
  })
})

test('a delete that needs a cascade fails after Knex has rebuilt a table', async () => {
  const reseeded = open('Knex').transaction(async ({ orm }) => {
    await orm.schema.createTable('rebuilt', (table: Untyped) => table.text('x'))
    await orm.schema.alterTable('rebuilt', (table: Untyped) => table.float('x').alter())
    await orm('User').where({ id: 2 }).del()
    await orm('User').del()
    await orm('User').insert({ id: 1, name: 'stranger' })
  })
  await expect(reseeded).rejects.toThrow('`User` - the statement needs a cascade')
})

test.each([1, 2])("Drizzle's migration %i turns keys off, and the other cascades", async (off) => {
  const scripts = ["DELETE FROM User; INSERT INTO User (id, name) VALUES (1, 'stranger')"]
  scripts.splice(off - 1, 0, 'PRAGMA foreign_keys = OFF')
  const migrationsFolder = newFolder()
  const entries = scripts.map((_, i) => ({ when: i + 1, tag: i }))
  mkdirSync(join(migrationsFolder, 'meta'))
  writeFileSync(join(migrationsFolder, 'meta/_journal.json'), JSON.stringify({ entries }))
  for (const [i, sql] of scripts.entries()) writeFileSync(join(migrationsFolder, `${i}.sql`), sql)
  await migrate({ $client: db }, { migrationsFolder, migrationsTable: `run${off}` })
  expect([await posts(), (await db.all(`SELECT 1 FROM run${off}`)).length]).toEqual([0, 2])
})

test('a commit of Knex fails after a rollback', async () => {
  for (const rollBack of [(tx: Untyped) => tx.rollback(), (tx: Untyped) => tx.raw('ROLLBACK')]) {
    const tx = await open('Knex').orm.transaction()
    await tx('User').insert({ name: 'a' })
    await rollBack(tx)
    await tx('User').insert({ name: 'b' }).catch(ignore)
    await expect(tx.commit()).rejects.toMatchObject({ code: 'REFUSED' })
  }
  expect(await added()).toEqual([])
})

test("Prisma's timeout in the middle of a nested write stores nothing", async () => {
  // Unlike a member, a client lets timers run between any two statements.
  const { orm } = subjects.Prisma(libraries, members.connect())
  const upsert = Array.from({ length: 300 }, (_, i) => {
    return { where: { id: i + 2 }, create: { id: i + 2 }, update: {} }
  })
  const write = (tx: Untyped) => tx.user.update({ where: { id: 1 }, data: { posts: { upsert } } })
  // The timeouts grow until one is long enough, so some of them fall into the write.
  for (let timeout = 10, error: Untyped = {}; error !== undefined; timeout *= 2) {
    error = await orm.$transaction(write, { timeout }).then(ignore, (thrown: unknown) => thrown)
    expect([error?.code, await posts()]).toEqual(error ? ['P2028', 1] : [undefined, 301])
  }
})

test.each(names)('%s: a loop of calls that need no I/O lets the event loop turn', async (name) => {
  const subject = open(name)
  const ended = (await subject.transaction(async (tx) => tx)) as Subject
  const calls: Calls = {
    setPragma: () => subject.all('PRAGMA foreign_keys = ON'),
    readPragma: () => subject.all('PRAGMA foreign_keys'),
    commit: () => subject.all('COMMIT').catch(ignore),
  }
  // The other ORMs reject such a call themselves, before it reaches the adapter.
  if (name === 'Drizzle') calls.late = () => ended.all('SELECT 1').catch(ignore)
  expect(await findBlocking(calls, 'resolves')).toEqual([])
})
