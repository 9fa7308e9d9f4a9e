/** A server's data is private to its user: the modes of its directory and files, and a warning. */
import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { NodeClock } from 'kontiki/internal/cluster/transport/index.js'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { modesOf } from '../../../test/harness/file-modes.ts'
import { requireLinux } from '../../../test/harness/systems.ts'
import { openData, type RaftserverSettings } from '../../src/programs/raftserver.ts'

let folder: string
let umask: number

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'kontiki-private-'))
  umask = process.umask(0o022)
})

afterEach(() => {
  process.umask(umask)
  rmSync(folder, { recursive: true })
})

test('only its user can read a raftserver’s data, and an open directory is reported', async (t) => {
  requireLinux(t, 'modes of files')
  const dataDirectory = join(folder, 'x.data')
  const place = { dataDirectory, logFile: join(folder, 'x.log') }
  const settings = { identity: { id: 'x' }, inMemory: false, ...place, segmentBytes: 65_536 }
  const open = async (): Promise<readonly string[]> => {
    const clock = new NodeClock()
    const { storage, notes, release } = await openData(
      settings as unknown as RaftserverSettings,
      [{ id: 'x', host: 'x', port: 1 }],
      clock,
      (error) => expect.unreachable(error.message),
    )
    const modes = modesOf(dataDirectory)
    await new Promise((closed) => storage.close(closed))
    release()
    return [...modes.flat(), ...notes]
  }
  expect(await open()).toEqual(['700', '600'])
  chmodSync(dataDirectory, 0o755)
  expect(await open()).toEqual(['755', '600'])
  chmodSync(join(dataDirectory, 'identity.json'), 0o644)
  expect((await open()).at(-1)).toContain(`; run: chmod -R go= ${dataDirectory}`)
})
