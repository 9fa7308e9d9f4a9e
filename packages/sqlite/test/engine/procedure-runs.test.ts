/** The two runs of a procedure, when its entry is applied without a trial. */
import { randomUUID } from 'node:crypto'
import { beforeEach, expect, test, vi } from 'vitest'
import type { Command } from '../../src/engine/commands.ts'
import { Connection } from '../../src/engine/connection.ts'
import { revision7 } from '../../src/engine/features.ts'
import { encode, errorCodeOf } from '../../src/engine/values.ts'
import { openDatabase, type Transaction } from '../../src/index.ts'
import { newFolder } from '../copy.ts'
import { requireDriver, SimulatedCopy, untilTestEnds } from '../transactions/simulated.ts'

beforeEach(requireDriver)

const RealDate = Date
const insert = 'INSERT INTO t VALUES (?)'
const refusal = {
  code: 'PROCEDURE_FAILED',
  outcome: 'notApplied',
  message: expect.stringMatching(/not deterministic.*as arguments/),
}

async function open(procedure: (tx: Transaction, ...args: never[]) => unknown) {
  const copy = new SimulatedCopy({ procedures: { run: { 1: procedure } } })
  await copy.write('CREATE TABLE t (x UNIQUE)')
  const call = (...args: unknown[]) => copy.propose(['call', 'run', null, args])
  const stored = async () => ((await copy.rows('SELECT x FROM t ORDER BY rowid')) as []).flat()
  return { copy, call, stored }
}

function fail(message: string): never {
  throw new Error(message)
}

test.each<[string, (tx: Transaction, id: string) => unknown]>([
  ['a parameter', (tx, id) => void tx.run(insert, [id])],
  ['a named parameter', (tx, id) => void tx.run('INSERT INTO t VALUES (:id)', { id })],
  ['a blob', (tx, id) => void tx.run(insert, [Buffer.from(id)])],
  ['the SQL', (tx, id) => void tx.run(`INSERT INTO t VALUES ('${id}')`)],
  ['the result', (_, id) => id],
  ['an error', (_, id) => fail(id)],
])('a procedure with a random value in %s changes nothing', async (_, use) => {
  const { call, stored } = await open((tx) => {
    tx.run(insert, ['first'])
    return use(tx, randomUUID())
  })
  await expect(call()).rejects.toMatchObject(refusal)
  expect(await stored()).toEqual([])
})

test('a difference counts even if the procedure reuses its parameters', async () => {
  const [params, blob] = [[''], Buffer.alloc(36)]
  const { call } = await open((tx, isBlob: boolean) => {
    params[0] = randomUUID()
    blob.write(randomUUID())
    tx.run(insert, isBlob ? [blob] : params)
  })
  for (const isBlob of [false, true]) await expect(call(isBlob)).rejects.toMatchObject(refusal)
})

test('a call is refused in a branch that its trial has not seen', async () => {
  const { copy, stored } = await open((tx, name: string) => {
    tx.run(insert, [name || randomUUID()])
  })
  await copy.db.call('run', ['ada'])
  await expect(copy.db.call('run', [''])).rejects.toMatchObject(refusal)
  await copy.db.call('run', ['bob'])
  expect(await stored()).toEqual(['ada', 'bob'])
})

test('a procedure may change its arguments, its parameters and its rows', async () => {
  const { call, stored } = await open((tx, blobs: Uint8Array[]) => {
    const params = [blobs.pop()?.reverse() ?? null]
    const row = tx.get<{ x: Uint8Array }>(`${insert} RETURNING x`, params)
    params[0] = row?.x.reverse() ?? null
    tx.run(insert, params)
    tx.get('SELECT :n', { n: Math.random(), unused: new Map() })
  })
  await call([Uint8Array.of(1, 2)])
  expect((await stored()).map((blob) => [...blob])).toEqual([
    [2, 1],
    [1, 2],
  ])
})

test('SQLite runs each statement once, also one that fails', async () => {
  const { call, stored } = await open((tx, values: number[]) => {
    for (const value of values) tx.run(insert, [value])
  })
  const run = untilTestEnds(vi.spyOn(Connection.prototype, 'run'))
  await call([1, 2])
  await expect(call([3, 1])).rejects.toMatchObject({ code: 'SQLITE_CONSTRAINT_UNIQUE' })
  expect(run).toHaveBeenCalledTimes(4)
  expect(await stored()).toEqual([1, 2])
})

const now = (): Date => new Date()
const helpers = new Map([['now', now]])
const copiers = new Map<unknown, (date: Date) => Date>([[Date, (date) => new Date(date)]])

/** Each function returns 0, which is the time of the entry. */
const usesOfDate: [string, (tx: Transaction) => unknown][] = [
  ['new Date() in a helper', () => Number(helpers.get('now')?.())],
  ['the real class', () => (Date === RealDate ? Date.now() : 'replaced')],
  ['the real class, or throws', () => (Date === RealDate ? 0 : fail('replaced'))],
  ['a table of classes', () => Number(copiers.get(now().constructor)?.(now()) ?? -1)],
  ["a date's constructor", () => (now().constructor === Date ? Number(now()) : 'other')],
  ['the real class, or does more', (tx) => (Date === RealDate || tx.run(insert, [7])) && 0],
  [
    'the real class, or rolls back',
    (tx) => (Date === RealDate || tx.run("INSERT OR ROLLBACK INTO t VALUES ('first')")) && 0,
  ],
]

const revisions = ['with', 'without']

test.each(revisions.flatMap((one) => usesOfDate.map(([name, use]) => [one, name, use] as const)))(
  '%s the seventh revision, a procedure can use %s',
  async (revision, _, use) => {
    const { copy, call, stored } = await open((tx) => {
      tx.run(insert, ['first'])
      tx.run(insert, [use(tx) as number])
    })
    if (revision === 'without') copy.features = copy.features.filter((one) => one !== revision7)
    await call()
    expect(await stored()).toEqual(['first', 0])
    expect(Date).toBe(RealDate)
  },
)

test('the statements of an undone run leave no trace in the run that is kept', async () => {
  const storedWith = async (isUndone: boolean) => {
    const { call } = await open((tx) => {
      const { lastInsertRowid } = tx.run('INSERT INTO t VALUES (random())')
      if (isUndone && Date !== RealDate) tx.run('CREATE TEMP TABLE t AS SELECT random() AS x')
      const counters = tx.get('SELECT changes(), last_insert_rowid(), random()')
      return [lastInsertRowid, counters, tx.all('SELECT x FROM t'), Math.random()]
    })
    return await call()
  }
  expect(await storedWith(true)).toEqual(await storedWith(false))
})

test('an undone run does not undo the entries before it in the same transaction', async () => {
  const { copy, stored } = await open((tx, value: string) => {
    tx.run(insert, [value || randomUUID()])
    tx.run(insert, [`${value} ${Date === RealDate}`])
  })
  const commands = ['a', '', 'b'].map((value): Command => ['call', 'run', null, [value]])
  const { index } = copy.file.stored()
  const stamp = { dateMs: 0, seed: Uint8Array.of(1) }
  await copy.apply(
    commands.map((one, at) => ({ ...stamp, command: encode(one), index: index + 1 + at })),
  )
  expect(copy.results.slice(-3).map(errorCodeOf)).toEqual([null, 'PROCEDURE_FAILED', null])
  expect(await stored()).toEqual(['a', 'a true', 'b', 'b true'])
})

test('before the seventh revision, an entry is applied although its runs differ', async () => {
  const { copy, call, stored } = await open((tx) => {
    const id = randomUUID()
    tx.run(insert, [id])
    return id
  })
  copy.features = copy.features.filter((one) => one !== revision7)
  const id = await call()
  expect(await stored()).toEqual([id])
})

test('with frozen intrinsics, only a member without procedures starts', async () => {
  const { isExtensible } = Object
  const spy = untilTestEnds(vi.spyOn(Object, 'isExtensible'))
  spy.mockImplementation((value) => value !== Math && isExtensible(value))
  const opening = openDatabase({ dataDir: newFolder(), procedures: { run: { 1: () => {} } } })
  await expect(opening).rejects.toThrow('without --frozen-intrinsics')
  await using db = await openDatabase({ dataDir: newFolder() })
  expect(await db.get('SELECT 1 AS n')).toEqual({ n: 1 })
})
