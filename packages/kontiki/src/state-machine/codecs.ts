/**
 * Codecs for state machines that work with values instead of bytes. `withCodecs` turns such a
 * machine into one that works with bytes, and `jsonCodec` stores values as JSON.
 */
import { noBytes, utf8Decode, utf8Encode } from '../base/bytes.ts'
import {
  type ApplyContext,
  type ByteMachine,
  CommandRefused,
  isLocalFailure,
  type StateMachine,
} from './state-machine.ts'

/**
 * Converts values to bytes and back. Must be deterministic, and throw for an invalid value or
 * invalid bytes.
 */
export interface Codec<T> {
  encode(value: T): Uint8Array
  decode(bytes: Uint8Array): T
}

/** The codecs for a machine's commands, queries, results and answers. */
export interface MachineCodecs<Command, Query, Result, Answer> {
  readonly command: Codec<Command>
  readonly query: Codec<Query>
  readonly result: Codec<Result>
  readonly answer: Codec<Answer>
}

/** Passes bytes through unchanged. */
export const bytesCodec: Codec<Uint8Array> = {
  encode: (value) => value,
  decode: (bytes) => bytes,
}

/** Stores strings as UTF-8 without the quotes of JSON, as `kontiki kv` and `etcdctl` do. */
export const textCodec: Codec<string> = {
  encode: (value) => {
    if (typeof value === 'string' && !/\p{Surrogate}/u.test(value)) return utf8Encode(value)
    throw new TypeError('the value must be a string of whole characters (well-formed Unicode)')
  },
  decode: (bytes) => {
    const text = utf8Decode(bytes)
    if (text === null) throw new TypeError('the value is not UTF-8: read it with bytesCodec')
    return text
  },
}

/**
 * Turns a machine that works with values into one that works with bytes. Commands that cannot be
 * decoded are refused on every server, and never reach the machine. If a result cannot be encoded,
 * this counts as an exception of the machine.
 */
export function withCodecs<Command, Query, Result, Answer>(
  machine: StateMachine<Command, Query, Result, Answer>,
  codecs: MachineCodecs<Command, Query, Result, Answer>,
): ByteMachine {
  const bytes = machine as Partial<ByteMachine>
  return {
    apply: (bytes: Uint8Array, context: ApplyContext) => {
      const result = machine.apply(decodeCommand(codecs.command, bytes), context)
      return encodeResult(codecs.result, result, 'apply')
    },
    query: (bytes: Uint8Array) =>
      encodeResult(codecs.answer, machine.query(codecs.query.decode(bytes)), 'query'),
    snapshot: () => synchronous(machine.snapshot(), 'snapshot'),
    restore: (chunks) => synchronous(machine.restore(chunks), 'restore'),
    describe: () => machine.describe?.() ?? {},
    nextSnapshotBytes: () => bytes.nextSnapshotBytes?.() ?? 0,
    ...(machine.features === undefined ? {} : { features: machine.features }),
    ...(machine.digestState === undefined
      ? {}
      : { digestState: machine.digestState.bind(machine) }),
    ...(bytes.openWatch === undefined ? {} : { openWatch: bytes.openWatch.bind(machine) }),
  }
}

function decodeCommand<Command>(codec: Codec<Command>, bytes: Uint8Array): Command {
  try {
    return codec.decode(bytes)
  } catch (error) {
    if (isLocalFailure(error)) throw error
    // The codec's own message may depend on the platform, but a response must be the same on every
    // server.
    throw new CommandRefused('the command cannot be decoded')
  }
}

function encodeResult<T>(codec: Codec<T>, result: T, method: 'apply' | 'query'): Uint8Array {
  return codec.encode(synchronous(result, method))
}

/** Returns the result of a method. Throws if it is a promise. */
export function synchronous<T>(value: T, method: keyof StateMachine<unknown, unknown, unknown>): T {
  const then = (value as Partial<PromiseLike<unknown>> | null | undefined)?.then
  if (typeof then !== 'function') return value
  // The promise is ignored, so its rejection must be handled here. Otherwise it would end the
  // process.
  then.call(value, undefined, () => {})
  throw new TypeError(`${method} returned a promise: a state machine is synchronous`)
}

/*
 * JSON in UTF-8. It is stricter than JSON.stringify, which silently turns NaN into null and a Map
 * into an empty object. A value that JSON cannot represent causes an error with its position.
 */

/** Maximum nesting depth of a decoded value. */
export const jsonDepthMax = 200

/**
 * Maximum nesting depth of an encoded value. It is higher, because a machine may put a decoded
 * value inside another one.
 */
const encodedDepthMax = 1000

/** Thrown for a value that JSON cannot represent, and for bytes that are not valid JSON. */
export class JsonError extends Error {
  readonly code = 'NOT_JSON'
  override readonly name = 'JsonError'
}

/**
 * Returns a JSON codec for values of type `T`: null, booleans, finite numbers, strings, arrays and
 * plain objects of these. `undefined` is encoded as no bytes. Undefined members of an object are
 * omitted.
 *
 * `check` converts a decoded value to a `T`, or throws. A schema's `parse` function can be used.
 * Without `check`, any JSON value is accepted as a `T`. A client may send anything, and a value of
 * another type could make the machine fail on every server.
 *
 * @example
 * ```ts
 * const command = jsonCodec((value) => {
 *   if (typeof value === 'string') return value
 *   throw new TypeError('a command must be a string')
 * })
 * const server = await openServer({ id, servers, dataDir, stateMachine, codecs: { command } })
 * ```
 */
export function jsonCodec<T = unknown>(
  check: (value: unknown) => T = (value) => value as T,
): Codec<T> {
  return { encode, decode: (bytes) => check(decode(bytes)) }
}

function encode(value: unknown): Uint8Array {
  if (value === undefined) return noBytes
  checkJson(value, 'the value', encodedDepthMax)
  return utf8Encode(JSON.stringify(value))
}

function decode(bytes: Uint8Array): unknown {
  if (bytes.length === 0) return undefined
  const text = utf8Decode(bytes)
  if (text === null) throw new JsonError('the bytes are no UTF-8')
  const value = parse(text)
  checkJson(value, 'the value', jsonDepthMax)
  return value
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    throw new JsonError('the text is no JSON')
  }
}

function checkJson(value: unknown, where: string, depth: number): void {
  switch (typeof value) {
    case 'string':
    case 'boolean':
      return
    case 'number':
      if (!Number.isFinite(value)) throw new JsonError(`${where} is ${value}: JSON cannot hold it`)
      return
    case 'object':
      if (value !== null) checkMembers(value, where, depth)
      return
    default:
      throw new JsonError(`${where} is ${withArticle(typeof value)}: JSON cannot hold it`)
  }
}

function checkMembers(value: object, where: string, depth: number): void {
  if (depth === 0) throw new JsonError('the value is nested too deep, or contains itself')
  if (Array.isArray(value)) {
    // Not forEach, which would skip the holes of a sparse array.
    for (let i = 0; i < value.length; i++) checkJson(value[i], `${where}[${i}]`, depth - 1)
    return
  }
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype !== Object.prototype && prototype !== null) {
    const kind = (value as { constructor?: { name?: string } }).constructor?.name ?? 'object'
    throw new JsonError(`${where} is ${withArticle(kind)}: JSON cannot hold it`)
  }
  for (const [name, member] of Object.entries(value)) {
    if (member !== undefined) checkJson(member, `${where}.${name}`, depth - 1)
  }
}

function withArticle(noun: string): string {
  if (noun === 'undefined') return noun
  return `${/^[aeiou]/i.test(noun) ? 'an' : 'a'} ${noun}`
}
