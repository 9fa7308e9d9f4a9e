/**
 * Applies the changes of a draft to the state. The state gets a copy of each object that the run
 * has created. So it shares nothing with the program, such as a constant, which a restored state
 * would not share.
 */
import { isContext } from './command-context.ts'
import type { Draft } from './draft.ts'
import { isDataPrototype, storedProperties } from './draft-content.ts'
import { RealDate } from './draft-copies.ts'
import type { Store } from './draft-node.ts'
import {
  copyBytes,
  define,
  hasIdentity,
  isBytesKind,
  type ObjectShape,
  shapeOf,
  Unsupported,
} from './state-objects.ts'
import { type Path, pathText, unsupportedError } from './state-paths.ts'

/** Is called before an object of the state changes. `keys` is null if any property may change. */
export type Preserve = (object: object, keys: Iterable<string> | null) => void

/**
 * Returns the function that changes the state. Throws a TypeError with the path of a value that a
 * snapshot cannot hold.
 */
export function stageDraft(draft: Draft): (preserve: Preserve) => void {
  const nodes = draft.changedNodes()
  const copier = new Copier(draft)
  const staged = nodes.map((node) => ({ node, change: node.stage(copier.store) }))
  copier.fillCopies()
  return (preserve) => {
    for (const { node, change } of staged) {
      preserve(node.target, change.keys)
      change.apply()
    }
  }
}

const staleViewText =
  'is part of the state in an earlier run: keep no parts of the state in variables of the module'

interface Copy {
  readonly object: object
  readonly shape: ObjectShape
  readonly path: Path
}

class Copier {
  readonly #draft: Draft
  #copies: Map<unknown, Copy> | null = null

  constructor(draft: Draft) {
    this.#draft = draft
  }

  /** A copy is empty at first, so that cycles and long chains need no recursion. */
  readonly store: Store = (value, parent, step, via) => {
    if (!hasIdentity(value)) return value
    const node = typeof value === 'object' ? this.#draft.nodeOf(value) : undefined
    if (node?.draft === this.#draft) return node.target
    const known = this.#copies?.get(value)
    if (known !== undefined) return known.object
    const path = { parent, step, via, hash: null }
    if (node !== undefined) throw new TypeError(`${pathText(path)} ${staleViewText}`)
    const shape = shapeOf(isContext(value) ? { ...value } : value)
    if (shape instanceof Unsupported) throw unsupportedError(path, shape)
    const object = emptyObjectFor(shape)
    this.#copies ??= new Map()
    this.#copies.set(value, { object, shape, path })
    return object
  }

  fillCopies(): void {
    // The loop also visits the copies that it adds.
    for (const copy of this.#copies?.values() ?? []) this.#fill(copy)
  }

  #fill({ object, shape, path }: Copy): void {
    const { store } = this
    const { kind, prototype, columns } = shape
    if (kind === 'Set') {
      const set = object as Set<unknown>
      columns[0]?.forEach((key, at) => void set.add(store(key, path, at, 'values')))
    } else if (kind === 'Map') {
      const map = object as Map<unknown, unknown>
      columns[0]?.forEach((key, at) => {
        map.set(store(key, path, at, 'keys'), store(columns[1]?.[at], path, key, 'get'))
      })
    }
    for (const property of storedProperties(shape, path, store)) {
      // Defining the length of an array is slow.
      const isLength = kind === 'Array' && property[0] === 'length' && shape.isExtensible
      if (isLength) (object as unknown[]).length = property[1] as number
      else define(object, property)
    }
    if (prototype !== undefined) {
      const stored = isDataPrototype(prototype)
        ? store(prototype, path, '__proto__', 'property')
        : null
      Object.setPrototypeOf(object, stored as object | null)
    }
    if (!shape.isExtensible) Object.preventExtensions(object)
  }
}

function emptyObjectFor({ object, kind, propertyCount, columns }: ObjectShape): object {
  if (kind === 'Object')
    return new (plainClasses[Math.min(propertyCount, inlinePropertiesMax)] as PlainClass)()
  if (isBytesKind(kind)) return copyBytes(object as Uint8Array, kind)
  if (kind === 'Date') return new RealDate(columns[0]?.[0] as number)
  if (kind !== 'Array') return kind === 'Map' ? new Map() : new Set()
  // An array that grows by itself reserves more memory than it needs.
  const { length } = object as unknown[]
  return length < propertyCount ? new Array(length) : []
}

type PlainClass = new () => object

/** V8 keeps at most this many properties inside an object that a constructor has created. */
const inlinePropertiesMax = 10

/**
 * Constructors of plain objects, one for each number of properties. V8 learns from a constructor's
 * first objects how large they are, so a copy needs no more memory than a literal. `{}` would.
 */
const plainClasses = Array.from({ length: inlinePropertiesMax + 1 }, () => {
  function Plain(): void {}
  Plain.prototype = Object.prototype
  return Plain as unknown as PlainClass
})
