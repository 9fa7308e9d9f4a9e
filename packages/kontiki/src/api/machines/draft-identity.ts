/** Hashes that identify the places and the objects of a state, equally on all servers. */
import { timeOf } from './draft-copies.ts'
import { type DraftNode, isObject } from './draft-node.ts'
import { hashOfPrimitive, mixHash, quickHashOfText } from './hashing.ts'
import { kindOf } from './state-objects.ts'
import type { Path } from './state-paths.ts'

/** An object with at most this many values, in all its levels, is small. */
const smallValuesMax = 32

export class Identities {
  /** The number of values that the current hash of a content may still read. */
  #valuesLeft = 0
  #smallHashes: Map<object, number | null> | null = null

  hashOfPath(last: Path): number {
    if (last.hash !== null) return last.hash
    const unhashed: Path[] = []
    let path: Path | null = last
    for (; path !== null && path.hash === null; path = path.parent) unhashed.push(path)
    let hash = path?.hash ?? 0
    for (const one of unhashed.reverse()) {
      hash = mixHash(hash, this.hashOfStep(one.step))
      one.hash = hash
    }
    return hash
  }

  hashOfStep(step: unknown): number {
    return isObject(step) ? this.#hashOfBeginning(step) : hashOfPrimitive(step)
  }

  /**
   * Identifies an object of the state: a small one by its values, and a larger one by its path. A
   * constant that an old entry has stored is one object on one server, and several on another.
   */
  hashOfObject(node: DraftNode): number {
    return this.#hashIfSmall(node.target) ?? this.hashOfPath(node)
  }

  /** Whether two objects of the state are the same, or small and equal. */
  areAlike(one: object, other: object): boolean {
    if (one === other) return true
    const hash = this.#hashIfSmall(one)
    return hash !== null && hash === this.#hashIfSmall(other)
  }

  #hashIfSmall(object: object): number | null {
    this.#smallHashes ??= new Map()
    const known = this.#smallHashes.get(object)
    if (known !== undefined) return known
    const beginning = this.#hashOfBeginning(object)
    const hash = this.#valuesLeft < 0 ? null : beginning
    this.#smallHashes.set(object, hash)
    return hash
  }

  #hashOfBeginning(object: object): number {
    this.#valuesLeft = smallValuesMax
    return this.#hashOfContent(object)
  }

  #hashOfContent(value: unknown): number {
    if (--this.#valuesLeft < 0) return 0
    if (!isObject(value)) return hashOfPrimitive(value)
    const kind = kindOf(value)
    let hash = quickHashOfText(kind)
    if (kind === 'Date') return mixHash(hash, hashOfPrimitive(timeOf(value)))
    if (kind === 'Object') {
      const keys = keysIfFew(value)
      if (keys === null) this.#valuesLeft = -1
      for (const key of keys ?? []) {
        const member = (value as Record<string, unknown>)[key]
        if (member === undefined) continue
        hash = (hash + mixHash(quickHashOfText(key), this.#hashOfContent(member))) | 0
        if (this.#valuesLeft < 0) break
      }
      return hash
    }
    for (const item of value as Iterable<unknown>) {
      hash = mixHash(hash, this.#hashOfContent(item))
      if (this.#valuesLeft < 0) break
    }
    return hash
  }
}

/** Some keys of each object that has had thousands, because listing those again would be slow. */
const sampledKeys = new WeakMap<object, readonly string[]>()

const sampledKeysMin = 32 * smallValuesMax

/** Returns null if an object has more keys than a small one can have. */
function keysIfFew(object: object): readonly string[] | null {
  const remaining = sampledKeys.get(object)?.filter((key) => Object.hasOwn(object, key))
  if (remaining !== undefined && remaining.length > smallValuesMax) return null
  const keys = Object.keys(object)
  if (keys.length >= sampledKeysMin) {
    const distance = Math.floor(keys.length / (2 * smallValuesMax))
    sampledKeys.set(
      object,
      keys.filter((_, at) => at % distance === 0),
    )
  }
  return keys.length > smallValuesMax ? null : keys
}
