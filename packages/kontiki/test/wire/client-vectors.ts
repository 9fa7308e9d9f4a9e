/**
 * The golden vectors of packages/kontiki/test/golden/client, in hexadecimal with a comment for each
 * field, and their meanings. Also random messages between clients and servers, for properties.
 */
import { readdirSync, readFileSync } from 'node:fs'
import fc from 'fast-check'
import * as wire from '../../src/consensus/wire/index.ts'
import { anyNumber } from './arbitrary.ts'
import { fromHex, text } from './vectors.ts'

const folder = new URL('../golden/client/', import.meta.url)

/** The bytes of `<name>.hex`. */
export function clientGolden(name: string): Uint8Array {
  return fromHex(readFileSync(new URL(`${name}.hex`, folder), 'utf8').replace(/#.*$/gm, ''))
}

export const clientGoldenNames: readonly string[] = readdirSync(folder)
  .map((file) => file.replace(/\.hex$/, ''))
  .sort()

const max = Number.MAX_SAFE_INTEGER
const hint = { id: 'server2', address: '10.0.0.2:7000' }
const none = text('')
const keepAlive = wire.requestOf('keepAlive', 8, { clientId: 4711 })
const close = wire.requestOf('closeSession', 9, { clientId: 4711 })
const status = wire.requestOf('status', 10, { isBrief: false })

export const clientVectors: Readonly<Record<string, wire.ClientMessage>> = {
  'register-client-request': wire.requestOf('register', 1, {}),
  'register-client-response': wire.responseTo(wire.requestOf('register', 1, {}), {
    clientId: 4711,
  }),
  'register-client-response-not-leader': wire.responseTo(wire.requestOf('register', 2, {}), {
    status: 'notLeader',
    leaderHint: hint,
  }),
  'client-request': wire.clientRequest(300, 4711, 3, 3, text('put x 1')),
  'client-request-without-session': wire.clientRequest(max, 0, 0, 0, Uint8Array.of(255, 0, 128)),
  'client-response': wire.clientResponse(300, 'ok', text('done'), 4720),
  'client-response-unknown': wire.clientResponse(
    301,
    'unknown',
    none,
    4721,
    null,
    'leadership was lost',
  ),
  'client-response-expired': wire.clientResponse(302, 'sessionExpired', none, 0),
  'client-response-unavailable': wire.clientResponse(12, 'unavailable', none, 0),
  'client-query-request': wire.clientQueryRequest(5, 'linearizable', text('get x')),
  'client-query-request-stale': wire.clientQueryRequest(6, 'stale', text('get x')),
  'client-query-request-lease': wire.clientQueryRequest(13, 'lease', text('get x')),
  'client-query-response': wire.clientQueryResponse(6, 'ok', text('1'), 4722, {
    id: 'server2',
    address: '',
  }),
  'client-query-response-too-large': wire.clientQueryResponse(
    7,
    'tooLarge',
    none,
    0,
    null,
    'zu groß',
  ),
  'keep-alive-request': keepAlive,
  'keep-alive-response': wire.responseTo(keepAlive, { status: 'overloaded' }),
  'close-session-request': close,
  'close-session-response': wire.responseTo(close, {}),
  'status-request': status,
  'status-response': wire.responseTo(status, { json: '{"role":"leader"}' }),
  'admin-request': wire.requestOf('admin', 11, { json: '{"transfer":"server3"}' }),
  'admin-response': {
    kind: 'adminResponse',
    requestId: 11,
    status: 'badRequest',
    message: 'no such server',
    leaderHint: hint,
    json: '{}',
  },
}

const anyText = fc.string({ unit: 'binary', maxLength: 40 })
const anyFailure = fc.constantFrom<wire.Failure['status']>(
  'notLeader',
  'sessionExpired',
  'overloaded',
  'tooLarge',
  'unknown',
  'unavailable',
  'badRequest',
  'diskFull',
  'commandFailed',
  'denied',
)
const anyHint = fc.option(
  fc.record({ id: fc.string({ unit: 'binary', minLength: 1, maxLength: 20 }), address: anyText }),
  { nil: null },
)

/** Any value of a field, by the field's type in the table of methods. */
const anyValue: { readonly [type: string]: fc.Arbitrary<unknown> } = {
  number: fc.oneof(fc.constant(0), anyNumber),
  session: anyNumber,
  bytes: fc.uint8Array({ maxLength: 300 }),
  part: fc.uint8Array({ maxLength: 300 }),
  text: anyText,
  details: anyText,
  flag: fc.boolean(),
  consistency: fc.constantFrom('linearizable', 'lease', 'stale'),
}

function anyFields(types: object): fc.Arbitrary<object> {
  const fields = Object.entries(types).map(([name, type]) => [name, anyValue[type]])
  return fc.record(Object.fromEntries(fields))
}

/** Makes the numbers of a command fit together. */
function repaired(message: wire.ClientRequestMessage): wire.ClientRequestMessage {
  if (message.kind !== 'clientRequest') return message
  if (message.clientId === 0) return { ...message, sequenceNum: 0, lowestUnanswered: 0 }
  const numbers = [1, message.sequenceNum, message.lowestUnanswered]
  const sequenceNum = Math.max(...numbers)
  return { ...message, sequenceNum, lowestUnanswered: Math.min(sequenceNum, numbers[2] || 1) }
}

/** Any request of the method, any successful response to it, and any failure. */
function anyMessageOf(method: wire.ClientMethod): fc.Arbitrary<wire.ClientMessage> {
  const { request, response } = wire.clientMethods[method]
  const anyRequest = fc.tuple(anyNumber, anyFields(request)).map(([requestId, fields]) => {
    return repaired(wire.requestOf(method, requestId, fields as never))
  })
  const anyResult = fc.oneof(
    fc
      .tuple(anyFields(response), anyHint)
      .map(([fields, leaderHint]) => ({ ...fields, leaderHint })),
    fc.record({ status: anyFailure, index: anyNumber, leaderHint: anyHint, message: anyText }),
  )
  const anyResponse = fc.tuple(anyRequest, anyResult).map(([asked, result]) => {
    return wire.responseTo(asked, result as never)
  })
  return fc.oneof(anyRequest, anyResponse)
}

const methods = Object.keys(wire.clientMethods) as wire.ClientMethod[]

export const anyClientMessage: fc.Arbitrary<wire.ClientMessage> = fc.oneof(
  ...methods.map(anyMessageOf),
)
