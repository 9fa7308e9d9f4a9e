/** Databases in real clusters: members in this process, clients, the shell, and the store. */
import { join } from 'node:path'
import { connectStore, openAdmin, openStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Ended, Program } from '../../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { root } from '../../../../test/tidy/tree.ts'
import { propose } from '../../src/client/database.ts'
import { openDriver } from '../../src/engine/driver.ts'
import {
  connectDatabase,
  type DatabaseDefinition,
  type DatabaseMember,
  defineDatabase,
  openDatabase,
  type Transaction,
} from '../../src/index.ts'
import { newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const ids = ['a', 'b', 'c']
const migrations = ['CREATE TABLE seats (seat PRIMARY KEY, name, token DEFAULT (random()))']
const insert = 'INSERT INTO seats (seat, name) VALUES (?, ?)'
const endless = 'WITH n AS (SELECT 1 UNION ALL SELECT * FROM n) SELECT count(*) FROM n'
const stale = { consistency: 'stale' } as const

function closedLater<Open extends { close(): Promise<void> }>(open: Open): Open {
  onTestFinished(() => open.close())
  return open
}

function shell(servers: string, input: string, ...args: string[]): Promise<Ended> {
  const command = [process.execPath, join(root, 'bin/kontiki.js'), 'sql', '--servers', servers]
  const program = new Program([...command, ...args])
  program.child.stdin?.end(input)
  return program.end(120_000)
}

async function places() {
  const folder = newFolder()
  const servers = (await freePorts(3)).map((port, at) => `${ids[at]}=127.0.0.1:${port}`).join()
  const settingsOf = (id: string) => {
    return { id, servers, dataDir: join(folder, id), bootstrap: true, timeoutMs: 60_000 }
  }
  const open = async (id: string, definition: DatabaseDefinition = { migrations }) =>
    closedLater(await openDatabase({ ...settingsOf(id), ...definition }))
  const openAll = async (definition?: DatabaseDefinition) => {
    const all = []
    for (const id of ids) all.push(await open(id, definition))
    return all as [DatabaseMember, DatabaseMember, DatabaseMember]
  }
  return { folder, servers, settingsOf, open, openAll }
}

test('members and clients read what any of them has written, also after a restart', async () => {
  const { servers, open, openAll } = await places()
  const members = await openAll()
  const client = closedLater(connectDatabase({ servers, timeoutMs: 60_000 }))
  const written = []
  for (const [i, writer] of [...members, client].entries()) {
    written.push(await writer.get(`${insert} RETURNING *`, [i, 'Ada']))
    for (const reader of [...members, client])
      expect(await reader.all('SELECT * FROM seats')).toEqual(written)
  }
  await expect(client.run(insert, [0, 'Bob'])).rejects.toMatchObject({
    code: 'SQLITE_CONSTRAINT_PRIMARYKEY',
  })
  for (const member of members) await member.close()
  await expect(members[0].get('SELECT 1', [], stale)).rejects.toMatchObject({ code: 'CLOSED' })
  // Stale reads need no majority.
  expect(await (await open('a')).all('SELECT * FROM seats', [], stale)).toEqual(written)
})

test('a rolling deploy runs a migration once, and activates a procedure at its end', async () => {
  const { open, openAll } = await places()
  const members = await openAll()
  const count = (tx: Transaction): unknown => tx.get('SELECT count(*) AS n FROM seats')
  const next = {
    migrations: [...migrations, "INSERT INTO seats (name) VALUES ('new')"],
    procedures: { count: { 1: count } },
  }
  await members[0].ready()
  for (const [at, id] of ids.entries()) {
    await expect(members[2].call('count')).rejects.toMatchObject({ code: 'NOT_ACTIVE' })
    await members[at]?.close()
    members[at] = await open(id, next)
    await members[at].ready()
    expect(await members[2].all('SELECT name FROM seats')).toEqual([{ name: 'new' }])
  }
  expect(await members[2].call('count')).toEqual({ n: 1 })
  await members[2].close()
  const changed = open('c', { ...next, migrations: [...migrations, 'SELECT 1'] })
  await expect(changed).rejects.toMatchObject({ code: 'MIGRATION_CHANGED' })
})

test('a server whose content differs is repaired, and another SQLite gives a warning', async () => {
  const { folder, openAll } = await places()
  const [a, b, c] = await openAll()
  await c.run(insert, [1, 'Ada'])
  await b.compare()
  const warning = new Promise<Error>((resolve) => process.once('warning', resolve))
  await propose(a.server as never, ['version', '3.0.0'])
  expect((await warning).message).toContain('a member has started with SQLite 3.0.0')
  const errors: Error[] = []
  for (const { server } of [a, b, c]) server.on('error', (error) => errors.push(error))
  const file = openDriver(join(folder, 'c/machines/main/1.sqlite'))
  file.exec("UPDATE seats SET name = 'Eve'")
  file.close()
  // The server may report its wrong checksum, none, or that of its new file.
  await a.compare({ timeoutMs: 10_000 }).catch((error) => {
    expect(error.message).toMatch(/contents: a, b; c$|checksum of c:/)
  })
  const repairs = () => c.server.status().cluster?.repairs
  await waitFor('c is repaired without further writes', () => repairs()?.pending === null, 60_000)
  expect(repairs()?.latest).toMatch(/differs from that of the majority/)
  for (const db of [b, c]) expect(await db.get('SELECT name FROM seats')).toEqual({ name: 'Ada' })
  await a.compare()
  expect(errors).toEqual([])
})

test('a comparison waits for a member that needs a snapshot', async () => {
  const { servers, open, openAll } = await places()
  const settings = { migrations, raft: { trailingEntriesMax: 0 }, snapshots: { logEntriesMax: 1 } }
  const [a, , c] = await openAll(settings)
  await c.ready()
  await c.close()
  await a.run(insert, [1, 'Ada'])
  await expect(a.compare({ timeoutMs: 3000 })).rejects.toThrow(/^no checksum of c:/)
  const client = closedLater(connectDatabase({ servers, timeoutMs: 60_000 }))
  const count = 'SELECT count(DISTINCT run) AS runs FROM _kontiki_reports'
  const before = await a.get(count)
  const comparing = client.compare()
  await waitFor('it has begun', async () => (await a.get(count))?.runs !== before?.runs)
  await open('c', settings)
  await comparing
})

test('the shell imports a backup into a new cluster, and runs scripts', async () => {
  const old = await places()
  const [a] = await old.openAll()
  await a.run(insert, [2n ** 60n, 'A\x1bda'])
  const backup = join(old.folder, 'backup.sqlite')
  await a.backup(backup)
  const { servers, openAll } = await places()
  const [b] = await openAll()
  await b.ready()
  const script = `.import "${backup}"\n.tables\nINSERT INTO seats\n VALUES (1, 'a;\n', NULL); -- ;
    SELECT seat FROM seats;\n.compare\nBEGIN;\nDELETE FROM seats`
  expect(await shell(servers, script)).toMatchObject({
    status: 1,
    stdout:
      'seats\nchanged rows: 1\nseat\n1\n1152921504606846976\nall members have the same content\n' +
      'changed rows: 0\nchanged rows: 2\n',
    stderr: expect.stringMatching(/^kontiki sql: the transaction has no COMMIT/),
  })
  expect(await shell(servers, '', '--json', 'SELECT seat, name FROM seats')).toMatchObject({
    status: 0,
    stdout: '{"seat":1152921504606846976,"name":"A\\u001bda"}\n{"seat":1,"name":"a;\\n"}\n',
  })
  expect(await b.get('SELECT count(*) AS n FROM seats')).toEqual({ n: 2 })
})

test('at a prompt, an error and Ctrl-C discard what was typed', async () => {
  const { servers, openAll } = await places()
  const [a] = await openAll()
  await a.ready()
  const preload = '--import=data:text/javascript,process.stdin.isTTY=process.stdout.isTTY=true'
  const kontiki = [process.execPath, preload, join(root, 'bin/kontiki.js')]
  const program = new Program([...kontiki, 'sql', '--servers', servers, '--timeout', '1h'])
  onTestFinished(async () => void (await program.kill()))
  const type = (text: string) => program.child.stdin?.write(text)
  type('VACUUM; INSERT INTO seats (seat) VALUES (1);\n')
  await program.says(/VACUUM is refused/)
  type("SELECT 'unfinished\n")
  await program.shows(/\.\.\.> /)
  type(`\x03SELECT 6 * 7; ${endless};\n`)
  await program.shows(/42/)
  type('\x03')
  await program.says(/aborted/)
  type('.quit\n')
  expect(await program.end(120_000)).toMatchObject({ status: 0 })
  expect(await a.all('SELECT * FROM seats')).toEqual([])
})

test('a slow query does not cost the leadership', async () => {
  const { settingsOf } = await places()
  const raft = { electionTimeoutMinMs: 2000, electionTimeoutMaxMs: 3000 }
  // The others keep running if this member blocks its event loop.
  const others = ['b', 'c'].map((id) => {
    const code = `const { openDatabase } = await import('kontiki/sqlite')
      await openDatabase(${JSON.stringify({ ...settingsOf(id), raft })})`
    return new Program([process.execPath, '--input-type=module', '--eval', code], { cwd: root })
  })
  onTestFinished(async () => void (await Promise.all(others.map((one) => one.kill()))))
  const db = closedLater(await openDatabase({ ...settingsOf('a'), raft, migrations }))
  await db.ready()
  await closedLater(openAdmin({ servers: settingsOf('a').servers })).transferLeadership('a')
  await waitFor('a leads', () => db.server.status().role === 'leader')
  const { term } = db.server.status()
  await expect(db.get(endless, [], { timeoutMs: 5000 })).rejects.toMatchObject({ code: 'TIMEOUT' })
  await db.run(insert, [1, 'Ada'])
  expect(db.server.status()).toMatchObject({ role: 'leader', term })
})

test('a second process with the same settings uses the first, and takes over', async () => {
  const { settingsOf } = await places()
  const settings = { ...settingsOf('a'), servers: `a=127.0.0.1:${await freePorts(1)}`, migrations }
  const code = `const { openDatabase } = await import('kontiki/sqlite')
    await (await openDatabase(${JSON.stringify(settings)})).ready()
    console.log('ready')`
  const command = [process.execPath, '--input-type=module', '--eval', code]
  const first = new Program(command, { cwd: root })
  onTestFinished(async () => void (await first.kill()))
  await first.shows(/ready/)
  const db = closedLater(await openDatabase(settings))
  await db.run(insert, [1, 'Ada'])
  expect(await db.all('SELECT name FROM seats')).toEqual([{ name: 'Ada' }])
  await db.backup(join(newFolder(), 'copy'))
  await first.kill()
  await db.run(insert, [2, 'Bob'])
  await db.backup(join(newFolder(), 'copy'))
  expect(await db.all('SELECT name FROM seats')).toEqual([{ name: 'Ada' }, { name: 'Bob' }])
})

test('a database runs as an additional state machine', async () => {
  const { servers, settingsOf } = await places()
  const machines = { db: defineDatabase({ migrations }) }
  const open = async (id: string) => closedLater(await openStore({ ...settingsOf(id), machines }))
  const [store] = await Promise.all(ids.map(open))
  await store?.put('key', 'value')
  await store?.machines.db.run(insert, [1, 'Ada'])
  const client = closedLater(connectStore({ servers, machines, timeoutMs: 60_000 }))
  expect(await client.machines.db.all('SELECT name FROM seats')).toEqual([{ name: 'Ada' }])
  const { stdout } = await shell(servers, 'SELECT name FROM seats', '--machine', 'db')
  expect(stdout).toBe('name\nAda\n')
  expect((await shell(servers, 'SELECT name FROM seats')).stdout).toBe(stdout)
  expect((await client.get('key'))?.value).toBe('value')
  await client.machines.db.compare()
  const path = join(newFolder(), 'copy.sqlite')
  await expect(client.machines.db.backup(path)).rejects.toMatchObject({ code: 'REFUSED' })
  await store?.machines.db.backup(path)
  const copy = openDriver(path)
  expect(copy.prepare('SELECT name FROM seats').all()).toEqual([['Ada']])
  copy.close()
  // Only a member's own copy gives so large a result.
  expect(await store?.machines.db.all('SELECT zeroblob(2000000)')).toHaveLength(1)
})
