/**
 * The messages of etcd's API as JSON, converted from and to protobuf with the table of messages.
 * Bytes are base64, numbers of 64 bits are strings, enums are names, and empty fields are left out.
 */

import { GrpcError, Status } from '@kontiki/grpc'
import { isBytes } from 'kontiki/internal/base/realms.js'
import {
  depthMax,
  encode,
  type Field,
  type Fields,
  fieldsIn,
  fieldsOf,
  isMessageName,
  type MessageName,
  valuesOf,
} from './messages.ts'

const alarmTypes = ['NONE', 'NOSPACE', 'CORRUPT']

/** The fields that are enums, with the names of their values from 0 up. */
export const enums: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>> = {
  RangeRequest: {
    sort_order: ['NONE', 'ASCEND', 'DESCEND'],
    sort_target: ['KEY', 'VERSION', 'CREATE', 'MOD', 'VALUE'],
  },
  Compare: {
    result: ['EQUAL', 'GREATER', 'LESS', 'NOT_EQUAL'],
    target: ['VERSION', 'CREATE', 'MOD', 'VALUE', 'LEASE'],
  },
  Permission: { permType: ['READ', 'WRITE', 'READWRITE'] },
  Event: { type: ['PUT', 'DELETE'] },
  WatchCreateRequest: { filters: ['NOPUT', 'NODELETE'] },
  AlarmRequest: { action: ['GET', 'ACTIVATE', 'DEACTIVATE'], alarm: alarmTypes },
  AlarmMember: { alarm: alarmTypes },
  DowngradeRequest: { action: ['VALIDATE', 'ENABLE', 'CANCEL'] },
}

/** Wraps an integer to its field's 64-bit range. Only member and cluster ids are unsigned. */
function wrapTo64Bits(message: MessageName, { name, type }: Field, value: bigint): bigint {
  const hasSign = type !== 'id' || name === 'lease' || message.startsWith('Lease')
  return hasSign ? BigInt.asIntN(64, value) : BigInt.asUintN(64, value)
}

/* Requests. */

/** The maximum number of requests in one body. */
const requestsMax = 1000

/** An integer with more characters than this may not fit exactly into a JavaScript number. */
const exactDigitsMax = 15

function invalidArgument(problem: string): GrpcError {
  return new GrpcError(Status.INVALID_ARGUMENT, problem)
}

/** Converts a sequence of JSON objects into protobuf messages. */
export function requestsFromJson(name: MessageName, text: string): Uint8Array[] {
  return splitObjects(text).map((one) => encode(name, messageOf(name, parse(one), depthMax)))
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (error) {
    throw invalidArgument(`the request is not valid JSON: ${(error as Error).message}`)
  }
}

/** Splits a text after each outermost object, and quotes integers that `JSON.parse` would round. */
function splitObjects(text: string): string[] {
  const texts: string[] = []
  const tokens = /["{}]|[-\d][-+.\deE]*/g
  let current = ''
  let copied = 0
  let depth = 0
  for (let found = tokens.exec(text); found !== null; found = tokens.exec(text)) {
    const [token] = found
    if (token === '"') tokens.lastIndex = endOfString(text, tokens.lastIndex)
    else if (token === '{') depth += 1
    else if (token.length > exactDigitsMax) {
      current += `${text.slice(copied, found.index)}"${token}"`
      copied = tokens.lastIndex
    } else if (token === '}' && --depth === 0) {
      texts.push(current + text.slice(copied, tokens.lastIndex))
      if (texts.length > requestsMax)
        throw invalidArgument(`send at most ${requestsMax} requests at once`)
      current = ''
      copied = tokens.lastIndex
    }
  }
  const rest = current + text.slice(copied)
  return rest.trim() === '' ? texts : [...texts, rest]
}

/** Returns the position after the closing quote. */
function endOfString(text: string, start: number): number {
  let at = start
  while (at < text.length && text[at] !== '"') at += text[at] === '\\' ? 2 : 1
  return at + 1
}

/** Converts JSON to a message. Ignores unknown fields, and accepts `prevKv` for `prev_kv`. */
function messageOf(name: MessageName, json: unknown, depthLeft: number): Record<string, unknown> {
  if (depthLeft === 0) throw invalidArgument('the request is nested too deeply')
  if (typeof json !== 'object' || json === null || Array.isArray(json)) {
    throw invalidArgument(`a ${name} must be an object`)
  }
  const message: Record<string, unknown> = {}
  for (const [key, value] of Object.entries(json)) {
    const withUnderscores = key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)
    const field = fieldsOf(name).find((one) => one.name === key || one.name === withUnderscores)
    if (field === undefined || value === null) continue
    const { type, isRepeated } = field
    const convert = (item: unknown): unknown => {
      if (isMessageName(type)) return messageOf(type, item, depthLeft - 1)
      return scalarFromJson(name, field, item)
    }
    if (isRepeated && !Array.isArray(value)) throw invalidArgument(`${key} must be an array`)
    message[field.name] = isRepeated ? value.map(convert) : convert(value)
  }
  return message
}

function scalarFromJson(message: MessageName, field: Field, json: unknown): unknown {
  switch (field.type) {
    case 'bytes':
      if (typeof json === 'string' && isBase64(json)) return Buffer.from(json, 'base64')
      throw invalidArgument(`${field.name} must be a string in base64`)
    case 'text':
      if (typeof json === 'string' && !/\p{Surrogate}/u.test(json)) return json
      throw invalidArgument(`${field.name} must be a string`)
    case 'flag':
      if (typeof json === 'boolean') return json
      throw invalidArgument(`${field.name} must be true or false`)
    case 'id':
      return integerFromJson(message, field, json)
    default: {
      const value = Number(integerFromJson(message, field, json))
      return Math.min(Math.max(value, Number.MIN_SAFE_INTEGER), Number.MAX_SAFE_INTEGER)
    }
  }
}

/** Validates base64, since Node's decoder skips invalid characters. Line breaks are allowed. */
function isBase64(text: string): boolean {
  const digits = text.replace(/[\r\n]/g, '').replace(/==?$/, '')
  return digits.length % 4 !== 1 && !/[^\w+/-]/.test(digits)
}

function integerFromJson(message: MessageName, field: Field, json: unknown): bigint {
  const names = enums[message]?.[field.name]
  const text = typeof json === 'string' || typeof json === 'number' ? String(json) : ''
  if (names?.includes(text)) return BigInt(names.indexOf(text))
  const value = /^-?\d{1,20}$/.test(text) ? BigInt(text) : null
  if (value !== null && value === wrapTo64Bits(message, field, value)) return value
  const wanted = names === undefined ? 'an integer of 64 bits' : `one of ${names.join(', ')}`
  throw invalidArgument(`${field.name} must be ${wanted}`)
}

/* Responses. */

/**
 * Yields a response as JSON, in chunks, because a range can exceed the maximum string length. The
 * items of a repeated field must be adjacent in the message.
 */
export function* responseAsJson(
  name: MessageName,
  message: Uint8Array | Fields,
): Generator<string> {
  let values = isBytes(message) ? fieldsIn(name, message) : valuesOf(name, message)
  // Kontiki encodes the revision last, so restore etcd's field order, on which scripts may depend.
  if (name === 'ResponseHeader') values = [...values].sort(([a], [b]) => a.tag - b.tag)
  let text = '{'
  let last: Field | undefined
  for (const [field, value] of values) {
    if (last !== undefined) text += last.isRepeated && last !== field ? '],' : ','
    if (last !== field) text += `"${field.name}":${field.isRepeated ? '[' : ''}`
    last = field
    const { type } = field
    if (!isMessageName(type)) text += scalarAsJson(name, field, value)
    if (isMessageName(type) || field.isRepeated) {
      yield text
      text = ''
    }
    if (isMessageName(type)) yield* responseAsJson(type, value as Uint8Array | Fields)
  }
  yield `${text}${last?.isRepeated ? ']' : ''}}`
}

function scalarAsJson(message: MessageName, field: Field, value: unknown): string {
  if (isBytes(value)) {
    return `"${Buffer.from(value.buffer, value.byteOffset, value.length).toString('base64')}"`
  }
  if (typeof value === 'bigint') return `"${wrapTo64Bits(message, field, value)}"`
  // 64-bit numbers are JSON strings. `hash` is the only 32-bit field, so it stays a number.
  if (typeof value !== 'number' || field.name === 'hash') return JSON.stringify(value)
  return `"${enums[message]?.[field.name]?.[value] ?? value}"`
}
