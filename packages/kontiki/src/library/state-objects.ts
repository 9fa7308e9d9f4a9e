/**
 * Reads the objects in the state of a defined machine, without running code of the program. It
 * decides which values the default snapshot can contain.
 */
import { types } from 'node:util'

export type ObjectKind = 'Object' | 'Array' | 'Map' | 'Set' | 'Date'

export const constructors: Readonly<Record<ObjectKind, new () => object>> = {
  Object,
  Array,
  Map,
  Set,
  Date,
}

/** All that a program can observe of an object, except its identity. */
export interface ObjectParts {
  readonly kind: ObjectKind
  /** Undefined if it is the usual prototype of the kind. */
  readonly prototype: object | null | undefined
  /** The keys and values of a Map in turns, the values of a Set, or the time of a Date. */
  readonly items: readonly unknown[]
  /** The own properties in their order, with the elements and the `length` of an array. */
  readonly properties: readonly Property[]
  readonly isExtensible: boolean
}

export type Property = readonly [key: string, value: unknown, flags: number]

/** The attributes of a property. An assignment sets all of them. */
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

export function partsOf(value: object | symbol): ObjectParts | Unsupported {
  if (typeof value !== 'object') return new Unsupported(`is a ${typeof value}`)
  if (types.isProxy(value)) return new Unsupported('is a Proxy')
  const kind = kindOf(value)
  const actual = Object.getPrototypeOf(value) as object | null
  const prototype = actual === constructors[kind].prototype ? undefined : actual
  // Other prototypes are data: `object[key] = input` sets one if the key is `__proto__`.
  const maker: unknown =
    prototype && Object.getOwnPropertyDescriptor(prototype, 'constructor')?.value
  if (typeof maker === 'function') return new Unsupported(`is an instance of ${maker.name}`)
  const properties: Property[] = []
  for (const key of Reflect.ownKeys(value)) {
    if (typeof key === 'symbol') return new Unsupported(`has the key ${String(key)}`)
    const property = Object.getOwnPropertyDescriptor(value, key) as PropertyDescriptor
    if (property.writable === undefined) {
      return new Unsupported(`has a getter or setter ${JSON.stringify(key)}`)
    }
    const flags =
      (property.writable ? flag.writable : 0) |
      (property.enumerable ? flag.enumerable : 0) |
      (property.configurable ? flag.configurable : 0)
    properties.push([key, property.value, flags])
  }
  if (kind === 'Object' && Object.prototype.toString.call(value) !== '[object Object]') {
    return new Unsupported('is a built-in object')
  }
  const items = itemsOf(value, kind)
  return { kind, prototype, items, properties, isExtensible: Object.isExtensible(value) }
}

function kindOf(value: object): ObjectKind {
  if (Array.isArray(value)) return 'Array'
  if (types.isMap(value)) return 'Map'
  if (types.isSet(value)) return 'Set'
  return types.isDate(value) ? 'Date' : 'Object'
}

/** Returns the approximate number of values in an object. Only a plain object is read for that. */
export function sizeOf(value: object | symbol): number {
  if (typeof value !== 'object' || types.isProxy(value)) return 0
  if (Array.isArray(value)) return value.length
  if (types.isMap(value)) return 2 * Reflect.get(Map.prototype, 'size', value)
  if (types.isSet(value)) return Reflect.get(Set.prototype, 'size', value)
  return ArrayBuffer.isView(value) ? value.byteLength : Object.keys(value).length
}

function itemsOf(value: object, kind: ObjectKind): unknown[] {
  const items: unknown[] = []
  if (kind === 'Map') Map.prototype.forEach.call(value, (item, key) => items.push(key, item))
  if (kind === 'Set') Set.prototype.forEach.call(value, (item) => items.push(item))
  if (kind === 'Date') items.push(Date.prototype.getTime.call(value))
  return items
}

/** Gives a new, empty object of the same kind these parts. */
export function fill(object: object, parts: Omit<ObjectParts, 'kind'>): void {
  const { prototype, items, properties, isExtensible } = parts
  if (types.isMap(object)) {
    for (let at = 0; at < items.length; at += 2) object.set(items[at], items[at + 1])
  }
  if (types.isSet(object)) for (const item of items) object.add(item)
  if (types.isDate(object)) object.setTime(items[0] as number)
  for (const [key, value, flags] of properties) {
    Object.defineProperty(object, key, {
      value,
      writable: (flags & flag.writable) !== 0,
      enumerable: (flags & flag.enumerable) !== 0,
      configurable: (flags & flag.configurable) !== 0,
    })
  }
  if (prototype !== undefined) Object.setPrototypeOf(object, prototype)
  if (!isExtensible) Object.preventExtensions(object)
}
