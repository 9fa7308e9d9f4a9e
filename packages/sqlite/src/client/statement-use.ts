/**
 * Records whether and how a program uses the promise of a transaction's statement. Only the
 * promise's prototype is a proxy, because Node's tracing channels accept only a native promise.
 */

const inheritsFromPromise: object = Object.create(Promise.prototype)

/** JavaScript reads these properties to convert an object to a string, a number or JSON. */
const conversions = new Set<PropertyKey>([Symbol.toPrimitive, 'toJSON'])

export type Settled = { readonly value: unknown } | { readonly error: unknown }

export class StatementUse implements ProxyHandler<object> {
  /** Whether the program has awaited the promise, or has attached a handler. */
  isAwaited = false
  /** Null while the statement runs. */
  settled: Settled | null = null
  /** The properties that the program has looked for on the promise, and that promises lack. */
  #readKeys: Set<PropertyKey> | null = null
  #isEnumerated = false

  /** For a thenable that is not a promise, `inherited` is an object with its prototype. */
  constructor(promise: object, inherited: object = inheritsFromPromise) {
    // Spread syntax and `Object.entries` bypass the prototype, but they call this getter.
    const get = (): void => {
      this.#isEnumerated = true
    }
    Object.defineProperty(promise, 'awaitThisPromise', { get, enumerable: true })
    Object.setPrototypeOf(promise, new Proxy(inherited, this))
  }

  /** Whether the program has treated the promise as if it were the result. */
  get isMistakenForResult(): boolean {
    if (!this.isAwaited) return this.#isEnumerated || this.#readKeys !== null
    if (this.#readKeys === null) return false
    // Libraries probe the promises that they await, so count only what the result really has.
    const result = Object(Object(this.settled).value)
    return [...this.#readKeys].some((key) => Object.hasOwn(result, key))
  }

  /** Whether the promise has become a string, a number or JSON, if only in a log. */
  get isConverted(): boolean {
    return [...conversions].some((key) => this.#readKeys?.has(key))
  }

  get(prototype: object, key: PropertyKey, promise: unknown): unknown {
    // `await` reads this property, and so does `then`, however it is called.
    if (key === 'constructor') this.isAwaited = true
    return this.has(prototype, key) ? Reflect.get(prototype, key, promise) : undefined
  }

  has(prototype: object, key: PropertyKey): boolean {
    if (key in prototype) return true
    // Node looks for symbols of its own on a promise, and no result has any.
    if (typeof key === 'symbol' && !conversions.has(key)) return false
    this.#readKeys ??= new Set()
    this.#readKeys.add(key)
    return false
  }
}
