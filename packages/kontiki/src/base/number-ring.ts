/**
 * A map with ascending numbers as keys, which are removed in roughly the same order. Each key has
 * one slot in a ring. If two keys need the same slot, the ring grows up to a limit; beyond it, the
 * newer key goes into a Map. A Map alone would be several times slower, because it is rebuilt again
 * and again while entries come and go.
 */
import { broken } from './assert.ts'

/** Sizes are powers of two, so a mask finds the slot. `%` is slow for keys above 2^31. */
const initialSize = 8

/** The maximum size of the ring. In normal use, the keys are less than a few thousand apart. */
const sizeMax = 4096

export class NumberRing<Value> {
  #keys: number[] = new Array<number>(initialSize).fill(-1)
  #values: (Value | null)[] = new Array<Value | null>(initialSize).fill(null)
  #overflow: Map<number, Value> | null = null
  #count = 0

  /** The size of the ring. It shrinks when few entries are left. */
  get places(): number {
    return this.#keys.length
  }

  /** The number of entries. */
  get size(): number {
    return this.#count
  }

  get(number: number): Value | null {
    const place = number & (this.#keys.length - 1)
    if (this.#keys[place] === number) return this.#values[place] as Value | null
    return this.#overflow?.get(number) ?? null
  }

  /** Adds an entry. The key is an integer from 0, and must not exist yet. */
  set(number: number, value: Value): void {
    if (this.get(number) !== null) broken(`${number} has no value yet`)
    this.#count += 1
    for (;;) {
      const place = number & (this.#keys.length - 1)
      if (this.#values[place] === null) {
        this.#keys[place] = number
        this.#values[place] = value
        return
      }
      if (this.#keys.length >= sizeMax) {
        this.#overflow ??= new Map()
        this.#overflow.set(number, value)
        return
      }
      this.#resize(2 * this.#keys.length)
    }
  }

  /** Removes an entry. Returns false if it does not exist. */
  delete(number: number): boolean {
    const place = number & (this.#keys.length - 1)
    if (this.#keys[place] === number) {
      this.#keys[place] = -1
      this.#values[place] = null
    } else if (this.#overflow?.delete(number) !== true) return false
    this.#count -= 1
    const size = this.#keys.length
    if (size > initialSize && this.#count === size >> 4) this.#resize(size >> 2)
    return true
  }

  /** Returns all entries in a new array, in no particular order. */
  entries(): [number, Value][] {
    const entries: [number, Value][] = [...(this.#overflow ?? [])]
    for (const [at, value] of this.#values.entries()) {
      if (value !== null) entries.push([this.#keys[at] as number, value])
    }
    return entries
  }

  /** Resizes the ring, unless two keys would then share a slot. Only shrinking can cause that. */
  #resize(size: number): void {
    const numbers = new Array<number>(size).fill(-1)
    const values = new Array<Value | null>(size).fill(null)
    for (let at = 0; at < this.#values.length; at++) {
      const value = this.#values[at] as Value | null
      if (value === null) continue
      const number = this.#keys[at] as number
      const place = number & (size - 1)
      if (values[place] !== null) return
      numbers[place] = number
      values[place] = value
    }
    this.#keys = numbers
    this.#values = values
  }
}
