/** The iterator of a view. It is faster than a generator, and has the helpers of any iterator. */
import { absent } from './draft-node.ts'

export class ViewIterator<Value> implements Iterator<Value> {
  /** Returns the next value, or `absent`. Null after the end. */
  #read: (() => Value | typeof absent) | null

  constructor(read: () => Value | typeof absent) {
    this.#read = read
  }

  next(): IteratorResult<Value> {
    const value = this.#read === null ? absent : this.#read()
    if (value !== absent) return { done: false, value }
    this.#read = null
    return { done: true, value: undefined }
  }

  [Symbol.iterator](): this {
    return this
  }
}

const iteratorPrototype = Object.getPrototypeOf(Object.getPrototypeOf([].values()))
Object.setPrototypeOf(ViewIterator.prototype, iteratorPrototype)
