/** The port's treatment of clients that send too much, or too many requests at once. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import type { Handler } from '../../src/service/libsql-http.ts'
import { openLibsqlPort } from '../../src/service/libsql-port.ts'

async function refuse({ headers, body }: Request): Promise<Response> {
  if (!headers.has('content-length')) await body?.getReader().read()
  return new Response('too large', { status: 413 })
}

async function open(handler: Handler) {
  const listen = { host: '127.0.0.1', port: 0 }
  const hasToken = (header: string) => header === 'Bearer right'
  const port = await openLibsqlPort(handler, { listen, hasToken, warn: () => {} })
  onTestFinished(() => port.close(0))
  return { port, socket: connect(Number(new URL(port.url).port), '127.0.0.1') }
}

const size = 32 * 1024 * 1024

test.each([
  ['in chunks', `transfer-encoding: chunked\r\n\r\n${size.toString(16)}\r\n`, '\r\n0\r\n\r\n'],
  ['with a length', `connection: close\r\ncontent-length: ${size}\r\n\r\n`, ''],
])('a body above the limit gets 413 %s', async (_, before, after) => {
  const { socket } = await open(refuse)
  const request = `POST /v3/pipeline HTTP/1.1\r\nhost: a\r\n${before}${' '.repeat(size)}${after}`
  await new Promise<void>((resolve, reject) => {
    socket.on('error', reject).write(request, (error) => (error ? reject(error) : resolve()))
  })
  expect(await text(socket)).toMatch(/^HTTP\/1.1 413 .*too large$/s)
})

const request = 'GET /v3 HTTP/1.1\r\nhost: a\r\n\r\n'

test('a connection that pipelines many requests is closed before they run', async () => {
  let calls = 0
  const { socket } = await open(async () => new Response(String(++calls)))
  socket
    .on('error', () => {})
    .resume()
    .write(request.repeat(1000))
  await new Promise((closed) => socket.on('close', closed))
  expect(calls).toBe(4)
})

test('four pipelined requests are answered, and so are any number in turn', async () => {
  let calls = 0
  const { socket } = await open(async () => new Response(`answer ${++calls};`))
  let received = ''
  socket.on('data', (data) => (received += data))
  for (let sent = 4; sent <= 20; sent += 4) {
    socket.write(request.repeat(4))
    while (!received.includes(`answer ${sent};`)) await once(socket, 'data')
  }
  expect(calls).toBe(20)
})

test('a client with the token may pipeline more requests', async () => {
  let calls = 0
  const { socket } = await open(async () => new Response(`answer ${++calls};`))
  const withToken = request.replace('host: a', 'host: a\r\nauthorization: Bearer right')
  socket.write(withToken.repeat(19) + request.replace('host: a', '$&\r\nconnection: close'))
  expect(await text(socket)).toContain('answer 20;')
})

test('requests without the token do not cut off the answer to one with it', async () => {
  let calls = 0
  const { socket } = await open(async () => new Response(`answer ${++calls};`))
  const withToken = request.replace('host: a', '$&\r\nauthorization: Bearer right')
  const last = request.replace('host: a', '$&\r\nconnection: close')
  socket.write(withToken + request.repeat(4) + last)
  expect(await text(socket)).toContain('answer 1;')
})

test('a closing port answers the request that an idle connection is just sending', async () => {
  const { port, socket } = await open(async () => new Response(null))
  socket.write(request)
  await once(socket, 'data')
  const closed = port.close(60_000)
  socket.write(request)
  expect(await text(socket)).toMatch(/^HTTP\/1.1 200 .*connection: close/s)
  await closed
})

test('a response announces that its connection is closed after two idle minutes', async () => {
  const { socket } = await open(async () => new Response('ok'))
  socket.write(request)
  const [response] = await once(socket, 'data')
  expect(String(response)).toMatch(/^keep-alive: timeout=120\r$/im)
  socket.destroy()
})
