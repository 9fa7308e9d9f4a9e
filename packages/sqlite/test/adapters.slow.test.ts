/** The adapters, with the real Kysely and Drizzle. */
import { eq } from 'drizzle-orm'
import { blob, integer, sqliteTable, text } from 'drizzle-orm/sqlite-core'
import { drizzle } from 'drizzle-orm/sqlite-proxy'
import * as kysely from 'kysely'
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import { drizzleCallbacks, kyselyDialect } from '../src/adapters.ts'
import { Copy } from './copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const migrations = [
  `CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT UNIQUE, born INTEGER, photo BLOB);
   CREATE TABLE posts (id INTEGER PRIMARY KEY, author INTEGER REFERENCES users)`,
]

test('Drizzle', async () => {
  const users = sqliteTable('users', {
    id: integer().primaryKey(),
    name: text(),
    born: integer({ mode: 'timestamp' }),
    photo: blob({ mode: 'buffer' }),
  })
  const posts = sqliteTable('posts', { id: integer().primaryKey(), author: integer() })
  const orm = drizzle(...drizzleCallbacks(new Copy({ migrations }).db), { schema: { users } })
  const ada = { id: 1, name: 'Ada', born: new Date('1815-12-10'), photo: Buffer.of(1) }
  expect(await orm.insert(users).values(ada).returning()).toEqual([ada])
  const post = orm.insert(posts).values({ id: 7, author: 1 })
  await expect(orm.batch([post, orm.insert(users).values(ada)])).rejects.toThrow('UNIQUE')
  const joined = orm.select().from(posts).innerJoin(users, eq(users.id, posts.author))
  expect(await orm.batch([post, joined, orm.query.users.findFirst()])).toMatchObject([
    { changes: 1 },
    [{ posts: { id: 7 }, users: ada }],
    ada,
  ])
  expect(await orm.query.users.findFirst({ where: eq(users.id, 2) })).toBeUndefined()
  const refused = { cause: { code: 'REFUSED' } }
  await expect(orm.transaction(async () => {})).rejects.toMatchObject(refused)
})

test('Kysely', async () => {
  const { db } = new Copy({ migrations })
  type Tables = { users: { id: kysely.Generated<number>; name: string } }
  const builder = new kysely.Kysely<Tables>({ dialect: kyselyDialect(db, kysely) })
  const insert = (name: string) => builder.insertInto('users').values({ name })
  expect(await insert('Ada').executeTakeFirst()).toMatchObject({ insertId: 1n })
  expect(await insert('Bob').returning('id').execute()).toEqual([{ id: 2 }])
  const removal = builder.deleteFrom('users').where('id', '=', 2)
  expect(await removal.executeTakeFirst()).toMatchObject({ numDeletedRows: 1n })
  await db.batch(
    [insert('Eve').compile()].map(({ sql, parameters }) => ({
      sql,
      params: parameters as string[],
    })),
  )
  const names = builder.selectFrom('users').select('name').orderBy('id')
  expect(await names.execute()).toEqual([{ name: 'Ada' }, { name: 'Eve' }])
  expect((await builder.introspection.getTables()).map(({ name }) => name)).toContain('posts')
  await expect(builder.transaction().execute(async () => {})).rejects.toThrow('use a batch')
})
