/** The corners of the rule for `PRAGMA foreign_keys` that the generated sequences do not reach. */
import { beforeEach, describe, expect, test } from 'vitest'
import { libsqlHandler } from '../../src/libsql.ts'
import { foreignKeysOff as off, foreignKeysOn as on } from '../../src/sql/pragma.ts'
import { close, execute, RawStream } from '../hrana/hrana.ts'
import { requireDriver } from '../transactions/simulated.ts'
import { addEve, family, open, remedy, removeBob, replaceBob, users } from './family.ts'

beforeEach(requireDriver)

test.each([
  [family, [removeBob, addEve]],
  [family, [replaceBob]],
  [family, ['UPDATE users SET (id, name) = (7, name) WHERE id = 2', addEve]],
  [family, ['UPDATE users SET rowid = 7 WHERE id = 2', 'UPDATE users SET id = 2 WHERE id = 1']],
  [family, ['UPDATE users SET id = 7 WHERE id = 2', 'UPDATE notes SET owner = NULL']],
  [family.replace('ON DELETE CASCADE', ''), [removeBob, addEve]],
  [family.replace('PRIMARY KEY', '$& ON CONFLICT REPLACE'), [addEve]],
  [family.replace('CASCADE', 'SET NULL'), [removeBob, 'DELETE FROM notes WHERE owner = 2']],
  [`${family}; CREATE TRIGGER t AFTER DELETE ON users BEGIN ${addEve}; END`, [removeBob]],
])("another client's pragma gives no row a new parent: %#", async (schema, statements) => {
  const { send, batch, owners } = open('streams', schema)
  await send(off)
  await expect(batch(...statements)).rejects.toThrow(remedy)
  expect(await owners()).toEqual(['Bob'])
})

test.each([
  [["REPLACE INTO users VALUES (1, 'Eve')"], ['Bob']],
  [['DELETE FROM users', 'DELETE FROM notes', addEve], []],
  [['UPDATE users SET id = 7 WHERE id = 2', 'UPDATE notes SET owner = 7'], ['Bob']],
  [
    ['INSERT INTO notes VALUES (3)', "INSERT INTO users VALUES (3, 'Eve')"],
    ['Bob', 'Eve'],
  ],
  [[off, removeBob, addEve], ['Eve']],
])('with an unknown setting, %j runs', async (statements, expected) => {
  const { send, batch, owners } = open('streams')
  await send(off)
  await batch(...statements)
  expect(await owners()).toEqual(expected)
})

test('a rebuild can add a row before it copies the others', async () => {
  const { batch, owners } = open('streams')
  const refill = ["INSERT INTO users VALUES (9, 'Eve')", 'INSERT INTO users SELECT * FROM saved']
  await batch('CREATE TABLE saved AS SELECT * FROM users', 'DROP TABLE users', users, ...refill)
  expect(await owners()).toEqual(['Bob'])
})

test('a restore can drop and refill a parent before its child', async () => {
  const { batch, owners } = open('streams')
  const notes = ['CREATE TABLE notes (owner REFERENCES users)', 'INSERT INTO notes VALUES (2)']
  await batch('DROP TABLE users', users, addEve, 'DROP TABLE notes', ...notes)
  expect(await owners()).toEqual(['Eve'])
})

test('after a rebuild, a program can change a key and then its references', async () => {
  const { batch, owners } = open('reserved')
  await batch(off, on, 'UPDATE users SET id = 7 WHERE id = 2', 'UPDATE notes SET owner = 7')
  expect(await owners()).toEqual(['Bob'])
})

test('a parent with SET NULL can be emptied before its child', async () => {
  const { send, batch, owners } = open('streams', family.replace('CASCADE', 'SET NULL'))
  await send(off)
  await batch('DELETE FROM users', 'DELETE FROM notes')
  expect(await owners()).toEqual([])
})

test('ON has no effect in a transaction whose connection has sent OFF', async () => {
  const { send, batch, owners } = open('reserved')
  await send(off)
  await batch(on, removeBob, addEve)
  expect(await owners()).toEqual(['Eve'])
})

test.each([
  [family.replace('CASCADE', 'SET NULL'), removeBob],
  [family, 'UPDATE users SET id = 7 WHERE id = 2'],
])('a late OFF does not undo an action of a foreign key: %#', async (schema, sql) => {
  await using tx = await open('reserved', schema).copy.db.begin()
  await tx.exec(sql)
  await tx.exec(addEve)
  await expect(tx.exec(off)).rejects.toThrow('another effect without foreign keys')
})

test('the check sees a table that the transaction has created', async () => {
  const { batch } = open('reserved')
  const pets = 'CREATE TABLE pets (owner REFERENCES users (name) ON DELETE CASCADE)'
  const statements = ['DELETE FROM notes', pets, "INSERT INTO pets VALUES ('Bob')", removeBob]
  await expect(batch(off, on, ...statements)).rejects.toThrow('needs a cascade')
})

test('the update of a generated key gives no row a new parent', async () => {
  const schema = `CREATE TABLE users (name, id AS (lower(name)) UNIQUE);
    CREATE TABLE notes (owner REFERENCES users (id) ON UPDATE CASCADE);
    INSERT INTO users VALUES ('Bob'); INSERT INTO notes VALUES ('bob')`
  const { batch, owners } = open('reserved', schema)
  const statements = ["UPDATE users SET name = 'Max'", "INSERT INTO users VALUES ('BOB')"]
  await expect(batch(off, on, ...statements)).rejects.toThrow('needs a cascade')
  expect(await owners()).toEqual(['Bob'])
})

const withAction = (action: string) => family.replace(/ON DELETE.*CASCADE/, action)

test.each(['ON DELETE RESTRICT', ''])('after a rebuild, %j protects a parent', async (action) => {
  const { batch, owners } = open('reserved', withAction(action))
  await expect(batch(off, on, removeBob, addEve)).rejects.toThrow('foreign keys stay off')
  expect(await owners()).toEqual(['Bob'])
  await batch(off, on, 'DELETE FROM users', 'DELETE FROM notes', addEve)
  expect(await owners()).toEqual([])
})

test('after a rebuild, a deferred key lets a parent be inserted again', async () => {
  const { batch, owners } = open('reserved', withAction('DEFERRABLE INITIALLY DEFERRED'))
  await batch(off, on, removeBob, addEve)
  expect(await owners()).toEqual(['Eve'])
})

const defer = 'PRAGMA defer_foreign_keys = ON'

test.each(['ON UPDATE RESTRICT', ''])('after a rebuild, a pragma defers %j', async (action) => {
  const { batch, owners } = open('reserved', withAction(action))
  const renumber = ['UPDATE notes SET owner = 7', 'UPDATE users SET id = 7 WHERE id = 2']
  const undeferred = batch(off, on, defer, 'PRAGMA defer_foreign_keys = OFF', ...renumber)
  await expect(undeferred).rejects.toThrow('foreign keys stay off')
  await batch(off, on, defer, ...renumber)
  expect(await owners()).toEqual(['Bob'])
})

test('after a rebuild, the pragma that defers keys may be written with ==', async () => {
  const { batch, owners } = open('reserved', withAction(''))
  const renumber = ['UPDATE notes SET owner = 7', 'UPDATE users SET id = 7 WHERE id = 2']
  await batch(off, on, 'PRAGMA defer_foreign_keys == ON', ...renumber)
  expect(await owners()).toEqual(['Bob'])
})

test.each([
  [family, [removeBob, addEve], 'needs a cascade'],
  [withAction(''), [removeBob], /foreign key/i],
])('after a rebuild, deferred keys still protect child rows: %#', async (schema, all, error) => {
  const { batch, owners } = open('reserved', schema)
  await expect(batch(off, on, defer, ...all)).rejects.toThrow(error)
  expect(await owners()).toEqual(['Bob'])
})

describe.each([
  ['with', family],
  ['without', `${family}; DELETE FROM notes`],
])("Drizzle's rebuild in separate calls, %s child rows,", (_, schema) => {
  /** Copies the table, and lets `between` write past the handler, as another server does. */
  async function push(between: string, columns = 'id INTEGER PRIMARY KEY, name, added') {
    const { copy } = open('streams', schema)
    const handler = libsqlHandler(copy.db, { insecure: true })
    const send = async (sql: string) => (await new RawStream(handler).send(execute(sql), close))[0]
    await send(`CREATE TABLE __new_users (${columns})`)
    await send('INSERT INTO `__new_users` (id, name) SELECT id, name FROM `users`')
    await copy.db.run(between)
    const message =
      (await send('DROP TABLE main.`users`')).message ??
      (await send('ALTER TABLE "main".__new_users RENAME TO users')).message
    return [message, (await copy.db.table('SELECT * FROM users ORDER BY id')).rows]
  }

  test.each(['id INTEGER PRIMARY KEY, name, added', 'id TEXT PRIMARY KEY, name TEXT, added'])(
    'replaces the table: %s',
    async (columns) => {
      const rows = ['Ada', 'Bob'].map((name) => [expect.anything(), name, null])
      expect(await push('UPDATE users SET name = name', columns)).toEqual([undefined, rows])
    },
  )

  test.each([
    ["INSERT INTO users VALUES (3, 'Zoe')", [3, 'Zoe']],
    ["UPDATE users SET name = 'ADA' WHERE id = 1", [1, 'ADA']],
    ['DELETE FROM users WHERE id = 1', [2, 'Bob']],
  ])('does not undo %s', async (sql, row) => {
    const [message, rows] = await push(sql)
    expect(message).toContain('other rows than its copy __new_users')
    expect(rows).toContainEqual(row)
  })
})

test.each([
  ['DROP TABLE users', 'SELECT 1'],
  ['DROP TABLE IF EXISTS users', "INSERT INTO __new_users VALUES (1, 'outdated')"],
])('%s ignores a copy that is empty, or left over', async (drop, fill) => {
  const copyOfUsers = users.replace('users', '__new_users')
  const { copy } = open('streams', `${family}; DELETE FROM notes; ${copyOfUsers}; ${fill}`)
  await new RawStream(libsqlHandler(copy.db, { insecure: true })).send(execute(drop), close)
  await expect(copy.rows('SELECT * FROM users')).rejects.toThrow('no such table')
})

test('a script without the pragma cannot swap in other parents', async () => {
  const { copy, owners } = open('streams')
  const sql = `${users.replace('users', 'next')}; ${addEve.replace('users', 'next')};
    DROP TABLE users; ALTER TABLE next RENAME TO users`
  const [{ message }] = await new RawStream(libsqlHandler(copy.db, { insecure: true })).send(
    { type: 'sequence', sql },
    close,
  )
  expect([message, await owners()]).toEqual([expect.stringContaining('has other rows'), ['Bob']])
})

test.each(['a script', 'separate requests'])(
  'after its ON, a stream loses no rows in %s',
  async (way) => {
    const { copy, owners } = open('streams')
    const stream = new RawStream(libsqlHandler(copy.db, { insecure: true }))
    await stream.codes(on, users.replace('users', '__new_users'))
    await stream.codes('INSERT INTO __new_users SELECT * FROM users')
    const sql = 'DROP TABLE users; ALTER TABLE __new_users RENAME TO users'
    const request = way === 'a script' ? { type: 'sequence', sql } : execute('DROP TABLE users')
    const [{ message }] = await stream.send(request)
    expect([message, await owners()]).toEqual([expect.stringContaining('by a cascade'), ['Bob']])
  },
)
