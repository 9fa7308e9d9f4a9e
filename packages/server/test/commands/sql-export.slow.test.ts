/** `.backup` and `.dump` of `kontiki sql`, from a server, from a program and from a backup. */
import { spawnSync } from 'node:child_process'
import { existsSync, fstatSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { defineDatabase, openDatabase } from '@kontiki/sqlite'
import { openDriver } from '@kontiki/sqlite/internal'
import { freePorts, waitFor } from '@kontiki/testing/internal/process/index.js'
import { openStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { SmallDisk } from '../../../../test/harness/small-disk.ts'
import { execute } from '../../../../test/harness/sql-requests.ts'
import { contentOf, sampleSql } from '../../../../test/harness/sqlite-sample.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { sharedSystem } from '../../../kontiki/src/cluster/disk/durable-names.ts'
import { kontikiPath } from '../../src/cli/errors.ts'
import { exportDatabase } from '../../src/commands/sql-export.ts'
import { makeStore, startWithSql } from '../service/sql-servers.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const failure = (problem: RegExp) => ({ status: 1, stderr: expect.stringMatching(problem) })

function writeOldExport(path: string): Buffer {
  const file = openDriver(path)
  file.exec('CREATE TABLE old (v)')
  file.close()
  return readFileSync(path)
}

async function startServer() {
  const store = await makeStore('a')
  const { url } = await startWithSql(store, 'a')
  await execute(url, 'SELECT 1')
  const pathOf = (name: string): string => join(store.workplace.folder, name)
  const shell = async (...args: string[]): Promise<string> => {
    const ended = await store.run(['sql', ...args])
    const isBackup = args.some((arg) => arg.startsWith('.backup'))
    const stderr = isBackup ? expect.stringMatching(/^.+\.db: [\d.]+ \w+\n$/) : ''
    expect(ended).toMatchObject({ status: 0, stderr })
    return ended.stdout
  }
  const partialFiles = () => readdirSync(pathOf('.')).filter((name) => name.endsWith('.part'))
  return { store, url, pathOf, shell, partialFiles }
}

test('a file and a dump have the content of the database, and load into new clusters', async () => {
  const { store, pathOf, shell, partialFiles } = await startServer()
  const plain = openDriver(pathOf('plain.db'))
  plain.exec(sampleSql)
  plain.close()
  const expected = contentOf(pathOf('plain.db'))
  await shell(sampleSql)
  await shell("INSERT INTO samples VALUES ('erased' || hex(zeroblob(1e6)))")
  await shell("DELETE FROM samples WHERE v LIKE 'erased%'")

  await shell('.backup "my file.db"')
  const bytes = readFileSync(pathOf('my file.db'), 'latin1')
  expect(contentOf(pathOf('my file.db'))).toEqual(expected)
  expect(bytes).not.toMatch(/kontiki|erased/)
  expect(bytes.length).toBeLessThan(100_000)
  const dump = await shell('.dump')
  expect(await shell('.backup second.db\n.dump')).toBe(dump)
  const schema = await shell('.schema')
  expect(schema).toContain('(\n\tslug TEXT')
  expect(schema).not.toContain('search_data')

  await store.run(['backup', 'store.backup'])
  await store.kill('a')
  expect(await shell('--from-backup', 'store.backup', '.dump')).toBe(dump)
  await shell('--from-backup', 'store.backup', '.backup offline.db')
  expect(contentOf(pathOf('offline.db'))).toEqual(expected)
  expect(partialFiles()).toEqual([])

  for (const script of [dump, `.import ${pathOf('my file.db')}`]) {
    const next = await startServer()
    expect(await next.store.run(['sql'], script)).toMatchObject({ status: 0, stderr: '' })
    await next.shell('.backup again.db')
    expect(contentOf(next.pathOf('again.db'))).toEqual(expected)
  }
})

test('each of several dumps in a row has the write before it, also beside another', async () => {
  const { url, shell } = await startServer()
  await execute(url, 'CREATE TABLE t (v)')
  for (const value of [1, 2]) {
    await execute(url, `INSERT INTO t VALUES (${value})`)
    const dumps = await Promise.all([shell('.dump'), shell('.dump')])
    for (const dump of dumps) expect(dump).toContain(`INSERT INTO "t" VALUES(${value});`)
  }
})

test("a program's databases are exported with the record of their migrations", async () => {
  const store = await makeStore('a')
  const [one, two] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
  const placeAt = (address: string, name: string) => {
    const dataDir = join(store.workplace.folder, name)
    return { id: 'a', servers: { a: address }, bootstrap: true, dataDir, timeoutMs: 60_000 }
  }
  const tableOf = (name: string) => ({ migrations: [`CREATE TABLE ${name} (v)`] })
  const db = await openDatabase({ ...placeAt(one, 'one'), ...tableOf('alone') })
  onTestFinished(() => db.close())
  const machines = { x: defineDatabase(tableOf('of_x')), y: defineDatabase(tableOf('of_y')) }
  const program = await openStore({ ...placeAt(two, 'two'), machines })
  onTestFinished(() => program.close())
  await Promise.all([db.ready(), program.ready()])
  const dumpOf = async (...flags: string[]) => (await store.run(['sql', ...flags, '.dump'])).stdout
  const framed = (name: string) =>
    expect.stringMatching(`INSERT INTO "_kontiki_migrations" VALUES.1,.*\nCREATE TABLE ${name} `)

  expect(await dumpOf('--servers', one)).toEqual(framed('alone'))
  expect(await dumpOf('--data-dir', 'two', '--machine', 'y')).toEqual(framed('of_y'))
  await store.run(['backup', 'two.backup', '--servers', two])
  const offline = ['sql', '--from-backup', 'two.backup', '.dump']
  expect(await dumpOf('--from-backup', 'two.backup', '--machine', 'x')).toEqual(framed('of_x'))
  expect(await store.run(offline)).toMatchObject(failure(/choose .* --machine: x, y/))
  expect(await store.run([...offline, '--machine', 'z'])).toMatchObject(failure(/named z/))
})

test('a refused or failed export leaves an existing file as it was', async () => {
  const { store, url, pathOf, partialFiles } = await startServer()
  await expect(execute(url, 'VACUUM')).rejects.toThrow(/run `.backup FILE`/)
  await store.run(['backup', 'good'])
  const backup = readFileSync(pathOf('good'))
  writeFileSync(pathOf('short'), backup.subarray(0, -1))
  writeFileSync(pathOf('changed'), Buffer.from(backup).fill(1, 600, 610))
  for (const name of ['notes.txt', 'open.db-wal']) writeFileSync(pathOf(name), 'old')
  const old = writeOldExport(pathOf('old.db'))
  const cases: [string[], RegExp][] = [
    [["VACUUM INTO 'old.db'"], /run `.backup FILE` in `kontiki sql`/],
    [['.backup'], /path of one file/],
    [['.backup main old.db'], /path of one file/],
    [['.dump t'], /no arguments/],
    [['.backup data-a'], /is a directory/],
    [['.backup missing/new.db'], /cannot write missing\/new.db: ENOENT/],
    [['.backup open.db'], /has left open.db-wal/],
    [['.backup notes.txt'], /exists, and is not a SQLite database/],
    [['BEGIN;\n.backup old.db'], /COMMIT first/],
    [['--from-backup', 'good', '.backup ./good'], /not a SQLite database/],
    [['--from-backup', 'short', '.backup old.db'], /short is damaged/],
    [['--from-backup', 'changed', '.backup old.db'], /checksum is wrong/],
    [['--from-backup', 'old.db', '.dump'], /not a file of kontiki backup/],
  ]
  for (const [args, problem] of cases) {
    expect(await store.run(['sql', ...args])).toMatchObject(failure(problem))
  }
  expect(await store.run(['backup', 'old.db'])).toMatchObject(failure(/not a file of kontiki/))
  expect(await store.run(['backup', 'short'])).toMatchObject({ status: 0 })
  expect(readFileSync(pathOf('old.db'))).toEqual(old)
  expect(readFileSync(pathOf('notes.txt'), 'utf8')).toBe('old')
  expect(readFileSync(pathOf('good')).equals(backup)).toBe(true)
  expect(partialFiles()).toEqual([])
})

test('Ctrl-C ends an export that waits for its cluster, and removes its files', async () => {
  const { store, pathOf, partialFiles } = await startServer()
  await store.kill('a')
  const old = writeOldExport(pathOf('old.db'))
  const args = ['sql', '--servers', store.list, '--machine', 'db', '.backup old.db']
  const shell = store.workplace.start(args)
  await waitFor('the export has begun', () => partialFiles().length > 0)
  shell.signal('SIGINT')
  expect(await shell.end()).toMatchObject({ status: 130, stderr: '' })
  expect([partialFiles(), readFileSync(pathOf('old.db'))]).toEqual([[], old])
})

test('a full disk is named with the space that the export needs', async (context) => {
  const { store, url, pathOf } = await startServer()
  const disk = new SmallDisk(pathOf('small'), 6 * 1024 * 1024)
  onTestFinished(() => disk.remove())
  if (!disk.isMounted) context.skip('this user cannot mount a small file system')
  await execute(url, 'CREATE TABLE t AS SELECT zeroblob(4 * 1024 * 1024)')
  const old = writeOldExport(pathOf('small/old.db'))
  const saved = await store.run(['sql', '.backup small/old.db'])
  expect(saved).toMatchObject(failure(/small\/old.db has no space for the export.* 8.\d MiB/))
  const dumped = await store.run(['sql', '.dump'], '', { TMPDIR: pathOf('small') })
  expect(dumped).toMatchObject({ ...failure(/no space .* or set TMPDIR/), stdout: '' })
  // One copy would fit, but leave a member on the same disk without space.
  await store.run(['backup', 'store.backup'])
  const offline = ['sql', '--from-backup', 'store.backup', '.dump']
  expect(await store.run(offline, '', { TMPDIR: pathOf('small') })).toMatchObject(failure(/space/))
  expect(readdirSync(pathOf('small')).filter((name) => name !== 'lost+found')).toEqual(['old.db'])
  expect(readFileSync(pathOf('small/old.db'))).toEqual(old)
})

test('a dump fails if its file takes only a part of the last write', async () => {
  const { store, url, pathOf } = await startServer()
  await execute(url, 'CREATE TABLE t AS SELECT zeroblob(10000)')
  await store.run(['backup', 'store.backup'])
  const limitBytes = 4 * 1024 * 1024
  writeFileSync(pathOf('dump.sql'), Buffer.alloc(limitBytes - 100))
  const script = `ulimit -f ${limitBytes / 1024}; "$@" >> dump.sql`
  const command = [process.execPath, kontikiPath, 'sql', '--from-backup', 'store.backup', '.dump']
  const ended = spawnSync('bash', ['-c', script, 'bash', ...command], {
    cwd: pathOf('.'),
    encoding: 'utf8',
  })
  expect(ended).toMatchObject(failure(/cannot write the output/))
})

test('an exported file is synced before it gets its name', async () => {
  const { store, pathOf } = await startServer()
  await store.run(['backup', 'store.backup'])
  const path = pathOf('new.db')
  const syncedBeforeRename: number[] = []
  const { fsync } = sharedSystem
  const spy = vi.spyOn(sharedSystem, 'fsync').mockImplementation((descriptor, done) => {
    if (!existsSync(path)) syncedBeforeRename.push(fstatSync(descriptor).ino)
    fsync(descriptor, done)
  })
  onTestFinished(() => spy.mockRestore())
  const source = { servers: '', fromBackup: pathOf('store.backup') }
  await exportDatabase({ kind: 'file', path }, source)
  expect(syncedBeforeRename).toContain(statSync(path).ino)
})

test("etcd's snapshot is refused, because it would lack the database", async () => {
  const { url, etcd } = await startWithSql(await makeStore('a'), 'a')
  await execute(url, 'CREATE TABLE t (v)')
  const response = await fetch(`${etcd}/v3/maintenance/snapshot`, { method: 'POST', body: '{}' })
  expect(await response.text()).toMatch(/would lack db; use 'kontiki backup'/)
})
