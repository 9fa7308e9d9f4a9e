/**
 * Encodes responses of any size. gRPC sends the length of a message before its bytes. So a large
 * response is visited twice: once in steps to measure it, and once to make its parts as the client
 * takes them. Its lists must yield the same items both times.
 */
import { GrpcError, type MessageInParts, Status } from '@kontiki/grpc'
import { ByteWriter } from 'kontiki/internal/base/byte-writer.js'
import { varintLength } from 'kontiki/internal/wire'
import {
  type Field,
  type Fields,
  fieldsOf,
  isNothing,
  type MessageName,
  valuesOf,
  writeField,
} from './messages.ts'

type Steps<Result> = Generator<void, Result>

/** The limit of protobuf, and of etcd. */
export const responseBytesMax: number = 2 ** 31 - 1

/** The largest message that is encoded at once, and about the size of a part. */
const partBytes = 32 * 1024

/** A response whose bytes are made from `message` when they are needed. */
export class LargeResponse implements MessageInParts {
  readonly message: Fields
  readonly length: number
  readonly heldBytes: number
  readonly #name: MessageName
  /** The lengths of the large messages in the response, in the order in which they begin. */
  readonly #lengths: readonly number[]

  private constructor(name: MessageName, message: Fields, lengths: number[], heldBytes: number) {
    this.#name = name
    this.message = message
    this.#lengths = lengths
    this.length = lengths[0] as number
    this.heldBytes = heldBytes + 2 * partBytes
  }

  /**
   * Measures a response in steps, and throws the error of etcd if it is too large. `heldBytes` is
   * the memory of its lists.
   */
  static *of(name: MessageName, message: Fields, heldBytes: number): Steps<LargeResponse> {
    const lengths: number[] = []
    const length = yield* measure(name, message, lengths)
    if (length <= responseBytesMax) return new LargeResponse(name, message, lengths, heldBytes)
    const problem = `trying to send message larger than max (${length} vs. ${responseBytesMax})`
    throw new GrpcError(Status.RESOURCE_EXHAUSTED, `grpc: ${problem}`)
  }

  get parts(): Iterable<Uint8Array> {
    return partsOf(this.#name, this.message, this.#lengths.slice(1).values())
  }
}

/** Whether a message is small enough for `encode`. The time for this check is bounded. */
export function isSmall(name: MessageName, message: Fields): boolean {
  return smallLengthOf(name, message) <= partBytes
}

/** Returns the length of a message, or Infinity as soon as that exceeds a part. */
function smallLengthOf(name: MessageName, message: Fields): number {
  let length = 0
  for (const field of fieldsOf(name)) {
    const value = message[field.name]
    if (isNothing(field, value)) continue
    if (!field.isRepeated) length += fieldLength(field, lengthOf(field, value))
    else {
      for (const item of value as Iterable<unknown>) {
        length += fieldLength(field, lengthOf(field, item))
        if (length > partBytes) break
      }
    }
    if (length > partBytes) return Infinity
  }
  return length
}

/** Returns the length of a value without its tag and prefix; Infinity for a large message. */
function lengthOf({ type }: Field, value: unknown): number {
  if (value instanceof Uint8Array) return value.length
  if (type === 'text') return Buffer.byteLength(value as string)
  if (type === 'flag') return 1
  if (type === 'number') return (value as number) < 0 ? 10 : varintLength(value as number)
  if (type === 'id') return Math.ceil(BigInt.asUintN(64, value as bigint).toString(2).length / 7)
  return smallLengthOf(type as MessageName, value as Fields)
}

function fieldLength({ tag, hasLength }: Field, length: number): number {
  if (length === Infinity) return length
  return varintLength(tag) + (hasLength ? varintLength(length) : 0) + length
}

/** Returns the length of a large message, and adds it and those of its large ones to `lengths`. */
function* measure(name: MessageName, message: Fields, lengths: number[]): Steps<number> {
  const place = lengths.push(0) - 1
  let length = 0
  let stepEnd = 0
  for (const [field, value] of valuesOf(name, message)) {
    if (length >= stepEnd) {
      stepEnd = length + partBytes
      yield
    }
    let own = lengthOf(field, value)
    if (own === Infinity) own = yield* measure(field.type as MessageName, value as Fields, lengths)
    length += fieldLength(field, own)
  }
  lengths[place] = length
  return length
}

/** Yields the bytes of a large message. Large keys and values are not copied. */
function* partsOf(
  name: MessageName,
  message: Fields,
  lengths: Iterator<number>,
): Generator<Uint8Array> {
  let writer = new ByteWriter()
  for (const [field, value] of valuesOf(name, message)) {
    const length = lengthOf(field, value)
    const isLarge = length > partBytes && field.type !== 'text'
    if (!isLarge) writeField(writer, field, value)
    else writer.number(field.tag).number(length === Infinity ? lengths.next().value : length)
    if (!isLarge && writer.length < partBytes) continue
    yield writer.finish()
    if (length === Infinity) yield* partsOf(field.type as MessageName, value as Fields, lengths)
    else if (isLarge) yield value as Uint8Array
    writer = new ByteWriter()
  }
  yield writer.finish()
}
