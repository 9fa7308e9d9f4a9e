/**
 * Decodes datagrams and frames, which may hold a message of any kind. Also calculates how long a
 * command in a datagram may be.
 */
import { utf8Encode } from '../../base/bytes.ts'
import type { ServerId } from '../raft/index.ts'
import {
  type ClientInvalidReason,
  clientContradictionIn,
  clientMessageBytesMax,
  decodeClientMessage,
} from './client-codec.ts'
import type { ClientMessage, ClientRequestMessage } from './client-methods.ts'
import { decodeCommon } from './fast-client-requests.ts'
import { bytesFieldLength, varintLength, varintLengthMax } from './fast-fields.ts'
import { type Decoded, decodeAppendEntries, decodeRaft, readRaft } from './raft-codec.ts'

/**
 * Every {@link ClientInvalidReason}, so that metrics can show a counter for each from the start.
 */
export const clientInvalidReasons: readonly ClientInvalidReason[] = Object.keys({
  clientMessageTooLarge: 0,
  consistencyUnknown: 0,
  statusUnknown: 0,
  requestIdZero: 0,
  sessionContradiction: 0,
  clientResponseContradiction: 0,
  leaderHintContradiction: 0,
} satisfies Record<ClientInvalidReason, 0>) as ClientInvalidReason[]

/** The content of a datagram or frame. */
type DecodedEnvelope =
  | Decoded
  | { readonly kind: 'clientMessage'; readonly message: ClientMessage }
  | { readonly kind: 'invalid'; readonly reason: ClientInvalidReason }

/**
 * Decodes a datagram or frame. `from` is the server that sent it, according to the transport, or
 * null for any other sender. Such a sender may only send commands and the messages between client
 * and server. `to` is the receiving server; a client, which receives no messages between servers,
 * passes ''. The result does not refer to the bytes.
 */
export function decodeEnvelope(
  bytes: Uint8Array,
  from: ServerId | null,
  to: ServerId,
): DecodedEnvelope {
  const request = from === null ? null : decodeAppendEntries(bytes, from, to)
  if (request !== null) return request
  const message = decodeFastPath(bytes, 'copies')
  return message === null ? decodeGeneric(bytes, from, to) : { kind: 'clientMessage', message }
}

/**
 * Decodes a client's request. Returns null for any other bytes. The command is a view of the bytes,
 * so it has to be copied before it is kept. The connection has limited their length.
 */
export function decodeFromClient(bytes: Uint8Array): ClientRequestMessage | null {
  let message = decodeFastPath(bytes, 'views')
  if (message === null) {
    const decoded = decodeGeneric(bytes, null, '', Infinity)
    if (decoded.kind !== 'clientMessage') return null
    message = decoded.message
  }
  return 'status' in message ? null : message
}

/** Decodes the most frequent client messages. Returns null for all others, and for invalid ones. */
function decodeFastPath(bytes: Uint8Array, keeps: 'views' | 'copies'): ClientMessage | null {
  if (bytes.length > clientMessageBytesMax) return null
  const message = decodeCommon(bytes, keeps)
  return message === null || clientContradictionIn(message) !== null ? null : message
}

/** Like {@link decodeEnvelope}, with the generated code, which supports every message. */
export function decodeGeneric(
  bytes: Uint8Array,
  from: ServerId | null,
  to: ServerId,
  clientBytesMax: number = clientMessageBytesMax,
): DecodedEnvelope {
  const raft = readRaft(bytes)
  if (typeof raft === 'string') return { kind: 'invalid', reason: raft }
  const message = decodeClientMessage(raft)
  if (message === null) return decodeRaft(raft, from, to)
  if (typeof message === 'string') return { kind: 'invalid', reason: message }
  return bytes.length > clientBytesMax
    ? { kind: 'invalid', reason: 'clientMessageTooLarge' }
    : { kind: 'clientMessage', message }
}

/*
 * How much room a datagram has for entries, which limits the length of a command. The core counts
 * the entries with `sizeOfEntry`. The functions here give an upper bound for the other bytes.
 */

/** The maximum length of a number field, with a one-byte tag and with a two-byte tag. */
const numberFieldLengthMax = 1 + varintLengthMax
const longTagNumberLengthMax = 2 + varintLengthMax

/** The largest payload of UDP over IPv4, and so the largest length inside a datagram. */
const payloadBytesMax = 65_507

/**
 * Returns the most bytes that an AppendEntriesRequest from this leader has around its entries: the
 * wrapper's tag and length, Term, PrevLogIndex, PrevLogTerm, LeaderCommit, LeaderId, RequestId.
 */
export function appendEntriesOverheadMax(leaderId: ServerId): number {
  return (
    1 +
    varintLength(payloadBytesMax) +
    4 * numberFieldLengthMax +
    bytesFieldLength(5, utf8Encode(leaderId).length) +
    longTagNumberLengthMax
  )
}

/**
 * Returns the length of the longest command that fits alone into a datagram of `datagramBytesMax`,
 * whichever of the servers leads, at any index and term, and whether it is text or not. 0 means
 * that the datagram has no room for any command.
 */
export function commandNameBytesMax(
  datagramBytesMax: number,
  serverIds: readonly ServerId[],
): number {
  const overhead = Math.max(...serverIds.map(appendEntriesOverheadMax))
  // The entry's own tag and length; Index and Term; Kind; Command's tag and length.
  const lengthMax = varintLength(datagramBytesMax)
  const around = 1 + lengthMax + 2 * numberFieldLengthMax + 3 + 2 + lengthMax
  return Math.max(0, datagramBytesMax - overhead - around)
}
