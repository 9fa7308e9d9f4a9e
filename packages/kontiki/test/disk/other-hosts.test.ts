// A holder on another host is played by its record: its socket would refuse connections anyway.
import * as fs from 'node:fs'
import { hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { requireLinux } from '../../../../test/harness/systems.ts'
import { sharedSystem } from '../../src/cluster/disk/durable-names.ts'
import { guardedSystem } from '../../src/cluster/disk/guarded-system.ts'
import { directoryHolder, lockDirectory, NodeDisk } from '../../src/cluster/disk/index.ts'
import { askHolder, LockRecord } from '../../src/cluster/disk/lock-record.ts'
import { mountOf, sharesSockets } from '../../src/cluster/disk/system.ts'
import { observeHolder, revoke } from '../../src/cluster/disk/takeover.ts'
import { openStore } from '../../src/index.ts'

const times = { pollMs: 25, leaseMs: 5, silenceMs: 100 }
const far = { host: 'far', id: 'boot:1', isLocal: false }
const segment = 'segment-0000000001.log'

function newDirectory(): string {
  const directory = fs.mkdtempSync(join(tmpdir(), 'kontiki-hosts-'))
  onTestFinished(() => fs.rmSync(directory, { recursive: true, force: true }))
  return directory
}

function heldFromAfar() {
  const directory = newDirectory()
  const path = join(directory, 'lock.7.0000abcd')
  return { directory, path, record: new LockRecord(path, far, times) }
}

function repeat(action: () => void): void {
  const timer = setInterval(action, 5)
  onTestFinished(() => clearInterval(timer))
}

function lockIn(directory: string): string {
  const record = fs.readdirSync(directory).find((name) => name.endsWith('.host')) as string
  return join(directory, record.replace('.host', ''))
}

test('a holder that answers keeps the directory, and the refusal names it', async () => {
  const { directory, record } = heldFromAfar()
  repeat(() => record.read())
  await expect(lockDirectory(directory, { times })).rejects.toMatchObject({
    code: 'LOCKED',
    message: expect.stringContaining('in use by process 7 on far;'),
  })
  expect(await directoryHolder(directory)).toBe('process 7 on far')
  expect(record.read()).toBeNull()
})

test('without sockets, a holder whose record names no network namespace is asked', async (t) => {
  requireLinux(t, 'abstract sockets')
  const directory = newDirectory()
  const record = new LockRecord(join(directory, 'lock.7.0000abcd'), mountOf(directory), times)
  repeat(() => record.read())
  await expect(lockDirectory(directory, { socket: 'abstract', times })).rejects.toThrow('process 7')
})

test('a server warns while it waits for the lock of another host', async () => {
  const { directory } = heldFromAfar()
  const stop = new AbortController()
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => stop.abort())
  onTestFinished(() => warn.mockRestore())
  await expect(openStore({ dataDir: directory, signal: stop.signal })).rejects.toThrow()
  expect(warn).toHaveBeenCalledWith(
    expect.stringMatching(/locked by process 7 on far; .* takes over after about 12 s$/),
    expect.objectContaining({ code: 'KONTIKI_DIRECTORY_LOCKED' }),
  )
})

test('a silent holder is replaced, and learns that after its successor has ended', async () => {
  const { directory, record } = heldFromAfar()
  expect(record.problem()).toBeNull()
  ;(await lockDirectory(directory, { times })).release()
  expect(record.problem()?.message).toContain(`by process ${process.pid} on ${hostname()}`)
})

test.for([segment, 'machines/main/1.sqlite-wal'])(
  'a late write of the former holder does not reach %s, even after an unfinished takeover',
  async (name, context) => {
    requireLinux(context, 'replacing an open file')
    const { directory, path } = heldFromAfar()
    fs.mkdirSync(join(directory, 'machines/main'), { recursive: true })
    const descriptor = fs.openSync(join(directory, name), 'w')
    fs.writeSync(descriptor, 'kept')
    revoke(path)
    ;(await lockDirectory(directory, { times })).release()
    fs.writeSync(descriptor, 'late', 0)
    fs.closeSync(descriptor)
    expect(fs.readFileSync(join(directory, name), 'utf8')).toBe('kept')
  },
)

test('one of several processes replaces a silent holder', async () => {
  const { directory } = heldFromAfar()
  const ends = await Promise.allSettled([1, 2, 3].map(() => lockDirectory(directory, { times })))
  const locks = ends.flatMap((end) => (end.status === 'fulfilled' ? [end.value] : []))
  for (const lock of locks) lock.release()
  expect(locks).toHaveLength(1)
})

test('a holder without a record counts as running while it writes', async () => {
  const directory = newDirectory()
  const path = join(directory, 'lock.7.0000abcd')
  fs.writeFileSync(path, '')
  expect(await observeHolder(path, times)).toBe('silent')
  repeat(() => fs.appendFileSync(join(directory, segment), '.'))
  expect(await observeHolder(path, times)).toBe('running')
})

test('a deleted lock is not renewed beside that of another host', async () => {
  const directory = newDirectory()
  const lock = await lockDirectory(directory, { times })
  onTestFinished(() => lock.release())
  fs.rmSync(lockIn(directory))
  const other = new LockRecord(join(directory, 'lock.7.0000abcd'), far, times)
  await expect(lock.renew()).rejects.toThrow('process 7 on far')
  expect(other.read()).toBeNull()
})

test('a refused connection proves death only on one mount, or on a local file system', () => {
  const local = { host: 'near', id: 'boot:2', isLocal: true }
  expect(sharesSockets(far, far)).toBe(true)
  expect(sharesSockets(local, { ...far, isLocal: true })).toBe(true)
  expect(sharesSockets(far, { ...far, id: 'boot:2' })).toBe(false)
  expect(sharesSockets(far, { ...far, host: 'clone' })).toBe(false)
  expect([sharesSockets(far, local), sharesSockets(local, far)]).toEqual([false, false])
})

test('a write fails if the lock is revoked before it ends, and no change follows', async () => {
  let problem: Error | null = null
  const disk = new NodeDisk(newDirectory(), { system: guardedSystem(fs, () => problem) })
  disk.create('file', Uint8Array.of(0), 1)
  const file = disk.open('file')
  const write = (byte: number) =>
    new Promise((done) => file.writeDurably([Buffer.of(byte)], 0, done))
  const begun = write(1)
  problem = new Error('revoked')
  expect([await begun, await write(2)]).toEqual([problem, problem])
  file.close()
  expect(() => disk.remove('file')).toThrow(problem)
  expect(await new Promise((done) => disk.removeLater('file', done))).toBe(problem)
  expect([...disk.read('file')]).toEqual([1])
})

test.each([
  [4, 4, false],
  [5, 0, true],
  [0, 5, true],
  [5, -60_000, true],
])('after %i ms, and %i ms of the wall clock, a lease of 5 ms has ended: %s', (ms, wallMs, is) => {
  const monotonic = vi.spyOn(performance, 'now').mockReturnValue(1000)
  const wall = vi.spyOn(Date, 'now').mockReturnValue(1e12)
  try {
    const { path, record } = heldFromAfar()
    expect(record.problem()).toBeNull()
    revoke(path)
    monotonic.mockReturnValue(1000 + ms)
    wall.mockReturnValue(1e12 + wallMs)
    // Only after the end of its lease does the holder read its record again.
    expect(record.problem() !== null).toBe(is)
  } finally {
    monotonic.mockRestore()
    wall.mockRestore()
  }
})

test('a store that was replaced during a suspend answers no read, and stops', async () => {
  const dataDir = newDirectory()
  const store = await openStore({ dataDir })
  onTestFinished(() => store.close())
  const failed = new Promise((resolve) => store.server.on('error', resolve))
  await store.put('key', 1)
  revoke(lockIn(dataDir))
  const { now } = Date
  const clock = vi.spyOn(Date, 'now').mockImplementation(() => now() + 1000)
  onTestFinished(() => clock.mockRestore())
  await expect(store.get('key')).rejects.toMatchObject({ code: 'SERVER_FAILED' })
  expect(await failed).toMatchObject({ code: 'LOCKED' })
})

test('the signal ends the wait for a silent holder', async () => {
  const { directory, record } = heldFromAfar()
  const opening = openStore({ dataDir: directory, signal: AbortSignal.timeout(50) })
  await expect(opening).rejects.toMatchObject({ name: 'TimeoutError' })
  expect(record.read()).toBeNull()
})

test.for([
  { code: 'EBUSY', failing: ['r', 'r+'], stops: false },
  { code: 'ENOSPC', failing: ['r+'], stops: false },
  { code: 'EIO', failing: ['r', 'r+'], stops: true },
])('$code from the record stops its holder: $stops', ({ code, failing, stops }) => {
  const { path, record } = heldFromAfar()
  askHolder(path)
  const spy = vi.spyOn(sharedSystem, 'openSync').mockImplementation((file, flags) => {
    if (failing.includes(String(flags))) throw Object.assign(new Error(code), { code })
    return fs.openSync(file, flags)
  })
  onTestFinished(() => spy.mockRestore())
  expect(record.read() !== null).toBe(stops)
  revoke(path)
  expect(record.read()).toMatchObject({ code: 'LOCKED' })
})

test('a takeover on a full disk keeps a database and its write-ahead log together', async () => {
  const { directory } = heldFromAfar()
  fs.mkdirSync(join(directory, 'machines'))
  const paths = ['', '-shm', '-wal'].map((ending) => join(directory, `machines/1.sqlite${ending}`))
  for (const path of paths) fs.writeFileSync(path, 'data')
  const inodes = () => paths.map((path) => fs.statSync(path).ino)
  const before = inodes()
  const full = Object.assign(new Error('full'), { code: 'ENOSPC' })
  vi.spyOn(fs.promises, 'copyFile').mockRejectedValueOnce(full)
  vi.spyOn(sharedSystem, 'openSync').mockImplementation((file, flags) => {
    if (flags === 'r+' && String(file).endsWith('.host')) throw full
    return fs.openSync(file, flags)
  })
  onTestFinished(() => void vi.restoreAllMocks())
  ;(await lockDirectory(directory, { times })).release()
  expect(inodes()).toEqual(before)
})
