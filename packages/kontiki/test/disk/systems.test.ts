// The behaviour of other systems and of old runtimes, as far as Linux can imitate it.
import { once } from 'node:events'
import * as fs from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { runNode } from '../../../../test/harness/running.ts'
import { changeName } from '../../src/disk/durable-names.ts'
import { lockDirectory } from '../../src/disk/index.ts'
import { cgroupBytes, mayHaveFullBacklog } from '../../src/disk/system.ts'

function imitate(platform: NodeJS.Platform): void {
  const spy = vi.spyOn(process, 'platform', 'get').mockReturnValue(platform)
  onTestFinished(() => spy.mockRestore())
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
  expect(() => changeName(busyOnce())).toThrow('busy')
  imitate('win32')
  const rename = busyOnce()
  changeName(rename)
  expect(rename).toHaveBeenCalledTimes(2)
})

test('on Windows, a copy of a locked directory does not lead to its holder', async () => {
  const [before, root] = [process.cwd(), fs.mkdtempSync(join(tmpdir(), 'kontiki-copy-'))]
  // Other systems take the address of a pipe for a relative path.
  process.chdir(root)
  onTestFinished(() => {
    process.chdir(before)
    fs.rmSync(root, { recursive: true })
  })
  imitate('win32')
  const times = { pollMs: 25, leaseMs: 5, silenceMs: 25 }
  fs.mkdirSync('original')
  const lock = await lockDirectory('original', { times })
  onTestFinished(() => lock.release())
  fs.cpSync('original', 'copy', { recursive: true })
  ;(await lockDirectory('copy', { times })).release()
  await expect(lockDirectory('original', { times })).rejects.toMatchObject({ code: 'LOCKED' })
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

test.each([
  ["delete require('zlib').crc32", 'Node.js 20.19, 22.12 or later'],
  ["process.versions.deno = '2.5.7'; delete process.constrainedMemory", 'Deno 2.7 or later'],
  ["process.versions.bun = '1.3.14'", 'Bun 1.4 or later'],
])('an old runtime gets one message: %s', async (age, needed) => {
  const entry = new URL('../../dist/index.js', import.meta.url)
  const open = "({ openStore }) => openStore({ storage: 'memory' })"
  const code = `${age}; import('${entry}').then(${open}).then((store) => store.close())`
  const { stderr } = await runNode(['-e', code])
  expect(stderr.match(/Kontiki needs [^;]*/g)).toEqual([`Kontiki needs ${needed}`])
})
