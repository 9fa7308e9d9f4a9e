/** Runs the manual's code that shrinks a database, also repeatedly and after failures. */
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { type Database, openDatabase } from '../../src/index.ts'
import { newFolder } from '../copy.ts'
import { Members } from '../members.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const recipe = new URL('../../../../examples/recipes/shrink.mjs', import.meta.url)

/** Evaluates the recipe's text, so that `open` can replace its import of `openDatabase`. */
function shrinkAsInManual(db: Database, folder = newFolder(), open = openDatabase): Promise<void> {
  const code = readFileSync(recipe, 'utf8').replace(/^import .*|^export /gm, '')
  const load = new Function('openDatabase, randomUUID, rm, join', `${code}; return shrinkDatabase`)
  return load(open, randomUUID, rm, join)(db, folder)
}

/** DELETE could not empty these tables. */
async function openBlog(): Promise<Database> {
  const migrations = [
    `CREATE TABLE users (id INTEGER PRIMARY KEY); CREATE TABLE "audit ""log""" (event);
    CREATE TABLE posts (author NOT NULL REFERENCES users ON DELETE SET NULL);
    CREATE VIRTUAL TABLE search USING fts5 (body, content = '');
    CREATE TRIGGER audit AFTER DELETE ON users BEGIN INSERT INTO "audit ""log""" VALUES (1); END;
    CREATE VIEW everything AS SELECT id, author FROM users, posts, search('raft')`,
  ]
  const db = await openDatabase({ dataDir: newFolder(), migrations, timeoutMs: 60_000 })
  onTestFinished(() => db.close())
  await db.run('INSERT INTO users VALUES (1)')
  await db.run('INSERT INTO posts VALUES (1)')
  await db.run("INSERT INTO search VALUES ('raft')")
  return db
}

/** Returns a database that calls `onStep` before and after each call that changes something. */
function withSteps<Db extends Database>(db: Db, onStep: (name: string) => void): Db {
  return new Proxy(db, {
    get: (_, name: string) => {
      const method = Reflect.get(db as Database, name)?.bind(db)
      if (!['backup', 'transaction', 'import'].includes(name)) return method
      return async (...args: unknown[]) => {
        onStep(`before ${name}`)
        await method(...args)
        onStep(`after ${name}`)
      }
    },
  })
}

function failingAt(db: Database, step: string): Database {
  return withSteps(db, (name) => {
    if (name === step) throw new Error('interrupted')
  })
}

const stepNumbers = Array.from({ length: 12 }, (_, i) => i + 1)

test.each(stepNumbers)('a second run keeps all rows after a failure at step %i', async (step) => {
  const db = await openBlog()
  const folder = newFolder()
  let count = 0
  const onStep = (): void => {
    if (++count === step) throw new Error('interrupted')
  }
  const open: typeof openDatabase = async (settings) =>
    withSteps(await openDatabase(settings), onStep)
  await expect(shrinkAsInManual(withSteps(db, onStep), folder, open)).rejects.toThrow('interrupted')
  await shrinkAsInManual(db, folder)
  expect(await db.all('SELECT * FROM everything')).toEqual([{ id: 1, author: 1 }])
})

test('the export of an earlier run does not replace newer rows', async () => {
  const db = await openBlog()
  const folder = newFolder()
  await shrinkAsInManual(db, folder)
  await db.run('INSERT INTO users VALUES (2)')
  await expect(shrinkAsInManual(failingAt(db, 'before transaction'), folder)).rejects.toThrow(
    'interrupted',
  )
  await db.run('INSERT INTO users VALUES (3)')
  await shrinkAsInManual(db, folder)
  expect((await db.table('SELECT id FROM users')).rows.flat()).toEqual([1, 2, 3])
})

test('neither a write nor a run in another directory spoils an interrupted run', async () => {
  const db = await openBlog()
  const folder = newFolder()
  await expect(shrinkAsInManual(failingAt(db, 'before import'), folder)).rejects.toThrow(
    'interrupted',
  )
  await expect(db.run('INSERT INTO users VALUES (2)')).rejects.toThrow('no such table')
  await expect(shrinkAsInManual(db)).rejects.toThrow('ENOENT')
  await shrinkAsInManual(db, folder)
  expect(await db.all('SELECT * FROM everything')).toEqual([{ id: 1, author: 1 }])
})

test("the manual's steps delete nothing if the export cannot be imported", async () => {
  const migrations = [
    `CREATE TABLE users (joined DEFAULT (datetime('now', 'localtime')));
    CREATE TABLE posts (text)`,
  ]
  const db = await openDatabase({ dataDir: newFolder(), migrations, timeoutMs: 60_000 })
  onTestFinished(() => db.close())
  await db.run("INSERT INTO posts VALUES ('stays')")
  await expect(shrinkAsInManual(db)).rejects.toThrow('localtime')
  expect(await db.all('SELECT text FROM posts')).toEqual([{ text: 'stays' }])
})

test("the manual's steps shrink the file of each member, and keep the rows", async () => {
  const members = new Members()
  onTestFinished(() => members.close())
  const schema = `CREATE TABLE users (id INTEGER PRIMARY KEY AUTOINCREMENT, photo);
    CREATE TABLE posts (author REFERENCES users)`
  const all = await members.openAll({ migrations: [schema] })
  const [db] = all
  await db.run('INSERT INTO users (photo) VALUES (1), (zeroblob(5000000))')
  await db.run('INSERT INTO posts (rowid, author) VALUES (7, 1)')
  await db.run('DELETE FROM users WHERE id = 2')
  expect((await db.get('PRAGMA page_count'))?.page_count).toBeGreaterThan(1000)

  await shrinkAsInManual(db)

  await db.compare()
  for (const member of all) {
    expect(await member.all('SELECT rowid, author FROM posts')).toEqual([{ rowid: 7, author: 1 }])
    expect((await member.get('PRAGMA page_count'))?.page_count).toBeLessThan(20)
  }
  expect(await db.get('INSERT INTO users DEFAULT VALUES RETURNING id')).toEqual({ id: 3 })
})
