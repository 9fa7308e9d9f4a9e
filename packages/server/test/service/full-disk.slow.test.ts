/**
 * The disk of a real server fills up and is emptied again: a file system of a few megabytes if one
 * can be mounted, otherwise a disk that reports being full.
 */
import { join } from 'node:path'
import { openAdmin } from 'kontiki'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { type Ended, type Program, Workplace } from '../../../../test/harness/running.ts'
import { SmallDisk } from '../../../../test/harness/small-disk.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'

let workplace: Workplace
let disk: SmallDisk
let address: string
let environment: NodeJS.ProcessEnv

beforeEach(async () => {
  const [port] = await freePorts(1)
  workplace = new Workplace()
  disk = new SmallDisk(join(workplace.folder, 'disk'), 4 * 1024 * 1024)
  address = `127.0.0.1:${port}`
  environment = { NO_COLOR: '1', KONTIKI_SERVERS: `a=${address}` }
})

afterEach(() => {
  disk.remove()
  workplace.remove()
})

async function serve(): Promise<Program> {
  const place = ['--id', 'a', '--data-dir', join('disk', 'data-a'), '--bootstrap']
  const args = ['serve', ...place, '--segment-bytes', String(16 * 1024), '--log', 'json']
  const run = workplace.start(args, { ...environment, ...disk.environment })
  await run.listens()
  return run
}

function run(args: readonly string[], input = ''): Promise<Ended> {
  return workplace.run(args, input, environment)
}

/** Repeats the command until it ends with this status. */
function untilStatus(status: number, args: readonly string[]): Promise<Ended> {
  return waitFor(`${args.join(' ')} ends with ${status}`, async () => {
    const ended = await run(args)
    expect(ended.status, ended.stdout + ended.stderr).toBe(status)
    return ended
  })
}

test('with a full disk a server refuses commands, answers queries, and recovers', async () => {
  const server = await serve()
  expect((await untilStatus(0, ['kv', 'put', 'color', 'green'])).status).toBe(0)
  // With this value, no snapshot fits into the reserve, which has the size of two segments.
  expect((await run(['kv', 'put', 'large', '-'], 'x'.repeat(64 * 1024))).status).toBe(0)
  disk.fill('data-a')

  const value = 'x'.repeat(4096)
  const stored: string[] = []
  let refused: Ended | null = null
  while (refused === null && stored.length < 100) {
    const key = `key-${stored.length}`
    const put = await run(['kv', 'put', key, '-'], value)
    if (put.status === 0) stored.push(key)
    else refused = put
  }
  expect(refused?.stderr).toMatch(/nothing was changed: .*: the disk of a is full/)
  expect(await run(['kv', 'get', 'color'])).toMatchObject({ status: 0, stdout: 'green\n' })
  expect((await run(['status'])).stdout).toMatch(/^a: disk full: /m)
  const explained = await run(['explain'])
  expect(explained).toMatchObject({ status: 1 })
  expect(explained.stdout).toMatch(/^! a disk full: it leads, rejects commands/m)
  expect(server.stderr).toMatch(/"event":"warning".*"code":"DISK_FULL"/)

  // It elects itself again: the term and the vote have room.
  server.child.kill('SIGKILL')
  await server.ended
  const again = await serve()
  for (const key of ['color', ...stored]) {
    const got = await untilStatus(0, ['kv', 'get', key])
    expect(got.stdout).toBe(key === 'color' ? 'green\n' : `${value}\n`)
  }
  expect((await run(['kv', 'put', 'color', 'red'])).status).toBe(1)
  await using admin = openAdmin({ servers: address })
  await expect(admin.takeSnapshot(address)).rejects.toThrow('no space for a snapshot')

  disk.empty('data-a')
  expect((await untilStatus(0, ['kv', 'put', 'color', 'blue'])).status).toBe(0)
  expect((await run(['kv', 'get', 'color'])).stdout).toBe('blue\n')
  expect((await untilStatus(0, ['explain'])).stdout).not.toContain('disk')
  expect(again.child.exitCode).toBeNull()
  again.child.kill('SIGTERM')
  expect((await again.ended).status).toBe(0)
})
