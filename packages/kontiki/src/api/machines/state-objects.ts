/**
 * Reads the objects in the state of a `defineMachine`, without running code of the program. It
 * decides which values the default snapshot can contain.
 */
import { inspect, types } from 'node:util'
import { isBuiltInPrototype } from '../../base/realms.ts'
import { defaultStepWork, workOfBytes } from '../../base/steps.ts'

export type ObjectKind = 'Object' | 'Array' | 'Map' | 'Set' | 'Date'

export const constructors: Readonly<Record<ObjectKind, new () => object>> = {
  Object,
  Array,
  Map,
  Set,
  Date,
}

/** Describes an object without reading its values, which may be too many for one step. */
export interface ObjectShape {
  readonly object: object
  readonly kind: ObjectKind
  /** The object's prototype; undefined if it is the built-in one, such as `Map.prototype`. */
  readonly prototype: object | null | undefined
  /** The number of own properties, with the elements and the `length` of an array. */
  readonly propertyCount: number
  /** The own keys. For a long array, this omits the indexes, which would come first. */
  readonly keys: readonly string[]
  readonly isExtensible: boolean
}

/** The content of an object. */
export interface ObjectParts {
  readonly kind: ObjectKind
  /** See {@link itemsOf}. */
  readonly items: readonly unknown[]
  readonly properties: readonly Property[]
}

export type Property = readonly [key: string, value: unknown, flags: number]

/** Bit flags for the attributes of a property. A plain assignment sets all of them. */
export const flag = { writable: 1, enumerable: 2, configurable: 4, all: 7 } as const

/** Describes a value that cannot be restored, such as "is a function". */
export class Unsupported {
  readonly problem: string

  constructor(problem: string) {
    this.problem = problem
  }
}

/** Whether a value has an identity, unlike a number or a string. */
export function hasIdentity(value: unknown): value is object | symbol {
  const type = typeof value
  return type === 'object' ? value !== null : type === 'function' || type === 'symbol'
}

export function shapeOf(value: object | symbol): ObjectShape | Unsupported {
  if (typeof value !== 'object') return new Unsupported(`is a ${typeof value}`)
  if (types.isProxy(value)) return new Unsupported('is a Proxy')
  const kind = kindOf(value)
  const actual = Object.getPrototypeOf(value) as object | null
  const isUsual =
    actual === constructors[kind].prototype || (actual !== null && isBuiltInPrototype(actual, kind))
  const prototype = isUsual ? undefined : actual
  // Refuse class instances, but no other prototype: `object[key] = input` can set `__proto__`.
  const maker: unknown =
    prototype && Object.getOwnPropertyDescriptor(prototype, 'constructor')?.value
  if (typeof maker === 'function') return new Unsupported(`is an instance of ${maker.name}`)
  const elements = kind === 'Array' && prototype === undefined ? denseLength(value as unknown[]) : 0
  const keys = elements > 0 ? ['length'] : (Reflect.ownKeys(value) as string[])
  const symbol = keys.find((key) => typeof key === 'symbol')
  if (symbol !== undefined) return new Unsupported(`has the key ${String(symbol)}`)
  if (kind === 'Object' && Object.prototype.toString.call(value) !== '[object Object]') {
    return new Unsupported('is a built-in object')
  }
  const isExtensible = Object.isExtensible(value)
  const propertyCount = elements + keys.length
  return { object: value, kind, prototype, propertyCount, keys, isExtensible }
}

/** The longest array whose indexes are listed as keys. Creating the key strings is slow. */
const keyedArrayLengthMax = 4096

/**
 * Returns the length of a long array that has no holes and no extra properties; otherwise 0. It
 * uses `inspect`, the only way to find extra properties without creating a string for each index.
 */
function denseLength(array: readonly unknown[]): number {
  const { length } = array
  if (length <= keyedArrayLengthMax) return 0
  for (let at = 0; at < length; at++) if (!(at in array)) return 0
  const options = { showHidden: true, depth: 0, maxArrayLength: 0, customInspect: false }
  const text = inspect(array, { ...options, colors: false, breakLength: Infinity })
  return text === `[ ... ${length} more items, [length]: ${length} ]` ? length : 0
}

/** Returns the own property at a position. */
export function propertyOf(shape: ObjectShape, at: number): Property | Unsupported {
  const { object, propertyCount, keys } = shape
  const elements = propertyCount - keys.length
  const key = at < elements ? at : (keys[at - elements] as string)
  const property = Object.getOwnPropertyDescriptor(object, key) as PropertyDescriptor
  if (property.writable === undefined) {
    return new Unsupported(`has a getter or setter ${JSON.stringify(String(key))}`)
  }
  const flags =
    (property.writable ? flag.writable : 0) |
    (property.enumerable ? flag.enumerable : 0) |
    (property.configurable ? flag.configurable : 0)
  return [String(key), property.value, flags]
}

/** Reads the whole content of an object at once. */
export function partsOf(value: object | symbol): ObjectParts | Unsupported {
  const shape = shapeOf(value)
  if (shape instanceof Unsupported) return shape
  const properties: Property[] = []
  for (let at = 0; at < shape.propertyCount; at++) {
    const property = propertyOf(shape, at)
    if (property instanceof Unsupported) return property
    properties.push(property)
  }
  return { kind: shape.kind, items: [...itemsOf(shape)], properties }
}

function kindOf(value: object): ObjectKind {
  if (Array.isArray(value)) return 'Array'
  if (types.isMap(value)) return 'Map'
  if (types.isSet(value)) return 'Set'
  return types.isDate(value) ? 'Date' : 'Object'
}

/** Estimates the number of values in an object. Only a plain object needs a pass over its keys. */
export function sizeOf(value: object | symbol): number {
  if (typeof value !== 'object' || types.isProxy(value)) return 0
  if (Array.isArray(value)) return value.length
  if (types.isMap(value)) return 2 * Reflect.get(Map.prototype, 'size', value)
  if (types.isSet(value)) return Reflect.get(Set.prototype, 'size', value)
  return ArrayBuffer.isView(value) ? value.byteLength : Object.keys(value).length
}

/** Returns the keys and values of a Map alternately, the values of a Set, or the time of a Date. */
export function itemsOf({ object, kind }: ObjectShape): Iterable<unknown> {
  if (kind === 'Map') return flattenEntries(Map.prototype.entries.call(object))
  if (kind === 'Set') return Set.prototype.values.call(object)
  return kind === 'Date' ? [Date.prototype.getTime.call(object)] : []
}

export function itemCountOf({ object, kind }: ObjectShape): number {
  if (kind === 'Map' || kind === 'Set') return sizeOf(object)
  return kind === 'Date' ? 1 : 0
}

function* flattenEntries(entries: Iterable<[unknown, unknown]>): Generator<unknown> {
  for (const [key, value] of entries) {
    yield key
    yield value
  }
}

export function define(object: object, [key, value, flags]: Property): void {
  // An assignment is much faster, but can call a setter of the prototype.
  if (flags === flag.all && !(key in object)) (object as Record<string, unknown>)[key] = value
  else {
    Object.defineProperty(object, key, {
      value,
      writable: (flags & flag.writable) !== 0,
      enumerable: (flags & flag.enumerable) !== 0,
      configurable: (flags & flag.configurable) !== 0,
    })
  }
}

/** The size limit of each Map. A Map that grows copies its entries, taking 10 ms at this size. */
const entriesPerMapMax = 2 ** 19

/** Numbers objects in the order in which they are found. */
export class ObjectNumbers {
  readonly #maps: Map<unknown, number>[] = []
  #count = 0

  get(object: unknown): number | undefined {
    for (const map of this.#maps) {
      const number = map.get(object)
      if (number !== undefined) return number
    }
    return undefined
  }

  add(object: unknown): void {
    if (this.#count % entriesPerMapMax === 0) this.#maps.unshift(new Map())
    this.#maps[0]?.set(object, this.#count++)
  }
}

/** The work budget of one step of a snapshot, which takes a few milliseconds. */
export const snapshotStepWork: number = 2 * defaultStepWork

/** Returns the cost of reading or writing a value, in the work units of `Pace`. */
export function workOf(value: unknown): number {
  if (typeof value === 'string') return 1 + workOfBytes(value.length)
  return typeof value === 'object' ? 4 : 1
}
