/** The corners of the rule for `PRAGMA foreign_keys` that the generated sequences do not reach. */
import { beforeEach, expect, test } from 'vitest'
import { foreignKeysOff as off, foreignKeysOn as on } from '../../src/engine/pragma.ts'
import { Rebuilds } from '../../src/hrana/rebuilds.ts'
import { libsqlHandler } from '../../src/libsql.ts'
import { close, execute, RawStream, transactionBatch } from '../hrana/hrana.ts'
import { requireDriver } from '../transactions/simulated.ts'
import { addEve, family, open, remedy, removeBob, replaceBob, users } from './family.ts'

beforeEach(requireDriver)

test.each([
  [family, [removeBob, addEve]],
  [family, [replaceBob]],
  [family, ['UPDATE users SET (id, name) = (7, name) WHERE id = 2', addEve]],
  [family, ['UPDATE users SET rowid = 7 WHERE id = 2', 'UPDATE users SET id = 2 WHERE id = 1']],
  [family, ['DROP TABLE users', users, addEve]],
  [family, ['DROP TABLE users', users, addEve, 'ALTER TABLE notes RENAME TO texts']],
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

test.each(['nothing', 'a pause', 'a write'])("Drizzle's copy, %s, and a DROP", async (between) => {
  const { copy, owners } = open('streams')
  const handler = libsqlHandler(copy.db, { insecure: true })
  const send = async (sql: string) => (await new RawStream(handler).send(execute(sql), close))[0]
  await send(users.replace('users', '__new_users'))
  await send('INSERT INTO `__new_users` SELECT id, upper(name) FROM `users`')
  if (between === 'a pause') await copy.clock.sleep(60_000)
  if (between === 'a write') await send("INSERT INTO users VALUES (3, 'Eve')")
  const { code } = await send('DROP TABLE users')
  const expected = between === 'nothing' ? [undefined, ['BOB']] : ['SQLITE_CONSTRAINT', ['Bob']]
  expect([code, await owners()]).toEqual(expected)
})

const copyUsers = 'INSERT INTO __new_users SELECT id, upper(name) FROM users'
const addZoe = "INSERT INTO users VALUES (3, 'Zoe')"
const oneByOne = (...statements: string[]) => statements.map((sql) => execute(sql))

/** Sends the requests beside an outdated copy, and then DROP TABLE on another stream. */
async function dropAfter(requests: object[]) {
  const outdated = `${users.replace('users', '__new_users')}; CREATE TABLE __new_pets (name);
    INSERT INTO __new_users VALUES (2, 'outdated')`
  const { copy, owners } = open('streams', `${family}; ${outdated}`)
  const handler = libsqlHandler(copy.db, { insecure: true })
  await new RawStream(handler).send(...requests, close)
  const [{ code }] = await new RawStream(handler).send(execute('DROP TABLE users'), close)
  return [code, await owners()]
}

const refill = copyUsers.replace('INSERT', 'REPLACE')
const createCopy = 'CREATE TABLE __new_users AS SELECT id, upper(name) name FROM users'
const withReplace = 'WITH replace AS (SELECT 1)'
// A table from CREATE TABLE AS has no primary key to which the notes could refer.
const referToColumn = [
  'DROP TABLE notes',
  'CREATE TABLE notes (owner REFERENCES users (id))',
  'INSERT INTO notes VALUES (2)',
]
const indexCopy = 'CREATE UNIQUE INDEX user_ids ON __new_users (id)'
const countAfterWith = 'WITH a AS (SELECT 1) SELECT count(*) FROM users'

test.each([
  ['before another copy', oneByOne(refill, "INSERT INTO __new_pets VALUES ('Rex')")],
  ['with a subquery', oneByOne(`${refill} WHERE id IN (SELECT owner FROM notes)`)],
  ['after WITH', oneByOne(`WITH a AS (SELECT * FROM users) ${refill.replace(/users$/, 'a')}`)],
  ['after WITH replace', oneByOne(`${withReplace} ${refill}`)],
  ['with values', oneByOne("REPLACE INTO __new_users VALUES (2, 'BOB')")],
  ['within a batch', [transactionBatch(refill, 'UPDATE __new_users SET id = id')]],
  ['in a transaction', oneByOne('BEGIN', refill, 'COMMIT')],
  ['with the name of its schema', oneByOne(refill.replace('__new', 'main.__new'))],
  ['in upper case', oneByOne(refill.toUpperCase())],
  ['by CREATE TABLE', oneByOne(...referToColumn, 'DROP TABLE __new_users', createCopy, indexCopy)],
  [
    'before an unrelated ROLLBACK TO',
    oneByOne(refill, 'BEGIN', 'SAVEPOINT a', 'ROLLBACK TO a', 'COMMIT'),
  ],
  [
    'before a query after WITH',
    [execute(refill), transactionBatch('DELETE FROM __new_pets', countAfterWith)],
  ],
])('a copy that was filled %s replaces its table', async (_, requests) => {
  expect(await dropAfter(requests)).toEqual([undefined, ['BOB']])
})

test.each([
  ['only updated', oneByOne('UPDATE __new_users SET id = id')],
  ['not created again', oneByOne(createCopy.replace('TABLE', 'TABLE IF NOT EXISTS'))],
  ['rolled back', oneByOne('BEGIN', refill, 'ROLLBACK')],
  ['undone', oneByOne('BEGIN', 'SAVEPOINT a', refill, 'ROLLBACK TO a', 'COMMIT')],
  ['outdated by UPDATE OR IGNORE', oneByOne(refill, 'UPDATE OR IGNORE users SET name = name')],
  ['outdated through its schema', oneByOne(refill, addZoe.replace('users', 'main.users'))],
  ['outdated after WITH', oneByOne(refill, `WITH a AS (SELECT * FROM notes) ${addZoe}`)],
  ['outdated after WITH replace', oneByOne(refill, `${withReplace} ${addZoe}`)],
  ['outdated by ALTER TABLE', oneByOne(refill, 'ALTER TABLE main.users ADD COLUMN age')],
  ['outdated by a batch', [execute(refill), transactionBatch(addZoe, 'SELECT 1')]],
  ['outdated by a transaction', oneByOne(refill, 'BEGIN', addZoe, 'COMMIT')],
  [
    'outdated before a savepoint',
    oneByOne(refill, 'BEGIN', addZoe, 'SAVEPOINT a', 'ROLLBACK TO a', 'COMMIT'),
  ],
])('a copy that was %s does not replace its table', async (_, requests) => {
  expect(await dropAfter(requests)).toEqual(['SQLITE_CONSTRAINT', ['Bob']])
})

test('a rebuild can name the schema in its DROP and its RENAME', async () => {
  const { copy, owners } = open('streams')
  const statements = oneByOne(
    users.replace('users', '__new_users'),
    copyUsers,
    'DROP TABLE main.users',
    'ALTER TABLE "main".__new_users RENAME TO users',
  )
  const results = await new RawStream(libsqlHandler(copy.db, { insecure: true })).send(
    ...statements,
    close,
  )
  expect(results.filter(({ code }) => code !== undefined)).toEqual([])
  expect(await owners()).toEqual(['BOB'])
})

/** Returns `Rebuilds` while it follows a long batch, and a check that it refuses the DROP. */
async function followLongBatch() {
  const { copy, orm } = open('streams', `${family}; ${users.replace('users', '__new_users')}`)
  await copy.db.run(copyUsers)
  const rebuilds = new Rebuilds(orm)
  await rebuilds.noteWrites([{ sql: refill }])
  const batch = rebuilds.noteWrites(Array(100).fill({ sql: refill }))
  const expectRefusedDrop = () =>
    expect(rebuilds.dropAndRename('DROP TABLE users')).resolves.toBe(false)
  return { rebuilds, batch, expectRefusedDrop }
}

test.each(['during', 'after'])('a DROP %s a long batch sees the next write', async (when) => {
  const { rebuilds, batch, expectRefusedDrop } = await followLongBatch()
  const noted = Promise.all([batch, rebuilds.noteWrites([{ sql: addZoe }])])
  if (when === 'after') await noted
  await expectRefusedDrop()
  await noted
})

test('a DROP sees a write that is committed while it waits for a long batch', async () => {
  const { rebuilds, batch, expectRefusedDrop } = await followLongBatch()
  const refusal = expectRefusedDrop()
  await Promise.all([batch, rebuilds.noteWrites([{ sql: addZoe }]), refusal])
})
