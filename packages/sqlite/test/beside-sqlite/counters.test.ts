/** `changes()` before and after the feature that makes it exact. */
import { openCluster } from '@kontiki/testing'
import { beforeEach, expect, test } from 'vitest'
import { revision4, revision6 } from '../../src/engine/features.ts'
import type { Transaction } from '../../src/engine/procedures.ts'
import type { Database } from '../../src/index.ts'
import { statementsOf } from '../../src/sql/sql-text.ts'
import { newFolder } from '../copy.ts'
import { requireDriver, SimulatedCopy } from '../transactions/simulated.ts'

beforeEach(requireDriver)

const tables = ['CREATE TABLE items (name)', 'CREATE TABLE counts (count)']
const insert = "INSERT INTO items VALUES ('a'), ('b'), ('c')"
const record = 'INSERT INTO counts VALUES (changes())'
const steps = [{ sql: insert }, { sql: record }]

function withoutFeature(folder?: string): SimulatedCopy {
  const copy = new SimulatedCopy({}, folder)
  copy.features = copy.features.filter((name) => name !== revision4)
  return copy
}

test('entries keep their results until the feature is active', async () => {
  const copy = withoutFeature()
  const recordAtStart = () => copy.write(record)
  await copy.write(...tables)
  await copy.write(insert, record)
  await copy.write(insert, record)
  await recordAtStart()
  copy.features.push(revision4)
  await recordAtStart()
  expect(await copy.rows('SELECT * FROM counts')).toEqual([[0], [3], [1], [0]])
})

test.each([
  ['on the event loop', insert],
  ['in a helper', "UPDATE items SET name = 'x' WHERE name LIKE '%'"],
])('without the feature, a restarted copy agrees with a running one %s', async (_, write) => {
  const folder = newFolder()
  const running = withoutFeature()
  const stopped = withoutFeature(folder)
  await running.write(...tables, insert)
  await running.write(write, record)
  await stopped.apply(running.log)
  await stopped.file.close()
  await running.write(write, record)
  await running.propose(['migrate', 1, `${write}; ${record.toLowerCase()}`])
  await running.write('CREATE TABLE other (id)')
  await running.write(write, record)
  const restarted = withoutFeature(folder)
  await restarted.apply(running.log.slice(2))
  for (const copy of [running, restarted]) {
    expect(await copy.rows('SELECT * FROM counts')).toEqual([[0], [3], [0], [0]])
  }
})

test.each(['fts4', 'fts5'])('a write to an index of %s keeps both counters', async (module) => {
  const copy = new SimulatedCopy()
  await copy.write(...tables, `CREATE VIRTUAL TABLE words USING ${module}(text)`)
  await copy.write("INSERT INTO words VALUES ('a')", 'SELECT changes()')
  // The internal row with the rowid 1 is the hold flag.
  expect(copy.file.requests.isHeld()).toBe(false)
  for (let round = 0; round < 2; round++) {
    const both = "INSERT INTO counts SELECT changes() || ' ' || last_insert_rowid()"
    await copy.write("INSERT INTO words VALUES ('b'), ('c')", both)
  }
  expect(await copy.rows('SELECT * FROM counts')).toEqual([['2 3'], ['2 5']])
})

test.each(['fts3', 'fts4', 'fts5'])('a transaction keeps the rowid beside %s', async (module) => {
  const copy = new SimulatedCopy()
  await copy.write(
    ...tables,
    `CREATE VIRTUAL TABLE words USING ${module}(text)`,
    'CREATE TABLE posts (id INTEGER PRIMARY KEY)',
    "CREATE TRIGGER indexing AFTER INSERT ON posts BEGIN INSERT INTO words VALUES ('a'); END",
  )
  await copy.db.transaction(async (tx) => {
    await tx.run('INSERT INTO posts VALUES (42)')
    await tx.run('UPDATE posts SET id = id')
    await tx.batch([{ sql: "INSERT INTO counts SELECT changes() || ' ' || last_insert_rowid()" }])
  })
  expect(await copy.rows('SELECT * FROM counts')).toEqual([['1 42']])
})

test('last_insert_rowid() is refused only where a check of rowids would change it', async () => {
  const copy = new SimulatedCopy()
  await copy.write('CREATE TABLE steps (id INTEGER PRIMARY KEY, name UNIQUE, previous)')
  const row = (name: string) => `('${name}', last_insert_rowid())`
  const add = (verb: string, rest: string) =>
    copy.write(
      "REPLACE INTO steps VALUES (10, 'a', NULL)",
      `${verb} INTO steps (name, previous) VALUES ${rest}`,
    )
  await expect(add('REPLACE', `${row('x')}, ${row('y')}`)).rejects.toMatchObject({
    code: 'REFUSED',
    message: expect.stringContaining('pass the rowid as a parameter'),
  })
  await add('INSERT', `${row('b')}, ${row('c')}`)
  await add('REPLACE', row('d'))
  await add('REPLACE', `${row('e')}, ${row('f')} RETURNING id`)
  copy.features = copy.features.filter((name) => name !== revision6)
  await add('REPLACE', `${row('g')}, ${row('h')}`)
  const links = await copy.rows('SELECT group_concat(previous ORDER BY id) FROM steps')
  expect(links).toEqual([['10,11,10,10,10,10,10']])
})

test('a write of its own cannot use the rowid of an earlier one', async () => {
  const copy = new SimulatedCopy({ migrations: ['CREATE TABLE t (id INTEGER PRIMARY KEY, link)'] })
  const { db } = copy
  await db.run("INSERT INTO t VALUES (41, 'last_insert_rowid()')")
  const child = 'INSERT INTO t (link) VALUES (last_insert_rowid())'
  for (const sql of [child, 'UPDATE t SET id = id, link = LAST_INSERT_ROWID()'])
    await expect(db.run(sql)).rejects.toThrow("pass the insert's lastInsertRowid")
  await db.run('INSERT INTO t VALUES (50, NULL), (51, last_insert_rowid())')
  await db.run('INSERT INTO t VALUES (60, NULL) RETURNING last_insert_rowid()')
  await db.batch([{ sql: 'INSERT INTO t VALUES (70, NULL)' }, { sql: child }])
  expect(await copy.rows('SELECT link FROM t WHERE id IN (42, 51, 71)')).toEqual([[50], [70]])
})

test('a batch, transaction or procedure cannot use the rowid of an earlier one', async () => {
  const child = 'INSERT INTO counts VALUES (last_insert_rowid())'
  const update = 'UPDATE items SET name = name'
  const link = { 1: (tx: Transaction) => tx.run(child) }
  const copy = new SimulatedCopy({ migrations: tables, procedures: { link } })
  const { db } = copy
  const uses = [
    () => db.batch([{ sql: child }, { sql: insert }]),
    () => db.batch([{ sql: update }, { sql: child }]),
    () => db.transaction((tx) => tx.run(child)),
    () => db.transaction((tx) => tx.get('SELECT last_insert_rowid()')),
    () => db.call('link'),
  ]
  for (const use of uses) {
    await db.run(insert)
    await expect(use()).rejects.toThrow('last_insert_rowid() before the first insert')
  }
  expect(await copy.rows('SELECT * FROM counts')).toEqual([])
  for (const write of [update, 'CREATE TABLE other (x)'])
    await copy.write(write, 'SELECT changes(), last_insert_rowid()')
  await copy.write("INSERT INTO items SELECT 'a' WHERE 0", `${record} RETURNING 1`, child)
  copy.features = copy.features.filter((name) => name !== revision6)
  await copy.write(child)
  expect(await copy.rows('SELECT * FROM counts')).toEqual([[0], [1], [0]])
})

const addLink = 'INSERT INTO counts VALUES (last_insert_rowid());'
const addItem = "INSERT INTO items (rowid, name) VALUES (7, 'a');"
const addNote = 'INSERT INTO notes (text) VALUES (1)'
const trigger = (event: string, body: string) =>
  `CREATE TRIGGER "${event}" ${event} BEGIN ${body} END`

async function withNotes(definitions: readonly string[]): Promise<SimulatedCopy> {
  const copy = new SimulatedCopy()
  await copy.write(
    ...tables,
    'CREATE TABLE notes (id INTEGER PRIMARY KEY AUTOINCREMENT, text)',
    'INSERT INTO notes VALUES (4, 0)',
    'CREATE VIEW texts AS SELECT text FROM notes',
    ...definitions,
  )
  return copy
}

const remarks =
  'CREATE TABLE remarks (note REFERENCES notes ON DELETE CASCADE); INSERT INTO remarks VALUES (4)'
const withRemarks = (...triggers: string[]) => [remarks, ...triggers].join('; ')
const tags = 'CREATE TABLE tags (name PRIMARY KEY) WITHOUT ROWID'
const editNote = 'UPDATE notes SET text = 2;'

test.each([
  [trigger('BEFORE INSERT ON notes', addLink), addNote],
  [withRemarks(trigger('AFTER DELETE ON remarks', addLink)), 'DELETE FROM notes'],
  [
    withRemarks(
      trigger('AFTER UPDATE ON notes', 'DELETE FROM remarks;'),
      trigger('AFTER DELETE ON remarks', addLink),
    ),
    'UPDATE notes SET text = 1',
  ],
  [trigger('AFTER UPDATE ON notes', addLink), 'UPDATE notes SET text = 1'],
  [trigger('AFTER UPDATE ON notes', editNote + addLink), 'UPDATE notes SET text = 1'],
  [`${tags}; ${trigger('AFTER INSERT ON tags', addLink)}`, 'REPLACE INTO tags VALUES (1)'],
  [trigger('AFTER DELETE ON notes', addLink), 'DELETE FROM notes'],
  [trigger('INSTEAD OF INSERT ON texts', addLink), 'INSERT INTO texts VALUES (1)'],
  ['CREATE VIEW last AS SELECT last_insert_rowid()', 'INSERT INTO counts SELECT * FROM last'],
  [
    'DROP TABLE counts; CREATE TABLE counts (count DEFAULT (last_insert_rowid()))',
    'INSERT INTO counts DEFAULT VALUES',
  ],
])('%s needs an earlier insert', async (definitions, write) => {
  const copy = await withNotes(statementsOf(definitions))
  await expect(copy.db.run(write)).rejects.toThrow('last_insert_rowid() before the first insert')
  await copy.write(addItem, write)
  expect(await copy.rows('SELECT * FROM counts')).toEqual([[7]])
  copy.features = copy.features.filter((name) => name !== revision6)
  await copy.write(write)
})

test.each([
  [[trigger('AFTER INSERT ON notes', addLink)], addNote, 5],
  [[trigger('BEFORE INSERT ON notes', addItem + addLink)], addNote, 7],
  [[trigger('INSTEAD OF INSERT ON texts', addItem + addLink)], 'INSERT INTO texts VALUES (1)', 7],
  [
    [trigger('BEFORE INSERT ON notes', addItem), trigger('AFTER INSERT ON notes', addLink)],
    addNote,
    5,
  ],
  [
    [trigger('AFTER DELETE ON notes', addItem), trigger('AFTER INSERT ON items', addLink)],
    'DELETE FROM notes',
    7,
  ],
  [
    statementsOf(
      withRemarks(
        trigger('AFTER DELETE ON remarks', addItem),
        trigger('AFTER INSERT ON items', addLink),
      ),
    ),
    'DELETE FROM notes',
    7,
  ],
  [
    statementsOf(
      withRemarks(
        trigger('BEFORE INSERT ON notes', 'DELETE FROM remarks;'),
        trigger('AFTER DELETE ON remarks', 'SELECT 1;'),
        trigger('AFTER INSERT ON notes', addLink),
      ),
    ),
    addNote,
    5,
  ],
  [
    statementsOf(
      withRemarks(
        trigger('AFTER UPDATE ON notes', `${addItem} DELETE FROM remarks;`),
        trigger('AFTER DELETE ON remarks', addLink),
      ),
    ),
    'UPDATE notes SET text = 1',
    7,
  ],
  [
    [
      trigger('AFTER UPDATE ON notes', editNote + addItem),
      trigger('AFTER INSERT ON items', addLink),
    ],
    'UPDATE notes SET text = 1',
    7,
  ],
  [
    [
      trigger('AFTER DELETE ON notes', editNote + editNote + addItem),
      trigger('BEFORE UPDATE ON notes', 'SELECT 1;'),
      `CREATE TRIGGER IF NOT EXISTS main.link /* why */ after insert ON ITEMS BEGIN ${addLink} END`,
    ],
    'DELETE FROM notes',
    7,
  ],
])('%s gets the rowid of its own statement', async (definitions, write, rowid) => {
  const copy = await withNotes(definitions)
  await copy.db.run(write)
  expect(await copy.rows('SELECT * FROM counts')).toEqual([[rowid]])
})

const parents = 'CREATE TABLE parents (id INTEGER PRIMARY KEY, a UNIQUE, b UNIQUE)'

test.each([
  ['UPDATE OR REPLACE parents SET a = 2, b = 2', 'UPDATE', parents],
  [
    'UPDATE parents SET a = 2, b = 2',
    'UPDATE',
    parents.replaceAll('UNIQUE', '$& ON CONFLICT REPLACE'),
  ],
  ['REPLACE INTO parents VALUES (2, 2, 2)', 'INSERT', `${parents} WITHOUT ROWID`],
])('%s may share a cascade among keys, and run nested triggers', async (write, event, table) => {
  const copy = await withNotes([
    table,
    'CREATE TABLE children (parent REFERENCES parents ON DELETE CASCADE)',
    'INSERT INTO parents VALUES (1, 1, 1)',
    trigger(`AFTER ${event} ON parents`, addItem),
    trigger('AFTER INSERT ON items', addLink),
  ])
  await copy.db.run(write)
  expect(await copy.rows('SELECT * FROM counts')).toEqual([[7]])
  await copy.write(trigger(`BEFORE ${event} ON parents`, addLink))
  await expect(copy.db.run(write)).rejects.toThrow('last_insert_rowid() before the first insert')
})

test('UPDATE OR REPLACE needs an earlier insert if its trigger repeats another', async () => {
  const copy = await withNotes([
    trigger('AFTER UPDATE ON notes', addLink + "INSERT INTO items VALUES ('b');".repeat(2)),
    trigger('AFTER INSERT ON items', 'SELECT 1;'),
  ])
  const update = 'UPDATE OR REPLACE notes SET text = 1'
  await expect(copy.db.run(update)).rejects.toThrow('last_insert_rowid() before the first insert')
  await copy.write(addItem, update)
  expect(await copy.rows('SELECT * FROM counts')).toEqual([[7]])
})

const procedures = {
  countIf: {
    1: (tx: Transaction, counts: boolean) => counts && steps.map(({ sql }) => tx.run(sql)),
  },
  count: { 1: (tx: Transaction) => steps.map(({ sql }) => tx.run(sql)) },
}

const firstUses: Record<string, (db: Database) => Promise<unknown>> = {
  'a batch': (db) => db.batch(steps),
  'a batch in pieces': (db) =>
    db.batch([{ sql: 'SELECT length(?)', params: ['x'.repeat(1_200_000)] }, ...steps]),
  'a batch with a trial': (db) =>
    db.batch([
      { sql: insert },
      { sql: "INSERT INTO counts SELECT 3 WHERE changes() LIKE '3'", expectRows: 1 },
    ]),
  'a transaction': async (db) => {
    const tx = await db.begin()
    for (const { sql } of steps) await tx.run(sql)
    await tx.commit()
  },
  'a procedure whose source code lacks the SQL': (db) => db.call('count'),
  'a branch of a procedure that its trial has not taken': async (db) => {
    await db.ready()
    for (const counts of [false, true]) await db.call('countIf', [counts])
  },
}

test.each(Object.entries(firstUses))(
  'the first use works in %s, with a member down',
  async (_, use) => {
    await using cluster = openCluster(3, { database: { migrations: tables, procedures } })
    await cluster.db.ready()
    await cluster.run(2000)
    cluster.crash(cluster.leader as string)
    await use(cluster.db)
    expect(await cluster.db.all('SELECT * FROM counts')).toEqual([{ count: 3 }])
  },
)

test('the first migration of a new cluster can use changes()', async () => {
  const migrations = [[...tables, insert, record].join(';')]
  await using cluster = openCluster(3, { database: { migrations } })
  expect(await cluster.db.all('SELECT * FROM counts')).toEqual([{ count: 3 }])
})
