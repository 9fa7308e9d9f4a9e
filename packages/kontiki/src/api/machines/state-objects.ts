/**
 * Reads the objects in the state of a `defineMachine`, without running code of the program. It
 * decides which values the default snapshot can contain.
 */
import { inspect, types } from 'node:util'
import { defineLimit, type Limit } from '../../base/limits.ts'
import { isBuiltInPrototype, isBytes } from '../../base/realms.ts'
import { defaultStepWork, workOfBytes } from '../../base/steps.ts'

export type BytesKind = 'Uint8Array' | 'Buffer'

export type ObjectKind = 'Object' | 'Array' | 'Map' | 'Set' | 'Date' | BytesKind

export const constructors: Readonly<Record<Exclude<ObjectKind, BytesKind>, new () => object>> = {
  Object,
  Array,
  Map,
  Set,
  Date,
}

/** Describes an object without reading its properties, which may be too many for one step. */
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
  /** A Map's keys and values, a Set's values, the time of a Date, or bytes in base64. */
  readonly columns: readonly (readonly unknown[])[]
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
  if (isBytesKind(kind)) return shapeOfBytes(value as Uint8Array, kind)
  const actual = Object.getPrototypeOf(value) as object | null
  const isUsual =
    actual === constructors[kind].prototype || (actual !== null && isBuiltInPrototype(actual, kind))
  const prototype = isUsual ? undefined : actual
  // Refuse class instances, but no other prototype: `object[key] = input` can set `__proto__`.
  const className = prototype ? classNameOf(prototype) : null
  if (className !== null) return new Unsupported(`is an instance of ${className}`)
  const elements = kind === 'Array' && prototype === undefined ? denseLength(value as unknown[]) : 0
  const keys = elements > 0 ? ['length'] : Object.getOwnPropertyNames(value)
  const symbol = Object.getOwnPropertySymbols(value)[0]
  if (symbol !== undefined) return new Unsupported(`has the key ${String(symbol)}`)
  if (kind === 'Object' && Object.prototype.toString.call(value) !== '[object Object]') {
    return new Unsupported('is a built-in object')
  }
  const isExtensible = Object.isExtensible(value)
  const propertyCount = elements + keys.length
  const columns = columnsOf(value, kind)
  return { object: value, kind, prototype, propertyCount, keys, isExtensible, columns }
}

/** Only the content of bytes counts, because listing their properties would list each byte. */
function shapeOfBytes(bytes: Uint8Array, kind: BytesKind): ObjectShape | Unsupported {
  const className = classNameOf(Object.getPrototypeOf(bytes) ?? {})
  if (className !== kind) return new Unsupported(`is an instance of ${className}`)
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('base64')
  const properties = { propertyCount: 0, keys: [], isExtensible: true }
  return { object: bytes, kind, prototype: undefined, ...properties, columns: [[text]] }
}

/** Returns the name of the class that has this prototype; null if it is an ordinary object. */
export function classNameOf(prototype: object): string | null {
  const maker: unknown = Object.getOwnPropertyDescriptor(prototype, 'constructor')?.value
  return typeof maker === 'function' ? maker.name : null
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

/** Returns the key of the own property at a position. In a long array, it is a number. */
export function keyAt({ propertyCount, keys }: ObjectShape, at: number): string | number {
  const elements = propertyCount - keys.length
  return at < elements ? at : (keys[at - elements] as string)
}

export function propertyFrom(
  key: string | number,
  descriptor: PropertyDescriptor,
): Property | Unsupported {
  if (descriptor.writable === undefined) {
    return new Unsupported(`has a getter or setter ${JSON.stringify(String(key))}`)
  }
  const flags =
    (descriptor.writable ? flag.writable : 0) |
    (descriptor.enumerable ? flag.enumerable : 0) |
    (descriptor.configurable ? flag.configurable : 0)
  return [typeof key === 'string' ? key : String(key), descriptor.value, flags]
}

export function kindOf(value: object): ObjectKind {
  if (Array.isArray(value)) return 'Array'
  // This is much faster than the checks below.
  if (Object.getPrototypeOf(value) === Object.prototype) return 'Object'
  if (types.isMap(value)) return 'Map'
  if (types.isSet(value)) return 'Set'
  if (types.isDate(value)) return 'Date'
  if (isBytes(value)) return Buffer.isBuffer(value) ? 'Buffer' : 'Uint8Array'
  return 'Object'
}

export function isBytesKind(kind: string): kind is BytesKind {
  return kind === 'Uint8Array' || kind === 'Buffer'
}

/** Copies bytes into memory of their own, so that they keep no larger buffer alive. */
export function copyBytes(bytes: Uint8Array, kind: BytesKind): Uint8Array {
  const copy = new Uint8Array(bytes)
  return kind === 'Buffer' ? Buffer.from(copy.buffer) : copy
}

const noColumns: ObjectShape['columns'] = []

function columnsOf(object: object, kind: ObjectKind): ObjectShape['columns'] {
  const { keys, values } = Map.prototype
  if (kind === 'Map') return [[...keys.call(object)], [...values.call(object)]]
  if (kind === 'Set') return [[...Set.prototype.values.call(object)]]
  return kind === 'Date' ? [[Date.prototype.getTime.call(object)]] : noColumns
}

/** The items are the values of all columns, row by row: a Map's keys and values alternate. */
export function itemCountOf({ columns }: ObjectShape): number {
  return columns.length * (columns[0]?.length ?? 0)
}

export function itemAt({ columns }: ObjectShape, at: number): unknown {
  return columns[at % columns.length]?.[Math.floor(at / columns.length)]
}

export function define(object: object, { 0: key, 1: value, 2: flags }: Property): void {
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
export const snapshotStepWork: Limit = defineLimit('machines.stepWork', 2 * defaultStepWork, 16)

/** Returns the cost of reading or writing a value, in the work units of `Pace`. */
export function workOf(value: unknown): number {
  if (typeof value === 'string') return 1 + workOfBytes(value.length)
  return typeof value === 'object' ? 4 : 1
}
