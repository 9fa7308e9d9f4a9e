/**
 * Recognizes built-in values that another `vm` context has created, for which `instanceof` is
 * false. Jest runs tests in a context of their own, and Node's own objects come from outside of it.
 */

/** Whether `prototype` belongs to the built-in class with this name, in any `vm` context. */
export function isBuiltInPrototype(prototype: object, name: string): boolean {
  const maker: unknown = Object.getOwnPropertyDescriptor(prototype, 'constructor')?.value
  if (typeof maker !== 'function' || maker.name !== name) return false
  return Function.prototype.toString.call(maker).endsWith('{ [native code] }')
}

/** Whether a value is an object as `{}` or `Object.create(null)` creates it. */
export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false
  const prototype = Object.getPrototypeOf(value) as object | null
  if (prototype === Object.prototype || prototype === null) return true
  return isBuiltInPrototype(prototype, 'Object')
}

/** Whether an object inherits no properties, like Fastify's `request.query`. */
export function inheritsNothing(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null
  if (prototype === null) return true
  return Object.getPrototypeOf(prototype) === null && Reflect.ownKeys(prototype).length === 0
}

/** Like `value instanceof Uint8Array`, but also true for arrays from another `vm` context. */
export function isBytes(value: unknown): value is Uint8Array {
  // biome-ignore lint/plugin: this is only the fast path.
  if (value instanceof Uint8Array) return true
  return ArrayBuffer.isView(value) && (value as Uint8Array)[Symbol.toStringTag] === 'Uint8Array'
}

/** Like `value instanceof Error`, but also true for errors from another `vm` context. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === '[object Error]'
}

/** Like `value instanceof URL`, but also true for the class of jsdom. */
export function isUrl(value: unknown): boolean {
  return Object.prototype.toString.call(value) === '[object URL]'
}
