/** Responses of etcd's API with many keys, or with more than the servers can send each other. */
import { once } from 'node:events'
import { connect } from 'node:http2'
import { buffer } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { decode, encode, type Given, type Message } from '../../src/etcd/protocol/messages.ts'
import { bytesOf, EtcdClient, type EtcdServer, openMember, textOf } from './client.ts'
import { base64, JsonClient } from './json.ts'

let etcd: EtcdServer
let client: EtcdClient

/** More than are read in two turns of the event loop. */
const keyCount = 2500
const names = Array.from({ length: keyCount }, (_, at) => `many/${String(at).padStart(5, '0')}`)
const many = { key: bytesOf('many/'), range_end: bytesOf('many0') }

beforeAll(async () => {
  etcd = await openMember()
  client = new EtcdClient(etcd.port)
  for (let at = 0; at < keyCount; at += 100) {
    const puts = names.slice(at, at + 100).map((name) => ({ request_put: { key: bytesOf(name) } }))
    await client.txn({ success: puts })
  }
})

afterAll(async () => {
  client.close()
  await etcd.server.close()
})

function keysIn(responses: readonly (Message<'RangeResponse'> | null | undefined)[]): string[] {
  return responses.flatMap((one) => one?.kvs ?? []).map((one) => textOf(one.key))
}

test('a long range has all keys as of one revision, while others are deleted', async () => {
  const [all, deletion] = await Promise.all([
    client.range({ ...many, serializable: true }),
    client.delete(many),
  ])
  expect(deletion.deleted).toBe(keyCount)
  expect(keysIn([all])).toEqual(names)
  expect([all.count, all.more]).toEqual([keyCount, false])
  const revision = all.header?.revision ?? 0
  expect(deletion.header?.revision).toBe(revision + 1)
  const limited = await client.range({ ...many, revision, limit: 2100 })
  expect(keysIn([limited])).toEqual(names.slice(0, 2100))
  expect([limited.count, limited.more]).toEqual([keyCount, true])
})

test('a stream has the same keys in several messages', async () => {
  const revision = (await client.range(many)).header?.revision ?? 0
  const types = ['RangeRequest', 'RangeStreamResponse'] as const
  const stream = client.stream('KV/RangeStream', types)
  stream.send({ ...many, revision: revision - 1 })
  stream.end()
  const responses: Message<'RangeResponse'>[] = []
  for (let next = await stream.next(); next !== null; next = await stream.next()) {
    responses.push(next.range_response as Message<'RangeResponse'>)
  }
  expect(responses.length).toBeGreaterThan(3)
  expect(keysIn(responses)).toEqual(names)
  expect(responses.at(-1)).toMatchObject({ header: { revision }, count: keyCount, more: false })
  const sorted = client.stream('KV/RangeStream', types)
  sorted.send({ ...many, sort_order: 2 })
  sorted.end()
  await expect(sorted.next()).rejects.toMatchObject({ code: 12 })
})

test('changes return more than a message between servers can have', async () => {
  const range = { key: bytesOf('large/'), range_end: bytesOf('large0') }
  const value = 'x'.repeat(900_000)
  const put = (name: string): Given<'RequestOp'> => ({ request_put: { key: bytesOf(name) } })
  for (const name of ['a', 'b', 'c']) await client.put(`large/${name}`, value)
  const { responses } = await client.txn({ success: [put('other'), { request_range: range }] })
  const read = responses[1]?.response_range
  expect(keysIn([read])).toEqual(['large/a', 'large/b', 'large/c'])
  const { deleted, prev_kvs: previous } = await client.delete({ ...range, prev_kv: true })
  expect([deleted, previous.map((one) => one.value.length)]).toEqual([
    3,
    [900_000, 900_000, 900_000],
  ])
})

test('a response beyond 2 GiB is refused with the error of etcd', async () => {
  await client.put('repeated', 'x'.repeat(1_500_000))
  const gets = Array(40).fill({ request_range: { key: bytesOf('repeated') } })
  await expect(
    client.txn({ success: Array(40).fill({ request_txn: { success: gets } }) }),
  ).rejects.toMatchObject({
    code: 8,
    details: expect.stringMatching(/^grpc: trying to send .* max \(24000\d{5} vs. 2147483647\)$/),
  })
})

test('a response that its client reads late has the keys as they were', async () => {
  const values = ['a', 'b', 'c'].map((letter) => letter.repeat(500_000))
  for (const [at, value] of values.entries()) await client.put(`late/${at}`, value)
  const session = connect(`http://127.0.0.1:${etcd.port}`)
  onTestFinished(() => session.destroy())
  const headers = { ':path': '/etcdserverpb.KV/Range', 'content-type': 'application/grpc' }
  const request = encode('RangeRequest', { key: bytesOf('late/'), range_end: bytesOf('late0') })
  const call = session.request({ ':method': 'POST', ...headers })
  await once(call.end(Uint8Array.of(0, 0, 0, 0, request.length, ...request)), 'response')
  for (const at of [0, 1, 2, 0, 1, 2]) {
    const { header } = await client.put(`late/${at}`, 'new'.repeat(100_000))
    await client.compact(header?.revision ?? 0)
  }
  const { kvs } = decode('RangeResponse', (await buffer(call)).subarray(5))
  expect(kvs.map(({ value }, at) => textOf(value) === values[at])).toEqual([true, true, true])
})

test('the gateway returns large transactions and previous values', async () => {
  const [key, value] = [base64('json'), base64('x'.repeat(400_000))]
  const json = new JsonClient(etcd.port)
  await json.call('kv/put', { key, value })
  const success = [{ request_range: { key } }, { request_delete_range: { key, prev_kv: true } }]
  const [read, deleted] = (await json.call('kv/txn', { success })).responses
  const found = [...read.response_range.kvs, ...deleted.response_delete_range.prev_kvs]
  expect(found.map((one) => [one.key, one.value === value])).toEqual([
    [key, true],
    [key, true],
  ])
})
