/** Whose statements a `PRAGMA foreign_keys` reaches, and when a statement may leave orphans. */
import { beforeEach, describe, expect, test } from 'vitest'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import type { Params } from '../../src/engine/values.ts'
import { libsqlHandler } from '../../src/libsql.ts'
import type { Session } from '../../src/session/session.ts'
import { foreignKeysOff as off, foreignKeysOn as on } from '../../src/sql/pragma.ts'
import { close, execute, post, RawStream } from '../hrana/hrana.ts'
import { requireDriver } from '../transactions/simulated.ts'
import { addEve, open, remedy, removeBob, replaceBob, users } from './family.ts'

beforeEach(requireDriver)

const checked = 'checked at each commit'

describe.each(['reserved', 'runner'] as const)('an ORM with %s connections', (kind) => {
  test('takes a lone OFF for its own, and an ON after any statement', async () => {
    collectWarnings()
    const { send, owners } = open(kind)
    await send(off)
    await send(removeBob)
    expect(await owners()).toEqual([null])
    await send(addEve, on)
    await send(removeBob)
    expect(await owners()).toEqual([])
  })

  test.each([
    [[off, 'SELECT 1']],
    [['SELECT 1', off]],
    [[on, off]],
    [[off, 'PRAGMA foreign_keys']],
  ])('keeps the keys off after %j, but permits no orphans', async (left) => {
    const { copy, send, owners } = open(kind)
    await send(...left)
    await copy.clock.sleep(600_000)
    await expect(send(removeBob)).rejects.toThrow('foreign_keys = ON for a cascade')
    await expect(send('DROP TABLE users')).rejects.toThrow(checked)
    await send(replaceBob)
    expect(await owners()).toEqual(['Eve'])
  })

  test('takes an ON that follows the release', async () => {
    const { orm, send, owners } = open(kind)
    const connection = orm.acquire(kind)
    await connection.table(off)
    await connection.table('SELECT 1')
    connection.foreignKeys.release()
    await connection.table(on)
    await send(removeBob)
    expect(await owners()).toEqual([])
  })
})

describe.each([on, off])('after %s', (pragma) => {
  const addNote = 'INSERT INTO notes VALUES (?)'
  const rename = 'UPDATE users SET name = $name WHERE id = 2'

  test.each([
    ['statement', (orm: Session, params: Params) => orm.table(rename, params)],
    ['batch', (orm: Session, params: Params) => orm.tables([{ sql: rename, params }])],
  ])('a %s stores the values that it had when it began', async (_, write) => {
    const { orm, owners } = open('reserved')
    await orm.table(pragma)
    const params = { $name: Buffer.of(1) }
    const written = write(orm, params)
    params.$name.fill(2)
    await written
    expect(await owners()).toEqual([Buffer.of(1)])
  })

  test('a value that SQL does not take is refused', async () => {
    const { orm } = open('reserved')
    await orm.table(pragma)
    const params = [new Date()] as never
    const error = { code: 'BAD_INPUT', message: expect.stringContaining('of the type Date') }
    await expect(orm.table(addNote, params)).rejects.toMatchObject(error)
    await expect(orm.tables([{ sql: addNote, params }])).rejects.toMatchObject(error)
  })
})

test('a statement that leaves orphans stores the values that it had when it began', async () => {
  collectWarnings()
  const { copy, orm } = open('reserved')
  await orm.table(off)
  const params = [7]
  const written = orm.table('UPDATE notes SET owner = ?', params)
  params[0] = 8
  await written
  expect(await copy.db.all('SELECT owner FROM notes')).toEqual([{ owner: 7 }])
})

test("a reserved connection's OFF protects only rebuilds of other callers", async () => {
  const { orm, send, owners } = open('reserved')
  await orm.acquire().table(off)
  await expect(send('DROP TABLE users')).rejects.toThrow(remedy)
  await send(removeBob)
  expect(await owners()).toEqual([])
})

test.each([
  ['before', off, on, [null]],
  ['after', off, on, [null]],
  ['before', on, off, []],
])('a lone pragma outlasts one %s the release: %s, %s', async (when, lone, own, left) => {
  collectWarnings()
  const { orm, send, owners } = open('reserved')
  const connection = orm.acquire()
  await connection.table('SELECT 1')
  await send(lone)
  if (when === 'after') connection.foreignKeys.release()
  await connection.table(own)
  if (when === 'before') connection.foreignKeys.release()
  await send(removeBob)
  expect(await owners()).toEqual(left)
})

test('an OFF permits no orphans on a connection that was reserved before it', async () => {
  const { orm, send, owners } = open('reserved')
  const connection = orm.acquire()
  await send(off)
  await expect(connection.table(removeBob)).rejects.toThrow(checked)
  expect(await owners()).toEqual(['Bob'])
  collectWarnings()
  const later = orm.acquire()
  await send(off)
  await later.table(removeBob)
  expect(await owners()).toEqual([null])
})

test('of two lone pragmas that overlap, the later release counts', async () => {
  const { orm, send, owners } = open('reserved')
  const connection = orm.acquire()
  await send(off)
  await connection.table(on)
  connection.foreignKeys.release()
  await send(removeBob)
  expect(await owners()).toEqual([])
})

test("a runner's OFF reaches others at once, and its release undoes no later ON", async () => {
  const { orm, send, owners } = open('runner')
  const runner = orm.acquire('runner')
  await runner.table(off)
  await expect(send(removeBob)).rejects.toThrow(checked)
  await send(on)
  runner.foreignKeys.release()
  await send(removeBob)
  expect(await owners()).toEqual([])
})

describe('through libSQL', () => {
  function openStreams() {
    const family = open('streams')
    const handler = libsqlHandler(family.copy.db, { insecure: true })
    const connect = () => new RawStream(handler)
    /** Returns the error code of a call on a stream of its own. */
    const call = async (sql: string) => (await connect().send(execute(sql), close))[0].code ?? 'ok'
    return { ...family, handler, connect, call }
  }
  const refused = 'SQLITE_CONSTRAINT'

  test.each(['its stream continues', 'an ON arrives', 'a minute passes'])(
    'a request that ends with OFF stops cascades until %s',
    async (end) => {
      const { copy, connect, call, owners } = openStreams()
      const sender = connect()
      await sender.codes(off)
      await copy.clock.sleep(59_000)
      expect([await call(removeBob), await call(replaceBob)]).toEqual([refused, refused])
      if (end === 'its stream continues') await sender.codes('SELECT 1')
      else if (end === 'an ON arrives') await connect().codes('SELECT 1', on)
      else await copy.clock.sleep(1000)
      await sender.send(close)
      expect([await call(removeBob), await owners()]).toEqual(['ok', []])
    },
  )

  test.each(['at once', 'later'])('a stream that closes %s leaves ten minutes', async (when) => {
    const { copy, connect, call } = openStreams()
    const sender = connect()
    if (when === 'later') await sender.codes(off)
    await sender.send(...(when === 'later' ? [] : [execute(off)]), close)
    await copy.clock.sleep(599_000)
    expect(await call(removeBob)).toBe(refused)
    await copy.clock.sleep(1000)
    expect(await call(removeBob)).toBe('ok')
  })

  test.each([
    'PRAGMA journal_mode = WAL',
    'PRAGMA foreign_keys',
    'PRAGMA user_version = 3',
    'SELECT 1',
  ])('%s does not use the OFF of its request', async (sql) => {
    const { connect, call } = openStreams()
    await connect().send({ type: 'sequence', sql: `PRAGMA foreign_keys==0; ${sql}` }, close)
    expect(await call(removeBob)).toBe(refused)
  })

  test('a stream with its own ON cascades beside a doubt', async () => {
    const { connect, call, owners } = openStreams()
    const stream = connect()
    await stream.codes(on)
    await call(off)
    expect([await stream.codes(removeBob), await owners()]).toEqual([['ok'], []])
  })

  test("a cursor's OFF stops cascades only once its stream is closed", async () => {
    const { handler, call } = openStreams()
    const batch = { steps: [{ stmt: { sql: off } }] }
    const [head = ''] = (await (await post(handler, { batch }, {}, 'cursor')).text()).split('\n')
    expect(await call('UPDATE users SET id = 7 WHERE id = 2')).toBe('ok')
    await post(handler, { baton: JSON.parse(head).baton, requests: [close] })
    expect(await call('DELETE FROM users')).toBe(refused)
  })

  test('a script whose long transaction has used its OFF leaves no doubt', async () => {
    const { connect, call, owners } = openStreams()
    const inserts = 'INSERT INTO notes VALUES (2);'.repeat(1001)
    await connect().send({ type: 'sequence', sql: `${off}; BEGIN; ${inserts} COMMIT` }, close)
    expect([await call(removeBob), await owners()]).toEqual(['ok', []])
  })

  test('the OFF of a failed script ends with its stream', async () => {
    const { connect, call, owners } = openStreams()
    await connect().send({ type: 'sequence', sql: `${off}; DELETE FROM typo; ${on}` }, close)
    expect([await call(removeBob), await owners()]).toEqual(['ok', []])
  })

  test('the doubt returns if a write closes the stream that has continued', async () => {
    const { connect, call } = openStreams()
    const sender = connect()
    await sender.codes(off)
    await sender.send(execute('INSERT INTO notes VALUES (1)'), close)
    expect(await call(removeBob)).toBe(refused)
  })

  test('two migrations end their own doubts, and not that of a third client', async () => {
    const { connect, call } = openStreams()
    async function migrateTwice(): Promise<void> {
      const streams = [connect(), connect()]
      for (const sql of [off, 'SELECT 1', on]) for (const one of streams) await one.codes(sql)
    }
    await migrateTwice()
    expect(await call('UPDATE users SET id = 7 WHERE id = 2')).toBe('ok')
    await call(off)
    await migrateTwice()
    expect(await call('DELETE FROM users')).toBe(refused)
  })

  test('abandoned streams leave a bounded number of doubts', async () => {
    const { doubts, send } = open('streams')
    for (let i = 0; i < 1100; i++) await send(off)
    expect(doubts.size).toBe(1000)
    await expect(send(removeBob)).rejects.toThrow(remedy)
  })

  test('a script drops a parent before its child', async () => {
    collectWarnings()
    const { connect } = openStreams()
    const codes = await connect().codes(off, 'DROP TABLE users', 'DROP TABLE notes', on)
    expect(codes).toEqual(['ok', 'ok', 'ok', 'ok'])
  })

  test('a script that renames its copy at once keeps the children', async () => {
    const { connect, owners } = openStreams()
    const sql = `${off}; ${users.replace('users', 'next')}; INSERT INTO next SELECT * FROM users;
      DROP TABLE users; ALTER TABLE next RENAME TO users; ${on}`
    expect(await connect().send({ type: 'sequence', sql })).toEqual([{ type: 'sequence' }])
    expect(await owners()).toEqual(['Bob'])
  })
})

describe('under its own OFF', () => {
  test('only a single statement may leave orphans', async () => {
    collectWarnings()
    const { copy, orm, batch, owners } = open('reserved')
    await orm.table(off)
    await orm.table('DELETE FROM users WHERE id = 1')
    await expect(orm.table(addEve)).rejects.toThrow('UNIQUE')
    await expect(batch(removeBob)).rejects.toThrow(checked)
    await using tx = await orm.begin()
    await tx.exec(removeBob)
    await expect(tx.commit()).rejects.toThrow('breaks a foreign key')
    expect((await orm.table(`${removeBob} RETURNING name`)).rows).toEqual([['Bob']])
    expect(await owners()).toEqual([null])
    await expect(copy.db.run('INSERT INTO notes VALUES (9)')).rejects.toThrow('FOREIGN KEY')
  })
})
