/**
 * Format 1 of the default snapshot, which every release reads: the state as JSON. Maps and Sets
 * become objects with a single key, `$map` or `$set`. Objects with a key that begins with `$` are
 * stored as a list, so that they are not mistaken for one of these.
 * The chunks are parts of one text, cut between its tokens.
 */
import { Pace, type Steps, workOfBytes } from '../../base/steps.ts'
import { SnapshotError } from '../../consensus/state-machine/index.ts'
import type { StateImage } from './state-image.ts'
import {
  define,
  flag,
  hasIdentity,
  itemAt,
  itemCountOf,
  ObjectNumbers,
  type ObjectShape,
  snapshotStepWork,
  Unsupported,
  workOf,
} from './state-objects.ts'

/** The deepest nesting of JSON that all releases can read. */
const depthMax = 200

/** Thrown at the first value that this format cannot restore exactly. */
export const needsGraphFormatError: Error = new Error('the state needs format 2')

type Chunks = Generator<Uint8Array, void, void>

/** Yields the state in format 1. Throws {@link needsGraphFormatError}. */
export function* encodeTree(image: StateImage): Chunks {
  const writer = new TreeWriter(image)
  yield* writer.write('', image.root, depthMax) ?? []
  yield writer.endChunk()
}

class TreeWriter {
  readonly #image: StateImage
  readonly #seenObjects = new ObjectNumbers()
  readonly #pace = new Pace(snapshotStepWork())
  #text = ''

  constructor(image: StateImage) {
    this.#image = image
  }

  /** Writes `before`, then the value. Returns the remaining chunks; null for most primitives. */
  write(before: string, value: unknown, depth: number): Chunks | null {
    this.#text += before
    const isStepOver = this.#pace.spend(workOf(value))
    if (hasIdentity(value)) return this.#writeObject(value, depth, isStepOver)
    if (!isJsonPrimitive(value)) throw needsGraphFormatError
    this.#text += JSON.stringify(value)
    return isStepOver ? this.#endStep() : null
  }

  endChunk(): Uint8Array {
    const bytes = new TextEncoder().encode(this.#text)
    this.#text = ''
    return bytes
  }

  *#endStep(): Chunks {
    yield this.endChunk()
  }

  *#writeObject(value: object | symbol, depth: number, isStepOver: boolean): Chunks {
    if (isStepOver) yield this.endChunk()
    const image = this.#image
    const shape = image.shapeOf(value)
    if (shape instanceof Unsupported || !isPlainContainer(image, shape)) throw needsGraphFormatError
    if (this.#seenObjects.get(value) !== undefined) throw needsGraphFormatError
    this.#seenObjects.add(value)
    const { kind, keys, propertyCount } = shape
    const isList = kind === 'Object' && keys.some((key) => key.startsWith('$'))
    const { open, close, isPairs, levels } =
      containerNotations[isList ? 'List' : (kind as 'Object')]
    if (depth < levels) throw needsGraphFormatError
    this.#text += open
    let at = 0
    for (const itemCount = itemCountOf(shape); at < itemCount; at++) {
      const before = isPairs && at % 2 === 0 ? pairStart(at) : at > 0 ? ',' : ''
      const rest = this.write(before, itemAt(shape, at), depth - levels)
      if (rest !== null) yield* rest
    }
    // A Map or Set has no properties, and the length of an array is not written.
    for (; at < propertyCount - (kind === 'Array' ? 1 : 0); at++) {
      const property = image.propertyOf(shape, at)
      if (property instanceof Unsupported || property[2] !== flag.all) throw needsGraphFormatError
      const [key, member] = property
      let before = at > 0 ? ',' : ''
      if (isList) before = `${pairStart(at)}${JSON.stringify(key)},`
      else if (kind === 'Object') before += `${JSON.stringify(key)}:`
      this.#pace.add(workOf(key))
      const rest = this.write(before, member, depth - levels)
      if (rest !== null) yield* rest
    }
    this.#text += isPairs && at > 0 ? `]${close}` : close
  }
}

const containerNotations = {
  Object: { open: '{', close: '}', isPairs: false, levels: 1 },
  Array: { open: '[', close: ']', isPairs: false, levels: 1 },
  Set: { open: '{"$set":[', close: ']}', isPairs: false, levels: 2 },
  Map: { open: '{"$map":[', close: ']}', isPairs: true, levels: 3 },
  List: { open: '{"$object":[', close: ']}', isPairs: true, levels: 3 },
}

function pairStart(position: number): string {
  return position === 0 ? '[' : '],['
}

/** Whether a value is a primitive that JSON restores exactly. */
export function isJsonPrimitive(value: unknown): boolean {
  if (typeof value === 'number') return Number.isFinite(value) && !Object.is(value, -0)
  return value === null || typeof value === 'string' || typeof value === 'boolean'
}

/** Whether a shape is what a literal, `new Map(entries)` or `new Set(values)` would create. */
function isPlainContainer(image: StateImage, shape: ObjectShape): boolean {
  const { kind, prototype, propertyCount, isExtensible } = shape
  if (!(kind in containerNotations) || prototype !== undefined || !isExtensible) return false
  if (kind !== 'Array') return kind === 'Object' || propertyCount === 0
  // An ordinary array has `length` as its last key, directly after its elements.
  const last = image.propertyOf(shape, propertyCount - 1)
  if (last instanceof Unsupported) return false
  const [key, length, flags] = last
  return key === 'length' && length === propertyCount - 1 && flags === flag.writable
}

/** A JSON object or array whose closing bracket has not been read yet. */
interface OpenContainer {
  value: object
  /** True for a JSON object, false for an array. */
  readonly hasKeys: boolean
  /** The key whose value comes next. */
  key: string | null
}

const classByTag: ReadonlyMap<string | null, new () => object> = new Map<string, new () => object>([
  ['$map', Map],
  ['$set', Set],
  ['$object', Object],
])

/** Reads format 1. `JSON.parse` would need the whole text in one step. */
export function* decodeTree(chunks: Iterable<Uint8Array>): Steps<unknown> {
  const root: unknown[] = []
  const outer: OpenContainer[] = []
  let open: OpenContainer | undefined = { value: root, hasKeys: false, key: null }
  const pace = new Pace(snapshotStepWork())
  for (const chunk of chunks) {
    const text = new TextDecoder().decode(chunk)
    for (let at = 0, end = 0; at < text.length && open !== undefined; at = end) {
      const first = text[at]
      end = at + 1
      if (first === '{' || first === '[') {
        outer.push(open)
        const value: object = first === '{' ? {} : new (classByTag.get(open.key) ?? Array)()
        open = { value, hasKeys: first === '{', key: null }
      } else if (first === '}' || first === ']') {
        const { value } = open
        open = outer.pop()
        if (open !== undefined) addToContainer(open, value)
      } else if (first !== ',' && first !== ':') {
        end = endOfPrimitive(text, at)
        addToContainer(open, JSON.parse(text.slice(at, end)))
      }
      if (pace.spend(1 + workOfBytes(end - at))) yield
    }
  }
  if (open?.value !== root) throw new SnapshotError("the snapshot's state is damaged")
  return root[0]
}

function addToContainer(open: OpenContainer, member: unknown): void {
  const { value, key } = open
  if (open.hasKeys) {
    open.key = key === null ? (member as string) : null
    if (classByTag.has(key)) open.value = member as object
    else if (key !== null) define(value, [key, member, flag.all])
  } else if (Array.isArray(value)) value.push(member)
  else if (value instanceof Set) value.add(member)
  else if (value instanceof Map) value.set(...(member as [unknown, unknown]))
  else define(value, [...(member as [string, unknown]), flag.all])
}

/** Returns the position after the string, number or word that begins at `start`. */
function endOfPrimitive(text: string, start: number): number {
  let at = start + 1
  if (text[start] !== '"') {
    while (at < text.length && !',]}'.includes(text[at] as string)) at++
    return at
  }
  for (at = text.indexOf('"', at); at !== -1; at = text.indexOf('"', at + 1)) {
    let backslashes = 0
    while (text[at - backslashes - 1] === '\\') backslashes++
    if (backslashes % 2 === 0) return at + 1
  }
  return text.length
}
