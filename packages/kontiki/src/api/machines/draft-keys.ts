/**
 * The changes to the keys of an object, a Map or a Set, in a draft. A key keeps its position when
 * its value changes. A key that is deleted and added again moves to the end.
 */
import { absent } from './draft-node.ts'

/** What {@link KeyChanges.find} returns for a key that has not changed. */
export const unchanged: unique symbol = Symbol('unchanged')

const none: ReadonlyMap<never, never> = new Map<never, never>()

export class KeyChanges<Key> {
  #updated: Map<Key, unknown> | null = null
  #appended: Map<Key, unknown> | null = null

  /** The new values of the target's keys; `absent` for a key that was deleted. */
  get updated(): ReadonlyMap<Key, unknown> {
    return this.#updated ?? none
  }

  /** The keys after those of the target, in order. */
  get appended(): ReadonlyMap<Key, unknown> {
    return this.#appended ?? none
  }

  /** Returns the new value, `absent` or `unchanged`. */
  find(key: Key): unknown {
    if (this.#appended?.has(key)) return this.#appended.get(key)
    return this.#updated?.has(key) ? this.#updated.get(key) : unchanged
  }

  /** Whether a key of the target has lost its position. */
  isDeleted(key: Key): boolean {
    return this.#updated?.get(key) === absent
  }

  /** `exists` says whether the key is there, with the changes so far. */
  set(key: Key, value: unknown, exists: boolean): void {
    if (exists && !this.#appended?.has(key)) {
      this.#updated ??= new Map()
      this.#updated.set(key, value)
    } else {
      this.#appended ??= new Map()
      this.#appended.set(key, value)
    }
  }

  /** The key must exist. */
  delete(key: Key): void {
    if (!this.#appended?.delete(key)) this.set(key, absent, true)
  }

  /** Forgets all changes. An iterator of `appended` goes on with later keys. */
  clear(): void {
    this.#updated = null
    this.#appended?.clear()
  }
}
