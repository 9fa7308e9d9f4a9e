/**
 * On-disk state machines in real servers. The simulator tests them under crashes and failing disks.
 */
import {
  cpSync,
  existsSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { bytesOf, Notebook, textOf } from '../../../../test/harness/notebook.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { NodeDisk } from '../../src/cluster/disk/index.ts'
import {
  decodeIdentity,
  markLogDiscarded,
  quarantineSnapshots,
  termBoundAfterRebuild,
} from '../../src/consensus/storage/index.ts'
import {
  connectStore,
  type DiskServerSettings,
  defineDiskMachine,
  defineMachine,
  openClient,
  openServer,
} from '../../src/index.ts'
import { Places } from './places.ts'

/** Returns the machine, and the function that returns the files that it has opened last. */
function notebookMachine(version = 1, features: readonly string[] = []) {
  let opened: Notebook
  const open = (directory: string): Notebook => {
    opened = new Notebook(directory)
    return opened
  }
  return { machine: defineDiskMachine({ version, features, open }), files: () => opened }
}

async function open(places: Places, id: string, more: Partial<DiskServerSettings> = {}) {
  const { machine, files } = notebookMachine()
  const server = places.kept(await openServer({ ...places.settings(id), machine, ...more }))
  const add = async (text: string) => Number(textOf(await server.propose(bytesOf(text))))
  const all = async () => textOf(await server.query(bytesOf('')))
  return { server, files: files(), add, all }
}

function failure(code: string): () => never {
  return () => {
    throw Object.assign(new Error(code), { code })
  }
}

test('commands come in batches, with the time and a seed of the leader', async () => {
  const places = await Places.of('a', 'b')
  const [a, b] = await Promise.all([open(places, 'a'), open(places, 'b')])
  b.files.before = () => Promise.resolve()
  const start = Date.now()
  await a.add('first')
  const counts = await Promise.all(Array.from({ length: 50 }, (_, i) => a.add(`note ${i}`)))
  expect(new Set(counts).size).toBe(50)
  expect(await b.all()).toBe(await a.all())
  expect(b.files.notes).toEqual(a.files.notes)
  expect(a.files.batches.length).toBeLessThan(25)
  expect(new Set(a.files.notes.map(({ seed }) => seed)).size).toBe(51)
  expect(a.files.notes.every(({ dateMs }) => dateMs >= start && dateMs <= Date.now())).toBe(true)
  const { machine } = notebookMachine()
  const client = places.kept(openClient({ servers: places.servers, machine }))
  expect(textOf(await client.propose(bytesOf('last')))).toBe('52')
})

test('a snapshot only syncs, and a restart executes nothing again', async () => {
  const places = await Places.of('a')
  const first = await open(places, 'a')
  await first.add('x'.repeat(10_000))
  const { snapshotBytes } = await places.admin().takeSnapshot(first.server.address)
  await first.add('after')
  await first.server.close()
  expect([snapshotBytes < 1000, first.files.calls]).toEqual([true, ['sync', 'close']])
  const second = await open(places, 'a')
  expect(await second.add('again')).toBe(3)
  expect(second.files.batches.map(({ commands }) => commands.length)).toEqual([1])
  expect(second.server.status().machine).toEqual({ onDisk: true, notes: 3 })
})

test('a server whose files are gone does not start, nor one with another machine', async () => {
  const places = await Places.of('a')
  const { server, files, add } = await open(places, 'a')
  await add('one')
  await places.admin().takeSnapshot(server.address)
  await server.close()
  const machine = defineMachine({ version: 1, state: () => 0, commands: {}, queries: {} })
  const other = openServer({ ...places.settings('a'), machine })
  await expect(other).rejects.toMatchObject({ code: 'OTHER_MACHINE' })
  rmSync(files.path)
  await expect(open(places, 'a')).rejects.toThrow(/end at entry 0, but they were durable/)
})

test('a new member of an idle cluster gets the files, and keeps no second copy', async () => {
  const places = await Places.of('a', 'b')
  const a = await open(places, 'a', { servers: places.only('a'), raft: { trailingEntriesMax: 0 } })
  for (const letter of 'xyz') await a.add(letter.repeat(100_000))
  const admin = places.admin()
  await admin.takeSnapshot(a.server.address)
  const b = await open(places, 'b', { servers: places.only('b'), bootstrap: false, join: true })
  await admin.addServer('b', b.server.address)
  expect(await b.add('new')).toBe(4)
  expect(await b.all()).toBe(await a.all())
  expect(b.files.batches).toHaveLength(1)
  const folder = join(places.folder, 'b')
  await waitFor('a small snapshot', () => {
    const names = readdirSync(folder).filter((name) => name.endsWith('.snap'))
    return names.length === 1 && statSync(join(folder, names[0] as string)).size < 10_000
  })
})

test('a slow batch holds no stale query, and a slow query holds no batch', async () => {
  const places = await Places.of('a')
  const { server, files, add, all } = await open(places, 'a')
  await add('one')
  const holding = (held: string): Promise<() => void> => {
    return new Promise((begun) => {
      files.before = (call) => call === held && new Promise<void>((resolve) => begun(resolve))
    })
  }
  const [batch, added] = [holding('apply'), add('two')]
  const endBatch = await batch
  expect(textOf(await server.query(bytesOf(''), { consistency: 'stale' }))).toBe('one')
  endBatch()
  expect(await added).toBe(2)
  const [query, read] = [holding('query'), all()]
  const endQuery = await query
  expect(await add('three')).toBe(3)
  endQuery()
  expect(await read).toBe('one,two,three')
})

test('a failed sync stops the server, and trims nothing', async () => {
  const places = await Places.of('a')
  const { server, files, add } = await open(places, 'a', { snapshots: { logEntriesMax: 10 } })
  await add('one')
  const stopped = new Promise<Error>((resolve) => server.on('error', resolve))
  files.before = (call) => call === 'sync' && failure('EIO')()
  await Promise.allSettled(Array.from({ length: 20 }, () => add('more')))
  expect((await stopped).message).toBe('the on-disk state machine failed to sync: EIO')
  expect(server.status().snapshotIndex).toBe(0)
})

test('the log is trimmed although the copy for a new member fails', async () => {
  const places = await Places.of('a', 'b')
  const settings = { raft: { trailingEntriesMax: 0 }, snapshots: { logEntriesMax: 10 } }
  const a = await open(places, 'a', { servers: places.only('a'), ...settings })
  await a.add('one')
  await places.admin().takeSnapshot(a.server.address)
  a.files.snapshot = failure('ENOSPC')
  const warnings: string[] = []
  a.server.on('warning', ({ code }) => warnings.push(code))
  const b = await open(places, 'b', { servers: places.only('b'), bootstrap: false, join: true })
  const added = places.admin().addServer('b', b.server.address, { stallTimeoutMs: 120_000 })
  await waitFor('the warning', () => warnings.includes('SNAPSHOT_FAILED'))
  const before = a.server.status().snapshotIndex
  for (let count = 0; count < 20; count++) await a.add('more')
  await waitFor('a snapshot', () => a.server.status().snapshotIndex > before)
  a.files.snapshot = Notebook.prototype.snapshot
  await added
  expect(await b.all()).toBe(await a.all())
}, 120_000)

test('a server with a damaged log is rebuilt with new files', async () => {
  const places = await Places.of('a', 'b', 'c')
  const [a, , c] = await Promise.all([open(places, 'a'), open(places, 'b'), open(places, 'c')])
  await c.add('one')
  await c.all()
  await places.admin().takeSnapshot(c.server.address)
  await c.server.close()
  const folder = join(places.folder, 'c')
  const snapshot = readdirSync(folder).find((name) => name.endsWith('.snap')) as string
  writeFileSync(join(folder, snapshot), 'damaged')
  await a.add('two')
  expect(await (await open(places, 'c', { rebuild: true })).all()).toBe('one,two')
})

test('a server that has joined continues an interrupted rebuild with its files', async () => {
  const places = await Places.of('a', 'b', 'c')
  const a = await open(places, 'a', { servers: places.only('a') })
  const joining = (id: string) => ({ servers: places.only(id), bootstrap: false, join: true })
  await a.add('one')
  const [b, c] = [await open(places, 'b', joining('b')), await open(places, 'c', joining('c'))]
  for (const { server } of [b, c]) await places.admin().addServer(server.id, server.address)
  await c.all()
  await c.server.close()
  const disk = new NodeDisk(join(places.folder, 'c'))
  const { logId } = decodeIdentity(disk.path, disk.read('identity.json'), crc32)
  markLogDiscarded(disk, logId, termBoundAfterRebuild(null, 2 ** 20), crc32)
  quarantineSnapshots(disk)
  const again = await open(places, 'c', joining('c'))
  await waitFor('the repair', () => again.server.status().cluster?.waiting === null)
  expect(await again.all()).toBe('one')
  expect(again.files.batches).toEqual([])
})

test('files with entries that the cluster has lost are replaced', async () => {
  const places = await Places.of('a', 'b', 'c')
  const [a, b, c] = await Promise.all([open(places, 'a'), open(places, 'b'), open(places, 'c')])
  await a.add('one')
  await Promise.all([b.all(), c.all()])
  await places.admin().transferLeadership('a')
  const [directory, image] = [join(places.folder, 'b'), join(places.folder, 'image')]
  await Promise.all([b.server.close(), c.server.close()])
  cpSync(directory, image, { recursive: true })
  const other = await open(places, 'b')
  await a.add('lost')
  await a.all()
  await other.server.close()
  await a.server.close()
  // Without this hint, only the files show what was committed.
  rmSync(join(places.folder, 'a', 'committed'))
  rmSync(directory, { recursive: true })
  renameSync(image, directory)
  const [older] = await Promise.all([open(places, 'b'), open(places, 'c')])
  // The terms of the lost entries must be over, so that the logs conflict.
  for (const id of ['b', 'c', 'b', 'c', 'b']) await places.admin().transferLeadership(id)
  await older.add('two')
  const again = await open(places, 'a')
  await waitFor(
    'the repair',
    () => again.server.status().cluster?.repairs?.pending === null,
    30_000,
  )
  expect(again.server.status().cluster?.repairs?.latest).toContain('that the leader lacks')
  expect(await again.all()).toBe('one,two')
})

test('without a data directory, the files are temporary', async () => {
  const { machine, files } = notebookMachine()
  const servers = { a: '127.0.0.1:0' }
  const server = await openServer({ id: 'a', servers, storage: 'memory', machine })
  await server.propose(bytesOf('one')).finally(() => server.close())
  expect([files().notes.length, existsSync(files().path)]).toEqual([1, false])
})

test('a batch waits for space, and any other failure stops the server', async () => {
  const places = await Places.of('a')
  const { server, files, add, all } = await open(places, 'a')
  await add('one')
  files.before = failure('EIO')
  await expect(all()).rejects.toMatchObject({ code: 'REFUSED' })
  files.before = failure('ENOSPC')
  const warned = new Promise((resolve) =>
    server.on('warning', ({ code }) => code === 'DISK_FULL' && resolve(code)),
  )
  const added = add('two')
  await warned
  files.before = () => {}
  expect(await added).toBe(2)
  files.before = failure('EIO')
  server.on('error', () => {})
  await expect(add('three')).rejects.toMatchObject({ code: 'SERVER_FAILED' })
})

test('in a store it is added by a deploy, restarted, and sent to a new member', async () => {
  const places = await Places.of('a', 'b')
  const settings = { servers: places.only('a'), raft: { trailingEntriesMax: 0 } }
  const before = await places.store('a', {}, settings)
  await before.put('theme', 'dark')
  await before.close()
  const { machine, files } = notebookMachine(2, ['tags'])
  const machines = { notes: machine }
  const first = await places.store('a', machines, settings)
  await first.machines.notes.propose(bytesOf('one'))
  expect(files().batches).toMatchObject([{ version: 2, features: ['tags'] }])
  await places.admin().takeSnapshot(first.server.address)
  await first.machines.notes.propose(bytesOf('two'))
  await first.close()
  await places.store('a', machines, settings)
  const joining = { servers: places.only('b'), bootstrap: false, join: true }
  const b = await places.store('b', machines, joining)
  await places.admin().addServer('b', b.server.address)
  const client = places.kept(connectStore({ servers: places.servers, machines }))
  expect(textOf(await client.machines.notes.propose(bytesOf('three')))).toBe('3')
  await waitFor('the notes', () => b.server.status().machine['notes.notes'] === 3)
  expect(files().calls).toContain('restore')
  expect(await b.get('theme', { consistency: 'stale' })).toMatchObject({ value: 'dark' })
})
