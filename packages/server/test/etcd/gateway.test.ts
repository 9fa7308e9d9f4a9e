/** etcd's JSON gateway: the shapes of messages, streams, refused requests and limits. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { GrpcError, type Method, Status } from '@kontiki/grpc'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { Gateway } from '../../src/etcd/http/gateway.ts'
import { encode } from '../../src/etcd/protocol/messages.ts'
import { type EtcdServer, openMember } from './client.ts'
import { base64, JsonClient } from './json.ts'

let etcd: EtcdServer
let client: JsonClient
let metricsPort: number

beforeAll(async () => {
  metricsPort = (await freePorts(1))[0] as number
  const metrics = [{ host: '127.0.0.1', port: metricsPort }]
  etcd = await openMember({}, { metrics, requestBytesMax: 100_000 })
  client = new JsonClient(etcd.port)
})

afterAll(() => etcd.server.close())

const digits = expect.stringMatching(/^\d+$/)
const header = { cluster_id: digits, member_id: digits, revision: digits, raft_term: digits }

test('above the limit of calls, a request waits for the end of another', async () => {
  const { server, port } = await openMember({}, { callsMax: 1 })
  onTestFinished(() => server.close())
  const limited = new JsonClient(port)
  await limited.put('a', '1')
  const watch = await limited.open('watch', { create_request: { key: base64('a') } })
  const put = limited.put('a', '2')
  const later = new Promise((resolve) => setTimeout(resolve, 100, 'waits'))
  expect(await Promise.race([put, later])).toBe('waits')
  watch.destroy()
  await put
  expect((await limited.put('a', '3')).header.revision).toBe('4')
})

test('numbers are strings, bytes are base64, and empty fields are left out', async () => {
  const key = base64('shape')
  expect(await client.call('kv/range', { key, unknown: '"}', limit: null })).toEqual({ header })
  await client.put('shape', '')
  const kv = { key, create_revision: digits, mod_revision: digits, version: '1' }
  expect(await client.call('kv/range', { key })).toEqual({ header, kvs: [kv], count: '1' })
  expect(await client.put('shape', 'x', { prevKv: true })).toEqual({ header, prev_kv: kv })
  expect(await client.call('maintenance/hash', '')).toEqual({ header, hash: expect.any(Number) })
})

test.each(['9223372036854775807', '-9007199254740993'])('the id %s is not rounded', async (ID) => {
  const lease = { header, ID, TTL: '600' }
  expect(await client.call('lease/grant', `{"ID":${ID},"TTL":600}`)).toEqual(lease)
  expect(await client.call('lease/keepalive', { ID })).toEqual({ result: lease })
  await client.call('kv/lease/revoke', { ID })
  expect(await client.call('lease/keepalive', { ID })).toEqual({ result: { header, ID } })
})

test('a stream has several watches, and continues after its requests', async () => {
  const key = base64('watched')
  const requests = [{ key: base64('other') }, { key, filters: ['NOPUT'] }]
  const body = requests.map((create_request) => JSON.stringify({ create_request })).join('\n')
  const next = await client.stream('watch', body)
  expect(await next()).toEqual({ result: { header, created: true } })
  expect(await next()).toEqual({ result: { header, watch_id: '1', created: true } })
  await client.put('watched', 'x')
  await client.call('kv/deleterange', { key })
  const events = [{ type: 'DELETE', kv: { key, mod_revision: digits } }]
  expect(await next()).toEqual({ result: { header, watch_id: '1', events } })
})

test('a watch ends with its connection', async () => {
  const watches = (count: number) => async () => {
    const metrics = await fetch(`${client.url}/metrics`)
    return (await metrics.text()).includes(`watcher_total ${count}\n`)
  }
  const response = await client.open('watch', { create_request: { key: 'YQ==' } })
  await waitFor('the watch', watches(1))
  response.destroy()
  await waitFor('the end of the watch', watches(0))
})

test.each([
  ['not valid JSON', 'kv/put', '{"key":"YQ=='],
  ['must be an object', 'kv/put', '[]'],
  ['exactly one object', 'kv/put', '{"key":"YQ=="}{}'],
  ['etcdserver: key is not provided', 'kv/put', ''],
  ['key must be a string in base64', 'kv/put', '{"key":"a key!"}'],
  ['must be true or false', 'kv/put', '{"prev_kv":"false"}'],
  ['lease must be an integer', 'kv/put', '{"lease":9223372036854775808}'],
  ['limit must be an integer', 'kv/range', '{"limit":1.5}'],
  ['one of NONE, ASCEND, DESCEND', 'kv/range', '{"sort_order":"UP"}'],
  ['must be an array', 'kv/txn', '{"success":{}}'],
  ['too deeply', 'kv/txn', `${'{"success":[{"request_txn":'.repeat(9000)}{}${'}]}'.repeat(9000)}`],
  ['at most 1000 requests', 'watch', '{}'.repeat(1001)],
])('a bad request is refused: %s', async (problem, path, body) => {
  const message = expect.stringContaining(problem)
  expect(await client.post(path, body)).toEqual({ status: 400, code: 3, message, error: message })
})

test('long requests are refused', async () => {
  const put = (bytes: number) => ({ key: 'YQ==', value: base64('x'.repeat(bytes)) })
  expect(await client.post('kv/put', put(99_000))).toMatchObject({ status: 200 })
  expect(await client.post('kv/put', put(101_000))).toMatchObject({ status: 400, code: 3 })
  expect(await client.post('kv/put', put(650_000))).toMatchObject({ status: 429, code: 8 })
  expect(await client.post('kv/put', ' '.repeat(1e6))).toMatchObject({ status: 429, code: 8 })
})

test('web pages and the clients of metrics cannot write', async () => {
  const put = { key: base64('forbidden') }
  // A page has the origin of the server if its name is resolved to the server's address.
  for (const origin of ['https://example.com', 'null', client.url]) {
    expect(await client.post('kv/put', put, { origin })).toMatchObject({ status: 403, code: 7 })
  }
  expect((await fetch(`${client.url}/v3/lease/grant`)).status).toBe(405)
  expect((await new JsonClient(metricsPort).open('kv/put', put)).resume().statusCode).toBe(404)
  expect(await client.call('kv/range', put)).toEqual({ header })
})

describe('with other handlers', () => {
  async function serve(name: string, method: Method, heldBytesMax = 1e8): Promise<number> {
    const settings = { messageBytesMax: 1e6, heldBytesMax, onError: () => expect.unreachable() }
    const gateway = new Gateway({ [`/etcdserverpb.${name}`]: method }, settings)
    const server = createServer((request, response) => {
      void gateway.answer(request.url ?? '', request, response)
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => server.close().closeAllConnections())
    return (server.address() as AddressInfo).port
  }

  function send(port: number, text: string): Socket {
    const socket = connect(port, '127.0.0.1').on('error', () => {})
    socket.resume().write(text)
    return socket
  }

  test('a response of several chunks is complete', async () => {
    const value = Buffer.alloc(2000, 'x')
    const kvs = Array.from({ length: 3500 }, (_, version) => ({ version, value }))
    const port = await serve('KV/Range', { unary: () => encode('RangeResponse', { kvs }) })
    const response = await new JsonClient(port).call('kv/range')
    expect(response.kvs.slice(3499)).toEqual([{ version: '3499', value: value.toString('base64') }])
  })

  test('a stream sends more than the memory holds, and then its error', async () => {
    const message = encode('SnapshotResponse', { blob: Buffer.alloc(30_000) })
    const method: Method = {
      serverStreaming: async (_, call) => {
        for (let sent = 0; sent < 50; sent++) if (!call.write(message)) await call.drained()
        throw new GrpcError(Status.UNAVAILABLE, 'stopped')
      },
    }
    const port = await serve('Maintenance/Snapshot', method, 200_000)
    const next = await new JsonClient(port).stream('maintenance/snapshot', {})
    for (let read = 0; read < 50; read++) expect((await next()).result.blob).toHaveLength(40_000)
    expect((await next()).error).toMatchObject({ code: 14, grpc_code: 14, message: 'stopped' })
    expect(await next()).toBeNull()
  })

  test('a stream waits for a client that does not read', async () => {
    const message = encode('SnapshotResponse', { blob: Buffer.alloc(1e6) })
    let sent = 0
    const port = await serve('Maintenance/Snapshot', {
      serverStreaming: async (_, call) => {
        for (; sent < 100; sent++) if (!call.write(message)) await call.drained()
      },
    })
    await new JsonClient(port).open('maintenance/snapshot', {})
    await new JsonClient(port).post('unknown', {})
    expect(sent).toBeLessThan(100)
  })

  test('connections that hold too much memory are closed', async () => {
    const port = await serve('KV/Put', { unary: () => new Promise(() => {}) }, 100_000)
    const start = 'POST /v3/kv/put HTTP/1.1\r\nhost: a\r\ncontent-length:'
    const sockets = [1, 2].map(() => send(port, `${start} 70000\r\n\r\n${' '.repeat(60_000)}`))
    await waitFor('the end of one', () => sockets.some(({ closed }) => closed))
  })
})
