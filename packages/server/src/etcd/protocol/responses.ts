/**
 * Encodes responses of any size. gRPC sends the length of a message before its bytes. So a large
 * response is visited twice: once in steps to measure it, and once to produce its parts as the
 * client reads them. Its lists must yield the same items both times.
 */

import { type Answer, GrpcError, type MessageInParts, Status } from '@kontiki/grpc'
import { ByteWriter } from 'kontiki/internal/base/byte-writer.js'
import { isBytes } from 'kontiki/internal/base/realms.js'
import { Pace, type Steps } from 'kontiki/internal/base/steps.js'
import { varintLength } from 'kontiki/internal/consensus/wire/index.js'
import type { List } from 'kontiki/internal/store/machine/index.js'
import {
  encode,
  type Field,
  type Fields,
  fieldsOf,
  type Given,
  isDefaultValue,
  type MessageName,
  valuesOf,
  writeField,
} from './messages.ts'

/** The largest response that protobuf and etcd allow. */
const responseBytesMax = 2 ** 31 - 1

/** The largest message that is encoded in one step. Larger ones are sent in parts of this size. */
const partBytes = 32 * 1024

/** The approximate memory that a list of results holds for each key. */
const itemBytes = 12

/** The approximate memory of one {@link Layout}. */
const layoutBytes = 300

/** A large response, which is encoded from `message` part by part as the client reads it. */
export interface LargeResponse extends MessageInParts {
  readonly message: Fields
  readonly heldBytes: number
}

/** Returns a small response as bytes, or else a `LargeResponse`. Throws above the size limit. */
export function* responseOf<Name extends MessageName>(
  name: Name,
  message: Given<Name>,
): Steps<Uint8Array | LargeResponse> {
  const small = smallResponseOf(name, message)
  if (small !== null) return small
  const measure = new LengthCalculator()
  const layout = yield* measure.large(name, message, new Pace())
  const { length } = layout
  if (length > responseBytesMax) {
    const problem = `trying to send message larger than max (${length} vs. ${responseBytesMax})`
    throw new GrpcError(Status.RESOURCE_EXHAUSTED, `grpc: ${problem}`)
  }
  const parts = partsOf(name, message, layout)
  const heldBytes = partBytes + itemBytes * measure.items + layoutBytes * measure.layouts
  return { message, length, parts, heldBytes }
}

/** Returns the bytes of a response; null if it is too large to be encoded at once. */
export function smallResponseOf<Name extends MessageName>(
  name: Name,
  message: Given<Name>,
): Uint8Array | null {
  return new LengthCalculator().small(name, message) <= partBytes ? encode(name, message) : null
}

export function isLarge(answer: Answer): answer is LargeResponse {
  return 'message' in answer
}

/** Returns a slice of a list as a repeated field, whose items are converted lazily. */
export function listed<Item, Converted>(
  items: List<Item>,
  convert: (item: Item) => Converted,
  start: number = 0,
  end: number = items.length,
): Iterable<Converted> {
  if (end - start <= 1) return end > start ? [convert(items.at(start) as Item)] : []
  return { [Symbol.iterator]: () => convertItems(items, convert, start, end) }
}

function* convertItems<Item, Converted>(
  items: List<Item>,
  convert: (item: Item) => Converted,
  start: number,
  end: number,
): Generator<Converted> {
  for (let at = start; at < end; at++) yield convert(items.at(at) as Item)
}

/** Returns the end index of the items from `start` that fit into `bytesMax`; at least one item. */
export function* endOfMessage<Item>(
  items: List<Item>,
  start: number,
  bytesOf: (item: Item) => number,
  bytesMax: number,
): Steps<number> {
  const pace = new Pace()
  for (let at = start, bytes = 0; at < items.length; at++) {
    bytes += bytesOf(items.at(at) as Item)
    if (bytes > bytesMax && at > start) return at
    if (pace.spend(1)) yield
  }
  return items.length
}

/** The measured lengths of a large message, which the encoding pass needs. */
interface Layout {
  readonly length: number
  /** By position, the values larger than `partBytes`: a nested message's layout; null for bytes. */
  readonly largeValues: ReadonlyMap<number, Layout | null>
}

/** Computes the encoded lengths of messages. */
class LengthCalculator {
  /** How many items of repeated fields were visited. */
  items = 0
  /** How many large messages were measured. */
  layouts = 0

  /** Returns the encoded length of a message, or Infinity as soon as it exceeds `partBytes`. */
  small(name: MessageName, message: Fields): number {
    let length = 0
    for (const field of fieldsOf(name)) {
      const value = message[field.name]
      if (isDefaultValue(field, value)) continue
      if (!field.isRepeated) length += fieldLength(field, this.value(field, value))
      else {
        for (const item of value as Iterable<unknown>) {
          this.items += 1
          length += fieldLength(field, this.value(field, item))
          if (length > partBytes) break
        }
      }
      if (length > partBytes) return Infinity
    }
    return length
  }

  /** Returns the length of a value without its tag and prefix; Infinity for a large message. */
  value({ type }: Field, value: unknown): number {
    if (type === 'number') return (value as number) < 0 ? 10 : varintLength(value as number)
    if (isBytes(value)) return value.length
    if (type === 'text') return Buffer.byteLength(value as string)
    if (type === 'flag') return 1
    if (type === 'id') return Math.ceil(BigInt.asUintN(64, value as bigint).toString(2).length / 7)
    return this.small(type as MessageName, value as Fields)
  }

  /** Measures a large message. */
  *large(name: MessageName, message: Fields, pace: Pace): Steps<Layout> {
    const largeValues = new Map<number, Layout | null>()
    let [length, position] = [0, 0]
    for (const [field, value] of valuesOf(name, message)) {
      const before = this.items++
      let own = this.value(field, value)
      if (pace.spend(2 * (this.items - before))) yield
      if (own === Infinity) {
        const inner = yield* this.large(field.type as MessageName, value as Fields, pace)
        largeValues.set(position, inner)
        own = inner.length
      } else if (own > partBytes && field.type !== 'text') largeValues.set(position, null)
      length += fieldLength(field, own)
      position += 1
    }
    this.layouts += 1
    return { length, largeValues }
  }
}

function fieldLength({ tag, hasLength }: Field, length: number): number {
  if (length === Infinity) return length
  return varintLength(tag) + (hasLength ? varintLength(length) : 0) + length
}

/** Yields the bytes of a large message. Large keys and values are not copied. */
function* partsOf(
  name: MessageName,
  message: Fields,
  { largeValues }: Layout,
): Generator<Uint8Array> {
  let position = 0
  let writer = new ByteWriter()
  for (const [field, value] of valuesOf(name, message)) {
    const inner = largeValues.get(position++)
    const isApart = inner !== undefined
    if (!isApart) writeField(writer, field, value)
    else writer.number(field.tag).number((inner ?? (value as Uint8Array)).length)
    if (!isApart && writer.length < partBytes) continue
    yield writer.finish()
    if (inner) yield* partsOf(field.type as MessageName, value as Fields, inner)
    else if (isApart) yield value as Uint8Array
    writer = new ByteWriter(isApart ? 0 : writer.length + partBytes / 8)
  }
  yield writer.finish()
}
