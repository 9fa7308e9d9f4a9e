/** An array stored in chunks, because a plain array of millions of items is slow to grow. */

const partBits = 12
const partMask = (1 << partBits) - 1

export class LongArray<Item> {
  readonly #parts: Item[][] = [[]]
  #length = 0

  get length(): number {
    return this.#length
  }

  /** Returns the item at an index from 0 to below `length`. */
  get(index: number): Item {
    return (this.#parts[index >>> partBits] as Item[])[index & partMask] as Item
  }

  push(item: Item): void {
    const part = this.#parts[this.#length++ >>> partBits]
    if (part === undefined) this.#parts.push([item])
    else part.push(item)
  }

  /** Removes the last item. There must be one. */
  pop(): Item {
    return (this.#parts[--this.#length >>> partBits] as Item[]).pop() as Item
  }
}
