/**
 * Creates, checks, encodes and decodes the messages between clients and servers, as the table in
 * client-methods.ts describes them. Every decoded message is checked, and no input makes this code
 * throw.
 */
import { assert, broken } from '../../base/assert.ts'
import { noBytes, utf8Decode, utf8Encode } from '../../base/bytes.ts'
import {
  type ClientMessage,
  type ClientMethod,
  type ClientMethodRow,
  type ClientRequestMessage,
  type ClientResponseMessage,
  clientMethods,
  type Failure,
  type FieldValues,
  type LeaderHint,
  type RequestFields,
  type RequestOf,
  type ResultFields,
  type Status,
} from './client-methods.ts'
import { consistencies, encodeCommon } from './fast-client-requests.ts'
import type * as generated from './generated/raft.js'
import { numberOf } from './protobuf-reader.ts'
import { writeRaft } from './raft-codec.ts'

/**
 * The longest message between client and server, in either direction. Commands are replicated in
 * one piece, and every server holds them in memory. Larger data needs another way of transport.
 */
export const clientMessageBytesMax: number = 2 * 1024 * 1024

/** The longest error text in a response, in characters. A longer text is truncated. */
export const explanationLengthMax = 1024

/**
 * The longest command, query, response or JSON: {@link clientMessageBytesMax} minus room for the
 * other fields (numbers, the error text, and a leader's name and address of 255 bytes each).
 * Senders have to respect this limit. A message that becomes too large is rejected by its receiver.
 */
export const clientPayloadBytesMax: number = clientMessageBytesMax - 4096

/**
 * The highest possible limit for a command that a follower forwards to its leader. The command must
 * fit into one message between servers. The default limits are much lower.
 */
export const forwardedBytesMax: number = 15 * 1024 * 1024

/* The types of fields, and how the generated code represents their values. */

/** The field types used in `clientMethods`, and those of the fields that every response has. */
type FieldType = keyof FieldValues | 'status' | 'explanation' | 'leaderHint'

interface FieldCodec {
  /**
   * Returns the value of a field; 0, empty or null if the field is absent. Returns undefined if the
   * value is unknown.
   */
  read(field: unknown): unknown
  write(value: unknown): unknown
}

/** The statuses, indexed by their protobuf enum value. The value 0 is invalid. */
const statuses: readonly (Status | null)[] = [
  null,
  'ok',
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
]

const numberCodec: FieldCodec = { read: numberOf, write: (value) => value }
const textCodec: FieldCodec = { read: (field: string | null) => field ?? '', write: toWellFormed }

const codecs: { readonly [Type in FieldType]: FieldCodec } = {
  number: numberCodec,
  session: numberCodec,
  bytes: { read: bytesOf, write: (value) => value },
  part: { read: partOf, write: (value) => value },
  text: textCodec,
  details: textCodec,
  flag: { read: (field: boolean | null) => field === true, write: (value) => value },
  consistency: enumCodec(consistencies),
  status: enumCodec(statuses),
  explanation: {
    read: textCodec.read,
    write: (value: string) => toWellFormed(value.slice(0, explanationLengthMax)),
  },
  leaderHint: {
    read: (hint: generated.LeaderHint.$Properties | null | undefined) => {
      return hint ? { id: hint.Id ?? '', address: hint.Address ?? '' } : null
    },
    write: (hint: LeaderHint | null) => hint && { Id: hint.id, Address: hint.address },
  },
}

function enumCodec(names: readonly (string | null)[]): FieldCodec {
  return {
    read: (field: number | null) => names[field ?? 0] ?? undefined,
    write: (name: string) => names.indexOf(name),
  }
}

/**
 * Replaces half a surrogate pair by U+FFFD. Any text may contain one, and cutting a text may leave
 * one. It has no UTF-8 encoding, and protobufjs would write bytes that a strict reader rejects.
 */
function toWellFormed(value: string): string {
  return value === '' ? '' : (utf8Decode(utf8Encode(value)) as string)
}

/** Returns a copy, so that a small field does not keep the whole received buffer in memory. */
function bytesOf(bytes: Uint8Array | null | undefined): Uint8Array {
  return bytes && bytes.length > 0 ? new Uint8Array(bytes) : noBytes
}

function partOf(bytes: Uint8Array | null | undefined): Uint8Array {
  return bytes?.length ? new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length) : noBytes
}

/* Message layouts: one request and one response for each method in `clientMethods`. */

interface Field {
  readonly name: string
  /** The field's name in the generated code. */
  readonly member: string
  readonly type: FieldType
}

interface Layout {
  readonly method: ClientMethod
  readonly kind: string
  /** The message's name in the generated code. */
  readonly member: string
  readonly fields: readonly Field[]
  /** The fields to validate: empty in a failed response; otherwise a session id must be set. */
  readonly checked: readonly Field[]
}

/** The message layouts, each stored under its `kind` and under its generated name. */
const layouts = new Map<string, Layout>()
for (const [name, row] of Object.entries<ClientMethodRow>(clientMethods)) {
  const hint = row.answeredBy === 'server' ? null : ({ leaderHint: 'leaderHint' } as const)
  const head = { status: 'status', message: 'explanation', ...hint } as const
  addLayout(name as ClientMethod, `${row.messages}Request`, row.request)
  addLayout(name as ClientMethod, `${row.messages}Response`, { ...head, ...row.response })
}

function addLayout(
  method: ClientMethod,
  member: string,
  types: Readonly<Record<string, FieldType>>,
): void {
  const kind = member.charAt(0).toLowerCase() + member.slice(1)
  const fields = Object.entries<FieldType>({ requestId: 'number', ...types }).map(
    ([name, type]) => ({ name, member: name.charAt(0).toUpperCase() + name.slice(1), type }),
  )
  const checked = fields.filter(({ type }) => ['session', 'bytes', 'part', 'text'].includes(type))
  const layout = { method, kind, member, fields, checked }
  layouts.set(kind, layout).set(member, layout)
}

function layoutOf(name: string): Layout {
  return layouts.get(name) ?? broken(`${name} is not in the table`)
}

/** Returns the method that a message belongs to. */
export function methodOf({ kind }: Pick<ClientMessage, 'kind'>): ClientMethod {
  return layoutOf(kind).method
}

/* Creating messages. */

/** Creates a request. */
export function requestOf<M extends ClientMethod>(
  method: M,
  requestId: number,
  fields: RequestFields<M>,
): RequestOf<M> {
  const { kind } = layoutOf(`${clientMethods[method].messages}Request`)
  return { kind, requestId, ...fields } as unknown as RequestOf<M>
}

type MethodOf<Kind> = {
  [M in ClientMethod]: Kind extends RequestOf<M>['kind'] ? M : never
}[ClientMethod]

/**
 * Creates the response to a request: `ok` with the fields of the result, or a failure. Parts of a
 * failure for which the response has no field are left out.
 */
export function responseTo<Kind extends ClientRequestMessage['kind']>(
  request: { readonly kind: Kind; readonly requestId: number },
  result: ResultFields<MethodOf<Kind>> | Failure,
): ClientResponseMessage {
  const { messages } = clientMethods[methodOf(request)]
  const { kind, fields } = layoutOf(`${messages}Response`)
  const values: Readonly<Record<string, unknown>> = {
    status: 'ok',
    ...result,
    requestId: request.requestId,
  }
  const entries = fields.map(({ name, type }) => {
    return [name, values[name] ?? codecs[type].read(undefined)] as const
  })
  return { kind, ...Object.fromEntries(entries) } as unknown as ClientResponseMessage
}

/* Checks for contradictions that no correct sender produces. */

/** The contradictions that a message between client and server may contain. */
type ClientContradiction =
  | 'requestIdZero'
  | 'sessionContradiction'
  | 'clientResponseContradiction'
  | 'leaderHintContradiction'

/** The RPCs of Figure 6.1, which has no request ids. */
const methodsWithOptionalId: readonly ClientMethod[] = ['register', 'command', 'query']

/** Returns the first contradiction in `message`, or null if there is none. */
export function clientContradictionIn(message: ClientMessage): ClientContradiction | null {
  if (message.requestId === 0 && !methodsWithOptionalId.includes(methodOf(message))) {
    return 'requestIdZero'
  }
  if (message.kind === 'clientRequest') return contradictionInCommand(message)
  const isResponse = 'status' in message
  if (isResponse && 'leaderHint' in message && message.leaderHint?.id === '') {
    return 'leaderHintContradiction'
  }
  const isOk = !isResponse || message.status === 'ok'
  // Fast path: successful commands and queries need no further checks.
  if (isOk && 'response' in message) return null
  const values = message as unknown as Readonly<Record<string, unknown>>
  for (const { name, type } of layoutOf(message.kind).checked) {
    const value = values[name] as number | string | Uint8Array
    const isEmpty = value === 0 || (typeof value !== 'number' && value.length === 0)
    // A failed response must have no result. In other messages, only a session's id is required.
    if (isOk ? isEmpty && type === 'session' : !isEmpty) {
      return isResponse ? 'clientResponseContradiction' : 'sessionContradiction'
    }
  }
  return null
}

function contradictionInCommand(message: RequestOf<'command'>): ClientContradiction | null {
  const { clientId, sequenceNum, lowestUnanswered } = message
  // Any arguments of Figure 6.1 get an answer, if only a refusal.
  if (lowestUnanswered === sequenceNum) return null
  const fits = clientId !== 0 && lowestUnanswered >= 1 && lowestUnanswered < sequenceNum
  return fits ? null : 'sessionContradiction'
}

/* Encoding and decoding. */

/** Why a message between client and server is dropped. raft.proto has the bounds of each field. */
export type ClientInvalidReason =
  | ClientContradiction
  | 'clientMessageTooLarge'
  | 'consistencyUnknown'
  | 'statusUnknown'

/** Encodes a message as a datagram or a frame. */
export function encodeClientMessage(message: ClientMessage): Uint8Array {
  assert(clientContradictionIn(message) === null, 'a message to send is valid')
  return encodeCommon(message) ?? encodeGeneric(message)
}

/** Encodes a message with the generated code, which supports every message. */
export function encodeGeneric(message: ClientMessage): Uint8Array {
  const { member, fields } = layoutOf(message.kind)
  const values = message as unknown as Readonly<Record<string, unknown>>
  const entries = fields.map((field) => {
    return [field.member, codecs[field.type].write(values[field.name])] as const
  })
  return writeRaft({ [member]: Object.fromEntries(entries) })
}

/**
 * Returns the message in `raft`, or why it is invalid. Returns null if it is not a message between
 * client and server.
 */
export function decodeClientMessage(
  raft: generated.Raft,
): ClientMessage | ClientInvalidReason | null {
  const layout = layouts.get(raft.Message ?? '')
  if (layout === undefined) return null
  const content = raft[layout.member as 'StatusRequest'] as Readonly<Record<string, unknown>>
  const values: Record<string, unknown> = { kind: layout.kind }
  for (const { name, member, type } of layout.fields) {
    const value = codecs[type].read(content[member])
    if (value === undefined) return type === 'status' ? 'statusUnknown' : 'consistencyUnknown'
    values[name] = value
  }
  // Figure 6.1 has no such argument: each command discards the responses to all earlier ones.
  if (layout.kind === 'clientRequest') values.lowestUnanswered ||= values.sequenceNum
  const message = values as unknown as ClientMessage
  return clientContradictionIn(message) ?? message
}
