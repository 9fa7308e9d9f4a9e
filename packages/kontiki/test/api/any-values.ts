/** Random values of every JavaScript type, and a comparison that overlooks no difference. */
import fc from 'fast-check'

const keys = fc.oneof(
  fc.constantFrom('__proto__', 'constructor', 'toJSON', 'length', '$map', '$set', '$object'),
  fc.constantFrom('', '0', '7', '-1', '4294967295', 'a', 'b', '\ud800', '\ufeff', '\n'),
)

const jsonPrimitives = fc.oneof(keys, fc.integer(), fc.boolean(), fc.constant(null))

const primitives = fc.oneof(
  jsonPrimitives,
  fc.double(),
  fc.bigInt(),
  fc.constantFrom(undefined, -0, Number.NaN, Number.NEGATIVE_INFINITY),
)

const data = [() => ({}), () => [], () => new Map(), () => new Set()]
const rareData = [() => Object.create(null), () => new Date(5), () => new Date(Number.NaN)]

/** Values that have behaviour or content besides their properties. */
export const notData: readonly (() => unknown)[] = [
  () => () => 1,
  () => Symbol('a'),
  () => ({ [Symbol('a')]: 1 }),
  () => Object.defineProperty({}, 'a', { get: () => 1, enumerable: true }),
  () => new (class Account {})(),
  () => new (class Queue extends Array {})(),
  () => new (class Index extends Map {})(),
  () => new Proxy({}, {}),
  () => new Uint16Array(new ArrayBuffer(8), 2),
  () => new (class Token extends Uint8Array {})(),
  () => new ArrayBuffer(1),
  () => /a/g,
  () => new Error('a'),
  () => Object(1),
  () => new WeakMap(),
  () => Promise.resolve(),
  () => new Map().keys(),
  () => Object.setPrototypeOf(/a/, Object.prototype),
]

// biome-ignore lint: the changes apply to objects of any type.
type Change = (target: any, key: string, value: unknown) => unknown

const define = (target: object, key: string, value: unknown, others = {}) => {
  const attributes = { writable: true, enumerable: true, configurable: true, ...others }
  if (Array.isArray(target) && key === 'length') return
  Reflect.defineProperty(target, key, { value, ...attributes })
}

const add: Change = (target, key, value) => {
  if (target instanceof Map) target.set(key, value)
  else if (target instanceof Set) target.add(value)
  else define(target, Array.isArray(target) ? `${target.length}` : key, value)
}

const rareChanges: readonly Change[] = [
  (target, key, value) => define(target, key, value),
  (target, key, value) => define(target, key, value, { enumerable: false }),
  (target, key, value) => define(target, key, value, { writable: false }),
  (target, key, value) => target instanceof Map && target.set(value, key),
  (target) => Array.isArray(target) && Reflect.set(target, 'length', target.length + 2),
  (target) => Object.freeze(target),
  (target) => Object.seal(target),
  (target) => Object.preventExtensions(target),
]

/** Values that are built step by step: each step adds a value to an object, or changes one. */
function built(makers: readonly (() => unknown)[], leaves: fc.Arbitrary<unknown>, isOdd: boolean) {
  const step = fc.record({
    target: fc.nat(),
    key: keys,
    change: isOdd ? fc.constantFrom(add, add, add, ...rareChanges) : fc.constant(add),
    value: fc.oneof(
      leaves.map((leaf) => () => leaf),
      fc.constantFrom(...makers),
    ),
    shared: isOdd ? fc.option(fc.nat(), { freq: 2 }) : fc.constant(null),
    depth: fc.constantFrom(...Array(30).fill(0), 197, 199, 200, 998, 1000),
  })
  return fc.array(step, { maxLength: 12 }).map((steps) => {
    const objects: object[] = [{}]
    for (const { target, key, change, value, shared, depth } of steps) {
      let member = shared === null ? value() : objects[shared % objects.length]
      const parent = objects[target % objects.length]
      if (typeof member === 'object' && member !== null) objects.push(member)
      member = nested(depth, member)
      change(parent, key, member)
    }
    return objects[0] as unknown
  })
}

export function nested(depth: number, inner: unknown = 'core'): unknown {
  let value = inner
  for (let level = 0; level < depth; level++) value = [value]
  return value
}

/** Data of any shape: deep, shared, cyclic, sparse, frozen. */
export const anyData = fc.oneof(
  primitives,
  built(data.slice(0, 2), jsonPrimitives, false),
  built(data, jsonPrimitives, false),
  built([...data.slice(0, 2), rareData[0] as () => unknown], primitives, true),
  built([...data, ...rareData], primitives, true),
)

/** Data, and values that are not data. */
export const anyValue = fc.oneof(
  { arbitrary: anyData, weight: 3 },
  built([...data, ...data, ...notData], jsonPrimitives, false),
)

/** Lists all that a program can observe of a value. Equal lists mean equal behaviour. */
export function observed(root: unknown): unknown[] {
  const usual: unknown[] = [Object, Array, Map, Set, Date, Uint8Array, Buffer].map(
    ({ prototype }) => prototype,
  )
  const objects = [...usual]
  const numbers = new Map(objects.map((object, at) => [object, at]))
  const name = (value: unknown): unknown => {
    if (typeof value !== 'object' || value === null) return value
    if (!numbers.has(value)) numbers.set(value, objects.push(value) - 1)
    return [numbers.get(value)]
  }
  const facts = [name(root)]
  for (let at = usual.length; at < objects.length; at++) {
    const object = objects[at] as object
    facts.push(Object.prototype.toString.call(object), name(Object.getPrototypeOf(object)))
    facts.push(Object.isExtensible(object))
    if (object instanceof Map || object instanceof Set)
      facts.push([...object.entries()].flat().map(name))
    if (object instanceof Date) facts.push(object.getTime())
    for (const key of Reflect.ownKeys(object)) {
      const { value, get, set, writable, enumerable, configurable } =
        Object.getOwnPropertyDescriptor(object, key) ?? {}
      // A flat list is compared much faster than one object for each property.
      facts.push(key, name(value), get, set, writable, enumerable, configurable)
    }
  }
  return facts
}
