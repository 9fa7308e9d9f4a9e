/**
 * Records whether and how a program uses the promise of a transaction's statement. Only the
 * promise's prototype is a proxy, because Node's tracing channels accept only a native promise.
 */
import { isRead } from '../sql/sql-text.ts'
import { summarizeSql } from './sql-summary.ts'

const inheritsFromPromise: object = Object.create(Promise.prototype)

/** Spread syntax and `Object.entries` bypass the prototype, but they read this own property. */
const enumerated = 'awaitThisPromise'

/** JavaScript reads these properties to copy an object, or to make a string, a number or JSON. */
const conversions = new Set<PropertyKey>([enumerated, Symbol.toPrimitive, 'toJSON'])

/** RxJS, Ramda and others read these properties to tell a list or a scheduler from a promise. */
const usualProbes = new Set<PropertyKey>(['length', 'schedule'])

export type Settled = { readonly value: unknown } | { readonly error: unknown }

/** All promises share this getter, because one for each would give each its own hidden class. */
const enumeratedProperty: PropertyDescriptor = {
  enumerable: true,
  get(this: object): unknown {
    return Object.getPrototypeOf(this)[enumerated]
  },
}

/** Reports the reads of one promise at a time. V8 needs a new hidden class for each prototype. */
class Watcher implements ProxyHandler<object> {
  use: StatementUse | null = null
  readonly prototype: object = new Proxy(inheritsFromPromise, this)

  get(prototype: object, key: PropertyKey, promise: unknown): unknown {
    this.use?.noteGet(key)
    return this.has(prototype, key) ? Reflect.get(prototype, key, promise) : undefined
  }

  has(prototype: object, key: PropertyKey): boolean {
    if (key in prototype) return true
    // Node looks for symbols of its own on a promise, and no result has any.
    if (typeof key !== 'symbol' || conversions.has(key)) this.use?.noteRead(key)
    return false
  }
}

const idleWatchers: Watcher[] = []
const idleWatchersMax = 16

export class StatementUse {
  /** Whether the program has awaited the promise, or has attached a handler. */
  isAwaited = false
  /** Null while the statement runs. */
  settled: Settled | null = null
  /** The properties that promises lack, each with the number of statements at its first read. */
  #readKeys: Map<PropertyKey, number> | null = null
  /** The number of statements when the program first treated the promise as a promise. */
  #recognizedAt: number | null = null
  /** Whether the program has only returned the promise, as it would return a result. */
  #isOnlyReturned = false
  /** The number of statements up to this one. */
  readonly #startedAt: number
  readonly #countStatements: () => number
  readonly #method: string
  readonly #sql: unknown
  readonly #promise: object
  readonly #watcher = idleWatchers.pop() ?? new Watcher()

  constructor(promise: object, countStatements: () => number, method: string, sql: unknown) {
    this.#startedAt = countStatements()
    this.#countStatements = countStatements
    this.#method = method
    this.#sql = sql
    this.#promise = promise
    this.#watcher.use = this
    Object.defineProperty(promise, enumerated, enumeratedProperty)
    Object.setPrototypeOf(promise, this.#watcher.prototype)
  }

  /** Stops recording, so that another statement can have the watcher. Call it at most once. */
  release(): void {
    this.#watcher.use = null
    // A program can have frozen the promise, which then keeps its prototype.
    const isDetached = Reflect.setPrototypeOf(this.#promise, Promise.prototype)
    if (isDetached && idleWatchers.length < idleWatchersMax) idleWatchers.push(this.#watcher)
  }

  /** Describes the statement for an error, without the values in its text. */
  get name(): string {
    const place = `statement ${this.#startedAt}`
    if (typeof this.#sql !== 'string') return place
    const { text, summary } = summarizeSql(this.#sql)
    return `${place} (${text !== null && text.length <= 200 ? text : summary})`
  }

  /** Whether the program may have treated the promise as if it were the result. */
  get mayBeMistaken(): boolean {
    const recognizedAt = this.#recognizedAt
    if (recognizedAt === null) {
      const wasRead = [...(this.#readKeys?.keys() ?? [])].some((key) => !usualProbes.has(key))
      return wasRead || this.#readsOfResult().length > 0 || this.#mayBeTested
    }
    if (this.#isOnlyReturned)
      return (
        this.#readsOfResult().length > 0 || (recognizedAt > this.#startedAt && this.#mayBeTested)
      )
    // Libraries probe a promise before they await it. That matters only if a statement is between.
    return this.#readsOfResult().some(
      ([key, readAt]) => readAt < recognizedAt || !(usualProbes.has(key) || conversions.has(key)),
    )
  }

  /** Whether the result could be meant for a test such as `if (promise)`, which no trap sees. */
  get #mayBeTested(): boolean {
    if (this.settled === null || 'error' in this.settled) return false
    const { value } = this.settled
    return (value !== undefined && value !== Object(value)) || isQuery(this.#method, this.#sql)
  }

  #readsOfResult(): [key: PropertyKey, readAt: number][] {
    if (this.#readKeys === null) return []
    const result = Object(Object(this.settled).value)
    return [...this.#readKeys].filter(([key]) => conversions.has(key) || Object.hasOwn(result, key))
  }

  noteGet(key: PropertyKey): void {
    // `await` reads this property, and so does `then`, however it is called.
    if (key === 'constructor') this.isAwaited = true
    if (key === 'constructor' || key === 'then') this.#recognizedAt ??= this.#countStatements()
    if (key === 'then' && !this.isAwaited) this.#watchForReturn()
  }

  noteRead(key: PropertyKey): void {
    this.#readKeys ??= new Map()
    if (!this.#readKeys.has(key)) this.#readKeys.set(key, this.#countStatements())
  }

  /** The `return` of an async function reads `then` at once, and calls it in the next microtask. */
  #watchForReturn(): void {
    if (this.#readKeys === null && this.#recognizedAt === this.#startedAt) return
    void Promise.resolve().then(async () => {
      if (this.isAwaited) return
      await null
      this.#isOnlyReturned ||= this.isAwaited
    })
  }
}

/** Whether a call is made for its result. The rows of a write are often left unused. */
function isQuery(method: string, sql: unknown): boolean {
  if (method === 'get') return true
  return /^(all|values|table)$/.test(method) && typeof sql === 'string' && isRead(sql)
}
