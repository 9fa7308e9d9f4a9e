/** Copies all properties of an object into a draft and back, with their attributes. */
import { indexOf } from './draft-elements.ts'
import { type DraftNode, isObject, type StagedChange, type Store } from './draft-node.ts'
import {
  classNameOf,
  define,
  flag,
  hasIdentity,
  keyAt,
  type ObjectShape,
  type Property,
  propertyFrom,
  Unsupported,
} from './state-objects.ts'
import { type Path, unsupportedError } from './state-paths.ts'

/** Whether a Map, Set or Date has been used like an ordinary object. */
export function hasOwnContent(object: object): boolean {
  const { getOwnPropertyNames: names, getOwnPropertySymbols: symbols } = Object
  return names(object).length > 0 || !Object.isExtensible(object) || symbols(object).length > 0
}

/** Gives the view of a Map, Set or Date the properties of its target. */
export function copyContentToView(node: DraftNode): void {
  const { draft, target, view } = node
  node.content = view
  for (const key of Reflect.ownKeys(target)) {
    const descriptor = Object.getOwnPropertyDescriptor(target, key) as PropertyDescriptor
    if (isObject(descriptor.value)) {
      descriptor.value = draft.view(descriptor.value, node, key, 'property')
    }
    Object.defineProperty(view, key, descriptor)
  }
  if (!Object.isExtensible(target)) Object.preventExtensions(view)
}

/** Returns a prototype that is data, as after `object[key] = input` with the key `__proto__`. */
export function isDataPrototype(prototype: object | null | undefined): prototype is object {
  return isObject(prototype) && classNameOf(prototype) === null
}

/** Returns the properties of an object that the program has written, as the state stores them. */
export function storedProperties(shape: ObjectShape, path: Path, store: Store): Property[] {
  const properties: Property[] = []
  // Commands move the elements of an array that can grow, which fixed ones would prevent.
  const mustBeMovable = shape.kind === 'Array' && shape.isExtensible
  for (let at = 0; at < shape.propertyCount; at++) {
    const key = keyAt(shape, at)
    const descriptor = Object.getOwnPropertyDescriptor(shape.object, key) as PropertyDescriptor
    const property = propertyFrom(key, descriptor)
    if (property instanceof Unsupported) throw unsupportedError(path, property)
    const { 0: name, 1: value, 2: flags } = property
    if (mustBeMovable && flags !== flag.all && isFixedElement(property)) {
      throw unsupportedError(path, new Unsupported(`has the fixed element ${name}`))
    }
    const stored = hasIdentity(value) ? store(value, path, name, 'property') : value
    properties.push(stored === value ? property : [name, stored, flags])
  }
  return properties
}

function isFixedElement([key, , flags]: Property): boolean {
  return key === 'length' ? flags !== flag.writable : indexOf(key) >= 0
}

/** Prepares to replace all properties of a node's target by those of `shape`. */
export function stageContent(node: DraftNode, shape: ObjectShape, store: Store): StagedChange {
  const { target } = node
  const properties = storedProperties(shape, node, store)
  const prototype = isDataPrototype(shape.prototype)
    ? (store(shape.prototype, node, '__proto__', 'property') as object)
    : shape.prototype
  const displaced = displacedKeys(target, properties)
  const apply = (): void => {
    for (const key of displaced) Reflect.deleteProperty(target, key)
    for (const property of properties) define(target, property)
    if (prototype !== undefined) Object.setPrototypeOf(target, prototype)
    if (!shape.isExtensible) Object.preventExtensions(target)
  }
  return { keys: null, apply }
}

/** Returns the keys to delete, so that defining `properties` leaves only those, in their order. */
function displacedKeys(target: object, properties: readonly Property[]): (string | symbol)[] {
  const wanted = new Set<unknown>(properties.map(([key]) => key))
  // Integer keys are always in ascending order.
  const ordered = properties.filter(([key]) => indexOf(key) < 0)
  let placed = 0
  return Reflect.ownKeys(target).filter((key) => {
    if (indexOf(key) >= 0) return !wanted.has(key)
    if (key !== ordered[placed]?.[0]) return true
    placed += 1
    return false
  })
}

/** Like {@link stageContent}, for the view of a Map, Set or Date that had this prototype. */
export function stageOwnContent(node: DraftNode, prototype: object, store: Store): StagedChange {
  const { view: object, kind } = node
  const keys = Reflect.ownKeys(object)
  const symbol = keys.find((key) => typeof key === 'symbol')
  if (symbol !== undefined) {
    throw unsupportedError(node, new Unsupported(`has the key ${String(symbol)}`))
  }
  if (Object.getPrototypeOf(object) !== prototype) {
    throw unsupportedError(node, new Unsupported('has another prototype'))
  }
  const properties = { keys: keys as string[], propertyCount: keys.length, columns: [] }
  const isExtensible = Object.isExtensible(object)
  return stageContent(
    node,
    { object, kind, prototype: undefined, isExtensible, ...properties },
    store,
  )
}
