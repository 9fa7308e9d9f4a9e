/** Compares each way to combine `PRAGMA foreign_keys` and a rebuild with an ORM's own driver. */
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import type { Database } from '../../src/index.ts'
import { newFolder } from '../copy.ts'
import { loadLibraries, type Untyped } from '../orm-libraries.ts'
import { SimulatedCopy } from '../transactions/simulated.ts'
import type { Subject } from './subjects.ts'

const schema = `CREATE TABLE shop (id INTEGER PRIMARY KEY, name TEXT NOT NULL);
  CREATE TABLE shelf (id INTEGER PRIMARY KEY, shop INTEGER REFERENCES shop ON DELETE CASCADE);
  INSERT INTO shop VALUES (1, 'North'); INSERT INTO shelf VALUES (1, 1), (2, 1), (3, 1)`
const rowsQuery = 'SELECT id, NULL AS shop FROM shop UNION ALL SELECT * FROM shelf'

export const off = 'PRAGMA foreign_keys = OFF'
export const on = 'PRAGMA foreign_keys = ON'
export const rebuild = [
  'CREATE TABLE shop_new (id INTEGER PRIMARY KEY, name TEXT)',
  'INSERT INTO shop_new SELECT * FROM shop',
  'DROP TABLE shop',
  'ALTER TABLE shop_new RENAME TO shop',
]

export async function runAll(target: Pick<Subject, 'all'>, ...statements: string[]): Promise<void> {
  for (const sql of statements) await target.all(sql)
}

export const inTransaction = (orm: Subject, ...statements: string[]) =>
  orm.transaction((tx) => runAll(tx, ...statements))

export interface Way {
  run(orm: Subject): Promise<unknown>
  /** What Kontiki may do instead of the same: refuse, or keep rows that SQLite deletes. */
  readonly may?: 'refuse' | 'keepAll'
}

/** The ways that each adapter has. */
export const commonWays: Record<string, Way> = {
  'no pragma': { run: (orm) => runAll(orm, ...rebuild) },
  'no pragma, in a transaction': { run: (orm) => inTransaction(orm, ...rebuild) },
  'off, then single statements': { run: (orm) => runAll(orm, off, ...rebuild), may: 'refuse' },
  'off, then a transaction': {
    run: (orm) => orm.all(off).then(() => inTransaction(orm, ...rebuild)),
  },
  'off, then a nested transaction': {
    run: (orm) => orm.all(off).then(() => orm.transaction((tx) => inTransaction(tx, ...rebuild))),
  },
  'off and on, then a transaction': {
    run: (orm) => runAll(orm, off, on).then(() => inTransaction(orm, ...rebuild)),
  },
  'off, then on within the transaction': {
    run: (orm) => orm.all(off).then(() => inTransaction(orm, on, ...rebuild)),
  },
  'off, then on within an earlier transaction': {
    async run(orm) {
      await orm.all(off)
      await inTransaction(orm, on)
      await inTransaction(orm, ...rebuild)
    },
  },
  'off within an earlier transaction': {
    run: (orm) => inTransaction(orm, off).then(() => inTransaction(orm, ...rebuild)),
  },
  // SQLite ignores the pragma in a transaction. Kontiki obeys it.
  'off within the transaction': {
    run: (orm) => inTransaction(orm, off, ...rebuild, on),
    may: 'keepAll',
  },
}

export interface RebuildSubject {
  open(db: Database): Subject | Promise<Subject>
  /** Opens the library on its own driver. `file` is a connection of better-sqlite3. */
  openUsual(file: Untyped, nativeBinding: string): Subject | Promise<Subject>
  /** The ways that only this library has. */
  readonly ways?: Record<string, Way>
}

/** Defines the tests of one adapter. They are skipped where better-sqlite3 is not compiled. */
export function testRebuilds({ open, openUsual, ways }: RebuildSubject): void {
  test.for(Object.entries({ ...commonWays, ...ways }))('%s', async ([, way], { skip }) => {
    const folder = await provideDriver()
    skip(folder === null, 'the usual driver is compiled for Node 20')
    const nativeBinding = join(folder ?? '', 'build/Release/better_sqlite3.node')
    const { BetterSqlite } = await loadLibraries()
    const file = new BetterSqlite(join(newFolder(), 'usual.sqlite'), { nativeBinding })
    onTestFinished(() => void file.close())
    file.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF; ${schema}`)
    const before = file.prepare(rowsQuery).all()
    await way.run(await openUsual(file, nativeBinding))
    const usual = file.prepare(rowsQuery).all()

    const { db } = new SimulatedCopy({ migrations: [schema] })
    const error: Untyped = await way.run(await open(db)).then(
      () => null,
      (thrown) => thrown,
    )
    // Kontiki refuses a replacement by which the library's own driver loses the child rows.
    const preventsLoss =
      usual.length < before.length &&
      `${error?.message} ${error?.cause}`.includes('the replacement of the table')
    if (error !== null && way.may !== 'refuse' && !preventsLoss) throw error
    if (error !== null) expect(`${error.message} ${error.cause}`).toMatch(/foreign key/i)
    const keepsAll = error !== null || way.may === 'keepAll'
    expect(await db.all(rowsQuery)).toEqual(keepsAll ? before : usual)
  })
}
