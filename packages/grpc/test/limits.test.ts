/** Clients that break the protocol or try to exhaust the server, while others are served. */
import { EventEmitter, once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import fc from 'fast-check'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Method } from '../src/call.ts'
import { Connection, type Limits, type Service, tickMs } from '../src/connection.ts'
import { ErrorCode, Flag, FrameType } from '../src/frames.ts'
import { literalField } from '../src/hpack.ts'
import type { GrpcServer } from '../src/index.ts'
import { cert, key } from './certificate.ts'
import {
  frame,
  later,
  message,
  openServer,
  preface,
  RawClient,
  requestHeaders,
  uint32,
} from './ends.ts'

const path = '/test.Test/Echo'
const echo: Method = { unary: (request) => request }
const endless: Method = { unary: () => new Promise(() => undefined) }
const size: Method = { unary: (request) => Buffer.from(`${request.length}`) }
const large: Method = { unary: () => Buffer.alloc(1_000_000) }

const settings = (...pairs: [number, number][]): Buffer => {
  const payload = pairs.flatMap(([id, value]) => [Buffer.from([0, id]), uint32(value)])
  return frame(FrameType.settings, 0, 0, Buffer.concat(payload))
}
const noWindow = settings([4, 0])
const ping = frame(FrameType.ping, 0, 0, Buffer.alloc(8))
const reset = (id: number): Buffer => frame(FrameType.resetStream, 0, id, uint32(ErrorCode.cancel))

function open(limits: Partial<Limits> = {}): Promise<GrpcServer> {
  const others = { '/test.Test/Size': size, '/test.Test/Large': large }
  return openServer({
    methods: { [path]: echo, '/test.Test/Endless': endless, ...others },
    limits,
  })
}

/** Checks that a new client receives an answer. */
async function expectService({ port }: GrpcServer): Promise<void> {
  const client = new RawClient(port)
  client.call(1, path, 'hello')
  const { payload } = await client.next(({ type }) => type === FrameType.data)
  expect(payload).toEqual(message('hello'))
}

describe('a connection ends with ENHANCE_YOUR_CALM after', () => {
  test.each([
    ['pings', ping],
    ['settings', settings()],
    ['empty continuations', frame(FrameType.continuation, 0, 1, Buffer.alloc(0)), 1],
    ['large continuations', frame(FrameType.continuation, 0, 1, Buffer.alloc(16_384)), 1],
    ['empty data', frame(FrameType.data, 0, 1, Buffer.alloc(0)), 2],
    ['frames of unknown types', frame(77, 0, 0, Buffer.alloc(0))],
  ])('too many %s', async (_, flood, headers = 0) => {
    const server = await open({ idleFramesMax: 1000 })
    const client = new RawClient(server.port)
    const flags = headers === 2 ? Flag.endHeaders : 0
    if (headers > 0) client.send(frame(FrameType.headers, flags, 1, requestHeaders(path)))
    client.send(...new Array<Buffer>(1001).fill(flood))
    expect(await client.goAway()).toBe(ErrorCode.enhanceYourCalm)
    await client.closed
    await expectService(server)
  })

  test('too many calls that it cancels', async () => {
    const server = await open({ idleFramesMax: 1000 })
    const client = new RawClient(server.port)
    const ids = Array.from({ length: 300 }, (_, i) => i * 2 + 1)
    const headers = requestHeaders(path)
    client.send(
      ...ids.flatMap((id) => [frame(FrameType.headers, Flag.endHeaders, id, headers), reset(id)]),
    )
    expect(await client.goAway()).toBe(ErrorCode.enhanceYourCalm)
    await expectService(server)
  })
})

test('a client cannot demand answers in tiny parts', async () => {
  const server = await open({ idleFramesMax: 1000 })
  const client = new RawClient(server.port)
  client.send(noWindow)
  client.call(1, '/test.Test/Large')
  client.send(...new Array<Buffer>(1001).fill(frame(FrameType.windowUpdate, 0, 1, uint32(1))))
  expect(await client.goAway()).toBe(ErrorCode.enhanceYourCalm)
})

test('empty answers that wait make their handler wait too', async () => {
  const written = later<number>()
  const method: Method = {
    serverStreaming: async (_, call) => {
      let count = 0
      while (count < 10_000 && call.write(new Uint8Array(0))) count += 1
      written.resolve(count)
      await call.drained()
    },
  }
  const server = await openServer({ methods: { [path]: method } })
  const client = new RawClient(server.port)
  client.send(noWindow)
  client.call(1, path)
  expect(await written.promise).toBeLessThan(1000)
  client.send(settings([4, 10_000]))
  await client.end(1)
})

test('cancelled calls count as long as their handlers run', async () => {
  const server = await open({ callsMax: 10 })
  const client = new RawClient(server.port)
  for (let id = 1; id <= 21; id += 2) {
    client.call(id, '/test.Test/Endless')
    client.send(reset(id))
  }
  const { id, payload } = await client.next(({ type }) => type === FrameType.resetStream)
  expect([id, payload.readUInt32BE(0)]).toEqual([21, ErrorCode.refusedStream])
  await expectService(server)
})

test('headers that expand to megabytes are refused, and the connection continues', async () => {
  const server = await open()
  const client = new RawClient(server.port)
  const [first, ...rest] = literalField('bomb', 'x'.repeat(4000))
  const bomb = Buffer.concat([
    Buffer.from([(first as number) | 0x40, ...rest]),
    Buffer.alloc(10_000, 0xbe),
  ])
  const headers = Buffer.concat([requestHeaders(path), bomb])
  client.send(frame(FrameType.headers, Flag.endHeaders | Flag.endStream, 1, headers))
  const { payload } = await client.end(1)
  expect(payload.toString('latin1')).toContain('the headers of a call exceed 16384 bytes')
  client.call(3, path)
  await client.end(3)
})

describe('when answers wait for clients that do not take them', () => {
  test.each([
    ['have no window', true],
    ['do not read', false],
  ])('those that %s lose their connections, and others are served', async (_, sendsNoWindow) => {
    const server = await open({ waitingBytesMax: 20_000_000 })
    const honest = new RawClient(server.port)
    honest.send(noWindow)
    honest.call(1, path, 'hello')
    const client = new RawClient(server.port)
    if (sendsNoWindow) client.send(noWindow)
    else client.socket.pause()
    for (let id = 1; id < 100; id += 2) client.call(id, '/test.Test/Large')
    await expect.poll(() => server.connections, { interval: 5, timeout: 10_000 }).toBe(1)
    honest.send(settings([4, 100]))
    await honest.end(1)
    await expectService(server)
  })
})

test('a client that completes no request loses its connection before memory runs out', async () => {
  const server = await open({ waitingBytesMax: 1_000_000 })
  const client = new RawClient(server.port)
  const part = message('x'.repeat(65_000)).subarray(0, 16_000)
  for (let id = 1; id < 60; id += 2) {
    client.send(frame(FrameType.headers, Flag.endHeaders, id, requestHeaders(path)))
    client.send(...new Array<Buffer>(4).fill(frame(FrameType.data, 0, id, part)))
  }
  await client.closed
  await expectService(server)
})

test('an answer is sent in parts as the client opens its windows', async () => {
  const server = await open()
  const client = new RawClient(server.port)
  client.send(settings([4, 10]))
  client.call(1, path, 'hello world')
  const parts = (): number[] =>
    client.frames.filter(({ type }) => type === FrameType.data).map(({ payload }) => payload.length)
  await client.next(({ type }) => type === FrameType.data)
  client.send(frame(FrameType.windowUpdate, 0, 1, uint32(3)))
  await expect.poll(parts, { interval: 5, timeout: 30_000 }).toEqual([10, 3])
  client.send(settings([4, 50]))
  await client.end(1)
  expect(parts()).toEqual([10, 3, 3])
})

test('large requests wait for each other instead of using more memory', async () => {
  const server = await open({ messageBytesMax: 100_000 })
  const client = new RawClient(server.port)
  const ids = Array.from({ length: 20 }, (_, i) => i * 2 + 1)
  const whole = message('x'.repeat(100_000))
  const sent = new Map(ids.map((id) => [id, 0]))
  const send = (id: number, bytes: number): void => {
    const from = sent.get(id) as number
    for (let at = from; at < from + bytes; at += 16_384) {
      const part = whole.subarray(at, Math.min(at + 16_384, from + bytes))
      const isLast = at + part.length === whole.length
      client.send(frame(FrameType.data, isLast ? Flag.endStream : 0, id, part))
    }
    sent.set(id, from + bytes)
  }
  const headers = requestHeaders('/test.Test/Size')
  for (const id of ids) {
    client.send(frame(FrameType.headers, Flag.endHeaders, id, headers))
    send(id, 65_535)
  }
  const updated = (): number[] =>
    client.frames
      .filter(({ type, id }) => type === FrameType.windowUpdate && id > 0)
      .map(({ id }) => id)
  client.send(ping)
  await client.next(({ type, flags }) => type === FrameType.ping && flags === Flag.ack)
  // Reservations take at most four times the largest message.
  expect(updated()).toHaveLength(11)
  for (const id of ids) {
    await expect.poll(updated, { interval: 5, timeout: 30_000 }).toContain(id)
    send(id, whole.length - 65_535)
  }
  for (const id of ids) await client.end(id)
})

describe('a connection ends with an error after', () => {
  const headers = frame(FrameType.headers, Flag.endHeaders, 1, requestHeaders(path))
  const data = (bytes: number): Buffer => frame(FrameType.data, 0, 1, Buffer.alloc(bytes))
  const { protocolError, flowControlError, frameSizeError, compressionError } = ErrorCode
  test.each<[string, number, Buffer[]]>([
    ['data without a call', protocolError, [data(1)]],
    ['a call with an even id', protocolError, [frame(FrameType.headers, 4, 2, Buffer.alloc(0))]],
    [
      'another frame within headers',
      protocolError,
      [frame(FrameType.headers, 0, 1, Buffer.alloc(0)), ping],
    ],
    [
      'too much padding',
      protocolError,
      [headers, frame(FrameType.data, 8, 1, Buffer.from([9, 1]))],
    ],
    ['a push', protocolError, [frame(FrameType.pushPromise, 0, 1, Buffer.alloc(4))]],
    [
      'more data than its window',
      flowControlError,
      [headers, ...new Array<Buffer>(5).fill(data(16_384))],
    ],
    [
      'a window that is too large',
      flowControlError,
      [frame(FrameType.windowUpdate, 0, 0, uint32(0x7fffffff))],
    ],
    ['a frame that is too large', frameSizeError, [data(16_385)]],
    ['a ping with a wrong length', frameSizeError, [frame(FrameType.ping, 0, 0, Buffer.alloc(7))]],
    ['settings on a stream', protocolError, [frame(FrameType.settings, 0, 1, Buffer.of())]],
    ['a ping on a stream', protocolError, [frame(FrameType.ping, 0, 1, Buffer.alloc(8))]],
    ['a GOAWAY on a stream', protocolError, [frame(FrameType.goAway, 0, 1, Buffer.alloc(8))]],
    ['a short GOAWAY', frameSizeError, [frame(FrameType.goAway, 0, 0, Buffer.alloc(7))]],
    ['an ack with settings', frameSizeError, [frame(FrameType.settings, 1, 0, Buffer.alloc(6))]],
    ['an invalid setting for pushes', protocolError, [settings([2, 2])]],
    ['a frame size that is too small', protocolError, [settings([5, 16_383])]],
    ['a frame size that is too large', protocolError, [settings([5, 2 ** 24])]],
    ['a priority without a stream', protocolError, [frame(2, 0, 0, Buffer.of(0, 0, 0, 1, 0))]],
    ['a stream that depends on itself', protocolError, [frame(1, 36, 1, Buffer.of(0, 0, 0, 1, 0))]],
    ['padding without its length', protocolError, [headers, frame(0, 8, 1, Buffer.of())]],
    ['a second call with one id', protocolError, [headers, frame(1, 5, 1, requestHeaders(path))]],
    ['trailers without the end', protocolError, [headers, frame(1, 4, 1, Buffer.of())]],
    ['malformed headers', compressionError, [frame(FrameType.headers, 4, 1, Buffer.from([0x80]))]],
  ])('%s', async (_, code, frames) => {
    const server = await open()
    const client = new RawClient(server.port)
    client.send(...frames)
    expect(await client.goAway()).toBe(code)
    await client.closed
    await expectService(server)
  })
})

test.each<[string, Record<string, string>]>([
  ['a capital in a name', { Name: 'a' }],
  ['a line break in a value', { name: 'a\r\nb' }],
  ['a header of HTTP/1.1', { connection: 'close' }],
  ['another TE', { te: 'gzip' }],
  ['an empty path', { ':path': '' }],
  ['a late pseudo-header', { ':authority': 'a' }],
  ['an unknown pseudo-header', { ':status': '200' }],
  ['a wrong length', { 'content-length': '4' }],
])('a request with %s is reset, and the connection continues', async (_, fields) => {
  const client = new RawClient((await open()).port)
  client.send(frame(FrameType.headers, Flag.endHeaders, 1, requestHeaders(path, fields)))
  client.send(frame(FrameType.data, Flag.endStream, 1, message('')))
  client.call(3, path)
  await client.end(3)
  expect(client.frames.filter(({ id }) => id === 1)).toMatchObject([
    { type: FrameType.resetStream, payload: uint32(ErrorCode.protocolError) },
  ])
})

test.each([
  [{ ':method': 'GET' }, 0, 'a call must use POST'],
  [{ 'grpc-encoding': 'gzip' }, 1, 'failed to decompress'],
])('a call with %o is refused', async (fields, flag, problem) => {
  const client = new RawClient((await open()).port)
  client.send(frame(FrameType.headers, Flag.endHeaders, 1, requestHeaders(path, fields)))
  client.send(frame(FrameType.data, Flag.endStream, 1, message('no gzip').fill(flag, 0, 1)))
  expect((await client.end(1)).payload.toString('latin1')).toContain(problem)
})

/** A socket without a network, and the service that a connection expects. */
function fakeConnection(): { connection: Connection; socket: FakeSocket; errors: unknown[] } {
  const errors: unknown[] = []
  const service: Service = {
    methods: new Map([
      [path, echo],
      ['/a.B/C', { bidirectional: async (call) => void (await call.read()) }],
    ]),
    limits: {
      ...{ messageBytesMax: 1000, callsMax: 10, headerBytesMax: 1000, waitingBytesMax: 1e6 },
      ...{ connectionsMax: 10, idleFramesMax: 1000, stalledMs: 3 * tickMs, silentMs: 5 * tickMs },
    },
    hold: () => undefined,
    watchDeadline: () => undefined,
    forgetDeadline: () => undefined,
    report: (error) => errors.push(error),
  }
  const socket = new FakeSocket()
  return { connection: new Connection(socket as unknown as Socket, service), socket, errors }
}

class FakeSocket extends EventEmitter {
  writableLength = 0
  bytesWritten = 0
  isDestroyed = false
  isStopped = false
  written: Buffer[] = []
  write(bytes: Uint8Array): boolean {
    this.written.push(Buffer.from(bytes))
    return true
  }
  isPaused = (): boolean => false
  pause(): void {
    this.isStopped = true
  }
  resume(): void {
    this.isStopped = false
  }
  destroySoon = (): void => undefined
  destroy(): void {
    this.isDestroyed = true
  }
}

test('frames of a client that reads nothing wait in its socket', () => {
  const { connection, socket } = fakeConnection()
  connection.receive(preface)
  expect(socket.isStopped).toBe(false)
  socket.writableLength = 1_000_000
  connection.receive(ping)
  expect(socket.isStopped).toBe(true)
  socket.writableLength = 0
  socket.emit('drain')
  expect(socket.isStopped).toBe(false)
})

test('a client that reads nothing while answers wait loses its connection', () => {
  const { connection, socket } = fakeConnection()
  socket.writableLength = 100
  socket.bytesWritten = 200
  connection.tick()
  for (let tick = 0; tick < 2; tick++) connection.tick()
  expect(socket.isDestroyed).toBe(false)
  socket.bytesWritten = 201
  connection.tick()
  for (let tick = 0; tick < 2; tick++) connection.tick()
  expect(socket.isDestroyed).toBe(false)
  connection.tick()
  expect(socket.isDestroyed).toBe(true)
})

test('a silent client receives a ping, and loses its connection without an answer', () => {
  const { connection, socket } = fakeConnection()
  const pings = (): number => {
    connection.writer.flush()
    return socket.written.filter((bytes) => bytes.includes(Buffer.from([0, 0, 8, 6, 0]))).length
  }
  for (let tick = 0; tick < 4; tick++) connection.tick()
  expect(pings()).toBe(0)
  connection.tick()
  expect(pings()).toBe(1)
  connection.receive(Buffer.concat([preface, frame(FrameType.ping, Flag.ack, 0, Buffer.alloc(8))]))
  for (let tick = 0; tick < 24; tick++) connection.tick()
  expect([pings(), socket.isDestroyed]).toEqual([2, false])
  connection.tick()
  expect(socket.isDestroyed).toBe(true)
})

test('no sequence of frames causes an error of the server', () => {
  const byte = fc.integer({ min: 0, max: 255 })
  const payload = fc.oneof(
    fc.uint8Array({ maxLength: 20 }),
    fc.constantFrom(
      ...[requestHeaders(path), requestHeaders('/a.B/C'), requestHeaders('/none'), message('x')],
      ...[uint32(5), uint32(0, 0), Buffer.concat([Buffer.from([0, 4]), uint32(7)])],
    ),
  )
  const frames = fc.array(
    fc
      .tuple(
        fc.integer({ min: 0, max: 10 }),
        fc.oneof(byte, fc.constantFrom(0, 1, 4, 5)),
        fc.integer({ min: 0, max: 5 }),
        payload,
      )
      .map((parts) => frame(...parts)),
  )
  fc.assert(
    fc.property(frames, (sent) => {
      const { connection, errors } = fakeConnection()
      connection.receive(Buffer.concat([preface, ...sent]))
      connection.close()
      expect(errors).toEqual([])
      expect(connection.heldBytes).toBe(0)
    }),
    { numRuns: 1000 },
  )
})

describe('over HTTP/1.1', () => {
  const request = 'GET / HTTP/1.1\r\nhost: a\r\n\r\n'

  function openSocket({ port }: GrpcServer): Socket {
    const socket = connect(port, '127.0.0.1').on('error', () => undefined)
    onTestFinished(() => void socket.destroy())
    return socket
  }

  test('a connection can have four open requests, and ends with the fifth', async () => {
    let answered = 0
    const server = await openServer({
      methods: {},
      http: (_, response) => response.end(`answer ${++answered}.`),
    })
    const socket = openSocket(server)
    let text = ''
    socket.on('data', (chunk) => {
      text += chunk
    })
    for (const last of [4, 8]) {
      socket.write(request.repeat(4))
      while (!text.includes(`answer ${last}.`)) await once(socket, 'data')
    }
    socket.write(request.repeat(100))
    await new Promise((resolve) => socket.on('close', resolve))
    expect(answered).toBe(12)
  })

  test('a client that does not read loses its connection', async () => {
    const closed = later()
    const server = await openServer({
      methods: {},
      limits: { stalledMs: tickMs },
      http: (_, response) => response.on('close', closed.resolve).write(Buffer.alloc(32e6)),
    })
    openSocket(server).write(request)
    await closed.promise
  })
})

test('with TLS, places receive the same socket twice, and can refuse it', async () => {
  const sockets: Socket[] = []
  let answered = 0
  const { port } = await openServer({
    methods: {},
    tls: { key, cert },
    http: (_, response) => response.end(`${++answered}`),
    places: {
      add: (socket) => sockets.push(socket),
      admit: (socket) => sockets.push(socket.destroy()),
    },
  })
  const client = connectTls({ port, host: '127.0.0.1', servername: 'localhost', ca: cert })
  client.on('error', () => undefined).resume()
  client.write('GET / HTTP/1.1\r\nhost: a\r\n\r\n')
  await new Promise((resolve) => client.on('close', resolve))
  expect([sockets.length, new Set(sockets).size, answered]).toEqual([2, 1, 0])
})
