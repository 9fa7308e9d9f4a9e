/** `kontiki backup` copies a running cluster, and `kontiki restore` creates another one from it. */

import { execFileSync } from 'node:child_process'
import {
  existsSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { type MemberStore, openAdmin, openStore } from 'kontiki'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { type Ended, Workplace } from '../../../../test/harness/running.ts'
import { SmallDisk } from '../../../../test/harness/small-disk.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'

let workplace: Workplace
let opened: MemberStore[]

beforeEach(() => {
  workplace = new Workplace()
  opened = []
})

afterEach(async () => {
  await Promise.all(opened.map((store) => store.close()))
  workplace.remove()
})

async function addressesOf(...ids: string[]): Promise<Readonly<Record<string, string>>> {
  const ports = await freePorts(ids.length)
  return Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]))
}

function dataDirOf(id: string): string {
  return join(workplace.folder, `data-${id}`)
}

type Start = { readonly bootstrap: true } | { readonly join: true } | Record<never, never>

async function open(
  id: string,
  servers: Readonly<Record<string, string>>,
  start: Start = {},
): Promise<MemberStore> {
  const dataDir = dataDirOf(id)
  const store = await openStore({
    timeoutMs: 60_000,
    id,
    servers,
    dataDir,
    ...start,
    segmentBytes: 64 * 1024,
  })
  opened.push(store)
  return store
}

function openAll(
  servers: Readonly<Record<string, string>>,
  start: Start = {},
): Promise<MemberStore[]> {
  return Promise.all(Object.keys(servers).map((id) => open(id, servers, start)))
}

function backup(servers: Readonly<Record<string, string>>, file: string): Promise<Ended> {
  return workplace.run(['backup', file, '--servers', Object.values(servers).join(',')])
}

function restore(file: string, id: string, ...flags: string[]): Promise<Ended> {
  return workplace.run(['restore', file, '--id', id, '--data-dir', dataDirOf(id), ...flags])
}

test('a backup of three servers becomes a cluster of two, which can grow', async () => {
  const old = await addressesOf('a', 'b', 'c')
  const [a] = (await openAll(old, { bootstrap: true })) as [MemberStore]
  // More than one part, and more than one block of the file.
  const value = 'x'.repeat(10_000)
  await Promise.all(Array.from({ length: 100 }, (_, at) => a.put(`key ${at}`, value)))
  const { revision } = await a.put('color', 'green')
  expect(await backup(old, 'store.backup')).toMatchObject({ status: 0 })
  await a.put('color', 'too late')

  const restoredAt = Date.now() * 1000
  for (const id of ['x', 'y'])
    expect(await restore('store.backup', id)).toMatchObject({ status: 0 })
  const { x: addressOfX = '', y = '', z = '' } = await addressesOf('x', 'y', 'z')
  const servers = { x: addressOfX, y }
  await expect(open('x', servers, { join: true })).rejects.toThrow(/join must not be set.*a backup/)
  const [x] = (await openAll(servers)) as [MemberStore]
  await x.ready()
  expect(await x.get('color')).toMatchObject({ value: 'green', modRevision: revision })
  expect((await x.get('key 99'))?.value).toBe(value)
  expect((await x.put('new', 1)).revision).toBeGreaterThan(restoredAt)
  expect(x.server.status().lastApplied).toBeGreaterThan(restoredAt)
  expect(x.server.status().cluster?.clusterId).not.toBe(a.server.status().cluster?.clusterId)

  const newcomer = await open('z', { ...servers, z }, { join: true })
  const admin = openAdmin({ servers })
  await admin.addServer('z', z)
  await admin.close()
  await x.close()
  expect((await newcomer.get('new'))?.value).toBe(1)
  const again = await open('x', servers)
  expect((await again.get('color'))?.value).toBe('green')
})

/** Takes the backup `good` of one server, with two changes of a key, and returns the server. */
async function backUpColors(): Promise<MemberStore> {
  const servers = await addressesOf('a')
  const a = await open('a', servers, { bootstrap: true })
  await a.ready()
  await a.put('color', 'red')
  await a.put('color', 'green')
  expect(await backup(servers, 'good')).toMatchObject({ status: 0 })
  return a
}

test('after a restore, fencing tokens are higher, and old watches fail', async () => {
  const a = await backUpColors()
  const oldToken = await a.lock('ledger', ({ fencingToken }) => fencingToken)
  expect(await restore('good', 'x')).toMatchObject({ status: 0, stderr: '' })
  const servers = await addressesOf('x')
  const x = await open('x', servers)
  await x.ready()
  expect(x.server.status().machine).toMatchObject({ keys: 1, historyBytes: 0 })
  // A snapshot before the first change has no key with the current revision.
  expect(await backup(servers, 'second')).toMatchObject({ status: 0 })
  await x.close()
  const again = await open('x', servers)
  await again.ready()
  const changes = again.watch('color')
  expect(await again.lock('ledger', ({ fencingToken }) => fencingToken)).toBeGreaterThan(oldToken)
  await again.put('color', 'blue')
  expect((await changes.next()).value).toMatchObject({ entry: { value: 'blue', version: 3 } })
  const resumed = again.watch('color', { fromRevision: oldToken })
  await expect(resumed.next()).rejects.toMatchObject({ code: 'compacted' })
})

test('--bump-revision 0 restores the revision and the history exactly', async () => {
  await backUpColors()
  expect(await restore('good', 'x', '--bump-revision', '-1')).toMatchObject({ status: 2 })
  expect(await restore('good', 'x', '--bump-revision', '0')).toMatchObject({ status: 0 })
  const x = await open('x', await addressesOf('x'))
  await x.ready()
  const { value } = await x.watch('color', { fromRevision: 2 }).next()
  expect(value).toMatchObject({ entry: { value: 'red' } })
  expect(await x.put('color', 'blue')).toEqual({ revision: 4 })
})

test('servers that were restored with different revisions create no cluster', async () => {
  await backUpColors()
  await restore('good', 'x')
  await restore('good', 'y', '--bump-revision', '1000')
  const [x] = (await openAll(await addressesOf('x', 'y'))) as [MemberStore]
  const outcome = await waitFor('a refusal or a leader', () => {
    const { cluster, leaderId } = x.server.status()
    return cluster?.refusals[0] ?? leaderId
  })
  expect(outcome).toMatch(/from backup \w+\+1000\b/)
})

test('files that are not a whole backup, and used directories, are refused', async () => {
  const servers = await addressesOf('a')
  const [a] = (await openAll(servers, { bootstrap: true })) as [MemberStore]
  await a.put('color', 'green')
  await backup(servers, 'good')
  const path = (name: string): string => join(workplace.folder, name)
  const good = readFileSync(path('good'))
  const files = {
    shorter: good.subarray(0, -40),
    changed: Buffer.from(good).fill(7, 600, 601),
    other: Buffer.from('{"format":"another"}\n'),
    empty: Buffer.alloc(0),
  }
  for (const [name, bytes] of Object.entries(files)) writeFileSync(path(name), bytes)
  const problems = {
    shorter: /^kontiki restore: shorter is damaged: it has \d+ bytes instead of \d+; .*\n$/,
    changed: /^kontiki restore: changed is damaged: its checksum is wrong; use another backup\n$/,
    other: /^kontiki restore: other is not a backup of kontiki or etcd\n$/,
    empty: /^kontiki restore: empty is not a backup of kontiki or etcd\n$/,
    '/dev/null': /^kontiki restore: \/dev\/null is not a regular file; save the backup .*\n$/,
    missing: /^kontiki restore: cannot read missing: ENOENT: no such file or directory\n$/,
  }
  for (const [name, problem] of Object.entries(problems)) {
    const { status, stderr } = await restore(name, 'x')
    expect(status).toBe(1)
    expect(stderr).toMatch(problem)
    expect(existsSync(dataDirOf('x'))).toBe(false)
  }
  const used = await restore('good', 'a')
  expect(used).toMatchObject({ status: 1, stderr: expect.stringContaining('is not empty') })
})

test('a directory is refused as the file of a backup, before any data is read', async () => {
  const list = Object.values(await addressesOf('a')).join(',')
  expect(await workplace.run(['backup', '.', '--servers', list])).toMatchObject({
    status: 1,
    stderr: 'kontiki backup: . is a directory; name a file in it\n',
  })
})

test('a backup replaces neither a pipe nor a link to a directory', async () => {
  const list = Object.values(await addressesOf('a')).join(',')
  execFileSync('mkfifo', [join(workplace.folder, 'pipe')])
  symlinkSync('.', join(workplace.folder, 'link'))
  const failureOf = async (file: string) =>
    (await workplace.run(['backup', file, '--servers', list])).stderr
  expect(await failureOf('pipe')).toContain('pipe is not a regular file')
  expect(await failureOf('link')).toContain('link is a directory')
})

test('a restored server creates no cluster with one that has other data', async () => {
  const old = await addressesOf('a')
  await openAll(old, { bootstrap: true })
  await backup(old, 'good')
  expect(await restore('good', 'x')).toMatchObject({ status: 0 })
  const [x] = (await openAll(await addressesOf('x', 'y'), { bootstrap: true })) as [MemberStore]
  const refusal = await waitFor('the refusal', () => x.server.status().cluster?.refusals[0])
  expect(refusal).toMatch(/x, y from backup \w+.* start all with the same list and the same data/)
  expect(x.server.status().cluster?.standing).toBe('founding')
})

test('overlapping backups to one name each leave an intact file', async () => {
  const servers = await addressesOf('a')
  const [a] = (await openAll(servers, { bootstrap: true })) as [MemberStore]
  await a.put('color', 'green')
  // The first backup waits for a server that does not exist yet, with its file open.
  const later = await addressesOf('b')
  const first = backup(later, 'nightly')
  await waitFor('its file', () =>
    readdirSync(workplace.folder).some((one) => one.endsWith('.part')),
  )
  expect((await backup(servers, 'nightly')).status).toBe(0)
  const second = join(workplace.folder, 'second')
  linkSync(join(workplace.folder, 'nightly'), second)
  const bytes = readFileSync(second)
  await openAll(later, { bootstrap: true })
  const { status, stderr } = await first
  expect(readFileSync(second).equals(bytes)).toBe(true)
  // On a busy machine, the first backup may have given up before its server has started.
  if (status !== 0) expect(stderr).not.toContain('cannot write')
  expect((await restore('nightly', 'x')).status).toBe(0)
})

test('a full disk leaves neither a part of a backup nor of a directory', async () => {
  const servers = await addressesOf('a')
  const [a] = (await openAll(servers, { bootstrap: true })) as [MemberStore]
  await a.put('color', 'green')
  await backup(servers, 'good')
  const disk = new SmallDisk(join(workplace.folder, 'disk'), 64 * 1024)
  try {
    mkdirSync(join(disk.folder, 'data'))
    disk.fill('data')
    const file = join('disk', 'data', 'full')
    const list = Object.values(servers).join(',')
    const args = ['backup', file, '--servers', list]
    const written = await workplace.run(args, '', disk.environment)
    expect(written).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('has no space for the backup'),
    })
    const target = ['--id', 'x', '--data-dir', join('disk', 'data')]
    const restored = await workplace.run(['restore', 'good', ...target], '', disk.environment)
    expect(restored).toMatchObject({
      status: 1,
      stderr: expect.stringMatching(
        /no space for the new data directory, which needs about 41 MiB/,
      ),
    })
    expect(existsSync(join(workplace.folder, file))).toBe(false)
  } finally {
    disk.remove()
  }
})
