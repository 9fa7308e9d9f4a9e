/** Writes and transactions that exceed one request. */
import { KontikiError } from 'kontiki'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { withPieces } from '../../src/client/pieces.ts'
import { revision2 } from '../../src/engine/features.ts'
import { encodeRequest } from '../../src/engine/requests.ts'
import { realRuntime } from '../../src/engine/runtime.ts'
import { decodeResponse, encode, malformed } from '../../src/engine/values.ts'
import type { Database } from '../../src/index.ts'
import { subjects } from '../adapters/subjects.ts'
import { Copy, newFolder } from '../copy.ts'
import { Members } from '../members.ts'
import { loadLibraries, prismaSchema, type Untyped } from '../orm-libraries.ts'

const members = new Members()
let libraries: Untyped
let member: Database

beforeAll(async () => {
  libraries = await loadLibraries()
  const procedures = { ignore: { 1: () => null } }
  ;[member] = await members.openAll({
    migrations: [prismaSchema],
    procedures,
    trialTimeoutMs: 120_000,
  })
}, 900_000)
afterAll(() => members.close())

const data = Array.from({ length: 10_000 }, (_, i) => ({ name: `${i}`.padEnd(150), price: i }))
const insert = 'INSERT INTO User (name) VALUES (?)'
const storedPieces = async (db: Database) => (await db.all('SELECT 1 FROM _kontiki_import')).length

test.each<[string, (client: Database) => Promise<unknown>]>([
  ['createMany', () => subjects.Prisma(libraries, member).orm.user.createMany({ data })],
  [
    'one statement',
    (db) => subjects.Kysely(libraries, db).orm.insertInto('User').values(data).execute(),
  ],
  ['a batch', (db) => db.batch(data.map(({ name }) => ({ sql: insert, params: [name] })))],
  [
    'a transaction whose trial begins again',
    (db) =>
      subjects.Knex(libraries, db).transaction(async ({ orm, all }) => {
        await orm.batchInsert('User', data, 500)
        await all('PRAGMA foreign_keys = OFF')
      }),
  ],
])('%s loads 10,000 rows', async (_, load) => {
  await load(members.connect())
  const names = await member.table('SELECT name FROM User ORDER BY id')
  expect(names.rows.flat()).toEqual(data.map(({ name }) => name))
  expect(await storedPieces(member)).toBe(0)
  await member.run('DELETE FROM User')
})

test('a write beyond the limits is refused, and leaves nothing', async () => {
  const refused = { code: 'TOO_LARGE', outcome: 'notApplied' }
  const huge = ['x'.repeat(16_000_000)]
  await expect(member.run(insert, huge)).rejects.toMatchObject(refused)
  await expect(member.transaction((tx) => tx.run(insert, huge))).rejects.toMatchObject(refused)
  await expect(member.call('ignore', ['x'.repeat(2e6)])).rejects.toMatchObject(refused)
  await expect.poll(() => storedPieces(member), { timeout: 60_000 }).toBe(0)
  await member.compare()
})

const batch = encode(['batch', ['SELECT length(?) AS length', ['x'.repeat(1.2e6)], null]])
const write = encode(['write', batch, true, true])

/** Returns calls with a limit. Each request goes to the copy that `reach` returns. */
function callsTo(reach: (request: number) => Copy | Promise<Copy>) {
  let requests = 0
  const next = async (bytes: Uint8Array): Promise<Copy> => {
    if (bytes.length > 1e6) throw new KontikiError('TOO_LARGE', 'notApplied', 'too large')
    return reach(++requests)
  }
  const propose = async (command: Uint8Array) => {
    const copy = await next(command)
    const index = copy.file.stored().index + 1
    await copy.apply([{ command, index, dateMs: 0, seed: Uint8Array.of(1) }])
    return copy.results.at(-1) as Uint8Array
  }
  const query = async (bytes: Uint8Array) => (await next(bytes)).file.query(bytes)
  return withPieces({ propose, query }, realRuntime, 60_000)
}

test('a large write and its trial survive a restart between their pieces', async () => {
  const folder = newFolder()
  let copy = new Copy({}, folder)
  const restarting = async (request: number) => {
    if (request === 2) copy = await copy.file.close().then(() => new Copy({}, folder))
    return copy
  }
  const trial = { kind: 'write', ticket: 'a/1', place: 'helper', timeoutMs: 60_000 } as const
  const answer = await callsTo(restarting).query(encodeRequest({ ...trial, command: batch }))
  expect(decodeResponse(answer)).toEqual(['passed'])
  const result = decodeResponse(await callsTo(restarting).propose(write))
  expect(result).toEqual([[[['length'], [[1.2e6]], 0, 0]]])
})

test('a write with a missing piece is not applied, and abandoned pieces are limited', async () => {
  const timeout = new KontikiError('TIMEOUT', 'unknown', 'no answer')
  const unanswered = callsTo(() => Promise.reject(timeout)).propose(write)
  await expect(unanswered).rejects.toMatchObject({ code: 'TIMEOUT', outcome: 'notApplied' })
  const copy = new Copy()
  for (let i = 0; i < 130; i++) await copy.propose(['piece', `${i}`, encode(['hold'])])
  expect(await storedPieces(copy.db)).toBe(128)
  await expect(copy.propose(['join', '0', 1])).rejects.toMatchObject({ code: 'CONFLICT' })
  await expect(copy.propose(['join', '129', 1])).rejects.toThrow(malformed().message)
})

test('a later write does not overtake a write in pieces', async () => {
  await member.run('CREATE TABLE ordered (text)')
  const insert = (text: string) => member.run('INSERT INTO ordered VALUES (?)', [text])
  const results = await Promise.all(['x'.repeat(3e6), 'later'].map(insert))
  expect(results.map((one) => one.lastInsertRowid)).toEqual([1, 2])
})

test('a piece is malformed in an entry before the third revision', async () => {
  const copy = new Copy()
  copy.features = [revision2]
  await expect(copy.propose(['piece', 'id', Uint8Array.of(1)])).rejects.toThrow(malformed().message)
})
