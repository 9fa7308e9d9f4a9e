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
import {
  constructors,
  define,
  hasIdentity,
  itemCountOf,
  itemsOf,
  type ObjectKind,
  ObjectNumbers,
  type ObjectShape,
  type Property,
  propertyOf,
  shapeOf,
  snapshotStepWork,
  Unsupported,
  workOf,
} from './state-objects.ts'
import { isJsonPrimitive } from './state-tree.ts'

/** A JSON primitive is stored as it is. Any other value is an array that begins with its type. */
type Token = null | boolean | number | string | readonly [type: string, detail?: string | number]

/** Approximate size of a chunk. A string is never split. */
const chunkLength = defineLimit('machines.chunkLength', 64 * 1024, 16)

/**
 * Returns the state in format 2, one chunk in each step. Throws a TypeError with the path of a
 * value that cannot be restored.
 */
export function* encodeGraph(state: unknown): Steps<Uint8Array[]> {
  const writer = new GraphWriter()
  writer.write(state, null, '')
  for (const found of writer.queue) {
    const { shape } = found
    writer.write(shape.prototype === undefined ? 0 : shape.prototype, found, '__proto__')
    writer.add(itemCountOf(shape))
    let position = 0
    for (const item of itemsOf(shape)) {
      writer.write(item, found, position++)
      if (writer.isFull) yield writer.endChunk()
    }
    writer.add(shape.propertyCount)
    for (let at = 0; at < shape.propertyCount; at++) {
      const [key, value, flags] = requireSupported(propertyOf(shape, at), found.parent, found.step)
      writer.add(key)
      writer.write(value, found, key)
      writer.add(flags)
      if (writer.isFull) yield writer.endChunk()
    }
    writer.add(shape.isExtensible)
    if (writer.isFull) yield writer.endChunk()
  }
  writer.endChunk()
  return writer.chunks
}

/** An object in the state, with the parent and the key through which it was first reached. */
interface ReachedObject {
  readonly shape: ObjectShape
  readonly parent: ReachedObject | null
  /** The key of a property, or the position of an item. */
  readonly step: string | number
}

class GraphWriter {
  readonly chunks: Uint8Array[] = []
  /** All objects that were found so far, in the order of their numbers. */
  readonly queue: ReachedObject[] = []
  readonly #objectNumbers = new ObjectNumbers()
  #chunk: Token[] = []
  #length = 0

  get isFull(): boolean {
    return this.#length >= chunkLength()
  }

  endChunk(): void {
    this.chunks.push(new TextEncoder().encode(JSON.stringify(this.#chunk)))
    this.#chunk = []
    this.#length = 0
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
    const shape = requireSupported(shapeOf(value), parent, step)
    this.#objectNumbers.add(value)
    this.queue.push({ shape, parent, step })
    return [shape.kind]
  }
}

function requireSupported<Part>(
  part: Part | Unsupported,
  parent: ReachedObject | null,
  step: ReachedObject['step'],
): Part {
  if (!(part instanceof Unsupported)) return part
  throw new TypeError(
    `${pathOf(parent, step)} ${part.problem}, which the default snapshot cannot restore: ` +
      'keep only data in the state, or define snapshot and restore',
  )
}

/** The maximum length of a path in an error. A longer path is shortened in the middle. */
const pathLengthMax = 400

function pathOf(parent: ReachedObject | null, last: ReachedObject['step']): string {
  let path = ''
  for (let at = parent, step = last; at !== null; step = at.step, at = at.parent) {
    path = formatPathStep(at.shape, step) + path
  }
  const half = pathLengthMax / 2
  if (path.length > pathLengthMax) path = `${path.slice(0, half)}…${path.slice(-half)}`
  return `state${path}`
}

function formatPathStep(shape: ObjectShape, step: ReachedObject['step']): string {
  if (typeof step === 'string') {
    if (/^[a-z_$][\w$]*$/i.test(step)) return `.${step}`
    return `[${/^\d+$/.test(step) ? step : JSON.stringify(step)}]`
  }
  if (shape.kind === 'Set') return `.values()[${step}]`
  if (step % 2 === 0) return `.keys()[${step / 2}]`
  const keys = Map.prototype.keys.call(shape.object)
  for (let skipped = 1; skipped < step; skipped += 2) keys.next()
  const key: unknown = keys.next().value
  return isJsonPrimitive(key) ? `.get(${JSON.stringify(key)})` : `.values()[${(step - 1) / 2}]`
}

export function* decodeGraph(chunks: Iterable<Uint8Array>): Steps<unknown> {
  const tokens = tokensIn(chunks)
  const objects: object[] = []
  const pace = new Pace(snapshotStepWork)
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
    const object = new constructors[type as ObjectKind]()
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
