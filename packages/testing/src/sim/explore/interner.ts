/** Stores equal values once, and numbers them, so that they can be compared by identity. */
export class Interner<Value> {
  readonly #valuesByKey = new Map<string, Value>()

  get size(): number {
    return this.#valuesByKey.size
  }

  /** Returns the value with this key. If there is none yet, creates it with an unused number. */
  intern(key: string, create: (number: number) => Value): Value {
    let value = this.#valuesByKey.get(key)
    if (value === undefined) {
      value = create(this.size)
      this.#valuesByKey.set(key, value)
    }
    return value
  }
}
