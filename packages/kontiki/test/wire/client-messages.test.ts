/**
 * Messages between clients and servers: golden vectors in both directions, random round trips, and
 * that other implementations read the .proto in the same way.
 */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { ours } from '../../../../test/harness/reflection.ts'
import { AssertionError } from '../../src/base/assert.ts'
import {
  clientMessageBytesMax,
  clientPayloadBytesMax,
  clientQueryResponse,
  clientRequest,
  clientResponse,
  decodeDatagram,
  decodeEnvelope,
  encodeClientMessage,
  explanationLengthMax,
  requestOf,
  responseTo,
} from '../../src/consensus/wire/index.ts'
import {
  anyClientMessage,
  clientGolden,
  clientGoldenNames,
  clientVectors,
} from './client-vectors.ts'
import { golden, goldenNames, peer, text, toHex, us, vectors } from './vectors.ts'

test('every vector has a meaning, and every meaning a vector', () => {
  expect(clientGoldenNames).toEqual(Object.keys(clientVectors).sort())
})

describe.each(Object.entries(clientVectors))('%s', (name, message) => {
  const bytes = clientGolden(name)

  test('is encoded', () => {
    expect(toHex(encodeClientMessage(message))).toBe(toHex(bytes))
  })

  test('is decoded, from a server and from any other address', () => {
    expect(decodeEnvelope(bytes, null, us)).toEqual({ kind: 'clientMessage', message })
    expect(decodeEnvelope(bytes, peer, us)).toEqual({ kind: 'clientMessage', message })
  })

  test('is decoded and encoded by another implementation of the .proto to the same bytes', () => {
    const fields = ours.decode(bytes)
    expect(Object.keys(fields)).toHaveLength(1)
    expect(toHex(ours.encode(fields))).toBe(toHex(bytes))
  })

  test('is invalid for a server of the course', () => {
    expect(decodeDatagram(bytes, peer, us)).toEqual({ kind: 'invalid', reason: 'noMember' })
  })

  test('is refused if it is cut short anywhere, since it is one length-delimited field', () => {
    for (let length = 0; length < bytes.length; length++) {
      expect(decodeEnvelope(bytes.subarray(0, length), null, us).kind).toBe('invalid')
    }
  })
})

test.each(goldenNames)('%s has the same meaning in an envelope and in a datagram', (name) => {
  const { from, to } = vectors[name] as { from: string; to: string }
  for (const source of [from, null]) {
    const decoded = decodeDatagram(golden(name), source, to)
    expect(decodeEnvelope(golden(name), source, to)).toEqual(decoded)
  }
})

describe('round trip', () => {
  test('returns any message unchanged', () => {
    fc.assert(
      fc.property(anyClientMessage, (message) => {
        const decoded = decodeEnvelope(encodeClientMessage(message), null, us)
        expect(decoded).toEqual({ kind: 'clientMessage', message })
      }),
      { numRuns: 400 },
    )
  })

  test('keeps no reference to the received frame', () => {
    const message = clientRequest(1, 2, 3, 3, text('insert'))
    const bytes = Buffer.from(encodeClientMessage(message))
    const decoded = decodeEnvelope(bytes, null, us)
    bytes.fill(0)
    expect(decoded).toEqual({ kind: 'clientMessage', message })
  })

  test('replaces half a surrogate pair by U+FFFD, in an explanation and in JSON', () => {
    const result = { json: '"\ud800"', message: 'a\udc00' }
    const response = responseTo(requestOf('status', 1, {}), result)
    expect(decodeEnvelope(encodeClientMessage(response), null, us)).toMatchObject({
      message: { json: '"\ufffd"', message: 'a\ufffd' },
    })
  })

  test('cuts a long explanation, even within a character', () => {
    const why = `${'x'.repeat(explanationLengthMax - 1)}😀`
    const response = clientResponse(1, 'badRequest', text(''), 0, null, why)
    expect(decodeEnvelope(encodeClientMessage(response), null, us)).toMatchObject({
      message: { message: `${'x'.repeat(explanationLengthMax - 1)}\ufffd` },
    })
  })
})

describe('sizes', () => {
  const max = Number.MAX_SAFE_INTEGER

  test('the longest payload fits with the longest values of all other fields', () => {
    const payload = new Uint8Array(clientPayloadBytesMax).fill(7)
    const hint = { id: 'i'.repeat(255), address: 'a'.repeat(255) }
    const why = '\u0800'.repeat(explanationLengthMax)
    const response = clientQueryResponse(max, 'ok', payload, max, hint, why)
    const request = clientRequest(max, max, max, max, payload)
    for (const message of [response, request]) {
      const bytes = encodeClientMessage(message)
      expect(bytes.length).toBeLessThanOrEqual(clientMessageBytesMax)
      expect(decodeEnvelope(bytes, null, us).kind).toBe('clientMessage')
    }
  })

  test('a message above the limit is refused', () => {
    const bytes = encodeClientMessage(
      clientRequest(1, 0, 0, 0, new Uint8Array(clientMessageBytesMax)),
    )
    expect(decodeEnvelope(bytes, null, us)).toEqual({
      kind: 'invalid',
      reason: 'clientMessageTooLarge',
    })
  })
})

test('a message that contradicts itself is not sent', () => {
  expect(() => encodeClientMessage(clientRequest(1, 0, 0, 1, text('x')))).toThrow(AssertionError)
  expect(() => encodeClientMessage(clientRequest(1, 5, 1, 2, text('x')))).toThrow(AssertionError)
  expect(() => encodeClientMessage(clientResponse(1, 'unknown', text('x'), 1))).toThrow(
    AssertionError,
  )
})
