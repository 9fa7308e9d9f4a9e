/**
 * Hashes the state of a defined machine, to compare it between servers. The hash covers only the
 * values, because correct servers can differ in the rest: a snapshot turns a constant of the
 * program into a copy, and those of earlier releases dropped attributes and undefined members.
 */
import type { Features, StateDigest } from '../state-machine/index.ts'
import { flag, hasIdentity, type ObjectParts, partsOf, Unsupported } from './state-objects.ts'

/**
 * Returns the function that hashes the states of a program. A member that the state lacks counts
 * with its initial value: a newer program can have added it, while the snapshot is of an older one.
 */
export function stateHasher(
  features: Features,
  initial: unknown,
): (state: unknown) => StateDigest | null {
  const defaults = new Walk().membersOf(initial) ?? new Map<string, number>()
  const basis = hashOfText(JSON.stringify([features, ...defaults.keys()]))
  return (state) => {
    const walk = new Walk()
    const members = walk.membersOf(state)
    if (members === null) return null
    let digest = 0
    for (const [key, hash] of members) digest = withMember(digest, key, hash)
    for (const [key, hash] of defaults)
      if (!members.has(key)) digest = withMember(digest, key, hash)
    return { digest, basis, bytes: walk.bytes }
  }
}

/** The size with which a value counts, besides its text. */
const valueBytes = 16

class Walk {
  bytes = 0
  /** The hashes of objects. One whose content is not hashed yet has 0, which ends a cycle. */
  readonly #hashes = new Map<unknown, number>()

  /**
   * Returns the hashes of the members of a plain object, or that of another value. Null if the
   * default snapshot does not support the value.
   */
  membersOf(state: unknown): Map<string, number> | null {
    if (!this.#hashObjects(state)) return null
    const parts = hasIdentity(state) ? (partsOf(state) as ObjectParts) : null
    if (parts?.kind !== 'Object') return new Map([['', this.#hashOf(state)]])
    return new Map(membersIn(parts).map(([key, value]) => [key, this.#hashOf(value)]))
  }

  /** Hashes each object after those in it, without recursion. */
  #hashObjects(root: unknown): boolean {
    const stack: [value: object | symbol, parts?: ObjectParts][] = hasIdentity(root) ? [[root]] : []
    for (let top = stack.pop(); top !== undefined; top = stack.pop()) {
      const [value, opened] = top
      if (opened !== undefined) this.#hashes.set(value, this.#hashOfParts(opened))
      if (this.#hashes.has(value)) continue
      const parts = partsOf(value)
      if (parts instanceof Unsupported) return false
      this.#hashes.set(value, 0)
      stack.push([value, parts])
      for (const item of parts.items) if (hasIdentity(item)) stack.push([item])
      for (const [, member] of parts.properties) if (hasIdentity(member)) stack.push([member])
    }
    return true
  }

  #hashOfParts(parts: ObjectParts): number {
    let hash = hashOfText(parts.kind)
    for (const item of parts.items) hash = mixed(hash, this.#hashOf(item))
    for (const [key, value] of membersIn(parts)) hash = withMember(hash, key, this.#hashOf(value))
    return hash
  }

  #hashOf(value: unknown): number {
    this.bytes += valueBytes
    if (hasIdentity(value)) return this.#hashes.get(value) as number
    const text = String(value)
    this.bytes += text.length
    return mixed(hashOfText(typeof value), hashOfText(text))
  }
}

/** Returns the properties that every snapshot has preserved. */
function membersIn({ kind, properties }: ObjectParts): ObjectParts['properties'] {
  if (kind === 'Array') {
    return properties.slice(0, properties.findLastIndex(([key]) => key === 'length') + 1)
  }
  if (kind !== 'Object') return []
  return properties.filter(([, value, flags]) => value !== undefined && flags & flag.enumerable)
}

/** Adds a member. The order of members has no effect. */
function withMember(hash: number, key: string, member: number): number {
  return (hash + mixed(hashOfText(key), member)) >>> 0
}

function hashOfText(text: string): number {
  let hash = text.length
  for (let at = 0; at < text.length; at++) hash = mixed(hash, text.charCodeAt(at))
  return hash
}

/** Combines two 32-bit numbers, with the multipliers of MurmurHash3's finalizer. */
function mixed(hash: number, value: number): number {
  let bits = Math.imul(hash + 1, 0x85ebca6b) ^ value
  bits = Math.imul(bits ^ (bits >>> 16), 0xc2b2ae35)
  return (bits ^ (bits >>> 13)) >>> 0
}
