/** The cases for a database. Each begins with an empty table, and the last closes the database. */
import type { DatabaseMember, Statements } from '@kontiki/sqlite'
import { aborted, fail, inTurn, outcome, request, together, tracked } from './observation.ts'
import type { Cases } from './placements.ts'

const insert = 'INSERT INTO seats (name) VALUES (?)'
const select = 'SELECT name FROM seats ORDER BY name'

/** No pause of a busy machine releases the write lock of such a transaction. */
const long = { holdMs: 60_000 }

function statements(db: Statements): Promise<unknown[]> {
  const add = (name: string) => ({ sql: insert, params: [name] })
  return inTurn(
    () => db.get(select),
    () => db.run(`${insert} RETURNING *`, ['ada']),
    () => db.run(insert, ['ada']),
    () => db.get('SELECT * FROM seats WHERE name = :name', { name: 'ada' }),
    () => db.table('SELECT id, name AS id FROM seats'),
    () => db.batch([add('bob'), { sql: select }]),
    () => db.tables([add('eve'), { sql: select }]),
    () => db.batch([add('ida'), { ...add('joe'), expectRows: 2 }]),
    () => db.all(select),
  )
}

export const procedureCases: Cases<DatabaseMember> = {
  procedures: (db) =>
    inTurn(
      () => db.call('book', ['ada']),
      () => db.call('book', ['ada'], { version: 1 }),
      () => db.call('book', ['bob']),
      () => db.all(select),
    ),
}

export const databaseCases: Cases<DatabaseMember> = {
  statements,
  values(db) {
    const values = [1, 1.5, 2n ** 60n, true, 'größe', null, Uint8Array.of(0, 255), undefined, {}]
    const echo = (value: unknown) => db.get('SELECT ?1 AS value, typeof(?1) AS type', [value as 1])
    return inTurn(...values.map((value) => () => echo(value)))
  },
  'bad statements'(db) {
    const texts = ['SELEC', 'SELECT * FROM none', 'SELECT 1; SELECT 2', '', 'BEGIN', 'VACUUM']
    return inTurn(...[...texts, insert].map((sql) => () => db.run(sql)))
  },
  settings: (db) =>
    inTurn(
      () => db.run(insert, ['ada'], aborted),
      () => db.run(insert, ['ada'], { timeoutMs: -1 }),
      () => db.all(select, [], aborted),
      () => db.all(select, [], { consistency: 'stale' }),
    ),
  async 'concurrent writes, of which one fails'(db) {
    await db.run(insert, ['bob'])
    return [
      await together(async (user) => (await db.run(insert, [user])).changes),
      await db.all(select),
    ]
  },
  'concurrent queries': (db) => together((user) => db.get('SELECT ? AS user', [user])),
  async transaction(db) {
    const seen = await db.transaction(async (given) => {
      const tx = tracked('InteractiveTransaction', given)
      return [await statements(tx), await tx.exec(insert, ['max']), await db.all(select)]
    }, long)
    return [seen, await db.all(select)]
  },
  async 'concurrent transactions, of which one throws'(db) {
    const seen = await together((user) =>
      db.transaction(async (tx) => {
        await tx.exec(insert, [`${request.getStore()}`])
        return user === 'bob' ? fail() : request.getStore()
      }, long),
    )
    return [seen, await db.all(select)]
  },
  async 'begin and commit'(db) {
    const tx = tracked('OpenTransaction', await db.begin(long))
    return inTurn(
      () => statements(tx),
      tx.commit,
      tx.rollback,
      () => tx.all(select),
      () => db.all(select),
    )
  },
  async 'begin and rollback'(db) {
    const tx = tracked('OpenTransaction', await db.begin(long))
    return inTurn(
      () => tx.exec(insert, ['ada']),
      tx.rollback,
      tx.commit,
      () => db.all(select),
    )
  },
  async 'a conflict'(db) {
    const tx = tracked('OpenTransaction', await db.begin({ holdMs: 1 }))
    await tx.all(select)
    await tx.exec(insert, ['ada'])
    await db.run(insert, ['bob'])
    return [await outcome(tx.commit), tx.hasConflict, await db.all(select)]
  },
  async 'backup and import'(db) {
    await db.run(insert, ['ada'])
    return inTurn(
      () => db.backup('copy.sqlite'),
      () => db.import('copy.sqlite'),
      () => db.run('DELETE FROM seats'),
      () => db.import('copy.sqlite'),
      () => db.all(select),
    )
  },
  'ready and compare': (db) => inTurn(db.ready, db.compare, () => 'server' in db && db.server.id),
  close: (db) =>
    inTurn(
      db.close,
      () => db.all(select),
      () => db.run(insert, ['ada']),
      db.close,
    ),
}
