/**
 * Hashes the state of a `defineMachine`, to compare it between servers. The hash covers only
 * values, because object identity and property attributes can differ between correct servers: a
 * snapshot copies shared constants, and those of format 1 lack attributes and undefined values.
 */
import type { Features, StateDigest } from '../../consensus/state-machine/index.ts'
import {
  flag,
  hasIdentity,
  type ObjectParts,
  partsOf,
  sizeOf,
  Unsupported,
} from './state-objects.ts'

/** The estimated size of a value without its text. It is added twice for a nested object. */
const valueOverheadBytes = 16

/** A larger state is not hashed or compared, because hashing blocks the event loop. */
export const hashedBytesMax: number = 128 * 1024

/** Measuring a plain object lists all its keys. A replay record may list this many on average. */
const listedKeysPerRecord = 500

/** Hashes the states of a program. */
export class StateHasher {
  /**
   * Whether a missing property is hashed as if it had its initial value. This is needed if the log
   * lacks the initial state. A server that replays the log then has the properties that a newer
   * program has added, while a server that restores an older snapshot does not.
   */
  fillsInDefaults = true
  readonly #defaults: ReadonlyMap<string, number>
  readonly #featuresHash: number
  /** The largest size that was seen. After a large state, hashing stops, as measuring is slow. */
  #largestBytes: number
  /** The number of replay records that get no digest, because the last attempt was costly. */
  #recordsToSkip = 0
  readonly #hasCyclicDefaults: boolean

  constructor(features: Features, initial: unknown) {
    const walk = new HashTraversal(hashedBytesMax)
    this.#defaults = walk.membersOf(initial) ?? new Map()
    this.#featuresHash = hashOfText(JSON.stringify([features, ...this.#defaults.keys()]))
    this.#largestBytes = walk.bytes
    this.#hasCyclicDefaults = walk.hasCycle
  }

  /** Passes a snapshot's chunks through, and disables hashing if they show a large state. */
  *restoring(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
    let bytes = 0
    for (const chunk of chunks) {
      bytes += chunk.length
      this.#largestBytes = Math.max(this.#largestBytes, bytes / 4)
      yield chunk
    }
  }

  /** Returns null if the state is too large, or if the default snapshot does not support it. */
  hash(state: unknown, isUnlimited = false, isForReplay = false): StateDigest | null {
    // A replay record tries a moderately large state again, because it may have shrunk.
    if (this.#largestBytes > (isForReplay ? 16 : 1) * hashedBytesMax && !isUnlimited) return null
    if (isForReplay && this.#recordsToSkip > 0) {
      this.#recordsToSkip -= 1
      return null
    }
    // `count++` on a field that does not exist yet stores NaN, which the activation replaces.
    const isIgnored = isForReplay ? Number.isNaN : undefined
    const walk = new HashTraversal(isUnlimited ? Infinity : hashedBytesMax, isIgnored)
    const members = walk.membersOf(state)
    if (walk.isTooLarge) this.#largestBytes = Math.max(this.#largestBytes, walk.bytes)
    if (isForReplay) this.#recordsToSkip = Math.floor(walk.keysListedInVain / listedKeysPerRecord)
    if (members === null) return null
    let digest = 0
    for (const [key, hash] of members) digest = addToHash(digest, key, hash)
    for (const [key, hash] of this.fillsInDefaults ? this.#defaults : []) {
      if (!members.has(key)) digest = addToHash(digest, key, hash)
    }
    // With the initial state in the log, a replay does not depend on the program's version.
    const basis = isForReplay && !this.fillsInDefaults ? 0 : this.#featuresHash
    // Stored digests with the plain basis hash a cycle differently, so they must not be compared.
    const hasCycle = walk.hasCycle || (this.fillsInDefaults && this.#hasCyclicDefaults)
    return { digest, basis: hasCycle ? mixHash(basis, 1) : basis, bytes: walk.bytes }
  }
}

class HashTraversal {
  /** The estimated size of the visited values. An object is counted before it is traversed. */
  bytes = 0
  hasCycle = false
  /** The number of keys of the plain object that has exceeded the limit, if one has. */
  keysListedInVain = 0
  readonly #bytesMax: number
  readonly #isIgnored: (value: unknown) => boolean
  /** The hash of each visited object; null while it is being hashed, which ends cycles. */
  readonly #hashes = new Map<unknown, number | null>()

  constructor(bytesMax: number, isIgnored: (value: unknown) => boolean = () => false) {
    this.#isIgnored = isIgnored
    this.#bytesMax = bytesMax
  }

  get isTooLarge(): boolean {
    return this.bytes > this.#bytesMax
  }

  /**
   * Returns the hash of each property of a plain object, or one hash under '' for any other value.
   * Null if the value is too large, or the default snapshot does not support it.
   */
  membersOf(state: unknown): Map<string, number> | null {
    if (!this.#hashObjects(state)) return null
    const parts = hasIdentity(state) ? (partsOf(state) as ObjectParts) : null
    if (parts?.kind !== 'Object') return new Map([['', this.#hashOf(state)]])
    return new Map(this.#propertiesOf(parts).map(([key, value]) => [key, this.#hashOf(value)]))
  }

  /** Hashes all reachable objects, children first, without recursion. */
  #hashObjects(root: unknown): boolean {
    const stack: [value: object | symbol, parts?: ObjectParts][] = []
    const found = (value: unknown): void => {
      if (hasIdentity(value)) stack.push([value])
      if (typeof value === 'string') this.bytes += value.length
    }
    found(root)
    for (let top = stack.pop(); top !== undefined && !this.isTooLarge; top = stack.pop()) {
      const [value, opened] = top
      if (opened !== undefined) this.#hashes.set(value, this.#hashOfParts(opened))
      if (this.#hashes.has(value)) continue
      const size = sizeOf(value)
      this.bytes += valueOverheadBytes * (1 + size)
      if (this.isTooLarge) {
        if (size > 0 && !(Symbol.iterator in Object(value))) this.keysListedInVain = size
        return false
      }
      const parts = partsOf(value)
      if (parts instanceof Unsupported) return false
      this.#hashes.set(value, null)
      stack.push([value, parts])
      parts.items.forEach(found)
      // The hash of a cycle depends on where the traversal enters it, so the order must be fixed.
      const properties = parts.kind === 'Object' ? sortedByKey(parts.properties) : parts.properties
      for (const [key, member] of properties) {
        found(key)
        found(member)
      }
    }
    return !this.isTooLarge
  }

  #hashOfParts(parts: ObjectParts): number {
    let hash = hashOfText(parts.kind)
    for (const item of parts.items) hash = mixHash(hash, this.#hashOf(item))
    for (const [key, value] of this.#propertiesOf(parts))
      hash = addToHash(hash, key, this.#hashOf(value))
    return hash
  }

  #propertiesOf(parts: ObjectParts): ObjectParts['properties'] {
    return hashedProperties(parts).filter(([, value]) => !this.#isIgnored(value))
  }

  #hashOf(value: unknown): number {
    if (!hasIdentity(value)) return mixHash(hashOfText(typeof value), hashOfText(String(value)))
    const hash = this.#hashes.get(value)
    if (hash === null) this.hasCycle = true
    return hash ?? 0
  }
}

function sortedByKey(properties: ObjectParts['properties']): ObjectParts['properties'] {
  return properties.toSorted(([one], [other]) => (one < other ? -1 : 1))
}

/** Returns the properties that the snapshots of all releases preserve. */
function hashedProperties({ kind, properties }: ObjectParts): ObjectParts['properties'] {
  if (kind === 'Array') {
    return properties.slice(0, properties.findLastIndex(([key]) => key === 'length') + 1)
  }
  if (kind !== 'Object') return []
  return properties.filter(([, value, flags]) => value !== undefined && flags & flag.enumerable)
}

/** Adds a property to a hash. The order of properties does not affect the result. */
function addToHash(hash: number, key: string, member: number): number {
  return (hash + mixHash(hashOfText(key), member)) >>> 0
}

function hashOfText(text: string): number {
  let hash = text.length
  for (let at = 0; at < text.length; at++) hash = mixHash(hash, text.charCodeAt(at))
  return hash
}

/** Combines two 32-bit numbers, with the multipliers of MurmurHash3's finalizer. */
function mixHash(hash: number, value: number): number {
  let bits = Math.imul(hash + 1, 0x85ebca6b) ^ value
  bits = Math.imul(bits ^ (bits >>> 16), 0xc2b2ae35)
  return (bits ^ (bits >>> 13)) >>> 0
}
