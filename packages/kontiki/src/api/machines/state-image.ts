/**
 * The state of a `defineMachine` as of one moment, for work that reads it in steps. Commands go on
 * meanwhile. They pass each object to `preserve` before they change it.
 */
import {
  isBytesKind,
  keyAt,
  type ObjectShape,
  type Property,
  propertyFrom,
  shapeOf,
  Unsupported,
} from './state-objects.ts'

/** The former properties of a changed object. */
interface FormerProperties {
  readonly descriptors: Map<string | number, PropertyDescriptor | undefined>
  /** A copy of a long array, whose elements a single command may move. */
  readonly elements: readonly unknown[] | null
}

/** The shape of a larger object is kept, because listing its keys again would be slow. */
const cheapKeysMax = 1024

const bytesTooEarly = new Unsupported('has bytes, although not all members support them yet')

export class StateImage {
  readonly root: unknown
  readonly #allowsBytes: boolean
  readonly #shapes = new Map<unknown, ObjectShape | Unsupported>()
  readonly #former = new Map<object, FormerProperties>()

  constructor(root: unknown, allowsBytes: boolean = true) {
    this.root = root
    this.#allowsBytes = allowsBytes
  }

  shapeOf(value: object | symbol): ObjectShape | Unsupported {
    const known = this.#shapes.get(value)
    if (known !== undefined) return known
    const shape = shapeOf(value)
    if (shape instanceof Unsupported) return shape
    if (isBytesKind(shape.kind) && !this.#allowsBytes) return bytesTooEarly
    if (shape.keys.length > cheapKeysMax) this.#shapes.set(value, shape)
    return shape
  }

  /** Returns the own property at a position. */
  propertyOf(shape: ObjectShape, at: number): Property | Unsupported {
    const key = keyAt(shape, at)
    const former = this.#former.get(shape.object)
    const descriptor =
      former?.descriptors.get(key) ??
      Object.getOwnPropertyDescriptor(former?.elements ?? shape.object, key)
    return propertyFrom(key, descriptor as PropertyDescriptor)
  }

  /** Must be called before an object changes. `keys` is null if any property may change. */
  preserve(object: object, keys: Iterable<string> | null): void {
    const shape = this.shapeOf(object)
    this.#shapes.set(object, shape)
    if (shape instanceof Unsupported) return
    let former = this.#former.get(object)
    // All of an array is preserved at its first change.
    if (former !== undefined && shape.kind === 'Array') return
    if (former === undefined) {
      const isLongArray = shape.propertyCount > shape.keys.length
      const elements = isLongArray ? (object as unknown[]).slice() : null
      former = { descriptors: new Map(), elements }
      this.#former.set(object, former)
    }
    const { descriptors } = former
    for (const key of keys === null || shape.kind === 'Array' ? shape.keys : keys) {
      if (!descriptors.has(key)) descriptors.set(key, Object.getOwnPropertyDescriptor(object, key))
    }
  }
}
