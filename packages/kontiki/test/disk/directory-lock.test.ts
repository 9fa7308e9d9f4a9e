// One process per directory, tested with real processes: a process leaves nothing behind, however
// it ends.
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { Program } from '../../../../test/harness/running.ts'
import { requireLinux } from '../../../../test/harness/systems.ts'
import { DirectoryError, type DirectoryLock, lockDirectory } from '../../src/cluster/disk/index.ts'
import { type Compiled, compile } from './compiled.ts'

let compiled: Compiled
let holderScript: string
let rivalScript: string
let directory: string
const children: Program[] = []

beforeAll(() => {
  compiled = compile()
  holderScript = compiled.script(
    'holder.js',
    `import { lockDirectory } from './cluster/disk/index.js'
    const [path, socket, then] = process.argv.slice(2)
    await lockDirectory(path, socket === 'default' ? {} : { socket })
    console.log('locked')
    if (then === 'stay') process.stdin.resume()`,
  )
  // Locks the directory again and again. While it has the lock, a file that must not exist proves
  // that it is alone.
  rivalScript = compiled.script(
    'rival.js',
    `import { openSync, closeSync, unlinkSync } from 'node:fs'
    import { lockDirectory } from './cluster/disk/index.js'
    const [path, socket, rounds] = process.argv.slice(2)
    let held = 0
    const end = Date.now() + 15000
    while (held < Number(rounds) && Date.now() < end) {
      let lock
      try {
        lock = await lockDirectory(path, socket === 'default' ? {} : { socket })
      } catch (error) {
        if (error.code !== 'LOCKED') throw error
        continue
      }
      closeSync(openSync(path + '/alone', 'wx'))
      await new Promise((go) => setTimeout(go, 2))
      unlinkSync(path + '/alone')
      lock.release()
      held++
      await new Promise((go) => setTimeout(go, Math.random() * 10))
    }
    console.log(held)`,
  )
})

afterAll(() => compiled.remove())

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'kontiki-lock-'))
})

afterEach(async () => {
  for (const child of children.splice(0)) await child.kill()
  rmSync(directory, { recursive: true, force: true })
})

function start(script: string, ...args: string[]): Program {
  const child = new Program([process.execPath, script, ...args])
  children.push(child)
  return child
}

async function refusal(locked: Promise<DirectoryLock>): Promise<DirectoryError> {
  const error = await locked.then(
    (lock) => {
      lock.release()
      return null
    },
    (reason: unknown) => reason,
  )
  if (error instanceof DirectoryError) return error
  throw error ?? new Error('the directory was not locked')
}

describe.each(['default', 'abstract'] as const)('the lock, socket: %s', (socket) => {
  const options = socket === 'default' ? {} : { socket }
  if (socket === 'abstract') beforeEach((t) => requireLinux(t, 'abstract sockets'))

  test('refuses a second process and names the first', async () => {
    const holder = start(holderScript, directory, socket, 'stay')
    await holder.shows(/^locked$/m)
    const error = await refusal(lockDirectory(directory, options))
    expect(error).toMatchObject({ code: 'LOCKED', pid: holder.child.pid })
    expect(error.message).toBe(
      `the data directory ${directory} is in use by process ${holder.child.pid}; stop it first, ` +
        'or give this server a directory of its own',
    )
  })

  test('is released as soon as its holder is killed', async () => {
    for (let round = 0; round < 2; round++) {
      const holder = start(holderScript, directory, socket, 'stay')
      await holder.shows(/^locked$/m)
      await refusal(lockDirectory(directory, options))
      await holder.kill()
      const lock = await lockDirectory(directory, options)
      lock.release()
      expect(readdirSync(directory)).toEqual([])
    }
  })

  test('stays while its holder is suspended', async (t) => {
    requireLinux(t, 'SIGSTOP')
    const holder = start(holderScript, directory, socket, 'stay')
    await holder.shows(/^locked$/m)
    holder.child.kill('SIGSTOP')
    const error = await refusal(lockDirectory(directory, options))
    expect(error.pid).toBe(socket === 'default' ? holder.child.pid : null)
    holder.child.kill('SIGCONT')
  })

  test('keeps no process running, and is released when a process ends by itself', async () => {
    const holder = start(holderScript, directory, socket, 'end')
    expect((await holder.ended).status).toBe(0)
    const lock = await lockDirectory(directory, options)
    lock.release()
  })

  test('refuses the same process, too, until it is released', async () => {
    const lock = await lockDirectory(directory, options)
    expect((await refusal(lockDirectory(directory, options))).pid).toBe(process.pid)
    lock.release()
    const again = await lockDirectory(directory, options)
    again.release()
    expect(readdirSync(directory)).toEqual([])
  })

  test('has one holder at a time, however many processes want it', async () => {
    const rivals = Array.from({ length: 4 }, () => start(rivalScript, directory, socket, '8'))
    for (const rival of rivals) {
      expect(await rival.ended).toMatchObject({ status: 0, stderr: '' })
    }
    const held = rivals.map(({ stdout }) => Number(stdout))
    // As many as requested, or as many as there was time for.
    expect(held.reduce((a, b) => a + b)).toBeGreaterThan(0)
    expect(readdirSync(directory)).toEqual([])
  })
})

test('a path that is too long for a socket can be locked as well', async () => {
  const deep = join(directory, 'x'.repeat(120), 'y'.repeat(120))
  mkdirSync(deep, { recursive: true })
  const holder = start(holderScript, deep, 'default', 'stay')
  await holder.shows(/^locked$/m)
  expect((await refusal(lockDirectory(deep))).pid).toBe(holder.child.pid)
  await holder.kill()
  const lock = await lockDirectory(deep)
  lock.release()
})

test('off Linux, a long path is reached through a link that is removed again', async (t) => {
  requireLinux(t, 'imitating macOS')
  const deep = join(directory, 'x'.repeat(120))
  mkdirSync(deep)
  const script = compiled.script(
    'mac.js',
    `import { readdirSync } from 'node:fs'
    import { lockDirectory } from './cluster/disk/index.js'
    Object.defineProperty(process, 'platform', { value: 'darwin' })
    process.env.TMPDIR = process.argv[3]
    await lockDirectory(process.argv[2])
    const second = await lockDirectory(process.argv[2]).catch(({ code }) => code)
    console.log(second, readdirSync(process.argv[3]).length)`,
  )
  expect((await start(script, deep, directory).ended).stdout).toBe('LOCKED 1\n')
})

test('a file system that cannot change the mode of a socket can be locked', async () => {
  const script = compiled.script(
    'shared-folder.js',
    `import fs from 'node:fs'
    import { syncBuiltinESMExports } from 'node:module'
    import { lockDirectory } from './cluster/disk/index.js'
    fs.chmodSync = () => { throw Object.assign(new Error('invalid'), { code: 'EINVAL' }) }
    syncBuiltinESMExports()
    await lockDirectory(process.argv[2])
    console.log(await lockDirectory(process.argv[2]).catch(({ code }) => code))`,
  )
  expect((await start(script, directory).ended).stdout).toBe('LOCKED\n')
})

test('a file that only looks like a socket does not count as a holder', async () => {
  writeFileSync(join(directory, 'lock.1.00000000'), '')
  writeFileSync(join(directory, 'lock.txt'), '')
  const lock = await lockDirectory(directory)
  lock.release()
  expect(readdirSync(directory)).toEqual(['lock.txt'])
})

test('a holder whose answer never ends has no process id', async (t) => {
  requireLinux(t, 'abstract sockets')
  const { dev, ino } = statSync(directory, { bigint: true })
  const endless = createServer((socket) => {
    const writeMore = (error?: Error | null): void => {
      if (!error) socket.write('1'.repeat(1000), writeMore)
    }
    socket.on('error', () => socket.destroy())
    writeMore()
  })
  await once(endless.listen(`\0kontiki:${dev}:${ino}`), 'listening')
  const error = await refusal(lockDirectory(directory, { socket: 'abstract' }))
  expect(error.pid).toBe(null)
  endless.close()
})

test('an abstract socket in another network namespace keeps the directory', async (t) => {
  const flags = ['--user', '--map-root-user', '--net']
  t.skip(spawnSync('unshare', [...flags, 'true']).status !== 0, 'needs network namespaces')
  const command = [process.execPath, holderScript, directory, 'abstract', 'stay']
  const holder = new Program(['unshare', ...flags, ...command])
  children.push(holder)
  await holder.shows(/^locked$/m)
  const error = await refusal(lockDirectory(directory, { socket: 'abstract' }))
  expect(error.message).toContain(`in use by process ${holder.child.pid} on`)
  await holder.kill()
  const times = { pollMs: 25, leaseMs: 5, silenceMs: 100 }
  ;(await lockDirectory(directory, { socket: 'abstract', times })).release()
})

test('two directories have two locks', async () => {
  const other = join(directory, 'other')
  mkdirSync(other)
  const locks = [await lockDirectory(directory), await lockDirectory(other)]
  for (const lock of locks) lock.release()
  expect(readdirSync(other)).toEqual([])
})

test('a directory that does not exist has its own error', async () => {
  await expect(lockDirectory(join(directory, 'none'))).rejects.toThrow(/ENOENT|EACCES/)
})
