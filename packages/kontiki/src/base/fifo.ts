/** A queue whose operations take the same time however long it is. */

/** The array is compacted only when it starts with at least this many free slots. */
const compactionThreshold = 1024

export class Fifo<Item> {
  #items: (Item | undefined)[] = []
  /** The position of the first item. */
  #head = 0

  get length(): number {
    return this.#items.length - this.#head
  }

  /** The first item; undefined if the queue is empty. */
  get first(): Item | undefined {
    return this.#items[this.#head]
  }

  push(item: Item): void {
    this.#items.push(item)
  }

  /** Removes and returns the first item; undefined if the queue is empty. */
  shift(): Item | undefined {
    const first = this.#items[this.#head]
    if (first === undefined) return undefined
    this.#items[this.#head] = undefined
    this.#head += 1
    if (this.#head === this.#items.length) {
      this.#items = []
      this.#head = 0
    } else if (this.#head >= compactionThreshold && this.#head * 2 >= this.#items.length) {
      this.#items.splice(0, this.#head)
      this.#head = 0
    }
    return first
  }

  /** Removes and returns all items, in order. */
  takeAll(): Item[] {
    const items = this.#items.slice(this.#head) as Item[]
    this.#items.length = 0
    this.#head = 0
    return items
  }
}
