/** Three members of one database in this process, which stand for three instances of a program. */
import { join } from 'node:path'
import { freePorts } from '@kontiki/testing/internal/process/index.js'
import { onTestFinished } from 'vitest'
import { type DatabaseMember, openDatabase } from '../src/index.ts'
import { newFolder } from './copy.ts'

type Three = [DatabaseMember, DatabaseMember, DatabaseMember]

export async function openInstances(migrations: string[] = []): Promise<Three> {
  const folder = newFolder()
  const ids = ['a', 'b', 'c']
  const servers = (await freePorts(3)).map((port, at) => `${ids[at]}=127.0.0.1:${port}`).join()
  // On a busy host, an election would release the write lock of a transaction that a test holds
  // open.
  const raft = { electionTimeoutMinMs: 1500, electionTimeoutMaxMs: 3000 }
  const members = []
  for (const id of ids) {
    const place = { id, servers, dataDir: join(folder, id), bootstrap: true }
    const db = await openDatabase({ ...place, raft, migrations, timeoutMs: 60_000 })
    onTestFinished(() => db.close())
    members.push(db)
  }
  await Promise.all(members.map((db) => db.ready()))
  return members as Three
}

/** A price, and a user whose post would be deleted if a rebuild of `users` cascaded. */
export const shop = `
  CREATE TABLE prices (amount INTEGER); INSERT INTO prices VALUES (5);
  CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT UNIQUE, age INTEGER);
  CREATE TABLE posts (author INTEGER REFERENCES users (id) ON DELETE CASCADE);
  INSERT INTO users VALUES (1, 'Ada', 36); INSERT INTO posts VALUES (1)`

export const wholeShop = 'SELECT * FROM prices, users, posts'

/** The result of `wholeShop` after the price was multiplied once, and `age` was dropped. */
export const migratedShop = [{ amount: 500, id: 1, name: 'Ada', author: 1 }]

/** Lets callers on each instance increment the price by reading it and writing it. */
export async function raisePrice<Orm>(orms: Orm[], raise: (orm: Orm) => Promise<unknown>) {
  await Promise.all(orms.flatMap((orm) => Array.from({ length: 5 }, () => raise(orm))))
  return 5 + 5 * orms.length
}
