/**
 * Gives the same random calls to each ORM on Kontiki and on better-sqlite3, and compares their
 * results and tables. The variables SEED and CALLS select another run.
 */
import { join } from 'node:path'
import { Random } from 'kontiki/internal/base/random.js'
import { beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { Copy, newFolder } from '../copy.ts'
import { loadLibraries, prismaSchema, type Untyped } from '../orm-libraries.ts'
import * as calls from './calls.ts'
import { references } from './references.ts'
import { type Subject, subjects } from './subjects.ts'

const { SEED = '1', CALLS = '150' } = process.env
let libraries: Untyped
let nativeBinding: string

beforeAll(async () => {
  libraries = await loadLibraries()
  nativeBinding = join((await provideDriver()) ?? '', 'build/Release/better_sqlite3.node')
}, 900_000)

function openBoth(name: keyof typeof references, settings: object) {
  const file = new libraries.BetterSqlite(join(newFolder(), 'usual.sqlite'), { nativeBinding })
  onTestFinished(() => void file.close())
  file.exec(`PRAGMA journal_mode = WAL; ${prismaSchema}`)
  const { db } = new Copy({ migrations: [prismaSchema] })
  const [own, usual] = [
    subjects[name](libraries, db, settings),
    references[name]({ libraries, file, nativeBinding }, settings),
  ]
  return { file, db, own, usual }
}

/** Runs one call or a whole transaction. Returns the outcome of each call in it. */
async function play(on: Subject, all: calls.Call[], random: Random, depth = 0): Promise<object[]> {
  const outcomes: object[] = []
  const call = depth < 3 && random.chance(0.25) ? null : random.pick(all)
  const work = async (tx: Subject): Promise<void> => {
    for (let left = random.integer(0, 4); left > 0; left--) {
      outcomes.push(...(await play(tx, all, random, depth + 1)))
    }
    if (random.chance(0.4)) throw Object.assign(new Error('undo'), { code: 'UNDO' })
  }
  try {
    const result = await (call ? call(on.orm, calls.drawValues(random)) : on.transaction(work))
    return [...outcomes, { call: String(call), result }]
  } catch (error) {
    const { cause, code = cause?.code } = error as Untyped
    if (code === undefined) throw error
    return [...outcomes, { call: String(call), code }]
  }
}

const columns = ['id', 'name', 'visits', 'born', 'isAdmin', 'large', 'price', 'photo', 'data']
const tables = [
  `SELECT score, ${columns.map((name) => `quote(${name})`)} FROM User ORDER BY id`,
  'SELECT * FROM Post ORDER BY id',
]
const native = { nativeValues: true }
const allPrismaCalls = [...calls.prismaCalls, ...calls.nativePrismaCalls]

// better-sqlite3 is compiled only for a Node without node:sqlite.
const lacksDriver = Number.parseInt(process.versions.node, 10) >= 24
beforeEach(({ skip }) => skip(lacksDriver, 'the usual driver is compiled for Node 20'))

test.each<[keyof typeof references, object, calls.Call[]]>([
  ['Drizzle', {}, calls.drizzleCalls],
  ['Drizzle', native, [...calls.drizzleCalls, ...calls.nativeDrizzleCalls]],
  ['Kysely', {}, calls.kyselyCalls],
  ['Kysely', native, [...calls.kyselyCalls, ...calls.nativeKyselyCalls]],
  ['Knex', {}, calls.knexCalls],
  ['Knex', native, [...calls.knexCalls, ...calls.nativeKnexCalls]],
  ['Prisma', {}, calls.prismaCalls],
  ['Prisma', native, allPrismaCalls],
  ['Prisma', { ...native, timestampFormat: 'unixepoch-ms' }, allPrismaCalls],
])('%s with %j behaves as on its usual driver', async (name, settings, all) => {
  const { file, db, own, usual } = openBoth(name, settings)
  const outcomes: Untyped[] = []
  for (let i = 0; i < Number(CALLS); i++) {
    const seed = `${SEED}/${i}`
    const expected = await play(usual, all, new Random(seed))
    expect(await play(own, all, new Random(seed)), seed).toEqual(expected)
    for (const sql of tables) expect(await db.all(sql), seed).toEqual(file.prepare(sql).all())
    outcomes.push(...expected)
  }
  const succeeded = outcomes.filter(({ code }) => code === undefined).map(({ call }) => call)
  expect(succeeded).toEqual(expect.arrayContaining(all.map(String)))
  const failures = ['UNDO', expect.stringMatching(/CONSTRAINT|P2002/)]
  expect(outcomes.map(({ code }) => code)).toEqual(expect.arrayContaining(failures))
})

test("Prisma's oddities are those of its usual driver", async () => {
  const { own, usual } = openBoth('Prisma', native)
  for (const { orm, all, transaction } of [usual, own]) {
    await transaction(async (tx) => {
      const undone: Untyped = await tx
        .transaction((nested) => Promise.reject(nested))
        .catch((nested) => nested)
      await undone.orm.user.create({ data: { name: 'late', visits: 5, large: 2n ** 53n + 3n } })
    })
    const data = { visits: { divide: 2 }, large: { decrement: 2 } }
    const { visits, large } = await orm.user.update({ where: { name: 'late' }, data })
    expect([visits, large]).toEqual([2, 2n ** 53n + 2n])
    expect(await all('SELECT +visits AS stored FROM User')).toEqual([{ stored: 2.5 }])
    const [, mixed] = await all('VALUES (1.5), (9007199254740993)')
    expect(mixed).toEqual({ column1: '9007199254740993' })
  }
})
