/** Failures of which a member cannot know whether they are its own, in a real cluster. */
import { readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { openAdmin } from 'kontiki'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { type DatabaseMember, openDatabase } from '../../src/index.ts'
import { newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const ids = ['a', 'b', 'c']
const schema = `CREATE TABLE t (id INTEGER PRIMARY KEY, x); CREATE INDEX i ON t (x);
  INSERT INTO t VALUES (1, 1)`

/** Makes the index lack the row, by changing the row while SQLite believes the index is empty. */
function damage(path: string, x: number): void {
  const file = openDriver(path)
  file.allowSchemaWrites()
  const define = (sql: string) =>
    file.exec(`PRAGMA writable_schema = ON;
      UPDATE sqlite_schema SET sql = '${sql}' WHERE name = 'i'; PRAGMA writable_schema = RESET`)
  define('CREATE INDEX i ON t (x) WHERE 0')
  file.exec(`UPDATE t SET x = ${x}`)
  define('CREATE INDEX i ON t (x)')
  file.close()
}

test('damage on all members fails a statement, and one damaged file is replaced once', async () => {
  const folder = newFolder()
  const servers = (await freePorts(3)).map((port, at) => `${ids[at]}=127.0.0.1:${port}`).join()
  const stopped: [string, unknown][] = []
  const members: DatabaseMember[] = []
  const raft = { trailingEntriesMax: 0 }
  for (const id of ids) {
    const settings = { id, servers, dataDir: join(folder, id), bootstrap: true, timeoutMs: 60_000 }
    const member = await openDatabase({ ...settings, raft, migrations: [schema] })
    onTestFinished(() => member.close())
    member.server.on('error', (error) => stopped.push([id, (error as { code?: string }).code]))
    members.push(member)
  }
  const [a, b, c] = members as [DatabaseMember, DatabaseMember, DatabaseMember]
  const pathOf = (id: string): string => join(folder, id, 'machines/main/1.sqlite')
  const remove = 'DELETE FROM t WHERE id = 1'
  await Promise.all(members.map((member) => member.ready()))
  const builds = "SELECT json_array_length(entry) AS n FROM _kontiki_start WHERE entry LIKE '[%'"
  await waitFor('each has announced its build', async () => (await a.get(builds))?.n === 3)

  for (const id of ids) damage(pathOf(id), 2)
  await expect(a.run(remove)).rejects.toMatchObject({ code: 'SQLITE_CORRUPT', outcome: 'unknown' })
  await b.run('REINDEX')
  for (const member of members) expect(await member.all('SELECT x FROM t')).toEqual([{ x: 2 }])
  expect(stopped).toEqual([])

  // The damage above is in no entry, so the new file of c must come from a snapshot.
  await using admin = openAdmin({ servers })
  for (const { server } of members) await admin.takeSnapshot(server.address, { timeoutMs: 60_000 })
  damage(pathOf('c'), 3)
  // The answer is the failure if c leads.
  await a.run(remove).catch((error) => expect(error.outcome).toBe('unknown'))
  expect(await c.all('SELECT x FROM t WHERE id = 1').catch(() => [])).toEqual([])
  await waitFor('c is intact', () => c.server.status().cluster?.repairs?.pending === null, 60_000)
  expect(c.server.status().cluster?.repairs?.latest).toMatch(/differs from that of the majority/)
  await c.run('INSERT INTO t VALUES (1, 1)')
  expect(await c.all('SELECT x FROM t')).toEqual([{ x: 1 }])
  expect(stopped).toEqual([])

  // The leader soon replaces its full snapshot, and trims its log. That must not happen while c is
  // down, or c would get the leader's file.
  const hasSmallSnapshot = ({ server }: DatabaseMember) => server.status().snapshotBytes < 4096
  await waitFor('the full snapshots are replaced', () => members.every(hasSmallSnapshot), 60_000)
  const files = readdirSync(join(folder, 'c/machines/main'))
  damage(join(folder, 'c/machines/main', files.find((name) => name.endsWith('.sqlite')) ?? ''), 4)
  await a.run(remove).catch((error) => expect(error.outcome).toBe('unknown'))
  await waitFor('c has stopped', () => stopped.length > 0, 60_000)
  expect(stopped).toEqual([['c', 'DIVERGED']])
  expect(await b.all('SELECT x FROM t')).toEqual([])

  // A supervisor's restart brings no further replacement.
  await c.close()
  const restarted = await openDatabase({ id: 'c', servers, dataDir: join(folder, 'c') })
  onTestFinished(() => restarted.close())
  restarted.server.on('error', (error) => stopped.push(['c', (error as { code?: string }).code]))
  const hasStoppedAgain = async (): Promise<boolean> => {
    await a.run(remove)
    expect(stopped, JSON.stringify(restarted.server.status())).toHaveLength(2)
    return true
  }
  await waitFor('c has stopped again', hasStoppedAgain, 30_000)
  expect(stopped[1]).toEqual(['c', 'DIVERGED'])

  // With the leader's file, c no longer waits 30 s for a confirmation of its old file's failure.
  await restarted.close()
  await a.run(remove)
  for (const { server } of [a, b]) await admin.takeSnapshot(server.address, { timeoutMs: 60_000 })
  const behind = await openDatabase({ id: 'c', servers, dataDir: join(folder, 'c') })
  onTestFinished(() => behind.close())
  expect(await behind.all('SELECT x FROM t', [], { timeoutMs: 25_000 })).toEqual([])
}, 180_000)

test('a file that is overwritten, emptied or removed is replaced from the others', async () => {
  const folder = newFolder()
  const servers = (await freePorts(3)).map((port, at) => `${ids[at]}=127.0.0.1:${port}`).join()
  const open = async (id: string): Promise<DatabaseMember> => {
    const settings = { id, servers, dataDir: join(folder, id), bootstrap: true, timeoutMs: 60_000 }
    const member = await openDatabase({ ...settings, migrations: [schema] })
    onTestFinished(() => member.close())
    return member
  }
  const [a] = await Promise.all([open('a'), open('b')])
  const pathNow = (): string => {
    const files = join(folder, 'c/machines/main')
    return join(files, readdirSync(files).find((name) => name.endsWith('.sqlite')) ?? '')
  }
  const overwrite = (path: string) => writeFileSync(path, 'no database', { flag: 'r+' })
  const cases = [
    ['stopped', overwrite],
    ['stopped', truncateSync],
    ['stopped', rmSync],
    ['running', truncateSync],
    ['running', rmSync],
  ] as const
  await using admin = openAdmin({ servers })
  let c = await open('c')
  for (const [round, [when, strike]] of cases.entries()) {
    await a.run('UPDATE t SET x = ?', [round])
    expect(await c.all('SELECT x FROM t')).toEqual([{ x: round }])
    await admin.takeSnapshot(c.server.address, { timeoutMs: 60_000 })
    // Each process replaces its files only once.
    await c.close()
    if (when === 'stopped') strike(pathNow())
    c = await open('c')
    if (when === 'running') strike(pathNow())
    await waitFor('c is intact', () => c.server.status().cluster?.repairs?.pending === null, 60_000)
    expect(await c.all('SELECT x FROM t')).toEqual([{ x: round }])
  }
}, 300_000)
