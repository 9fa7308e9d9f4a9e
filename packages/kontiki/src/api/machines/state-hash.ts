/**
 * Hashes the whole state of a `defineMachine` in steps, to compare it between servers. The hash
 * covers only values, because object identity and property attributes can differ between correct
 * servers: a snapshot copies shared constants, and those of format 1 lack attributes and undefined
 * values. Stored replay records contain this hash, so it must not change.
 */
import { Pace, type Steps, sorted } from '../../base/steps.ts'
import type { StateDigest } from '../../consensus/state-machine/index.ts'
import { hashOfText, mixHash } from './hashing.ts'
import type { StateImage } from './state-image.ts'
import {
  flag,
  hasIdentity,
  itemAt,
  itemCountOf,
  ObjectNumbers,
  type ObjectShape,
  type Property,
  snapshotStepWork,
  Unsupported,
  workOf,
} from './state-objects.ts'

/** The estimated size of a value without its text. */
const valueOverheadBytes = 16

/** The values of `basis`: for a state without a cycle, and for one with a cycle. */
export const stateHashBases: readonly [number, number] = [0, mixHash(0, 1) >>> 0]

/** Returns null if the default snapshot does not support the state. */
export function* hashState(image: StateImage): Steps<StateDigest | null> {
  const walk = new HashTraversal(image)
  const digest = yield* walk.digest()
  if (digest === null) return null
  return { digest: digest >>> 0, basis: stateHashBases[walk.hasCycle ? 1 : 0], bytes: walk.bytes }
}

/** An object whose children are being hashed. */
interface OpenObject {
  readonly number: number
  readonly shape: ObjectShape
  readonly properties: readonly Property[]
  /** The children that remain to be visited, the next one last. */
  readonly children: (object | symbol)[]
}

class HashTraversal {
  /** The estimated size of the visited values. */
  bytes = 0
  hasCycle = false
  readonly #image: StateImage
  readonly #pace = new Pace(snapshotStepWork())
  readonly #numbers = new ObjectNumbers()
  /** The hash of each visited object; null while it is open, which ends cycles. */
  readonly #hashes: (number | null)[] = []

  constructor(image: StateImage) {
    this.#image = image
  }

  /** Hashes all reachable objects, children first, without recursion. */
  *digest(): Steps<number | null> {
    const { root } = this.#image
    const first = hasIdentity(root) ? yield* this.#open(root) : undefined
    if (first === null) return null
    const stack = first === undefined ? [] : [first]
    for (let top = stack.at(-1); top !== undefined; top = stack.at(-1)) {
      const child = top.children.pop()
      if (child === undefined) {
        const hash = yield* this.#hashOfContent(top, hashOfText(top.shape.kind))
        this.#hashes[top.number] = hash
        stack.pop()
      } else if (this.#numbers.get(child) === undefined) {
        const opened = yield* this.#open(child)
        if (opened === null) return null
        stack.push(opened)
      }
      if (this.#pace.spend(1)) yield
    }
    if (first?.shape.kind === 'Object') return yield* this.#hashOfContent(first, 0)
    return addToHash(0, '', this.#hashOf(root))
  }

  *#open(value: object | symbol): Steps<OpenObject | null> {
    const shape = this.#image.shapeOf(value)
    if (shape instanceof Unsupported) return null
    this.#numbers.add(value)
    const number = this.#hashes.push(null) - 1
    const children: OpenObject['children'] = []
    for (let at = 0; at < itemCountOf(shape); at++) {
      const item = itemAt(shape, at)
      if (hasIdentity(item)) children.push(item)
      if (this.#pace.spend(1)) yield
    }
    const properties: Property[] = []
    let parents: Property[] = []
    for (let at = 0; at < shape.propertyCount; at++) {
      const property = this.#image.propertyOf(shape, at)
      if (property instanceof Unsupported) return null
      if (hasIdentity(property[1])) parents.push(property)
      if (isHashed(shape, property)) properties.push(property)
      if (this.#pace.spend(2)) yield
    }
    // The hash of a cycle depends on where the traversal enters it, so the order must be fixed.
    if (shape.kind === 'Object' && parents.length > 1) {
      parents = yield* sorted(parents, ([one], [other]) => (one < other ? -1 : 1), this.#pace)
    }
    for (const [, child] of parents) children.push(child as object)
    return { number, shape, properties, children }
  }

  *#hashOfContent({ shape, properties }: OpenObject, start: number): Steps<number> {
    let hash = start
    for (let at = 0; at < itemCountOf(shape); at++) {
      hash = mixHash(hash, this.#hashOf(itemAt(shape, at)))
      if (this.#pace.spend(0)) yield
    }
    for (const [key, value] of properties) {
      hash = addToHash(hash, key, this.#hashOf(value))
      if (this.#pace.spend(1)) yield
    }
    return hash
  }

  #hashOf(value: unknown): number {
    this.#pace.add(workOf(value))
    this.bytes += valueOverheadBytes + (typeof value === 'string' ? value.length : 0)
    if (!hasIdentity(value)) return mixHash(hashOfText(typeof value), hashOfText(String(value)))
    const hash = this.#hashes[this.#numbers.get(value) as number]
    if (hash === null) this.hasCycle = true
    return hash ?? 0
  }
}

/**
 * Whether the snapshots of all releases preserve a property. NaN does not count, because `count++`
 * stores it in a field that does not exist yet, and the activation replaces it.
 */
function isHashed({ kind }: ObjectShape, [key, value, flags]: Property): boolean {
  if (Number.isNaN(value)) return false
  if (kind === 'Array') return key === 'length' || `${Number(key) >>> 0}` === key
  return kind === 'Object' && value !== undefined && (flags & flag.enumerable) !== 0
}

/** Adds a property to a hash. The order of properties does not affect the result. */
function addToHash(hash: number, key: string, member: number): number {
  return (hash + mixHash(hashOfText(key), member)) | 0
}
