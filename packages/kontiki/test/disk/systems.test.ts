// The behaviour of other systems and of old runtimes, as far as Linux can imitate it.
import { once } from 'node:events'
import * as fs from 'node:fs'
import { createServer, Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Program, runNode } from '../../../../test/harness/running.ts'
import { requireLinux } from '../../../../test/harness/systems.ts'
import { retryWhileInUse } from '../../src/cluster/disk/durable-names.ts'
import { lockDirectory, lockSockets, removePath } from '../../src/cluster/disk/index.ts'
import { cgroupBytes, mayHaveFullBacklog } from '../../src/cluster/disk/system.ts'

const entry = new URL('../../dist/index.js', import.meta.url)

function imitate(platform: NodeJS.Platform): void {
  const spy = vi.spyOn(process, 'platform', 'get').mockReturnValue(platform)
  onTestFinished(() => spy.mockRestore())
}

function newFolder(): string {
  const folder = fs.mkdtempSync(join(tmpdir(), 'kontiki-systems-'))
  onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }))
  return folder
}

test.each([
  ['0::/pod/app', 'pod/memory.max', 500],
  ['0::/', 'memory.max', 500],
  ['4:memory:/pod/app\n0::/', 'memory/pod/memory.limit_in_bytes', 500],
  ['0::/pod/app', 'other/memory.max', Infinity],
  ['', 'memory.max', Infinity],
])('in the cgroup %j, a limit in %s gives %d bytes', (groups, file, bytes) => {
  const files = { '/proc/self/cgroup': groups, [`/sys/fs/cgroup/${file}`]: '500\n' }
  expect(cgroupBytes((path) => files[path] ?? 'max\n')).toBe(bytes)
})

test('only Windows repeats a rename that is not permitted', () => {
  const busyOnce = () =>
    vi.fn().mockImplementationOnce(() => {
      throw Object.assign(new Error('busy'), { code: 'EPERM' })
    })
  imitate('linux')
  expect(() => retryWhileInUse(busyOnce())).toThrow('busy')
  imitate('win32')
  const rename = busyOnce()
  retryWhileInUse(rename)
  expect(rename).toHaveBeenCalledTimes(2)
})

test('on Windows, a folder is removed when it is no longer busy', async () => {
  const folder = newFolder()
  imitate('win32')
  const busy = Object.assign(new Error('busy'), { code: 'EBUSY' })
  const spy = vi.spyOn(fs.promises, 'rm').mockRejectedValueOnce(busy)
  onTestFinished(() => spy.mockRestore())
  await removePath(folder)
  expect(fs.existsSync(folder)).toBe(false)
})

test('on Windows, a copy of a locked directory does not lead to its holder', async () => {
  const [before, root] = [process.cwd(), newFolder()]
  // Other systems take the address of a pipe for a relative path.
  process.chdir(root)
  onTestFinished(() => process.chdir(before))
  imitate('win32')
  const times = { pollMs: 25, leaseMs: 5, silenceMs: 25 }
  fs.mkdirSync('original')
  const lock = await lockDirectory('original', { times })
  onTestFinished(() => lock.release())
  fs.cpSync('original', 'copy', { recursive: true })
  ;(await lockDirectory('copy', { times })).release()
  await expect(lockDirectory('original', { times })).rejects.toMatchObject({ code: 'LOCKED' })
})

test('on macOS, the socket holds the lock without being readable for watchers', async (t) => {
  requireLinux(t, 'imitating macOS')
  const folder = newFolder()
  imitate('darwin')
  const lock = await lockDirectory(folder)
  onTestFinished(() => lock.release())
  const modes = lockSockets(folder).map(({ name }) => fs.statSync(join(folder, name)).mode & 0o777)
  expect(modes).toEqual([0o200])
  await expect(lockDirectory(folder)).rejects.toThrow('in use by another server')
})

test('on macOS, a plain file with the name of a lock has no holder', async () => {
  const folder = newFolder()
  fs.writeFileSync(join(folder, 'lock.1.00000000'), '')
  const spy = vi.spyOn(Socket.prototype, 'connect').mockImplementation(() => {
    throw Object.assign(new Error('not a socket'), { code: 'ENOTSOCK' })
  })
  onTestFinished(() => spy.mockRestore())
  ;(await lockDirectory(folder)).release()
  expect(fs.readdirSync(folder)).toEqual([])
})

test('on macOS, a process that is older than its socket keeps the lock', async ({ skip }) => {
  skip(process.platform === 'win32' || !fs.existsSync('/bin/ps'), 'needs ps')
  const path = join(tmpdir(), `kontiki-socket-${process.pid}`)
  const server = createServer().listen(path)
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  imitate('darwin')
  expect(await mayHaveFullBacklog(process.ppid, path)).toBe(true)
  expect(await mayHaveFullBacklog(2 ** 22, path)).toBe(false)
  fs.utimesSync(path, 1, 1)
  expect(await mayHaveFullBacklog(process.ppid, path)).toBe(false)
})

test('a start with too few descriptors names the limit', async (t) => {
  requireLinux(t, 'ulimit')
  const code = `import { closeSync, openSync } from 'node:fs'
    import { openStore } from '${entry}'
    const held = []
    try {
      for (;;) held.push(openSync('/dev/null'))
    } catch {}
    for (const descriptor of held.slice(0, 10)) closeSync(descriptor)
    await openStore({ dataDir: 'data' }).catch(({ code, message }) => console.log(code, message))
    process.exit()`
  const limited = ['sh', '-c', 'ulimit -n 512; exec "$0" "$@"', process.execPath]
  const program = new Program([...limited, '--input-type=module', '-e', code], { cwd: newFolder() })
  expect((await program.ended).stdout).toMatch(/^UNUSABLE .*ulimit -n/)
})

test.each([
  ["delete require('zlib').crc32", 'Node.js 20.19, 22.12 or later'],
  ["process.versions.deno = '2.5.7'; delete process.constrainedMemory", 'Deno 2.7 or later'],
  ["process.versions.bun = '1.3.14'", 'Bun 1.4 or later'],
])('an old runtime gets one message: %s', async (age, needed) => {
  const open = "({ openStore }) => openStore({ storage: 'memory' })"
  const code = `${age}; import('${entry}').then(${open}).then((store) => store.close())`
  const { stderr } = await runNode(['-e', code])
  expect(stderr.match(/Kontiki needs [^;]*/g)).toEqual([`Kontiki needs ${needed}`])
})
