/** Each operation that copies the state names the disk that is too small, and the size it needs. */
import { mkdirSync, readdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { defineDatabase } from '@kontiki/sqlite'
import { openAdmin, openStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, type TestContext, test } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { SmallDisk } from '../../../../test/harness/small-disk.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'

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
  const [a = '', b = '', c = ''] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const admin = openAdmin({ servers: { a } })
  onTestFinished(() => admin.close())
  const warnings: string[] = []
  const open = async (id: 'a' | 'b' | 'c', folder: string) => {
    const store = await openStore({
      ...{ id, dataDir: join(place.folder, folder), timeoutMs: 60_000, segmentBytes: 256 * 1024 },
      ...(id === 'a'
        ? { servers: { a }, bootstrap: true }
        : { servers: { [id]: { b, c }[id] }, join: true }),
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
  return { place, a, b, c, admin, open, openFilled, leave, free, expectWarning }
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
  const { place, a, openFilled, leave } = await setUp(context)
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
  const restore = ['restore', 'saved', '--id', 'a', '--data-dir', 'small/new']
  expect(await failureOf(restore)).toMatch(/small\/new has no space .* needs about 57 MiB/)
  expect(readdirSync(join(place.folder, 'small'))).toEqual(['ballast'])
  // The snapshot fits, but the database that the first start unpacks from it does not.
  leave(30)
  expect(await place.run(restore)).toMatchObject({
    status: 0,
    stdout: expect.stringContaining('had TLS or a secret, pass that setting too'),
    stderr: expect.stringMatching(/small\/new has no space for the first start, .* about 33 MiB/),
  })
  rmSync(join(place.folder, 'small/new'), { recursive: true })
  leave(57)
  expect(await place.run(restore)).toMatchObject({ status: 0, stderr: '' })
})

test('an import', { timeout }, async (context) => {
  const { place, open, leave, free } = await setUp(context)
  const { db } = (await open('a', 'small/a')).machines
  const file = join(place.folder, 'plain')
  await db.run('INSERT INTO files VALUES (zeroblob(8 * 1024 * 1024))')
  await db.backup(file)
  await db.run('DELETE FROM files')
  const texts: string[] = []
  const listener = ({ message }: Error): void => void texts.push(message)
  process.on('warning', listener)
  onTestFinished(() => void process.off('warning', listener))
  leave(1)
  const importing = db.import(file).catch(listener)
  const need = /the import of .*plain needs about 33 MiB of free space on each member/
  await waitFor('the size', () => texts.some((text) => need.test(text)), 60_000)
  free()
  await importing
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
  // The leader pauses for up to 20 s after a failed copy.
  { small: 'a', problem: noCopy, settings: { stallTimeoutMs: timeout } },
  { small: 'b', problem: /the disk of b has no space for the leader's snapshot, .* about 17 MiB/ },
])('a new member, if the disk of $small is too small', { timeout }, async (given, context) => {
  const { b, admin, open, openFilled, leave, free, expectWarning } = await setUp(context)
  const folderOf = (id: string): string => (id === given.small ? `small/${id}` : id)
  await openFilled(folderOf('a'))
  const joining = await open('b', folderOf('b'))
  leave(4)
  const lines: string[] = []
  const adding = admin.addServer('b', b, {
    ...given.settings,
    onProgress: (line) => lines.push(line),
  })
  await waitFor('the cause', () => lines.some((line) => given.problem.test(line)), 60_000)
  await expectWarning(given.problem)
  free()
  await adding
  expect(await joining.machines.db.get('SELECT count(*) AS n FROM files')).toEqual({ n: 1 })
})

test('a new member with space for the snapshot, but not for its files', { timeout }, async (t) => {
  const { b, admin, open, openFilled, leave, free, expectWarning } = await setUp(t)
  await openFilled('a')
  const joining = await open('b', 'small/b')
  leave(12)
  const problem = /the disk of b has no space for the files in its snapshot, .* 8\.\d MiB/
  const stop = new AbortController()
  const onProgress = (line: string): void => void (problem.test(line) && stop.abort())
  const adding = admin.addServer('b', b, { onProgress, signal: stop.signal })
  await expect(adding).rejects.toMatchObject({ code: 'ABORTED' })
  await expectWarning(problem)
  expect((await admin.members()).members.at(-1)).toMatchObject({ id: 'b', part: 'learner' })
  free()
  await admin.addServer('b', b)
  expect(await joining.machines.db.get('SELECT count(*) AS n FROM files')).toEqual({ n: 1 })
})

test('a backup comes from the follower that has space', { timeout }, async (context) => {
  const { place, b, c, admin, open, openFilled, leave, expectWarning } = await setUp(context)
  await openFilled('a')
  for (const [id, at, folder] of [
    ['b', b, 'small/b'],
    ['c', c, 'c'],
  ] as const) {
    await open(id, folder)
    await admin.addServer(id, at)
  }
  await admin.transferLeadership('a')
  // The small member holds the snapshot that it has received until it takes its own.
  const isSmall = async () => (await admin.takeSnapshot(b)).snapshotBytes < mebi
  await expect.poll(isSmall, { timeout: 60_000 }).toBe(true)
  leave(4)
  const hasFailed = expectWarning(/the disk of b has no space for a copy/).then(() => true)
  // The follower with the longer log is asked first. A busy machine may have made b the leader.
  do {
    await admin.transferLeadership('a')
    expect(await place.run(['backup', 'saved', '--servers', b])).toMatchObject({ status: 0 })
  } while (!(await Promise.race([hasFailed, false])))
})

test('a backup skips a follower whose database cannot grow', { timeout }, async (context) => {
  const { b, admin, open, leave } = await setUp(context)
  const { db } = (await open('a', 'a')).machines
  const follower = await open('b', 'small/b')
  await admin.addServer('b', b)
  await db.run('CREATE TABLE large (content)')
  await follower.machines.db.ready()
  await admin.transferLeadership('a')
  leave(1)
  await db.run('INSERT INTO large VALUES (zeroblob(3000000))')
  const header = await admin.backup({ signal: AbortSignal.timeout(50_000) }).next()
  expect(JSON.parse(String(header.value))).toMatchObject({ server: 'a' })
})

test('a check removes the copies that killed checks have left', { timeout }, async (context) => {
  const { place, openFilled } = await setUp(context)
  await (await openFilled('a')).close()
  const TMPDIR = join(place.folder, 'small')
  const running = `kontiki-check-${process.pid}-abcdef`
  for (const name of [running, `kontiki-check-${2 ** 30}-abcdef`]) mkdirSync(join(TMPDIR, name))
  expect((await place.run(['inspect', 'a'], '', { TMPDIR })).status).toBe(0)
  expect(readdirSync(TMPDIR)).toEqual([running])
})

test.for(['uses its reserve', 'waits'])(
  'a start on a full disk %s',
  { timeout },
  async (does, context) => {
    const { place, open, leave, free } = await setUp(context)
    const first = await open('a', 'small/a')
    await first.machines.db.run('INSERT INTO files VALUES (1)')
    await first.close()
    if (does === 'waits') rmSync(join(place.folder, 'small/a/reserve'))
    leave(0)
    const freeIfWaiting = ({ message }: Error): void => {
      if (does === 'waits' && message.includes('no space for the start')) free()
    }
    process.on('warning', freeIfWaiting)
    onTestFinished(() => void process.off('warning', freeIfWaiting))
    const store = await open('a', 'small/a')
    free()
    await store.ready()
    await waitFor('space', () => store.health().ok, 60_000)
    await store.machines.db.run('INSERT INTO files VALUES (2)')
    expect((await store.machines.db.table('SELECT * FROM files')).rows).toEqual([[1], [2]])
  },
)
