/** Which statements count as a threat to child rows while SQLite does not enforce the keys. */
import { beforeEach, expect, test } from 'vitest'
import { findThreats } from '../../src/foreign-keys/schema.ts'
import { foreignKeysOff as off, foreignKeysOn as on } from '../../src/sql/pragma.ts'
import { requireDriver } from '../transactions/simulated.ts'
import { open, remedy } from './family.ts'

beforeEach(requireDriver)

const schema = `CREATE TABLE users (id INTEGER PRIMARY KEY, name);
  CREATE TABLE notes (owner REFERENCES users ON DELETE CASCADE);
  INSERT INTO users VALUES (1, 'Ada'), (2, 'Bob'); INSERT INTO notes VALUES (2)`

test('a deletion and an insertion that both begin with WITH are no series', async () => {
  const { send, batch, owners } = open('streams', schema)
  await send(off)
  const reuse = batch(
    'WITH old AS (SELECT 2) DELETE FROM users WHERE id IN old',
    "WITH added AS (SELECT 'Eve') INSERT INTO users (name) SELECT * FROM added",
  )
  await expect(reuse).rejects.toThrow(remedy)
  expect(await owners()).toEqual(['Bob'])
})

test('UPDATE OR REPLACE does not take over the children of the row that it deletes', async () => {
  const { batch, owners } = open('streams', schema)
  const replace = batch(off, on, 'UPDATE OR REPLACE users SET id = 2 WHERE id = 1')
  await expect(replace).rejects.toThrow('needs a cascade')
  expect(await owners()).toEqual(['Bob'])
})

test.each([
  'CREATE TRIGGER touch AFTER UPDATE ON users BEGIN SELECT 1; END',
  'ALTER TABLE users ADD replaced_at',
])('a parent can be emptied before its child after %s', async (definition) => {
  const { send, batch, owners } = open('streams', schema)
  await send(definition, off)
  await batch('DELETE FROM users', 'DELETE FROM notes')
  expect(await owners()).toEqual([])
})

const upsert = "INSERT INTO users VALUES (1, 'Ada') ON CONFLICT"

// Each threat costs two scans of the child table, so ordinary writes must have none.
test.each([
  ["INSERT INTO users VALUES (3, 'Eve')", []],
  ["UPDATE users SET name = printf('user %d', id) WHERE id = 1", []],
  ['DELETE FROM notes WHERE owner IN (SELECT id FROM users)', []],
  [`${upsert} ("id") DO UPDATE SET "id" = EXCLUDED."id", name = 1`, []],
  [`${upsert} (id) DO UPDATE SET id = excluded.id + 1`, ['update']],
  [`${upsert} (name) DO UPDATE SET id = excluded.id`, ['update']],
  [`${upsert} (id) DO NOTHING ON CONFLICT DO UPDATE SET id = excluded.id`, ['update']],
  ['UPDATE users SET name = (SELECT 1 WHERE 1 = 1), id = 7', ['update']],
  ['UPDATE users SET (name, id) = (1, 7)', ['update']],
  ['UPDATE users SET rowid = 7', ['update']],
  ['DELETE FROM main."Users"', ['replace']],
])('the threats of %s are %j', (sql, kinds) => {
  const columns = [{ from: 'owner', to: 'id', isGenerated: false }]
  const actions = { onDelete: 'CASCADE', onUpdate: 'CASCADE', mayBeDeferred: false }
  const key = { child: 'notes', parent: 'users', ...actions, columns }
  const trigger = 'CREATE TRIGGER t AFTER DELETE ON users BEGIN DELETE FROM search; END'
  const definitions = [{ table: 'users', sql: trigger }]
  expect(findThreats({ keys: [key], definitions }, [sql]).map(({ kind }) => kind)).toEqual(kinds)
})
