/**
 * Format 2 of the default snapshot: the state as a flat list of objects that refer to each other by
 * number. It preserves shared objects and cycles, and needs no recursion.
 * docs/internals/snapshots.md describes it.
 */
import { SnapshotError } from '../state-machine/index.ts'
import {
  constructors,
  fill,
  hasIdentity,
  type ObjectKind,
  type ObjectParts,
  type Property,
  partsOf,
  Unsupported,
} from './state-objects.ts'
import { isJsonPrimitive } from './state-tree.ts'

/** A primitive of JSON stands for itself. Other values are arrays that begin with their type. */
type Token = null | boolean | number | string | readonly [type: string, detail?: string | number]

/** Approximate size of a chunk. A string is never split. */
const chunkLength = 64 * 1024

/**
 * Returns the state in format 2. It is read while the chunks are read, and must not change
 * meanwhile. Throws a TypeError with the path of a value that cannot be restored.
 */
export function* encodeGraph(state: unknown): Generator<Uint8Array> {
  const writer = new GraphWriter()
  writer.write(state, null, '')
  for (const found of writer.queue) {
    const { prototype, items, properties, isExtensible } = found.parts
    writer.write(prototype === undefined ? 0 : prototype, found, '__proto__')
    writer.add(items.length)
    for (let at = 0; at < items.length; at++) {
      writer.write(items[at], found, at)
      if (writer.isFull) yield writer.take()
    }
    writer.add(properties.length)
    for (const [key, value, flags] of properties) {
      writer.add(key)
      writer.write(value, found, key)
      writer.add(flags)
      if (writer.isFull) yield writer.take()
    }
    writer.add(isExtensible)
    if (writer.isFull) yield writer.take()
  }
  yield writer.take()
}

/** An object, and the place where it was found first. */
interface Found {
  readonly parts: ObjectParts
  readonly parent: Found | null
  /** The key of a property, or the position of an item. */
  readonly step: string | number
}

class GraphWriter {
  /** All objects that were found so far, in the order of their numbers. */
  readonly queue: Found[] = []
  readonly #numbers = new Map<unknown, number>()
  #chunk: Token[] = []
  #length = 0

  get isFull(): boolean {
    return this.#length >= chunkLength
  }

  take(): Uint8Array {
    const text = JSON.stringify(this.#chunk)
    this.#chunk = []
    this.#length = 0
    return new TextEncoder().encode(text)
  }

  add(token: Token): void {
    this.#chunk.push(token)
    this.#length += typeof token === 'string' ? token.length + 3 : 8
  }

  write(value: unknown, parent: Found | null, step: Found['step']): void {
    if (hasIdentity(value)) this.add(this.#tokenOf(value, parent, step))
    else if (isJsonPrimitive(value)) this.add(value as Token)
    else if (value === undefined) this.add(['undefined'])
    else this.add([typeof value, Object.is(value, -0) ? '-0' : String(value)])
  }

  #tokenOf(value: object | symbol, parent: Found | null, step: Found['step']): Token {
    const known = this.#numbers.get(value)
    if (known !== undefined) return ['same', known]
    const parts = partsOf(value)
    if (parts instanceof Unsupported) {
      throw new TypeError(
        `${pathOf(parent, step)} ${parts.problem}, which the default snapshot cannot restore: ` +
          'keep only data in the state, or define snapshot and restore',
      )
    }
    this.#numbers.set(value, this.queue.length)
    this.queue.push({ parts, parent, step })
    return [parts.kind]
  }
}

/** Of a longer path, an error shows both ends. */
const pathLengthMax = 400

function pathOf(parent: Found | null, last: Found['step']): string {
  let path = ''
  for (let at = parent, step = last; at !== null; step = at.step, at = at.parent) {
    path = stepText(at.parts, step) + path
  }
  const half = pathLengthMax / 2
  if (path.length > pathLengthMax) path = `${path.slice(0, half)}…${path.slice(-half)}`
  return `state${path}`
}

function stepText({ kind, items }: ObjectParts, step: Found['step']): string {
  if (typeof step === 'string') {
    if (/^[a-z_$][\w$]*$/i.test(step)) return `.${step}`
    return `[${/^\d+$/.test(step) ? step : JSON.stringify(step)}]`
  }
  if (kind === 'Set') return `.values()[${step}]`
  if (step % 2 === 0) return `.keys()[${step / 2}]`
  const key = items[step - 1]
  return isJsonPrimitive(key) ? `.get(${JSON.stringify(key)})` : `.values()[${(step - 1) / 2}]`
}

export function decodeGraph(chunks: Iterable<Uint8Array>): unknown {
  const tokens = tokensIn(chunks)
  const objects: object[] = []
  const next = (): unknown => {
    const { done, value: token } = tokens.next()
    if (done) throw new SnapshotError("the snapshot's state ends too early")
    if (typeof token !== 'object' || token === null) return token
    const [type, detail] = token
    if (type === 'undefined') return undefined
    if (type === 'number') return Number(detail)
    if (type === 'bigint') return BigInt(detail as string)
    if (type === 'same') return objects[detail as number]
    const object = new constructors[type as ObjectKind]()
    objects.push(object)
    return object
  }
  const list = <T>(read: () => T): T[] => Array.from({ length: next() as number }, read)
  const state = next()
  for (const object of objects) {
    const prototype = next() as object | null | 0
    fill(object, {
      prototype: prototype === 0 ? undefined : prototype,
      items: list(next),
      properties: list(() => [next(), next(), next()] as Property),
      isExtensible: next() as boolean,
    })
  }
  return state
}

function* tokensIn(chunks: Iterable<Uint8Array>): Generator<Token, void> {
  const decoder = new TextDecoder()
  for (const chunk of chunks) yield* JSON.parse(decoder.decode(chunk)) as Token[]
}
