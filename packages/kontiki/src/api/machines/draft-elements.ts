/**
 * The elements of an array in a draft: a window of the target's elements, and a tail after it. So
 * a change at either end takes the same time for any length, and `splice` moves only numbers.
 */
import { absent } from './draft-node.ts'

/** An element: its index in the target, or a value that the program has written, or a hole. */
export type Slot = number | { readonly value: unknown } | undefined

/** Returns the indexes of an array's elements in order. Long gaps take no time. */
export function indexesOf(array: readonly unknown[]): number[] {
  const indexes: number[] = []
  for (let at = 0; at < array.length; at++) {
    if (!(at in array))
      return Object.keys(array)
        .map(indexOf)
        .filter((index) => index >= 0)
    indexes.push(at)
  }
  return indexes
}

/** Returns the index that a key stands for; -1 if it is not the key of an element. */
export function indexOf(key: string | symbol): number {
  if (typeof key === 'symbol' || key === '' || (key[0] === '0' && key !== '0')) return -1
  let index = 0
  for (let at = 0; at < key.length; at++) {
    const digit = key.charCodeAt(at) - 48
    if (digit < 0 || digit > 9) return -1
    index = 10 * index + digit
  }
  return index < 2 ** 32 - 1 ? index : -1
}

/** The stack limits the number of arguments. */
const unshiftedMax = 10_000

export class ElementChanges {
  /** The index in the target of the window's first element; negative after `unshift`. */
  start = 0
  readonly #target: unknown[]
  #windowLength: number
  /** The elements of the window that were replaced, by their index in the target. */
  #replaced: Map<number, Slot> | null = null
  #tail: Slot[] = []

  constructor(target: unknown[]) {
    this.#target = target
    this.#windowLength = target.length
  }

  get length(): number {
    return this.#windowLength + this.#tail.length
  }

  set length(length: number) {
    this.#windowLength = Math.min(this.#windowLength, length)
    this.#tail.length = length - this.#windowLength
  }

  slotAt(at: number): Slot {
    if (at >= this.#windowLength) return this.#tail[at - this.#windowLength]
    const index = this.start + at
    return this.#replaced?.has(index) ? this.#replaced.get(index) : index
  }

  set(at: number, slot: Slot): void {
    if (at >= this.#windowLength) this.#tail[at - this.#windowLength] = slot
    else {
      this.#replaced ??= new Map()
      this.#replaced.set(this.start + at, slot)
    }
  }

  /** Like `splice` of an array, with `from` and `count` within the bounds. */
  splice(from: number, count: number, added: readonly Slot[]): Slot[] {
    const removed: Slot[] = []
    for (let at = from; at < from + count; at++) removed.push(this.slotAt(at))
    if (from === 0 && count <= this.#windowLength) {
      this.start += count - added.length
      this.#windowLength -= count - added.length
      added.forEach((slot, at) => void this.set(at, slot))
      return removed
    }
    if (from < this.#windowLength) this.#moveToTail(from)
    const at = from - this.#windowLength
    if (at + count === this.#tail.length) {
      this.#tail.length = at
      for (const slot of added) this.#tail.push(slot)
    } else this.#tail.splice(at, count, ...added)
    return removed
  }

  /** Returns, in order, all positions that may not have the target's element after `start`. */
  changedPositions(): number[] {
    const windowLength = this.#windowLength
    const positions: number[] = []
    if (this.#replaced !== null) {
      for (const index of this.#replaced.keys()) {
        if (index >= this.start && index < this.start + windowLength)
          positions.push(index - this.start)
      }
      positions.sort((one, other) => one - other)
    }
    for (const at of indexesOf(this.#tail)) positions.push(windowLength + at)
    // Holes in the tail replace elements of the target.
    const end = Math.min(this.length, this.#target.length - this.start)
    const count = positions.length
    for (let at = windowLength; at < end; at++) {
      if (!(at - windowLength in this.#tail)) positions.push(at)
    }
    return positions.length === count ? positions : positions.sort((one, other) => one - other)
  }

  /** Returns the function that changes the target. `store` converts a written value. */
  stage(store: (value: unknown, at: number) => unknown): () => void {
    const { start, length } = this
    const [target, windowLength] = [this.#target, this.#windowLength]
    const positions = this.changedPositions()
    const values = positions.map((at) => {
      const slot = this.slotAt(at)
      if (typeof slot === 'number') return slot in target ? target[slot] : absent
      return slot === undefined ? absent : store(slot.value, at)
    })
    return () => {
      if (start === 1) target.shift()
      else if (start > 1) target.splice(0, start)
      for (let left = -start; left > 0; left -= unshiftedMax) {
        target.unshift(...new Array(Math.min(left, unshiftedMax)))
      }
      if (target.length > length) target.length = length
      positions.forEach((at, which) => {
        if (values[which] !== absent) target[at] = values[which]
        else if (at < windowLength || at in target) delete target[at]
      })
      if (target.length < length) target.length = length
    }
  }

  #moveToTail(from: number): void {
    const moved: Slot[] = []
    for (let at = from; at < this.#windowLength; at++) moved.push(this.slotAt(at))
    this.#tail = moved.concat(this.#tail)
    this.#windowLength = from
  }
}
