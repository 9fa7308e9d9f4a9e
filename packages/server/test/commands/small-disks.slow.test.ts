/** Each operation that copies the state names the disk that is too small, and the size it needs. */
import { readdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { defineDatabase } from '@kontiki/sqlite'
import { openAdmin, openStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, type TestContext, test } from 'vitest'
import { provideDriver } from '../../../../scripts/sqlite/driver.ts'
import { Workplace } from '../../../../test/harness/running.ts'
import { SmallDisk } from '../../../../test/harness/small-disk.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'

const mebi = 1024 * 1024
const timeout = 180_000

beforeAll(async () => void (await provideDriver()), 900_000)

/** Returns tools for members with 8 MiB of data. The folder `small` is a file system of its own. */
async function setUp(context: TestContext) {
  const place = new Workplace()
  const disk = new SmallDisk(join(place.folder, 'small'), 96 * mebi)
  onTestFinished(() => {
    disk.remove()
    place.remove()
  })
  if (!disk.isMounted) context.skip('this user cannot mount a small file system')
  const [a = '', b = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const admin = openAdmin({ servers: { a } })
  onTestFinished(() => admin.close())
  const warnings: string[] = []
  const open = async (id: 'a' | 'b', folder: string) => {
    const store = await openStore({
      ...{ id, dataDir: join(place.folder, folder), timeoutMs: 60_000, segmentBytes: 256 * 1024 },
      ...(id === 'a' ? { servers: { a }, bootstrap: true } : { servers: { b }, join: true }),
      machines: { db: defineDatabase({ migrations: ['CREATE TABLE files (content)'] }) },
      raft: { trailingEntriesMax: 0 },
    })
    store.server.on('warning', ({ code, text }) => warnings.push(`${code} ${text}`))
    store.server.on('error', ({ message }) => warnings.push(`error ${message}`))
    onTestFinished(() => store.close().catch(() => {}))
    return store
  }
  const openFilled = async (folder: string) => {
    const store = await open('a', folder)
    await store.machines.db.run('INSERT INTO files VALUES (zeroblob(8 * 1024 * 1024))')
    await admin.takeSnapshot(a)
    await store.put('key', 'after the first snapshot')
    await admin.takeSnapshot(a)
    return store
  }
  const ballast = join(disk.folder, 'ballast')
  const free = (): void => rmSync(ballast, { force: true })
  const leave = (mebibytes: number): void => {
    free()
    const { bavail, bsize } = statfsSync(disk.folder)
    writeFileSync(ballast, Buffer.alloc(bavail * bsize - mebibytes * mebi, 1))
  }
  const expectWarning = (pattern: RegExp) =>
    waitFor(String(pattern), () => warnings.some((one) => pattern.test(one)), 60_000)
  return { place, a, b, admin, open, openFilled, leave, free, expectWarning }
}

const noCopy = /the disk of a has no space for a copy of its data .*, which needs about 8\.\d MiB/

test('a backup, on the disk of the member', { timeout }, async (context) => {
  const { place, a, admin, openFilled, leave, free, expectWarning } = await setUp(context)
  const store = await openFilled('small/a')
  leave(4)
  await expect(admin.backup().next()).rejects.toMatchObject({
    code: 'DISK_FULL',
    message: expect.stringMatching(noCopy),
  })
  await expectWarning(new RegExp(`^SNAPSHOT_FAILED ${noCopy.source}`))
  const explained = await place.run(['explain', '--servers', a])
  expect(explained.status).toBe(1)
  expect(explained.stdout.replace(/\s+/g, ' ')).toMatch(noCopy)
  await expect(store.machines.db.backup(join(place.folder, 'small/plain'))).rejects.toThrow(
    /plain has no space for the backup, which needs about 8\.\d MiB/,
  )
  free()
  expect(await place.run(['backup', 'saved', '--servers', a])).toMatchObject({ status: 0 })
  expect(store.server.status().snapshotFailure).toBeUndefined()
})

test('the file of a backup, a restore and a check', { timeout }, async (context) => {
  const { place, a, openFilled, leave, free } = await setUp(context)
  const store = await openFilled('a')
  const failureOf = async (args: string[], env = {}) => (await place.run(args, '', env)).stderr
  leave(4)
  expect(await failureOf(['backup', 'small/saved', '--servers', a])).toMatch(
    /the disk of small\/saved has no space for the backup, which needs about 8\.\d MiB/,
  )
  await place.run(['backup', 'saved', '--servers', a])
  await store.close()
  expect(await failureOf(['inspect', 'a'], { TMPDIR: join(place.folder, 'small') })).toMatch(
    /small has no space for a temporary copy of .*, which needs about 8\.\d MiB/,
  )
  // The snapshot fits, but the database that the first start unpacks from it does not.
  leave(30)
  const restore = ['restore', 'saved', '--id', 'a', '--data-dir', 'small/new']
  expect(await failureOf(restore)).toMatch(/small\/new has no space .* needs about 48 MiB/)
  expect(readdirSync(join(place.folder, 'small'))).toEqual(['ballast'])
  free()
  expect((await place.run(restore)).status).toBe(0)
})

test('a snapshot of the keys', { timeout }, async (context) => {
  const { a, admin, open, leave } = await setUp(context)
  const store = await open('a', 'small/a')
  for (let count = 0; count < 6; count++) await store.put(`key-${count}`, 'x'.repeat(mebi - 1024))
  leave(2)
  await store.put('key', 'after all snapshots')
  await expect(admin.takeSnapshot(a)).rejects.toThrow(
    /the disk of a has no space for a snapshot, which needs about 6\.\d MiB; free some space/,
  )
})

test.for([
  { small: 'a', problem: noCopy },
  { small: 'b', problem: /the disk of b has no space for the leader's snapshot, .* about 16 MiB/ },
])('a new member, if the disk of $small is too small', { timeout }, async (given, context) => {
  const { b, admin, open, openFilled, leave, free, expectWarning } = await setUp(context)
  const folderOf = (id: string): string => (id === given.small ? `small/${id}` : id)
  await openFilled(folderOf('a'))
  const joining = await open('b', folderOf('b'))
  leave(4)
  await expect(admin.addServer('b', b)).rejects.toMatchObject({
    code: 'DISK_FULL',
    message: expect.stringMatching(given.problem),
  })
  await expectWarning(given.problem)
  free()
  await admin.addServer('b', b)
  expect(await joining.machines.db.get('SELECT count(*) AS n FROM files')).toEqual({ n: 1 })
})

test('a new member with space for the snapshot, but not for its files', { timeout }, async (t) => {
  const { b, admin, open, openFilled, leave, expectWarning } = await setUp(t)
  await openFilled('a')
  await open('b', 'small/b')
  leave(12)
  await admin.addServer('b', b, { votes: false })
  await expectWarning(/the disk of b has no space for the files in its snapshot, .* 8\.\d MiB/)
})
