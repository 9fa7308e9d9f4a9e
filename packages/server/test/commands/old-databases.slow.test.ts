/** A store with SQLite beside it: in a cluster from old data, and with another cluster's file. */
import { cpSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { defineDatabase } from '@kontiki/sqlite'
import { defineMachine, openAdmin, openStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

async function workplace() {
  const place = new Workplace()
  onTestFinished(() => place.remove())
  const path = (name: string) => join(place.folder, name)
  const [a = '', b = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const admin = openAdmin({ servers: { a } })
  onTestFinished(() => admin.close())
  const open = async (name: string, id = 'a', servers: Record<string, string> = { a }) => {
    const machines = { db: defineDatabase({ migrations: ['CREATE TABLE notes (note)'] }) }
    const settings = { id, servers, machines, bootstrap: true, timeoutMs: 30_000 }
    const store = await openStore({ ...settings, dataDir: path(name) })
    onTestFinished(() => store.close())
    const { db } = store.machines
    const add = (note: string) => db.run('INSERT INTO notes VALUES (?)', [note])
    const notes = async () => (await db.all('SELECT note FROM notes')).map(({ note }) => note)
    return { store, add, notes }
  }
  const run = async (...line: string[]) => {
    const { status, stdout, stderr } = await place.run(line)
    expect(status, stderr).toBe(0)
    return stdout
  }
  const remove = (name: string) => rmSync(path(name), { recursive: true, force: true })
  const copy = (from: string, to: string): void => {
    remove(to)
    cpSync(path(from), path(to), { recursive: true })
  }
  const fail = async (...line: string[]) => {
    const { status, stderr } = await place.run(line)
    expect(status, stderr).toBe(1)
    return stderr
  }
  return {
    servers: { a, b },
    path,
    open,
    run,
    fail,
    remove,
    copy,
    snapshot: (at = a) => admin.takeSnapshot(at),
  }
}

test.for(['a snapshot', 'only a log', 'a backup'])(
  'revisions never repeat in clusters that are made from %s',
  async (source) => {
    const { servers, open, run, remove, snapshot } = await workplace()
    const [old, other] = await Promise.all([open('a', 'a', servers), open('b', 'b', servers)])
    await old.add('first')
    await old.notes()
    if (source === 'a snapshot') await snapshot()
    await old.add('second')
    await old.store.put('key', 0)
    // No cluster has more than one revision in a microsecond.
    const usedMax = Date.now() * 1000
    if (source === 'a backup') await run('backup', 'copy', '--servers', servers.a)
    await Promise.all([old.store.close(), other.store.close()])
    if (source === 'only a log') remove('a/machines')
    const name = 'new'
    if (source === 'a backup') await run('restore', 'copy', '--id', 'a', '--data-dir', name)
    else {
      const flags = String(/> (--[^>]*)\n$/.exec(await run('recover', 'a'))?.[1]).split(' ')
      await run('recover', 'a', '--into', name, '--address', servers.a, ...flags)
    }
    const { store, add } = await open(name)
    const { revision } = await store.put('key', name)
    expect(revision).toBeGreaterThan(usedMax)
    await add(name)
    await store.close()
    const restarted = await open(name)
    expect(await restarted.notes()).toEqual(['first', 'second', name])
  },
)

test.for([
  { writes: 1, hasSnapshot: false },
  { writes: 1, hasSnapshot: true },
  { writes: 2, hasSnapshot: false },
  { writes: 2, hasSnapshot: true },
])('a lone member refuses the database of a fork: %o', async ({ writes, hasSnapshot }) => {
  const { open, copy, snapshot } = await workplace()
  const origin = await open('own')
  await origin.add('common')
  await origin.store.close()
  copy('own', 'fork')
  const fork = await open('fork')
  for (let count = 0; count < writes; count++) await fork.add('staging')
  await fork.store.close()
  const own = await open('own')
  await own.add('production')
  for (let count = 0; count < 5; count++) await own.store.put('key', count)
  if (hasSnapshot) await snapshot()
  await own.store.close()
  copy('own/machines', 'kept')
  copy('fork/machines/db', 'own/machines/db')
  const read = async () => {
    const { store, notes } = await open('own')
    store.server.on('error', () => {})
    return notes().finally(() => store.close())
  }
  await expect(read()).rejects.toThrow(/the files of the on-disk state machine/)
  copy('kept', 'own/machines')
  expect(await read()).toEqual(['common', 'production'])
})

test('a member with the database of another cluster gets that of its own', async () => {
  const { servers, open, copy } = await workplace()
  const openBoth = (name: string) =>
    Promise.all([open(`${name}-a`, 'a', servers), open(`${name}-b`, 'b', servers)])
  for (const name of ['staging', 'production']) {
    const both = await openBoth(name)
    await both[0].add(name)
    for (let count = 0; count < 9; count++) await both[0].store.put('key', count)
    await both[0].notes()
    await Promise.all(both.map(({ store }) => store.close()))
  }
  copy('staging-a/machines', 'production-a/machines')
  const [{ store, notes }] = await openBoth('production')
  expect(await notes()).toEqual(['production'])
  await waitFor('the repair', () => store.server.status().cluster?.repairs?.pending === null)
})

test.for([
  { files: 'later', problem: /has entry \d+, but the log ends with entry \d+: the directory may/ },
  { files: 'foreign', problem: /is that of another cluster: entry \d+ differs in the log/ },
])('inspect and recover refuse $files files beside a log', async ({ files, problem }) => {
  const { servers, open, run, fail, copy, snapshot } = await workplace()
  const addInBoth = async (name: string, hasSnapshot = false): Promise<void> => {
    const both = await Promise.all(['a', 'b'].map((id) => open(`${name}-${id}`, id, servers)))
    await both[0]?.add(name)
    await both[0]?.notes()
    if (hasSnapshot) await snapshot()
    await Promise.all(both.map(({ store }) => store.close()))
  }
  await addInBoth('own', true)
  copy('own-a', 'copy')
  if (files === 'foreign') for (const id of ['a', 'b']) copy(`own-${id}`, `foreign-${id}`)
  await addInBoth('own')
  if (files === 'foreign') {
    await addInBoth('foreign')
    // The log of the copy must reach as far as the foreign files.
    await addInBoth('own')
    await addInBoth('own')
    copy('own-a', 'copy')
  }
  await run('inspect', 'copy')
  copy(files === 'later' ? 'own-a/machines' : 'foreign-a/machines', 'copy/machines')
  expect(await fail('inspect', 'copy')).toMatch(problem)
  const refusal = await fail('recover', 'copy')
  expect(refusal).toMatch(problem)
  expect(refusal).toContain('name another directory too, or restore a backup')
})

test('recover advises a backup if a majority has logs, but no database is left', async () => {
  const { servers, open, fail, remove, snapshot } = await workplace()
  const both = await Promise.all([open('a', 'a', servers), open('b', 'b', servers)])
  await both[0].add('first')
  await Promise.all(both.map(({ notes }) => notes()))
  await Promise.all([snapshot(), snapshot(servers.b)])
  await Promise.all(both.map(({ store }) => store.close()))
  remove('a/machines')
  expect(await fail('recover', 'a', 'b')).toContain('no recovery is needed')
  remove('b/machines')
  expect(await fail('recover', 'a', 'b')).toMatch(/UNUSABLE: .* are missing; .*restore a backup\n$/)
})

test('the first start after a recovery checks its replay', async () => {
  const { servers, path, run } = await workplace()
  const open = (name: string, item: string, id = 'a', members: object = { a: servers.a }) => {
    const commands = { add: (state: string[]) => state.push(item) }
    const machines = { list: defineMachine({ version: 1, state: (): string[] => [], commands }) }
    const settings = { id, servers: { ...members }, bootstrap: true, timeoutMs: 30_000 }
    const snapshots = { acceptChangedReplay: false }
    return openStore({ ...settings, machines, snapshots, dataDir: path(name) })
  }
  const [a, b] = await Promise.all([open('a', 'old', 'a', servers), open('b', 'old', 'b', servers)])
  await a.machines.list.commands.add()
  const { revision } = await a.put('after', 1)
  await waitFor('a has applied it', () => Number(a.server.status().machine.revision) >= revision)
  await Promise.all([a.close(), b.close()])
  const flags = String(/> (--[^>]*)\n$/.exec(await run('recover', 'a'))?.[1]).split(' ')
  await run('recover', 'a', '--into', 'new', '--address', servers.a, ...flags)
  await expect(open('new', 'changed')).rejects.toMatchObject({ code: 'REPLAY_CHANGED' })
  await using recovered = await open('new', 'old')
  expect(await recovered.machines.list.commands.add()).toBe(2)
})
