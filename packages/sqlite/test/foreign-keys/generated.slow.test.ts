/**
 * Runs generated calls through each ORM and libSQL, beside the library's own driver. After each
 * call, Kontiki has the same rows, or has refused the call and changed nothing. `SEQUENCES` sets
 * the number of sequences for each library, and `FIRST_SEQUENCE` the seed of the first.
 */
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import type { Database } from '../../src/index.ts'
import { libsqlHandler } from '../../src/libsql.ts'
import { inTransaction, on } from '../adapters/rebuild-table.ts'
import { references, type Usual, usualSequelize, usualTypeorm } from '../adapters/references.ts'
import {
  allSubjects,
  type Reserve,
  reserveOfKnex,
  reserveOfKysely,
  reserveOfTypeorm,
  type Subject,
  wrapTypeorm,
} from '../adapters/subjects.ts'
import { newFolder } from '../copy.ts'
import { loadLibraries, type Untyped } from '../orm-libraries.ts'
import { SimulatedCopy } from '../transactions/simulated.ts'
import { type Call, generate, rebuild, type Step } from './sequences.ts'

const count = Number(process.env.SEQUENCES ?? 25)
const first = Number(process.env.FIRST_SEQUENCE ?? 1)
let libraries: Untyped

beforeAll(async () => {
  libraries = await loadLibraries()
}, 900_000)

type Send = (call: Call) => Promise<unknown>
/** Passes the connection of a step to `work`. */
type Program = (step: Step, work: (send: Send) => Promise<void>) => Promise<unknown>
type Open = (db: Database, usual: Usual) => Promise<{ kontiki: Program; reference: Program }>

function ofOrm(
  name: keyof typeof allSubjects,
  openUsual: (usual: Usual) => Subject | Promise<Subject>,
  reserve?: Reserve,
): Open {
  const sendTo = (orm: Subject) => (call: Call) =>
    typeof call === 'string' ? orm.all(call) : inTransaction(orm, ...call)
  async function program(open: () => Subject | Promise<Subject>): Promise<Program> {
    const main = await open()
    const runner = main.orm.createQueryRunner?.()
    const other = runner ? wrapTypeorm(runner.manager) : await open()
    return ({ connection }, work) => {
      if (connection === 'reserved' && reserve) return reserve(main.orm, (own) => work(sendTo(own)))
      return work(sendTo(connection === 'other' ? other : main))
    }
  }
  return async (db, usual) => ({
    kontiki: await program(() => allSubjects[name](libraries, db, {})),
    reference: await program(() => openUsual(connect(usual.file.name, usual.nativeBinding))),
  })
}

const ofLibsql: Open = async (db, { file }) => {
  function program(settings: object): Program {
    const main = libraries.createClient(settings)
    const other = libraries.createClient(settings)
    onTestFinished(() => {
      main.close()
      other.close()
    })
    return ({ connection }, work) => {
      const client = connection === 'other' ? other : main
      return work((call) => {
        if (typeof call !== 'string') return client.batch(call, 'write')
        if (connection !== 'reserved') return client.execute(call)
        return client.executeMultiple(`SELECT 1; ${call}`)
      })
    }
  }
  return {
    kontiki: program({
      url: 'http://kontiki.invalid',
      fetch: libsqlHandler(db, { insecure: true }),
    }),
    reference: program({ url: `file:${file.name}` }),
  }
}

/**
 * Leaves out the two cases that a libSQL server cannot tell apart, as the manual says: an ON of
 * another client than the one that has sent OFF, and a rebuild whose OFF may have gone elsewhere.
 */
function decidableForLibsql(steps: Step[]): Step[] {
  const withKeysOff = new Set<boolean>()
  return steps.map(({ connection, calls }) => {
    const isOther = connection === 'other'
    const rebuilds = calls.flat().includes(rebuild[0] as string)
    const isDecidable = (call: Call): boolean => {
      if (!call.toString().startsWith('PRAGMA')) return !rebuilds || withKeysOff.has(isOther)
      if (call !== on) withKeysOff.add(isOther)
      else if (withKeysOff.has(!isOther)) return false
      else withKeysOff.delete(isOther)
      return true
    }
    return { connection, calls: calls.filter(isDecidable) }
  })
}

function connect(path: string, nativeBinding: string): Usual {
  const file = new libraries.BetterSqlite(path, { nativeBinding })
  onTestFinished(() => void file.close())
  file.pragma('synchronous = OFF')
  return { libraries, file, nativeBinding }
}

/** Returns the rows of both tables. Without `users`, Kontiki cannot keep the notes as orphans. */
async function rowsOf(all: (sql: string) => unknown): Promise<unknown> {
  try {
    return await all('SELECT * FROM users UNION ALL SELECT * FROM notes')
  } catch (error) {
    expect(String(error)).toContain('no such table: users')
    return 'no users'
  }
}

const errorOf = (call: Promise<unknown>): Promise<Untyped> =>
  call.then(
    () => null,
    (error) => error,
  )

async function compare(seed: number, open: Open, db: Database, usual: Usual): Promise<string> {
  const { schema, steps } = generate(seed)
  usual.file.exec(schema.join(';'))
  await db.batch(schema.map((sql) => ({ sql })))
  const { kontiki, reference } = await open(db, usual)
  const ownRows = () => rowsOf((sql) => db.all(sql))
  let verdict = 'same'
  async function compareCalls(calls: Call[], send: Send, sendUsual: Send): Promise<void> {
    for (const call of calls) {
      const before = await ownRows()
      const usualError = await errorOf(sendUsual(call))
      const error = await errorOf(send(call))
      const isRefused = error !== null && usualError === null
      if (isRefused) expect(`${error.message} ${error.cause}`).toMatch(/foreign key|its copy/i)
      // Through libSQL, the DROP of a rebuild has already renamed the copy.
      if (open === ofLibsql && error === null && call === rebuild[3] && calls.length > 1) continue
      const expected = isRefused ? before : await rowsOf((sql) => usual.file.prepare(sql).all())
      if (isRefused) verdict = 'refused'
      if (!isDeepStrictEqual(await ownRows(), expected))
        verdict = `seed ${seed} differs at ${call}, in ${JSON.stringify(steps)}`
      if (verdict !== 'same') return
    }
  }
  for (const step of open === ofLibsql ? decidableForLibsql(steps) : steps) {
    await kontiki(step, async (send) => {
      await reference(step, (sendUsual) => compareCalls(step.calls, send, sendUsual))
    })
    if (verdict !== 'same') break
  }
  return verdict
}

const openers: Record<string, Open> = {
  Drizzle: ofOrm('Drizzle', references.Drizzle),
  Kysely: ofOrm('Kysely', references.Kysely, reserveOfKysely),
  Knex: ofOrm('Knex', references.Knex, reserveOfKnex),
  Prisma: ofOrm('Prisma', references.Prisma),
  Sequelize: ofOrm('Sequelize', usualSequelize),
  'TypeORM 1': ofOrm('TypeORM 1', (one) => usualTypeorm(libraries.typeorm, one), reserveOfTypeorm),
  'TypeORM 0.3': ofOrm(
    'TypeORM 0.3',
    (one) => usualTypeorm(libraries.oldTypeorm, one),
    reserveOfTypeorm,
  ),
  libSQL: ofLibsql,
}

test.for(Object.entries(openers))(
  '%s keeps the rows that its own driver keeps, or refuses',
  async ([name, open], { skip, annotate }) => {
    const folder = await provideDriver()
    skip(folder === null, 'the usual driver is compiled for Node 20')
    const nativeBinding = join(folder ?? '', 'build/Release/better_sqlite3.node')
    const usual = connect(join(newFolder(), 'usual.sqlite'), nativeBinding)
    const { db } = new SimulatedCopy()
    const from = first + Object.keys(openers).indexOf(name) * 1_000_000
    const verdicts: string[] = []
    for (let seed = from; seed < from + count; seed++)
      verdicts.push(await compare(seed, open, db, usual))
    const refused = verdicts.filter((verdict) => verdict === 'refused').length
    const different = verdicts.filter((verdict) => verdict.startsWith('seed'))
    await annotate(`${name}: of ${count}, ${refused} refused and ${different.length} different`)
    expect(different).toEqual([])
    // Many sequences leave orphans on purpose, but a refusal of everything must not pass.
    expect(refused).toBeLessThan(count * 0.7)
  },
)
