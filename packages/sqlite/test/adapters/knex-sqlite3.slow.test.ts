/** Programs written for the Knex client for sqlite3 recognize the adapter as that client. */
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { type KnexSettings, knexConfig } from '../../src/index.ts'
import { Copy } from '../copy.ts'
import { loadLibraries, type Untyped } from '../orm-libraries.ts'

const schema = `
  CREATE TABLE authors (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT NOT NULL UNIQUE);
  CREATE TABLE posts (author REFERENCES authors DEFERRABLE INITIALLY DEFERRED, "%topic" TEXT);
  INSERT INTO authors (name) VALUES ('ada')`
let knex: Untyped

beforeAll(async () => {
  ;({ knex } = await loadLibraries())
}, 900_000)

function open(settings?: KnexSettings): Untyped {
  const orm = knex(knexConfig(new Copy({ migrations: [schema] }).db, knex, settings))
  onTestFinished(() => orm.destroy())
  return orm
}

/** Returns the code of the error, and its message without the SQL that Knex adds. */
async function failureOf(call: Promise<unknown>): Promise<[string, string]> {
  const { code, message } = await call.then(
    () => expect.fail('the call has succeeded'),
    (error) => error,
  )
  return [code, message.split(' - ').at(-1)]
}

test('the client has the names of the client for sqlite3, also in a transaction', async () => {
  const namesOf = async ({ client }: Untyped) => [client.constructor.name, client.driverName]
  const orm = open()
  expect(await namesOf(orm)).toEqual(['Client_SQLite3', 'sqlite3'])
  expect(await orm.transaction(namesOf)).toEqual(['Client_SQLite3', 'sqlite3'])
})

test.each<[string, string, (on: Untyped) => Untyped]>([
  [
    'SQLITE_CONSTRAINT_UNIQUE',
    'SQLITE_CONSTRAINT: UNIQUE constraint failed: authors.name',
    (on) => on('authors').insert({ name: 'ada' }),
  ],
  [
    'SQLITE_CONSTRAINT_NOTNULL',
    'SQLITE_CONSTRAINT: NOT NULL constraint failed: authors.name',
    (on) => on('authors').insert({ name: null }),
  ],
  [
    'SQLITE_CONSTRAINT_FOREIGNKEY',
    'SQLITE_CONSTRAINT: FOREIGN KEY constraint failed',
    (on) => on('posts').insert({ author: 99 }),
  ],
  ['SQLITE_ERROR', 'SQLITE_ERROR: no such table: missing', (on) => on('missing')],
])('an error keeps the code %s, and has the message of sqlite3', async (code, message, call) => {
  const orm = open()
  expect(await failureOf(call(orm))).toEqual([code, message])
  expect(await failureOf(orm.transaction(call))).toEqual([code, message])
})

test("Kontiki's own errors get no prefix", async () => {
  const refused = ['REFUSED', expect.stringMatching(/^VACUUM is refused/i)]
  expect(await failureOf(open().raw('VACUUM'))).toEqual(refused)
})

test('with nativeValues, an error has the message of better-sqlite3', async () => {
  const [, message] = await failureOf(
    open({ nativeValues: true })('authors').insert({ name: 'ada' }),
  )
  expect(message).toBe('UNIQUE constraint failed: authors.name')
})

test('a search of the schema can have its pattern in double quotes', async () => {
  const search = (on: Untyped) =>
    on.select('name').from('sqlite_master').whereRaw('sql LIKE "%AUTOINCREMENT%"')
  const orm = open()
  expect(await search(orm)).toEqual([{ name: 'authors' }])
  expect(await orm.transaction(search)).toEqual([{ name: 'authors' }])
})

test('elsewhere, double quotes enclose a name', async () => {
  const orm = open()
  await orm('posts').insert({ author: 1, '%topic': 'a%' })
  const found = await orm('posts').select('author').whereRaw(`'abc' LIKE "%topic"`)
  expect(found).toEqual([{ author: 1 }])
  await expect(orm('authors').whereRaw('name LIKE "%ada"')).rejects.toThrow('no such column')
})

test('commit() of Knex 3.0 resolves after a commit, and rejects after a failed one', async () => {
  const { oldKnex } = await loadLibraries()
  const orm = oldKnex(knexConfig(new Copy({ migrations: [schema] }).db, oldKnex))
  onTestFinished(() => orm.destroy())
  const addPost = async (author: number) => {
    const trx = await orm.transaction()
    await trx('posts').insert({ author })
    await trx.commit()
  }
  await addPost(1)
  await expect(addPost(2)).rejects.toThrow(/foreign key/i)
  expect(await orm('posts').pluck('author')).toEqual([1])
})
