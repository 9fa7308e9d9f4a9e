/**
 * Frequent messages are encoded and decoded without the generated code, and with the same result:
 * the same bytes are sent, and any received bytes have the same meaning.
 */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { encodeSessionRequest } from '../../src/consensus/state-machine/index.ts'
import { encodeGeneric } from '../../src/consensus/wire/client-codec.ts'
import { decodeGeneric } from '../../src/consensus/wire/envelope.ts'
import { decodeCommon, encodeCommon } from '../../src/consensus/wire/fast-client-requests.ts'
import {
  type ClientMessage,
  clientQueryResponse,
  clientRequest,
  clientResponse,
  decodeEnvelope,
  decodeFromClient,
  encodeClientMessage,
} from '../../src/consensus/wire/index.ts'
import { defaultRange, encodeStoreRequest, StoreMachine } from '../../src/store/machine/index.ts'
import { anyClientMessage, clientGolden, clientGoldenNames } from './client-vectors.ts'
import { text, toHex, us } from './vectors.ts'

const daily = anyClientMessage.filter((message) => encodeCommon(message) !== null)

/** As received from a socket: a Buffer that is a part of a larger one. */
function received(bytes: Uint8Array): Buffer {
  return Buffer.concat([Buffer.of(0x92, 1), bytes, Buffer.of(7)]).subarray(2, 2 + bytes.length)
}

describe('a sent message', () => {
  test('has the same bytes as from the generated code', () => {
    fc.assert(
      fc.property(anyClientMessage, (message) => {
        expect(toHex(encodeClientMessage(message))).toBe(toHex(encodeGeneric(message)))
      }),
      { numRuns: 400 },
    )
  })

  test('is encoded without the generated code if it is frequent', () => {
    const payload = new Uint8Array(300).fill(1)
    const messages: ClientMessage[] = [
      clientRequest(2 ** 40, 2 ** 31, 2 ** 28, 127, payload),
      clientResponse(128, 'ok', text('x'), 0),
      clientQueryResponse(2 ** 32, 'ok', new Uint8Array(5000), Number.MAX_SAFE_INTEGER),
    ]
    for (const message of messages) {
      const bytes = encodeCommon(message)
      expect(bytes).not.toBeNull()
      expect(toHex(bytes as Uint8Array)).toBe(toHex(encodeGeneric(message)))
      expect(decodeCommon(bytes as Uint8Array, 'copies')).toEqual(message)
    }
  })

  test('is not overwritten by the next one', () => {
    const first = encodeClientMessage(clientRequest(1, 0, 0, 0, new Uint8Array(100).fill(1)))
    const before = toHex(first)
    for (let i = 0; i < 1000; i++) {
      encodeClientMessage(clientRequest(2, 0, 0, 0, new Uint8Array(100).fill(2)))
    }
    expect(toHex(first)).toBe(before)
  })
})

test('entries, commands and messages use separate memory, and can be freed separately', () => {
  const bytes = new Uint8Array(100)
  const put = { kind: 'put', key: bytes, value: bytes, leaseId: 0n, withPrevious: false } as const
  const store = new StoreMachine()
  store.execute(put, 1)
  const kinds = [
    () => encodeClientMessage(clientRequest(1, 0, 0, 0, bytes)),
    () => encodeSessionRequest(1, 1, 1, 1, bytes),
    () => encodeStoreRequest(put),
    () => store.query(encodeStoreRequest(defaultRange)),
  ]
  for (const made of kinds.map((make) => [make(), make()])) {
    // Two of the same kind usually share a block.
    expect((made[0] as Uint8Array).buffer.byteLength).toBeGreaterThan(1000)
  }
  expect(new Set(kinds.map((make) => make().buffer)).size).toBe(kinds.length)
})

describe('a received message', () => {
  test('is decoded without the generated code if its fields are in the usual order', () => {
    fc.assert(
      fc.property(daily, (message) => {
        const bytes = received(encodeClientMessage(message))
        expect(decodeCommon(bytes, 'copies')).toEqual(message)
        expect(decodeCommon(bytes, 'views')).toEqual(message)
      }),
      { numRuns: 200 },
    )
  })

  test('has the same meaning if bytes are changed, inserted or removed', () => {
    const change = fc.tuple(fc.nat(), fc.integer({ min: 0, max: 255 }), fc.constantFrom(0, 1, 2))
    fc.assert(
      fc.property(daily, fc.array(change, { maxLength: 3 }), (message, changes) => {
        const bytes = [...encodeClientMessage(message)]
        for (const [at, byte, what] of changes) {
          const place = at % Math.min(bytes.length, 24)
          if (what === 0) bytes[place] = byte
          else bytes.splice(place, what - 1, byte)
        }
        const frame = received(Uint8Array.from(bytes))
        expect(decodeEnvelope(frame, null, us)).toEqual(decodeGeneric(frame, null, us))
      }),
      { numRuns: 1000 },
    )
  })

  test('of a client is a request, or invalid', () => {
    for (const name of clientGoldenNames) {
      const decoded = decodeGeneric(clientGolden(name), null, us)
      const message = decoded.kind === 'clientMessage' ? decoded.message : null
      const request = message === null || 'status' in message ? null : message
      expect(decodeFromClient(clientGolden(name))).toEqual(request)
    }
    expect(decodeFromClient(Uint8Array.of(1, 2, 3))).toBeNull()
  })

  test('of a client contains the command without a copy', () => {
    const bytes = received(encodeClientMessage(clientRequest(1, 2, 3, 3, text('insert'))))
    const request = decodeFromClient(bytes)
    expect(request).toMatchObject({ command: text('insert') })
    const at = bytes.indexOf('insert')
    bytes.write('update', at)
    expect(request).toMatchObject({ command: text('update') })
  })
})
