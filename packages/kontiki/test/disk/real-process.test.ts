// Real processes on the real disk: one is killed while it saves, and one reaches the limit for the
// size of its files, which looks like a full disk to it.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import { Program } from '../../../../test/harness/running.ts'
import { requireLinux } from '../../../../test/harness/systems.ts'
import { Random } from '../../src/base/random.ts'
import { NodeDisk } from '../../src/cluster/disk/index.ts'
import type { Recovered } from '../../src/consensus/ports/index.ts'
import { openSegmentedLog } from '../../src/consensus/storage/index.ts'
import { checksum, identity } from '../storage/harness.ts'
import { type Compiled, compile } from './compiled.ts'

let compiled: Compiled
let script: string
let directory: string
const children: Program[] = []

beforeAll(() => {
  compiled = compile()
  // Saves one entry after the other, and prints each as soon as it is acknowledged.
  script = compiled.script(
    'saver.js',
    `import { writeSync } from 'node:fs'
    import { crc32 } from 'node:zlib'
    import { NodeDisk } from './cluster/disk/index.js'
    import { openSegmentedLog } from './consensus/storage/index.js'
    import { Random } from './base/random.js'
    const [path, segmentBytes, entryBytes] = process.argv.slice(2)
    const log = openSegmentedLog(new NodeDisk(path), {
      identity: ${JSON.stringify(identity)},
      checksum: (bytes, previous) => crc32(bytes, previous),
      random: new Random(process.pid + path),
      soon: setImmediate,
      segmentBytes: Number(segmentBytes),
    })
    log.space.watch(() => writeSync(1, log.space.isFull ? 'full\\n' : 'space\\n'))
    setInterval(() => log.space.recheck(), 20)
    let index = log.recover().entries.length
    function next() {
      index++
      const command = new Uint8Array(Number(entryBytes)).fill(index)
      const entries = [{ index, term: 1, kind: 'command', command }]
      log.save([{ currentTerm: 1, votedFor: 's1', truncateFrom: null, entries }], (error) => {
        if (error !== null) {
          writeSync(2, error.message)
          process.exit(1)
        }
        writeSync(1, index + '\\n')
        next()
      })
    }
    next()`,
  )
})

afterAll(() => compiled.remove())

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'kontiki-process-'))
})

afterEach(async () => {
  for (const child of children.splice(0)) await child.kill()
  rmSync(directory, { recursive: true, force: true })
})

function start(command: string, ...args: string[]): Program {
  const child = new Program([command, ...args])
  children.push(child)
  return child
}

function reopen(): Promise<Recovered> {
  const log = openSegmentedLog(new NodeDisk(directory), {
    identity,
    checksum,
    random: new Random(directory),
    soon: setImmediate,
    segmentBytes: 4096,
  })
  const recovered = log.recover()
  return new Promise((end, failed) => {
    log.close((error) => (error === null ? end(recovered) : failed(error)))
  })
}

/** All that the process acknowledged is there, and at most one entry more. */
function expectRecovered({ entries }: Recovered, stdout: string): void {
  const acknowledged = Number(stdout.trimEnd().split('\n').at(-1))
  expect([acknowledged, acknowledged + 1]).toContain(entries.length)
  for (const [i, { index, command }] of entries.entries()) {
    expect([index, command[0]]).toEqual([i + 1, (i + 1) & 0xff])
  }
}

test('a process that is killed while it saves loses nothing that it acknowledged', async () => {
  for (let round = 1; round <= 4; round++) {
    const child = start(process.execPath, script, directory, '4096', '100')
    // Ten more entries: the one before may have saved many more before it was killed.
    await child.shows(/^(\d+\n){10}/)
    await child.kill()
    expectRecovered(await reopen(), child.stdout)
  }
})

test('a save without room waits, is not acknowledged, and loses nothing', async (t) => {
  requireLinux(t, 'ulimit')
  // Files of at most 64 blocks of 512 bytes: segments of 32 KiB fit, the larger save does not.
  const small = start(
    '/bin/sh',
    '-c',
    `ulimit -f 64; exec "$0" "$@"`,
    process.execPath,
    script,
    directory,
    '8192',
    '100',
  )
  await small.shows(/^30$/m)
  await small.kill()
  const before = await reopen()
  expectRecovered(before, small.stdout)
  const large = start(
    '/bin/sh',
    '-c',
    `ulimit -f 64; exec "$0" "$@"`,
    process.execPath,
    script,
    directory,
    '8192',
    '100000',
  )
  await large.shows(/^full$/m)
  await large.kill()
  expect(large.stdout).toBe('full\n')
  expect(large.stderr).toBe('')
  expect(await reopen()).toEqual(before)
})
