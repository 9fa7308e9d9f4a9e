/**
 * A long-lived map whose entries come and go all the time. A Map rebuilds its table after many
 * deletions. Once V8 has moved that table to the old generation, it allocates all later tables
 * there too, and the discarded ones keep their entries alive until a full garbage collection. This
 * class moves its entries to a new Map now and then, so that they can die young.
 */

/** The minimum number of deletions before the entries move to a new Map. */
const deletionsBeforeRebuildMin = 256

export class BusyMap<Key, Value> {
  #map = new Map<Key, Value>()
  #deletions = 0

  get size(): number {
    return this.#map.size
  }

  has(key: Key): boolean {
    return this.#map.has(key)
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key)
  }

  set(key: Key, value: Value): void {
    this.#map.set(key, value)
  }

  /** Removes an entry. Returns false if it does not exist. */
  delete(key: Key): boolean {
    if (!this.#map.delete(key)) return false
    if (++this.#deletions > deletionsBeforeRebuildMin + 4 * this.#map.size) {
      this.#map = new Map(this.#map)
      this.#deletions = 0
    }
    return true
  }

  /** Returns all entries in a new array, in the order in which they were added. */
  entries(): [Key, Value][] {
    return [...this.#map]
  }
}
