/** The encoding of messages between Socket.IO servers, and the detection of failed servers. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { decode, encode } from '../../src/adapters/socket-io/messages.ts'
import { Peers } from '../../src/adapters/socket-io/peers.ts'

test('a message keeps the format that other releases read', () => {
  const message = { type: 9, nsp: '/', data: { packet: ['file', Buffer.from('hi')] } }
  expect(encode('a', null, message)).toEqual([
    'a',
    null,
    '{"type":9,"nsp":"/","data":{"packet":["file",null]}}',
    [[['data', 'packet', 1], 'aGk=']],
  ])
})

test('beside binary data, any value arrives as it would in JSON', () => {
  const values = fc.anything({ withDate: true, withBoxedValues: true, withSparseArray: true })
  const keys = fc.oneof(fc.string(), fc.constantFrom('__proto__', 'toJSON'))
  const arrives = fc.property(values, keys, fc.uint8Array(), (value, key, bytes) => {
    const data = { values: [value], file: { toJSON: () => ({ [key]: bytes }) } }
    const received = decode(encode('a', null, { type: 3, data })).data
    expect(JSON.stringify(received?.values)).toBe(JSON.stringify([value]))
    expect(Object.entries(received?.file ?? {})).toEqual([[key, Buffer.from(bytes)]])
  })
  fc.assert(arrives, { seed: 1, numRuns: 300 })
})

/** Asks the peers `b` and `c`, of which only `b` answers. */
function askTwoPeers(timeoutMs: number) {
  const peers = new Peers()
  const answer = async (requestId: string) => peers.receiveResponse('b', { requestId, from: 'b' })
  const outcome = peers.ask(answer, timeoutMs)
  peers.countOwnHeartbeat()
  peers.add('b')
  peers.add('c')
  peers.countOwnHeartbeat()
  return { peers, outcome }
}

test('a request stops waiting for a peer that has missed its heartbeats', async () => {
  const { peers, outcome } = askTwoPeers(60_000)
  for (const remaining of [2, 2, 1]) {
    peers.refresh('b')
    peers.countOwnHeartbeat()
    expect(peers.count).toBe(remaining)
  }
  expect(await outcome).toMatchObject({ error: null, responses: [{ from: 'b' }] })
})

test('in an outage, a request fails instead of returning only some responses', async () => {
  const { error } = await askTwoPeers(1).outcome
  expect(error?.message).toBe('timeout reached: missing 1 responses')
  const atStart = await new Peers().ask(async () => {}, 1)
  expect(atStart.error?.message).toBe('timeout reached: the channel is not available')
})
