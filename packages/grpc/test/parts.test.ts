/** Messages in parts, and large answers beside other calls of the same connection. */
import { once } from 'node:events'
import { connect } from 'node:http2'
import fc from 'fast-check'
import { expect, onTestFinished, test } from 'vitest'
import { AnswerQueue } from '../src/answers.ts'
import { tickMs } from '../src/connection.ts'
import { Flag, FrameReader, FrameType, FrameWriter } from '../src/frames.ts'
import { GrpcError, type MessageInParts, type Method, Status } from '../src/index.ts'
import { timeSlice } from '../src/turns.ts'
import { frame, message, openServer, RawClient, requestHeaders, uint32 } from './ends.ts'

const part = Buffer.alloc(65_536)
const echo: Method = { unary: (request) => request }
const endless: Method = { bidirectional: () => new Promise(() => undefined) }

function windowOf(bytes: number): Buffer {
  return frame(FrameType.settings, 0, 0, Buffer.concat([Buffer.from([0, 4]), uint32(bytes)]))
}

/** A message of zeros that counts the parts that the server has taken. */
function zeros(count: number): MessageInParts & { taken: number } {
  function* parts(): Generator<Uint8Array> {
    while (zeros.taken++ < count) yield part
  }
  const zeros = { length: count * part.length, parts: parts(), taken: 0 }
  return zeros
}

async function statusOf(client: RawClient, id: number): Promise<string> {
  const { payload } = await client.end(id)
  return payload.toString('latin1').replace(/.*grpc-status.(\d+).*grpc-message./s, '$1 ')
}

test("a short answer that waits does not refer to Node's pool", () => {
  const [queue, answer] = [new AnswerQueue(), Buffer.from('abc')]
  queue.add(answer)
  answer.fill(0)
  const sent: Buffer[] = []
  const write = (bytes: Uint8Array): boolean => sent.push(Buffer.from(bytes)) > 0
  const writer = new FrameWriter({ writableLength: 0, write })
  queue.writeFrame(writer, 1, 100)
  writer.flush()
  expect(sent).toEqual([frame(FrameType.data, 0, 1, message('abc'))])
})

test('frames of any size contain the messages, however these are divided', () => {
  const messages = fc.array(fc.array(fc.string({ maxLength: 8 })), { minLength: 1 })
  const sizes = fc.infiniteStream(fc.integer({ min: 1, max: 12 }))
  fc.assert(
    fc.property(messages, sizes, (all, windows) => {
      const queue = new AnswerQueue()
      for (const [at, texts] of all.entries()) {
        const parts = texts.map((text) => Buffer.from(text))
        const whole = Buffer.concat(parts)
        queue.add(at % 2 === 0 ? { length: whole.length, parts, heldBytes: 7 } : whole)
      }
      let received = ''
      const reader = new FrameReader({
        frame: (_type, _flags, _id, bytes, start, end) => {
          received += bytes.toString('latin1', start, end)
        },
      })
      const write = (bytes: Uint8Array): boolean => reader.push(Buffer.from(bytes)) ?? true
      const writer = new FrameWriter({ writableLength: 0, write })
      while (!queue.isEmpty) {
        const window: number = windows.next().value
        expect(queue.writeFrame(writer, 1, window)).toBeLessThanOrEqual(window)
      }
      writer.flush()
      expect(received).toBe(all.map((texts) => message(texts.join('')).toString('latin1')).join(''))
      expect([queue.waitingBytes, queue.heldBytes]).toEqual([0, 0])
    }),
  )
})

test('parts are taken as the window opens, and do not count as memory', async () => {
  const large = zeros(16_384)
  const methods = { '/a.B/Large': { unary: () => large }, '/a.B/Echo': echo }
  const { port } = await openServer({ methods, limits: { waitingBytesMax: 10_000 } })
  const client = new RawClient(port)
  client.send(windowOf(200_000), frame(FrameType.windowUpdate, 0, 0, uint32(1e6)))
  client.call(1, '/a.B/Large')
  const received = (): number =>
    client.frames
      .filter(({ id, type }) => id === 1 && type === FrameType.data)
      .reduce((sum, { payload }) => sum + payload.length, 0)
  await client.next(() => received() === 200_000)
  client.call(3, '/a.B/Echo', 'hello')
  await client.end(3)
  expect([large.taken, received()]).toEqual([4, 200_000])
})

test('a call is answered while a large answer fills the socket', async () => {
  const large = zeros(32_000)
  const { port } = await openServer({
    methods: { '/a.B/Large': { unary: () => large }, '/a.B/Echo': echo },
  })
  const windowMax = 2 ** 31 - 1
  const session = connect(`http://127.0.0.1:${port}`, {
    settings: { initialWindowSize: windowMax },
  })
  onTestFinished(() => session.destroy())
  await once(session, 'connect')
  session.setLocalWindowSize(windowMax)
  const call = (path: string) => {
    const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc' }
    return session.request(headers).end(message('')).resume()
  }
  await once(call('/a.B/Large'), 'data')
  for (let i = 0; i < 3; i++) await once(call('/a.B/Echo'), 'trailers')
  expect(large.taken).toBeLessThan(16_000)
})

test('senders that never have to wait take turns, and let the event loop run', async () => {
  const frames = [0, 0]
  let isSending = true
  for (const at of [0, 1]) {
    timeSlice(() => {
      frames[at] = (frames[at] ?? 0) + 1
      return isSending && (frames[at] ?? 0) < 1e8
    })
  }
  await expect.poll(() => Math.min(...frames), { interval: 1 }).toBeGreaterThan(1)
  isSending = false
  expect(Math.max(...frames)).toBeLessThan(1e8)
})

test('parts that fail or have another length end only their call', async () => {
  function* failing(): Generator<Uint8Array> {
    yield Buffer.from('a')
    throw new GrpcError(Status.ABORTED, 'no more')
  }
  const answers: Record<string, Iterable<Uint8Array>> = {
    short: [Buffer.from('a')],
    long: [Buffer.from('abc')],
    failing: failing(),
  }
  const method: Method = { unary: (name) => ({ length: 2, parts: answers[`${name}`] ?? [] }) }
  const errors: unknown[] = []
  const onError = (error: unknown): void => void errors.push(error)
  const client = new RawClient((await openServer({ methods: { '/a.B/C': method }, onError })).port)
  const statuses: string[] = []
  for (const [at, name] of Object.keys(answers).entries()) {
    client.call(2 * at + 1, '/a.B/C', name)
    statuses.push(await statusOf(client, 2 * at + 1))
  }
  const wrong = '2 the parts of a message must be Uint8Arrays of 2 bytes in all'
  expect([statuses, errors.length]).toEqual([[wrong, wrong, '10 no more'], 2])
})

test.each([
  ['keeps too much memory', Buffer.alloc(2e6), '8 the server is out of memory'],
  ['is not taken', zeros(1000), '14 the client has stopped reading a large answer'],
])('an answer that %s ends its call, and no other', async (_, large, status) => {
  const { port } = await openServer({
    methods: { '/a.B/Large': { unary: () => large }, '/a.B/Echo': echo, '/a.B/Endless': endless },
    limits: { waitingBytesMax: 1e6, stalledMs: tickMs / 2 },
  })
  const client = new RawClient(port)
  client.send(windowOf(100))
  client.send(frame(FrameType.headers, Flag.endHeaders, 1, requestHeaders('/a.B/Endless')))
  client.call(3, '/a.B/Large')
  expect(await statusOf(client, 3)).toBe(status)
  client.call(5, '/a.B/Echo')
  await client.end(5)
  expect(client.frames.filter(({ id }) => id === 1)).toEqual([])
})

test('if a connection is closed for its memory, streams end with UNAVAILABLE', async () => {
  const { port } = await openServer({
    methods: { '/a.B/Large': { unary: () => part }, '/a.B/Endless': endless },
    limits: { waitingBytesMax: 1e6 },
  })
  const client = new RawClient(port)
  client.send(windowOf(0))
  client.send(frame(FrameType.headers, Flag.endHeaders, 1, requestHeaders('/a.B/Endless')))
  for (let id = 3; id < 50; id += 2) client.call(id, '/a.B/Large')
  expect(await statusOf(client, 1)).toBe('14 the server is out of memory')
  await client.closed
})
