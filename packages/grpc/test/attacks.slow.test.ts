/**
 * Attacks that last, on a server in a process of its own: its memory stays within bounds, and it
 * continues to serve other clients. limits.test.ts has the limit behind each of them.
 */
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process'
import { rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { ErrorCode, Flag, FrameType } from '../src/frames.ts'
import { literalField } from '../src/hpack.ts'
import { frame, message, RawClient, requestHeaders, uint32 } from './ends.ts'

const path = '/test.Test/Echo'
const megabyte = 1_000_000

/**
 * Answers may take 50 MB. The program sends its port, and when asked, its highest sample of the
 * memory. It measures after a garbage collection, since garbage alone can take 400 MB. It also
 * measures while it makes large answers, since their memory may be free again within the same turn.
 */
const program = `
import { openGrpcServer } from '@kontiki/grpc'
let peakBytes = 0
function measure() {
  gc()
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  peakBytes = Math.max(peakBytes, heapUsed + arrayBuffers)
  return peakBytes
}
let largeCount = 0
function large() {
  if (++largeCount % 100 === 0) measure()
  return Buffer.alloc(${megabyte}, 1)
}
const { port } = await openGrpcServer({
  host: '127.0.0.1',
  port: 0,
  limits: { waitingBytesMax: ${50 * megabyte} },
  methods: {
    '${path}': { unary: (request) => request },
    '/test.Test/Large': { unary: large },
  },
})
process.on('message', () => process.send(measure()))
process.on('disconnect', () => process.exit())
process.send(port)
`

let server: ChildProcess
let port = 0

function answerOf(process: ChildProcess): Promise<number> {
  return new Promise((resolve) => process.once('message', (value) => resolve(value as number)))
}

beforeEach(async () => {
  const collection = ['--expose-gc', '--no-concurrent-array-buffer-sweeping']
  const parameters = [...collection, '--input-type=module', '-e', program]
  const cwd = new URL('.', import.meta.url)
  server = spawn(process.execPath, parameters, { cwd, stdio: ['ignore', 2, 2, 'ipc'] })
  port = await answerOf(server)
})

afterEach(() => {
  server.disconnect()
})

const ping = frame(FrameType.ping, 0, 0, Buffer.alloc(8))
const settings = frame(FrameType.settings, 0, 0, Buffer.alloc(0))
const noWindow = frame(FrameType.settings, 0, 0, Buffer.concat([Buffer.from([0, 4]), uint32(0)]))
const openHeaders = frame(FrameType.headers, 0, 1, requestHeaders(path))
const continuation = frame(FrameType.continuation, 0, 1, Buffer.alloc(16_384))

function repeated(count: number, part: Buffer): Buffer {
  return Buffer.concat(new Array<Buffer>(count).fill(part))
}

/** Returns frames for this many calls. The ids of a client's calls increase. */
function calls(count: number, framesOf: (id: number) => Buffer[]): Buffer {
  return Buffer.concat(Array.from({ length: count }, (_, i) => framesOf(2 * i + 1)).flat())
}

const cancelled = calls(2000, (id) => [
  frame(FrameType.headers, Flag.endHeaders, id, requestHeaders(path)),
  frame(FrameType.resetStream, 0, id, uint32(ErrorCode.cancel)),
])

/** A field in the table that a few bytes repeat thousands of times. */
const bomb = ((): Buffer => {
  const [first, ...rest] = literalField('bomb', 'x'.repeat(4000))
  const added = Buffer.from([(first as number) | 0x40, ...rest])
  const fields = Buffer.concat([requestHeaders(path), added, Buffer.alloc(10_000, 0xbe)])
  return calls(20, (id) => [frame(FrameType.headers, Flag.endHeaders | Flag.endStream, id, fields)])
})()

const largeAnswers = calls(100, (id) => [
  frame(FrameType.headers, Flag.endHeaders, id, requestHeaders('/test.Test/Large')),
  frame(FrameType.data, Flag.endStream, id, message('')),
])

const incomplete = calls(500, (id) => [
  frame(FrameType.headers, Flag.endHeaders, id, requestHeaders(path)),
  ...new Array<Buffer>(3).fill(frame(FrameType.data, 0, id, Buffer.from([0, 0, 1, 0, 0]))),
  frame(FrameType.data, 0, id, Buffer.alloc(16_000)),
])

/** What each connection of an attack sends first, what it repeats, and whether it reads. */
const attacks: readonly [string, Buffer, Buffer, boolean][] = [
  ['pings', ping, repeated(5000, ping), true],
  ['settings', settings, repeated(5000, settings), true],
  ['cancelled calls', cancelled, ping, true],
  ['headers without an end', openHeaders, repeated(20, continuation), true],
  ['headers that expand', bomb, ping, true],
  ['large answers that are not read', largeAnswers, ping, false],
  ['large answers without a window', Buffer.concat([noWindow, largeAnswers]), ping, true],
  ['requests without an end', incomplete, ping, true],
]

const connectionCount = 10

/** Without the limits, the answers for these connections take 1,000 MB. */
const memoryMax = 300 * megabyte

/** Attacks with several connections until the test is done. Those that the server closes return. */
async function attack(
  [, first, next, reads]: (typeof attacks)[number],
  isDone: () => boolean,
): Promise<void> {
  const open = (): RawClient => {
    const client = new RawClient(port)
    if (!reads) client.socket.pause()
    client.send(first)
    return client
  }
  const clients = Array.from({ length: connectionCount }, open)
  while (!isDone()) {
    for (const [at, { socket }] of clients.entries()) {
      if (socket.destroyed) clients[at] = open()
      else if (socket.writableLength < 100_000) socket.write(next)
    }
    await delay(5)
  }
  for (const { socket } of clients) socket.destroy()
}

/** Sends one call after the other for some time, and until several were answered. */
async function serve(): Promise<void> {
  const client = new RawClient(port)
  // The first window of a connection has room for only 6,553 of these answers.
  client.send(frame(FrameType.windowUpdate, 0, 0, uint32(2 ** 30)))
  const end = performance.now() + 1000
  for (let id = 1; id < 20 || performance.now() < end; id += 2) {
    client.call(id, path, 'hello')
    await client.end(id)
    client.frames.length = 0
  }
}

test.each(attacks)('%s: other clients are served, with bounded memory', async (...given) => {
  let isDone = false
  const attacked = attack(given, () => isDone)
  await serve()
  server.send('memory')
  const bytes = await answerOf(server)
  isDone = true
  await attacked
  expect(bytes).toBeLessThan(memoryMax)
})

test('large answers for connections that are read in one turn need bounded memory', async () => {
  const clients = Array.from({ length: connectionCount }, () => new RawClient(port))
  await Promise.all(clients.map((client) => client.next(() => true)))
  server.kill('SIGSTOP')
  for (const client of clients) client.send(noWindow, largeAnswers)
  server.kill('SIGCONT')
  await Promise.all(clients.map(({ closed }) => closed))
  server.send('memory')
  expect(await answerOf(server)).toBeLessThan(memoryMax)
})

test('a hundred clients receive all answers', async () => {
  const clients = Array.from({ length: 100 }, () => new RawClient(port))
  const load = async (client: RawClient): Promise<void> => {
    for (let id = 1; id < 400; id += 20) {
      for (let more = 0; more < 20; more += 2) client.call(id + more, path, 'hello')
      for (let more = 0; more < 20; more += 2) await client.end(id + more)
      client.frames.length = 0
    }
  }
  await Promise.all(clients.map(load))
})

test('nghttp is served beside a hundred connections of h2load', async ({
  skip,
  onTestFinished,
}) => {
  skip(spawnSync('h2load', ['--help']).error !== undefined, 'nghttp2-client is not installed')
  const file = join(tmpdir(), `grpc-${port}`)
  writeFileSync(file, message('hello'))
  onTestFinished(() => rmSync(file))
  const run = promisify(execFile)
  const request = [
    '-d',
    file,
    '-H',
    'content-type: application/grpc',
    `http://127.0.0.1:${port}${path}`,
  ]
  const load = run('h2load', ['-n', '200000', '-c', '100', '-m', '50', ...request])
  do {
    expect((await run('nghttp', request)).stdout).toBe(message('hello').toString())
    server.send('memory')
    expect(await answerOf(server)).toBeLessThan(memoryMax)
  } while (load.child.exitCode === null)
  expect((await load).stdout).toContain('200000 succeeded, 0 failed')
  server.send('memory')
  expect(await answerOf(server)).toBeLessThan(memoryMax)
})
