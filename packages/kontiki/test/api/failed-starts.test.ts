/** Servers that cannot be opened: their errors, and that they remove what they have created. */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { Counter } from '../../../../test/harness/machines.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { directoryProblem } from '../../src/cluster/disk/index.ts'
import { type KontikiServer, openClient, openServer } from '../../src/index.ts'

let directory: string
let taken: Server

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'kontiki-failed-'))
  taken = createServer()
  await new Promise<void>((resolve) => taken.listen(0, '127.0.0.1', resolve))
})

afterEach(async () => {
  rmSync(directory, { recursive: true })
  await new Promise((resolve) => taken.close(resolve))
})

function open(dataDir: string, port: number, more: Record<string, unknown> = {}): Promise<unknown> {
  const servers = `a=127.0.0.1:${port}`
  return openServer({ id: 'a', servers, dataDir, stateMachine: new Counter(), ...more })
}

function takenPort(): number {
  return (taken.address() as { port: number }).port
}

test('a server listens although its own name cannot be resolved yet', async () => {
  const [port] = (await freePorts(1)) as [number]
  const servers = `a=kontiki-0.invalid:${port}`
  const settings = { id: 'a', servers, storage: 'memory', stateMachine: new Counter() } as const
  const server = await openServer({ ...settings, insecure: true })
  const client = openClient({ servers: `127.0.0.1:${port}` })
  try {
    expect(await client.propose({ add: 1 })).toBe(1)
  } finally {
    await client.close()
    await server.close()
  }
})

describe('a start that fails', () => {
  test('removes the directories that it created', async () => {
    const deep = join(directory, 'one', 'two', 'three')
    await expect(open(deep, takenPort(), { bootstrap: true })).rejects.toThrow(/in use/)
    expect(readdirSync(directory)).toEqual([])
    await expect(open(deep, 0)).rejects.toThrow(/^bootstrap or join must be given/)
    expect(readdirSync(directory)).toEqual([])
  })

  test('because of an abort leaves no server behind', async () => {
    const [port] = (await freePorts(1)) as [number]
    const controller = new AbortController()
    const { signal } = controller
    const opening = open(join(directory, 'new'), port, { bootstrap: true, signal })
    controller.abort(new Error('not any more'))
    const opened = await opening.then(
      (server) => (server as KontikiServer).close().then(() => 'opened'),
      (error: Error) => error.message,
    )
    expect(opened).toBe('not any more')
    expect(readdirSync(directory)).toEqual([])
  })

  test('keeps an existing directory and its content', async () => {
    const there = join(directory, 'there')
    mkdirSync(there)
    await expect(open(there, takenPort(), { bootstrap: true })).rejects.toThrow(/in use/)
    expect(readdirSync(there)).toEqual([])
    writeFileSync(join(there, 'notes.txt'), 'mine')
    // No file can be written under this name: the log is created, and its count of starts is not.
    mkdirSync(join(there, 'starts.json.tmp'))
    await expect(open(there, 0, { bootstrap: true })).rejects.toThrow(/starts\.json/)
    expect(readdirSync(there).sort()).toEqual(['notes.txt', 'starts.json.tmp'])
  })

  test('names the file that is in the way', async () => {
    const file = join(directory, 'file')
    writeFileSync(file, '')
    await expect(open(file, 0)).rejects.toThrow(
      `cannot use the data directory ${file}: ${file} exists, and is not a directory`,
    )
    const below = join(file, 'below')
    await expect(open(below, 0)).rejects.toThrow('is not a directory')
    const long = join(directory, 'made', 'x'.repeat(300))
    await expect(open(long, 0)).rejects.toThrow('is too long')
    expect(existsSync(join(directory, 'made'))).toBe(false)
  })

  test('names the missing permission and the directory', () => {
    const denied = Object.assign(new Error('EACCES: permission denied'), {
      code: 'EACCES',
      path: '/srv',
    })
    expect(directoryProblem('/srv/data', denied).message).toBe(
      'cannot use the data directory /srv/data: this user may not write to /srv',
    )
    const other = Object.assign(new Error('EIO: i/o error'), { code: 'EIO' })
    expect(directoryProblem('/srv/data', other).message).toMatch(/: EIO: i\/o error$/)
  })
})
