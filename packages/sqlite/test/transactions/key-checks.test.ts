/** A write without foreign keys checks the tables that it can have changed, and no others. */
import { beforeEach, expect, test, vi } from 'vitest'
import { Connection } from '../../src/engine/connection.ts'
import { requireDriver, SimulatedCopy, untilTestEnds } from './simulated.ts'

beforeEach(requireDriver)

const schema = `
  CREATE TABLE users (id INTEGER PRIMARY KEY, email);
  CREATE UNIQUE INDEX by_email ON users (email);
  CREATE TABLE posts (id INTEGER PRIMARY KEY, author REFERENCES users, old);
  CREATE TABLE comments (post REFERENCES posts);
  CREATE TABLE logins (email REFERENCES [Users] (email));
  CREATE TABLE "say ""when""" (id INTEGER PRIMARY KEY);
  CREATE TABLE answers (question REFERENCES [say "when"]);
  CREATE VIRTUAL TABLE words USING fts5 (text);
  CREATE TABLE notes (word REFERENCES words_content);
  CREATE TABLE Albums (id INTEGER PRIMARY KEY);
  CREATE TABLE Photos (album REFERENCES Albums);
  CREATE TABLE requests (id);
  CREATE VIEW departures AS SELECT 1 AS id;
  CREATE TRIGGER leave INSTEAD OF INSERT ON departures BEGIN DELETE FROM users; END;
  CREATE TRIGGER forward AFTER INSERT ON requests BEGIN INSERT INTO departures VALUES (1); END;
  INSERT INTO users VALUES (1, 'ada'); INSERT INTO logins VALUES ('ada');
  INSERT INTO posts VALUES (1, 1, 0); INSERT INTO comments VALUES (1);
  INSERT INTO "say ""when""" VALUES (1); INSERT INTO answers VALUES (1);
  INSERT INTO Albums VALUES (1); INSERT INTO Photos VALUES (1);
  INSERT INTO words VALUES ('raft'); INSERT INTO notes VALUES (1)`

async function runWithoutKeys(copy: SimulatedCopy, statements: readonly string[]): Promise<void> {
  await copy.db.transaction(async (tx) => {
    for (const sql of ['PRAGMA foreign_keys = OFF', ...statements]) await tx.exec(sql)
  })
}

test('dropping a column checks only that table and its children', async () => {
  const copy = new SimulatedCopy({ migrations: [schema] })
  await copy.db.ready()
  const checked: unknown[] = []
  const { own } = Connection.prototype
  untilTestEnds(vi.spyOn(Connection.prototype, 'own')).mockImplementation(function (
    this: Connection,
    sql,
  ) {
    const prepared = own.call(this, sql)
    if (!sql.includes('foreign_key_check')) return prepared
    const get: typeof prepared.get = (table) => {
      checked.push(table)
      return prepared.get(table)
    }
    return { ...prepared, get }
  })
  await runWithoutKeys(copy, [
    'CREATE TABLE rebuilt (id INTEGER PRIMARY KEY, author REFERENCES users)',
    'INSERT INTO rebuilt SELECT id, author FROM posts',
    'DROP TABLE posts',
    'ALTER TABLE rebuilt RENAME TO posts',
  ])
  const tables = ['posts', 'comments', 'users', 'logins', 'notes']
  const checks = tables.map((table) => checked.filter((one) => one === table).length)
  // Each check runs before and after the statements of the commit, and not in the trial.
  expect(checks).toEqual([2, 2, 0, 0, 0])
})

test.each([
  ['comments', 'INSERT INTO main.Comments VALUES (7)'],
  ['comments', "DELETE FROM 'posts'"],
  ['comments', 'DROP TABLE posts'],
  ['comments', 'ALTER TABLE posts RENAME TO articles; DELETE FROM articles'],
  ['fresh', 'CREATE TABLE fresh (user REFERENCES users); INSERT INTO fresh VALUES (7)'],
  ['logins', 'INSERT INTO requests VALUES (1)'],
  ['logins', 'DROP INDEX by_email'],
  ['answers', 'DELETE FROM "say ""when"""'],
  ['notes', 'DELETE FROM words'],
  ['Photos', 'DELETE FROM albums'],
])('a key of %s is broken by %s', async (table, script) => {
  const copy = new SimulatedCopy({ migrations: [schema] })
  const broken = `breaks a foreign key of ${table}`
  await expect(runWithoutKeys(copy, script.split(';'))).rejects.toThrow(broken)
  const migration = `PRAGMA foreign_keys = OFF; ${script}`
  await expect(copy.propose(['migrate', 2, migration])).rejects.toThrow(broken)
})

test.each([
  [
    `CREATE TABLE "a""b" (id);
    CREATE TRIGGER clear AFTER INSERT ON "a""b" BEGIN DELETE FROM parents; END`,
    'INSERT INTO "a""b" VALUES (1)',
  ],
  ['DROP INDEX by_name; CREATE UNIQUE INDEX "a""b" ON parents (name)', 'DROP INDEX "a""b"'],
])('a name with a quote hides no broken key: %#', async (definitions, sql) => {
  const tables = `CREATE TABLE parents (name); CREATE UNIQUE INDEX by_name ON parents (name);
    CREATE TABLE children (parent REFERENCES parents (name));
    INSERT INTO parents VALUES ('ada'); INSERT INTO children VALUES ('ada')`
  const copy = new SimulatedCopy({ migrations: [`${tables}; ${definitions}`] })
  await copy.db.ready()
  await expect(runWithoutKeys(copy, [sql])).rejects.toThrow('breaks a foreign key of children')
})
