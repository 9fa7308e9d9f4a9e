/**
 * Format 2 of the default snapshot: the state as a flat list of objects that refer to each other by
 * number. It preserves shared objects and cycles, and needs no recursion. docs/internals/formats.md
 * describes it.
 *
 * A restarted server must continue like the others, so a snapshot restores the state exactly, or
 * fails. It accepts all that a client can cause with JSON, or one command could stop all snapshots.
 * `v8.serialize` would not do: an older Node may not read its output (nodejs/node#42192), equal
 * values can give different bytes, it silently changes classes, getters and frozen objects, and it
 * is one recursive call that cannot run in steps.
 *
 * The encoding runs in steps, but three things cannot be split, and block the event loop for over
 * 50 ms: an object with 50,000 keys, a sparse array of 100,000 elements, and a string of 10 MB.
 */
import { defineLimit } from '../../base/limits.ts'
import { Pace, type Steps } from '../../base/steps.ts'
import { SnapshotError } from '../../consensus/state-machine/index.ts'
import type { StateImage } from './state-image.ts'
import {
  constructors,
  copyBytes,
  define,
  hasIdentity,
  isBytesKind,
  itemAt,
  itemCountOf,
  ObjectNumbers,
  type ObjectShape,
  type Property,
  snapshotStepWork,
  Unsupported,
  workOf,
} from './state-objects.ts'
import { type Path, unsupportedError } from './state-paths.ts'
import { isJsonPrimitive } from './state-tree.ts'

/** A JSON primitive is stored as it is. Any other value is an array that begins with its type. */
type Token = null | boolean | number | string | readonly [type: string, detail?: string | number]

/** Approximate size of a chunk. A string is never split. */
const chunkLength = defineLimit('machines.chunkLength', 64 * 1024, 16)

/**
 * Yields the state in format 2. Throws a TypeError with the path of a value that cannot be
 * restored.
 */
export function* encodeGraph(image: StateImage): Generator<Uint8Array, void, void> {
  const writer = new GraphWriter(image)
  writer.write(image.root, null, '')
  for (const found of writer.queue) {
    const { shape } = found
    writer.write(shape.prototype === undefined ? 0 : shape.prototype, found, '__proto__')
    // The content of bytes is in their token.
    const itemCount = isBytesKind(shape.kind) ? 0 : itemCountOf(shape)
    writer.add(itemCount)
    for (let at = 0; at < itemCount; at++) {
      writer.write(itemAt(shape, at), found, at)
      if (writer.isFull) yield writer.endChunk()
    }
    writer.add(shape.propertyCount)
    for (let at = 0; at < shape.propertyCount; at++) {
      const property = image.propertyOf(shape, at)
      if (property instanceof Unsupported) throw unsupportedError(pathOf(found), property)
      const [key, value, flags] = property
      writer.add(key)
      writer.write(value, found, key)
      writer.add(flags)
      if (writer.isFull) yield writer.endChunk()
    }
    writer.add(shape.isExtensible)
    if (writer.isFull) yield writer.endChunk()
  }
  yield writer.endChunk()
}

/** How a value was first reached. */
interface Place {
  readonly parent: ReachedObject | null
  /** The key of a property, or the position of an item. */
  readonly step: string | number
}

interface ReachedObject extends Place {
  readonly shape: ObjectShape
}

class GraphWriter {
  /** All objects that were found so far, in the order of their numbers. */
  readonly queue: ReachedObject[] = []
  readonly #objectNumbers = new ObjectNumbers()
  readonly #image: StateImage
  #chunk: Token[] = []
  #length = 0

  constructor(image: StateImage) {
    this.#image = image
  }

  get isFull(): boolean {
    return this.#length >= chunkLength()
  }

  endChunk(): Uint8Array {
    const bytes = new TextEncoder().encode(JSON.stringify(this.#chunk))
    this.#chunk = []
    this.#length = 0
    return bytes
  }

  add(token: Token): void {
    this.#chunk.push(token)
    this.#length += typeof token === 'string' ? token.length + 3 : 8
  }

  write(value: unknown, parent: ReachedObject | null, step: ReachedObject['step']): void {
    if (hasIdentity(value)) this.add(this.#tokenOf(value, parent, step))
    else if (isJsonPrimitive(value)) this.add(value as Token)
    else if (value === undefined) this.add(['undefined'])
    else this.add([typeof value, Object.is(value, -0) ? '-0' : String(value)])
  }

  #tokenOf(
    value: object | symbol,
    parent: ReachedObject | null,
    step: ReachedObject['step'],
  ): Token {
    const known = this.#objectNumbers.get(value)
    if (known !== undefined) return ['same', known]
    const shape = this.#image.shapeOf(value)
    if (shape instanceof Unsupported) throw unsupportedError(pathOf({ parent, step }), shape)
    this.#objectNumbers.add(value)
    this.queue.push({ shape, parent, step })
    if (!isBytesKind(shape.kind)) return [shape.kind]
    const text = itemAt(shape, 0) as string
    this.#length += text.length
    return [shape.kind, text]
  }
}

function pathOf(last: Place): Path {
  const places: Place[] = []
  for (let place: Place | null = last; place !== null; place = place.parent) places.push(place)
  let path: Path | null = null
  for (const { parent, step } of places.reverse()) {
    const isItem = parent !== null && typeof step === 'number'
    path = {
      parent: path,
      hash: null,
      ...(isItem ? itemStep(parent.shape, step) : { step, via: 'property' }),
    }
  }
  return path as Path
}

function itemStep(shape: ObjectShape, at: number): Pick<Path, 'step' | 'via'> {
  if (shape.kind === 'Set') return { step: at, via: 'values' }
  if (at % 2 === 0) return { step: at / 2, via: 'keys' }
  const key = itemAt(shape, at - 1)
  return isJsonPrimitive(key) ? { step: key, via: 'get' } : { step: (at - 1) / 2, via: 'values' }
}

export function* decodeGraph(chunks: Iterable<Uint8Array>): Steps<unknown> {
  const tokens = tokensIn(chunks)
  const objects: object[] = []
  const pace = new Pace(snapshotStepWork())
  const next = (): unknown => {
    const { done, value: token } = tokens.next()
    if (done) throw new SnapshotError("the snapshot's state ends too early")
    pace.add(workOf(token))
    if (typeof token !== 'object' || token === null) return token
    const [type, detail] = token
    if (type === 'undefined') return undefined
    if (type === 'number') return Number(detail)
    if (type === 'bigint') return BigInt(detail as string)
    if (type === 'same') return objects[detail as number]
    const object = isBytesKind(type)
      ? copyBytes(Buffer.from(detail as string, 'base64'), type)
      : new constructors[type as keyof typeof constructors]()
    objects.push(object)
    return object
  }
  const state = next()
  for (const object of objects) {
    const prototype = next() as object | null | 0
    for (let left = next() as number; left > 0; left -= object instanceof Map ? 2 : 1) {
      if (object instanceof Map) object.set(next(), next())
      else if (object instanceof Set) object.add(next())
      else (object as Date).setTime(next() as number)
      if (pace.spend(0)) yield
    }
    for (let left = next() as number; left > 0; left--) {
      define(object, [next(), next(), next()] as Property)
      if (pace.spend(0)) yield
    }
    if (prototype !== 0) Object.setPrototypeOf(object, prototype)
    if (next() === false) Object.preventExtensions(object)
    if (pace.spend(0)) yield
  }
  return state
}

function* tokensIn(chunks: Iterable<Uint8Array>): Generator<Token, void> {
  const decoder = new TextDecoder()
  for (const chunk of chunks) yield* JSON.parse(decoder.decode(chunk)) as Token[]
}
