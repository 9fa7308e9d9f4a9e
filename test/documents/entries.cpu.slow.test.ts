/** Each public entry of the packed files compiles and runs, in ES modules and in CommonJS. */
import { execFile } from 'node:child_process'
import { mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { installPackage } from '../harness/packed-project.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { readText, root } from '../tidy/tree.ts'

const entries = Object.keys(JSON.parse(readText('package.json')).exports)
  .filter((path) => !/^\.\/(internal\/|package\.json$)/.test(path))
  .map((path) => `kontiki${path.slice(1)}`)

/** Prints the names of each entry's values. */
const everyEntry = entries.map(
  (name, i) => `import * as entry${i} from '${name}'
    entry${i} satisfies object
    // @ts-expect-error: the entry has types
    entry${i}.noSuchName
    console.log('${name}', ...Object.keys(entry${i}).filter((one) => one !== 'default').sort())`,
)

/** Drizzle has separate types and classes for `import` and for `require`. */
const withDrizzle = `
import { DrizzleQueryError, eq } from 'drizzle-orm'
import { type BaseSQLiteDatabase, integer, sqliteTable } from 'drizzle-orm/sqlite-core'
import { SqliteRemoteDatabase, type SqliteRemoteResult } from 'drizzle-orm/sqlite-proxy'
import { type DrizzleDatabase, drizzle, migrate } from 'kontiki/drizzle'
import { openDatabase } from 'kontiki/sqlite'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'

const seats = sqliteTable('seats', { id: integer().primaryKey() })

async function main(): Promise<void> {
  const folder = mkdtempSync('run-')
  mkdirSync(folder + '/meta')
  writeFileSync(folder + '/meta/_journal.json', '{ "entries": [{ "when": 1, "tag": "first" }] }')
  writeFileSync(folder + '/first.sql', 'CREATE TABLE seats (id INTEGER PRIMARY KEY)')
  const db = await openDatabase({ dataDir: folder + '/data', timeoutMs: 60_000 })
  const orm: DrizzleDatabase<{ seats: typeof seats }> = drizzle(db, { schema: { seats } })
  orm satisfies SqliteRemoteDatabase<{ seats: typeof seats }>
  await migrate(orm, { migrationsFolder: folder })
  const [added] = await orm.batch([orm.insert(seats).values({ id: 7 })])
  const error = await orm.insert(seats).values({ id: 7 }).catch((thrown: unknown) => thrown)
  // @ts-expect-error: the rows have types
  ;(await orm.query.seats.findFirst())?.name
  const changes: number = await orm.transaction(async (tx) => {
    tx satisfies BaseSQLiteDatabase<'async', SqliteRemoteResult, { seats: typeof seats }>
    return (await tx.delete(seats).where(eq(seats.id, 7))).changes
  })
  const hasSameClasses = error instanceof DrizzleQueryError && orm instanceof SqliteRemoteDatabase
  console.log(Number(added.lastInsertRowid), changes, hasSameClasses)
  await db.close()
}
void main()
`

let project = ''

beforeAll(async () => {
  project = realpathSync(mkdtempSync(join(tmpdir(), 'kontiki-entries-')))
  await installPackage(project)
  const link = (target: string, name: string) =>
    symlinkSync(target, join(project, 'node_modules', name), 'dir')
  for (const name of ['@types', 'drizzle-orm', 'socket.io-adapter']) {
    link(join(root, 'node_modules', name), name)
  }
  const driver = await provideDriver()
  if (driver !== null) link(driver, 'better-sqlite3')
  for (const extension of ['mts', 'cts']) {
    writeFileSync(join(project, `entries.${extension}`), everyEntry.join('\n'))
    writeFileSync(join(project, `drizzle.${extension}`), withDrizzle)
  }
}, 900_000)

afterAll(() => rmSync(project, { recursive: true, force: true }))

/** Returns the output of a program, which has the compiler's errors. */
async function node(...args: string[]): Promise<string> {
  const running = promisify(execFile)(process.execPath, args, { cwd: project, timeout: 150_000 })
  return (await running.catch((error) => ({ stdout: `${error.stdout}${error.message}` }))).stdout
}

describe.each([
  ['node16', 'node16'],
  ['nodenext', 'nodenext'],
  ['bundler', 'esnext'],
])('with the resolution %s', (resolution, module) => {
  const compile = (name: string, ...more: string[]) =>
    node(
      join(root, 'node_modules/typescript-native/bin/tsc'),
      ...['--module', module, '--moduleResolution', resolution, '--target', 'es2023', '--strict'],
      ...['--types', 'node', '--outDir', resolution, `${name}.mts`, `${name}.cts`, ...more],
    )

  test('each entry compiles, and has the same values for import and require', async () => {
    // Drizzle's own declarations have errors, and import drivers that are not installed.
    const errors = (await compile('entries')).match(/^.*error TS.*/gm) ?? []
    expect(errors.filter((line) => !line.includes('node_modules/drizzle-orm/'))).toEqual([])
    const imported = await node(`${resolution}/entries.mjs`)
    expect(imported.match(/^\S+(?= \w)/gm)).toEqual(entries)
    expect(await node(`${resolution}/entries.cjs`)).toBe(imported)
  })

  test("the adapter for Drizzle has the types and classes of the program's Drizzle", async () => {
    expect(await compile('drizzle', '--skipLibCheck')).toBe('')
    for (const file of ['drizzle.mjs', 'drizzle.cjs']) {
      expect(await node(`${resolution}/${file}`), file).toBe('7 1 true\n')
    }
  })
})
