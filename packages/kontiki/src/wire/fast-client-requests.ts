/**
 * Encodes and decodes the four most frequent messages between clients and servers by hand: a
 * command, a query, and the successful response to each. The generated code handles all other
 * messages, and all other encodings of these four (client-codec.ts). Tests verify that both produce
 * the same bytes.
 */
import { broken } from '../base/assert.ts'
import { bytesEqual, noBytes, utf8Decode, utf8Encode } from '../base/bytes.ts'
import {
  type ClientMessage,
  type Consistency,
  clientQueryRequest,
  clientQueryResponse,
  clientRequest,
  clientResponse,
} from './client-methods.ts'
import {
  bytesLength,
  DirectReader,
  DirectWriter,
  numberLength,
  varintLength,
} from './fast-fields.ts'

/** The consistency levels by their numbers in the enum. */
export const consistencies: readonly Consistency[] = ['linearizable', 'lease', 'stale']

/** Status.OK. */
const ok = 1

/** A tag: the field's number and its type, which is a varint, or a length and bytes. */
const varintOf = (field: number): number => field * 8
const bytesOf = (field: number): number => field * 8 + 2

/** Fields of Raft, with tags of two bytes. */
const tags = {
  clientRequest: bytesOf(34),
  clientResponse: bytesOf(35),
  clientQueryRequest: bytesOf(36),
  clientQueryResponse: bytesOf(37),
} as const
const tagBytes = 2

const tag1 = varintOf(1)
const tag2 = varintOf(2)
const tag3 = varintOf(3)
const tag4 = varintOf(4)
const tag6 = varintOf(6)
const tag7 = varintOf(7)
const bytes3 = bytesOf(3)
const bytes5 = bytesOf(5)
const bytes6 = bytesOf(6)

const writer = new DirectWriter()
const reader = new DirectReader()

/**
 * Encodes the message as a frame. Returns null if it is none of the four. It must not contain a
 * contradiction.
 */
export function encodeDirectly(message: ClientMessage): Uint8Array | null {
  switch (message.kind) {
    case 'clientRequest': {
      const { requestId, clientId, sequenceNum, lowestUnanswered, command } = message
      const length =
        numberLength(requestId) +
        numberLength(clientId) +
        numberLength(sequenceNum) +
        numberLength(lowestUnanswered) +
        bytesLength(command) +
        originLength(message.origin, message.ticket)
      begin(tags.clientRequest, length)
      writer.number(tag1, requestId)
      writer.number(tag2, clientId)
      writer.number(tag3, sequenceNum)
      writer.number(tag4, lowestUnanswered)
      writer.bytes(bytes5, command)
      writeOrigin(message.origin, message.ticket)
      return finish()
    }
    case 'clientQueryRequest': {
      const { requestId, query } = message
      const consistency = consistencies.indexOf(message.consistency)
      begin(
        tags.clientQueryRequest,
        numberLength(requestId) +
          numberLength(consistency) +
          bytesLength(query) +
          originLength(message.origin, message.originTerm),
      )
      writer.number(tag1, requestId)
      writer.number(tag2, consistency)
      writer.bytes(bytes3, query)
      writeOrigin(message.origin, message.originTerm)
      return finish()
    }
    case 'clientResponse':
    case 'clientQueryResponse': {
      const { requestId, status, response, index } = message
      if (status !== 'ok' || message.message !== '' || message.leaderHint !== null) return null
      begin(
        tags[message.kind],
        numberLength(requestId) + numberLength(ok) + bytesLength(response) + numberLength(index),
      )
      writer.number(tag1, requestId)
      writer.number(tag2, ok)
      writer.bytes(bytes5, response)
      writer.number(tag6, index)
      return finish()
    }
    default:
      return null
  }
}

/** Caches the name of the forwarding follower (`origin`), which rarely changes. */
let lastOrigin = { name: '', bytes: noBytes }

function bytesOfOrigin(name: string): Uint8Array {
  if (name === '') return noBytes
  if (name !== lastOrigin.name) lastOrigin = { name, bytes: utf8Encode(name) }
  return lastOrigin.bytes
}

function originLength(name: string, ticketOrTerm: number): number {
  return bytesLength(bytesOfOrigin(name)) + numberLength(ticketOrTerm)
}

function writeOrigin(name: string, ticketOrTerm: number): void {
  writer.bytes(bytes6, bytesOfOrigin(name))
  writer.number(tag7, ticketOrTerm)
}

/** Reads the name of the forwarding follower. Returns null if it is not valid UTF-8. */
function readOrigin(): string | null {
  const length = reader.bytes(bytes6)
  if (length === 0) return ''
  const bytes = reader.view(length)
  if (bytesEqual(bytes, lastOrigin.bytes)) return lastOrigin.name
  const name = utf8Decode(bytes)
  if (name !== null) lastOrigin = { name, bytes: new Uint8Array(bytes) }
  return name
}

function begin(tag: number, length: number): void {
  writer.begin(tagBytes + varintLength(length) + length)
  writer.varint(tag)
  writer.varint(length)
}

function finish(): Uint8Array {
  if (!writer.isWhole) broken('a message has the calculated length')
  return writer.finish()
}

/**
 * Decodes one of the four messages. Returns null for any other message, or another encoding than
 * that of this file. With `views`, the command is a view of the bytes, which the caller may not
 * keep for long. Everything else is copied.
 */
export function decodeDirectly(bytes: Uint8Array, keeps: 'views' | 'copies'): ClientMessage | null {
  reader.begin(bytes, 0)
  const tag = reader.varint()
  const isRest = reader.hasRemaining(reader.varint())
  const message = isRest ? decodeFields(tag, keeps) : null
  const isWhole = reader.isWhole
  reader.end()
  return isWhole ? message : null
}

function decodeFields(tag: number, keeps: 'views' | 'copies'): ClientMessage | null {
  switch (tag) {
    case tags.clientRequest: {
      const requestId = reader.number(tag1)
      const clientId = reader.number(tag2)
      const sequenceNum = reader.number(tag3)
      const lowest = reader.number(tag4)
      const length = reader.bytes(bytes5)
      const command = keeps === 'views' ? reader.view(length) : reader.copy(length)
      const origin = readOrigin()
      if (origin === null) return null
      const ticket = reader.number(tag7)
      return clientRequest(requestId, clientId, sequenceNum, lowest, command, origin, ticket)
    }
    case tags.clientQueryRequest: {
      const requestId = reader.number(tag1)
      const consistency = consistencies[reader.number(tag2)]
      const query = reader.copy(reader.bytes(bytes3))
      const origin = readOrigin()
      if (consistency === undefined || origin === null) return null
      return clientQueryRequest(requestId, consistency, query, origin, reader.number(tag7))
    }
    case tags.clientResponse:
    case tags.clientQueryResponse: {
      const requestId = reader.number(tag1)
      if (reader.number(tag2) !== ok) return null
      const response = reader.copy(reader.bytes(bytes5))
      const index = reader.number(tag6)
      return tag === tags.clientResponse
        ? clientResponse(requestId, 'ok', response, index)
        : clientQueryResponse(requestId, 'ok', response, index)
    }
    default:
      return null
  }
}
