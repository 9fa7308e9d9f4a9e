/** Clients of etcd's ports that send too many requests, or open too many connections. */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { connectStore } from 'kontiki'
import { expect, onTestFinished, test, vi } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { Metrics } from '../../src/etcd/http/metrics.ts'
import { connectionsMax } from '../../src/etcd/http/monitoring.ts'
import { openMember } from './client.ts'

const host = '127.0.0.1'

function open(port: number): Socket {
  const socket = connect({ host, port }).on('error', () => {})
  onTestFinished(() => void socket.destroy())
  return socket.resume()
}

function get(path: string): string {
  return `GET ${path} HTTP/1.1\r\nhost: a\r\n\r\n`
}

test('pipelined requests for metrics end their connection, and cause little work', async () => {
  const [metricsPort = 0] = await freePorts(1)
  const { server, port } = await openMember({}, { metrics: [{ host, port: metricsPort }] })
  onTestFinished(() => server.close())
  const text = vi.spyOn(Metrics.prototype, 'text')
  onTestFinished(() => text.mockRestore())
  for (const one of [port, metricsPort]) {
    text.mockClear()
    const socket = open(one)
    socket.write(get('/metrics').repeat(200))
    await waitFor('the end of the connection', () => socket.closed)
    expect(text.mock.calls.length).toBeLessThanOrEqual(4)
  }
})

/** Returns a connection with a request that has begun. Null if the server has closed it. */
async function openWatch(port: number): Promise<Socket | null> {
  const socket = open(port)
  const body = '{"create_request": {"key": "YQ=="}}'
  socket.write(
    `POST /v3/watch HTTP/1.1\r\nhost: a\r\ncontent-length: ${body.length}\r\n\r\n${body}`,
  )
  return new Promise((resolve) => {
    socket.on('data', () => resolve(socket)).on('close', () => resolve(null))
  })
}

test.each([
  { clientsMax: 16, clientsPerAddressMax: 100 },
  { clientsMax: 100, clientsPerAddressMax: 16 },
])('clients of etcd leave places for probes and other clients: %o', async (connections) => {
  const [metricsPort = 0] = await freePorts(1)
  const metrics = [{ host, port: metricsPort }]
  const { server, port } = await openMember({ connections }, { metrics })
  onTestFinished(() => server.close())
  const watches = await Promise.all(Array.from({ length: 20 }, () => openWatch(port)))
  const admitted = (): Socket[] => watches.flatMap((one) => (one?.closed === false ? [one] : []))
  await waitFor('the limit', () => admitted().length === 15)
  expect((await fetch(`http://${host}:${metricsPort}/livez`)).status).toBe(200)
  const store = connectStore({ servers: { a: server.address }, timeoutMs: 60_000 })
  onTestFinished(() => store.close())
  await store.put('b', 'stored')
  for (const socket of admitted()) socket.destroy()
  await waitFor('a free place', () => openWatch(port))
})

test('on an address for metrics, the oldest connection is closed', async () => {
  const [port = 0] = await freePorts(1)
  const { server } = await openMember({}, { metrics: [{ host, port }] })
  onTestFinished(() => server.close())
  // The unfinished request would keep the connection open for a minute.
  const oldest = open(port)
  oldest.write('GET /')
  await once(oldest, 'connect')
  for (let i = 0; i < connectionsMax; i++) await once(open(port), 'connect')
  await waitFor('the end of the oldest', () => oldest.closed, 20_000)
  expect((await fetch(`http://${host}:${port}/livez`)).status).toBe(200)
})
