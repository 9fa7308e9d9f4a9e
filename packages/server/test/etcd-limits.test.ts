/** Clients of etcd's ports that send too many requests, or open too many connections. */
import { connect, type Socket } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import { freePorts, waitFor } from '../../../test/harness/waiting.ts'
import { Metrics } from '../src/etcd/metrics.ts'
import { openMember } from './etcd-client.ts'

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
