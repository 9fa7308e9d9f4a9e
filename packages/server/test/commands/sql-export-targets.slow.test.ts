/** What `db.backup` and the shell's `.backup` do with existing files, and with imported ones. */
import { readdirSync, readFileSync, readlinkSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { defineDatabase } from '@kontiki/sqlite'
import { cleanCopy, dumpOf, openDriver } from '@kontiki/sqlite/internal'
import { openStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

function newWorkplace() {
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  const pathOf = (...names: string[]): string => join(workplace.folder, ...names)
  const open = async (name: string, migrations: string[] = []) => {
    const machines = { db: defineDatabase({ migrations }) }
    const store = await openStore({ dataDir: pathOf(name), machines, timeoutMs: 60_000 })
    onTestFinished(() => store.close())
    await store.ready()
    const shell = async (args: string[], input = ''): Promise<string> => {
      const ended = await workplace.run(['sql', '--data-dir', name, ...args], input)
      if (ended.status !== 0) throw new Error(ended.stderr)
      return ended.stdout
    }
    return { store, db: store.machines.db, shell }
  }
  return { pathOf, open }
}

function openFile(path: string) {
  const file = openDriver(path)
  onTestFinished(() => file.close())
  return file
}

test.each(['db.backup', '.backup'])('%s replaces only a database that is idle', async (way) => {
  const { pathOf, open } = newWorkplace()
  const { db, shell } = await open('data', ["CREATE TABLE t AS SELECT 'new' AS v"])
  const save = (path: string) => (way === '.backup' ? shell([`.backup ${path}`]) : db.backup(path))
  const log = readdirSync(pathOf('data')).find((name) => name.endsWith('.log')) ?? ''
  await expect(save(pathOf('data', log))).rejects.toThrow('not a SQLite database')
  const folder = pathOf('data', 'machines', 'db')
  const own = readdirSync(folder).find((name) => name.endsWith('.sqlite')) ?? ''
  await expect(save(join(folder, own))).rejects.toThrow("a member's own database")

  const path = pathOf('app.sqlite')
  writeFileSync(path, '')
  await save(path)
  const program = openDriver(path)
  program.exec(
    "PRAGMA journal_mode = WAL; UPDATE t SET v = 'edited'; PRAGMA wal_checkpoint(TRUNCATE)",
  )
  await expect(save(path)).rejects.toThrow('a program is using it')
  expect(program.prepare('SELECT v FROM t').all()).toEqual([['edited']])
  program.close()

  // This connection has no lock yet. In WAL mode, its write would go to the new file's log.
  const idle = openFile(path)
  await save(path)
  expect(() => idle.exec("UPDATE t SET v = 'late'")).toThrow('readonly')
  expect(openFile(path).prepare('SELECT v FROM t').all()).toEqual([['new']])
  expect(readdirSync(pathOf()).sort()).toEqual(['app.sqlite', 'data'])

  const reader = openFile(path)
  reader.exec('BEGIN; SELECT * FROM t')
  await expect(save(path)).rejects.toThrow('a program is using it')
  reader.exec("UPDATE t SET v = 'edited'; COMMIT")

  for (const target of ['app.sqlite', 'missing.sqlite']) {
    const link = pathOf(`link-to-${target}`)
    symlinkSync(target, link)
    await save(link)
    expect(readlinkSync(link)).toBe(target)
    expect(openFile(pathOf(target)).prepare('SELECT v FROM t').all()).toEqual([['new']])
  }
})

test('a migration does not run again after an export is loaded', async () => {
  const { open } = newWorkplace()
  const migrations = ['CREATE TABLE IF NOT EXISTS t AS SELECT 5 AS v', 'UPDATE t SET v = v * 100']
  const { db, shell } = await open('old', migrations)
  await db.get('SELECT 1')
  await shell(['.backup old.sqlite'])
  for (const [i, script] of ['.import old.sqlite', await shell(['.dump'])].entries()) {
    const empty = await open(`new-${i}`)
    await empty.shell([], script)
    await empty.store.close()
    const migrated = await open(`new-${i}`, migrations)
    expect(await migrated.db.all('SELECT v FROM t')).toEqual([{ v: 500 }])
  }
})

/** Writes a file as an older build of SQLite would, by replacing text of the same length. */
function writeForeignFile(path: string, sql: string, own: string, foreign: string): void {
  const file = openDriver(path)
  file.exec(sql)
  file.close()
  writeFileSync(path, readFileSync(path, 'latin1').replaceAll(own, foreign), 'latin1')
}

test('imported strings in double quotes are exported in single quotes', async () => {
  const { pathOf, open } = newWorkplace()
  const sql = `CREATE TABLE t ("v" CHECK ("v" IN ('new', 'old')), w AS (v || 'new'));
    CREATE INDEX partial ON t (v) WHERE v <> 'new';
    CREATE INDEX constant ON t (+'new');
    INSERT INTO t VALUES ('old')`
  writeForeignFile(pathOf('plain.db'), sql, "+'new'", ' "new"')
  writeForeignFile(pathOf('plain.db'), '', "'new'", '"new"')
  const { db, shell } = await open('old')
  await db.import(pathOf('plain.db'))
  await expect(db.backup(pathOf('own.db'))).rejects.toThrow('run `.backup FILE`')
  await shell(['.backup new.db'])
  const schema = `${await shell(['.schema'])}INSERT INTO t VALUES ('old');`
  for (const [i, script] of ['.import new.db', await shell(['.dump']), schema].entries()) {
    const next = await open(`new-${i}`)
    await next.shell([], script)
    await next.db.run("INSERT INTO t VALUES ('new')")
    await expect(next.db.run("INSERT INTO t VALUES ('v')")).rejects.toThrow('CHECK')
    expect(await next.db.all('SELECT w FROM t')).toEqual([{ w: 'oldnew' }, { w: 'newnew' }])
    await next.db.backup(pathOf('own.db'))
  }
})

test('a file that could not be exported again is not imported', async () => {
  const { pathOf, open } = newWorkplace()
  writeForeignFile(pathOf('plain.db'), 'CREATE TABLE t (v COLLATE NOCASE)', 'NOCASE', 'GERMAN')
  const { db } = await open('data')
  await expect(db.import(pathOf('plain.db'))).rejects.toMatchObject({
    code: 'REFUSED',
    message: expect.stringMatching(/the table t .*no such collation sequence: GERMAN/),
  })
  // A database that has such a table from an earlier import can still be dumped.
  await cleanCopy(pathOf('plain.db'), null, new AbortController().signal)
  expect([...dumpOf(pathOf('plain.db'))].join('')).toContain('COLLATE GERMAN')
})
