/**
 * A sorted index from each key to the address of its latest record. The keys themselves are stored
 * only in the records.
 *
 * The index is a list of leaves with up to 128 keys. Reading a key from its record costs a cache
 * miss, so a search reads only one key. To allow that, a leaf stores where each key first differs
 * from the previous one (a string B-tree, after Ferguson's bit tree).
 */
import { commonLength, noBytes } from '../../base/bytes.ts'
import type { Address, Records } from './records.ts'

/** Maximum number of keys in a leaf. */
export const leafKeysMax = 128

export class Leaf {
  readonly addresses: Uint32Array
  /** For each key except the first: the number of bytes in common with the key before it. */
  readonly prefixLengths: Uint32Array
  /** For each key except the first: the byte after the common ones. */
  readonly branches: Uint8Array
  count = 0
  /** Number of keys that exist, without the deleted ones. */
  existing = 0
  /** No key of the leaf was changed after this revision. */
  newestRevision = 0

  constructor(keysMax: number) {
    this.addresses = new Uint32Array(keysMax)
    this.prefixLengths = new Uint32Array(keysMax)
    this.branches = new Uint8Array(keysMax)
  }
}

/** The keys of a leaf from position `start` on, and before `end`. */
interface Slice {
  readonly leaf: Leaf
  readonly start: number
  readonly end: number
}

export class KeyIndex {
  readonly #records: Records
  readonly #leafKeysMax: number
  /** The leaves in key order. There is always at least one. */
  readonly #leaves: Leaf[]
  /**
   * The lower bound of each leaf, above all keys of earlier leaves. The bounds are stored outside
   * of the leaves, because a search reads many of them. The first is the empty key.
   */
  readonly #lowerBounds: Uint8Array[] = [noBytes]

  /* The result of the last search, because a key is often read and then set. */
  #searchedKey: Uint8Array | null = null
  #leafIndex = 0
  /** The position of the key in its leaf, or that of the next higher key. */
  #position = 0
  #isFound = false
  /** The longest prefix that the searched key shares with a key of its leaf. */
  #commonPrefixLength = 0
  /** Whether the key with the longest common prefix is the one just before `#position`. */
  #isClosestKeyBefore = false

  /** Tests use small leaves. */
  constructor(records: Records, keysMax: number = leafKeysMax) {
    this.#records = records
    this.#leafKeysMax = keysMax
    this.#leaves = [new Leaf(keysMax)]
  }

  /** Returns the address of a key's latest record; 0 if there is none. */
  find(key: Uint8Array): Address {
    if (this.#isLastFoundKey(key)) this.#searchedKey = key
    else this.#search(key)
    return this.#isFound ? this.#foundAddress : 0
  }

  /** Adds a key, or replaces the address of its latest record. */
  set(key: Uint8Array, address: Address): void {
    if (this.#searchedKey !== key && !this.#isLastFoundKey(key)) this.#search(key)
    if (!this.#isFound) {
      this.#insert(key, address)
      return
    }
    const leaf = this.#leaves[this.#leafIndex] as Leaf
    leaf.existing -= this.#liveKeyCount(leaf.addresses[this.#position] as number)
    leaf.addresses[this.#position] = address
    this.#addToLeafStats(leaf, address)
  }

  delete(key: Uint8Array): void {
    this.#search(key)
    if (!this.#isFound) return
    this.#searchedKey = null
    const leaf = this.#leaves[this.#leafIndex] as Leaf
    const { addresses, prefixLengths, branches } = leaf
    const at = this.#position
    leaf.existing -= this.#liveKeyCount(addresses[at] as number)
    // The next key gets a new predecessor, with which it may share a shorter prefix.
    const next = at + 1
    if ((prefixLengths[next] as number) > (prefixLengths[at] as number)) {
      prefixLengths[next] = prefixLengths[at] as number
      branches[next] = branches[at] as number
    }
    for (const fields of [addresses, prefixLengths, branches])
      fields.copyWithin(at, next, leaf.count)
    leaf.count -= 1
    this.#removeOrMergeLeaf(leaf)
  }

  /**
   * Returns the keys from `first` on and below `end`; null is no bound. The index must not change
   * before they are read.
   */
  *slices(first: Uint8Array, end: Uint8Array | null): Generator<Slice> {
    const leaves = this.#leaves
    let lastLeaf = leaves.length
    let lastPosition = 0
    if (end !== null) {
      this.#search(end)
      lastLeaf = this.#leafIndex
      lastPosition = this.#position
    }
    this.#search(first)
    let start = this.#position
    for (let at = this.#leafIndex; at <= lastLeaf && at < leaves.length; at++) {
      const leaf = leaves[at] as Leaf
      const stop = at === lastLeaf ? lastPosition : leaf.count
      if (start < stop) yield { leaf, start, end: stop }
      start = 0
    }
  }

  get #foundAddress(): Address {
    return (this.#leaves[this.#leafIndex] as Leaf).addresses[this.#position] as number
  }

  /** Whether the last search has found this key. Transactions often use a key several times. */
  #isLastFoundKey(key: Uint8Array): boolean {
    if (!this.#isFound || this.#searchedKey === null || this.#commonPrefixLength !== key.length)
      return false
    return this.#records.commonKeyLength(this.#foundAddress, key) === key.length
  }

  /**
   * Finds a key's leaf and its position there. The binary search over the leaves skips the prefix
   * that the key shares with both current bounds.
   */
  #search(key: Uint8Array): void {
    const firsts = this.#lowerBounds
    let low = 1
    let high = firsts.length
    let lowCommon = 0
    let highCommon = 0
    while (low < high) {
      const middle = (low + high) >>> 1
      const first = firsts[middle] as Uint8Array
      const common = commonLength(first, key, Math.min(lowCommon, highCommon))
      if (common === first.length || (first[common] as number) < byteAt(key, common)) {
        low = middle + 1
        lowCommon = common
      } else {
        high = middle
        highCommon = common
      }
    }
    this.#searchedKey = key
    this.#leafIndex = low - 1
    this.#searchLeaf(this.#leaves[low - 1] as Leaf, key)
  }

  #searchLeaf({ addresses, prefixLengths, branches, count }: Leaf, key: Uint8Array): void {
    this.#position = 0
    this.#isFound = false
    if (count === 0) return
    // Find a key with the longest common prefix, using only `prefixLengths` and `branches`. If the
    // searched key sorts before a branch, it sorts before all keys under it, so skip those.
    let nearest = 0
    for (let at = 1; at < count; ) {
      const common = prefixLengths[at] as number
      if (byteAt(key, common) >= (branches[at] as number)) nearest = at++
      else while (at < count && (prefixLengths[at] as number) >= common) at++
    }
    const address = addresses[nearest] as number
    const common = this.#records.commonKeyLength(address, key)
    const theirs = this.#records.keyByte(address, common)
    const own = byteAt(key, common)
    this.#commonPrefixLength = common
    this.#isFound = theirs === own
    this.#isClosestKeyBefore = own > theirs
    let position = nearest
    if (this.#isClosestKeyBefore) {
      position += 1
      while (position < count && (prefixLengths[position] as number) > common) position++
    } else if (!this.#isFound) {
      while (position > 0 && (prefixLengths[position] as number) > common) position--
    }
    this.#position = position
  }

  /** Inserts a key at the position that was searched. */
  #insert(key: Uint8Array, address: Address): void {
    if ((this.#leaves[this.#leafIndex] as Leaf).count === this.#leafKeysMax) {
      this.#split(key)
      this.#search(key)
    }
    const leaf = this.#leaves[this.#leafIndex] as Leaf
    const { addresses, prefixLengths, branches, count } = leaf
    const at = this.#position
    for (const fields of [addresses, prefixLengths, branches]) fields.copyWithin(at + 1, at, count)
    addresses[at] = address
    if (this.#isClosestKeyBefore) {
      prefixLengths[at] = this.#commonPrefixLength
    } else if (at < count) {
      // The new key keeps `prefixLengths[at]`. The next key's fields now refer to the new key.
      prefixLengths[at + 1] = this.#commonPrefixLength
      branches[at + 1] = this.#records.keyByte(
        addresses[at + 1] as number,
        this.#commonPrefixLength,
      )
    }
    if (at > 0) branches[at] = key[prefixLengths[at] as number] as number
    leaf.count += 1
    this.#searchedKey = null
    this.#addToLeafStats(leaf, address)
  }

  /** Makes room for a new key in the leaf that was searched. */
  #split(key: Uint8Array): void {
    const leaf = this.#leaves[this.#leafIndex] as Leaf
    // A key above all keys of the leaf starts a new leaf, so ascending inserts leave full leaves.
    const isLast = this.#position === leaf.count
    const middle = isLast ? leaf.count : leaf.count >>> 1
    const first = isLast ? key : this.#records.key(leaf.addresses[middle] as number)
    const common = isLast ? this.#commonPrefixLength : (leaf.prefixLengths[middle] as number)
    const upper = new Leaf(this.#leafKeysMax)
    this.#leaves.splice(this.#leafIndex + 1, 0, upper)
    // The bound is the shortest prefix of the key that is above the previous key.
    this.#lowerBounds.splice(this.#leafIndex + 1, 0, first.slice(0, common + 1))
    upper.addresses.set(leaf.addresses.subarray(middle))
    upper.prefixLengths.set(leaf.prefixLengths.subarray(middle))
    upper.branches.set(leaf.branches.subarray(middle))
    upper.count = leaf.count - middle
    leaf.count = middle
    for (const half of [leaf, upper]) this.#recomputeLeafStats(half)
  }

  /** Removes a leaf without keys, and joins small ones. */
  #removeOrMergeLeaf(leaf: Leaf): void {
    const leaves = this.#leaves
    const following = leaves[this.#leafIndex + 1]
    if (leaf.count === 0 && leaves.length > 1) {
      leaves.splice(this.#leafIndex, 1)
      this.#lowerBounds.splice(this.#leafIndex, 1)
      this.#lowerBounds[0] = noBytes
    } else if (following !== undefined && 2 * (leaf.count + following.count) < this.#leafKeysMax) {
      const { count } = leaf
      leaf.addresses.set(following.addresses.subarray(0, following.count), count)
      leaf.prefixLengths.set(following.prefixLengths.subarray(0, following.count), count)
      leaf.branches.set(following.branches.subarray(0, following.count), count)
      const key = this.#records.key(following.addresses[0] as number)
      const common = this.#records.commonKeyLength(leaf.addresses[count - 1] as number, key)
      leaf.prefixLengths[count] = common
      leaf.branches[count] = key[common] as number
      leaf.count += following.count
      leaves.splice(this.#leafIndex + 1, 1)
      this.#lowerBounds.splice(this.#leafIndex + 1, 1)
      this.#recomputeLeafStats(leaf)
    }
  }

  #recomputeLeafStats(leaf: Leaf): void {
    leaf.existing = 0
    for (let at = 0; at < leaf.count; at++) this.#addToLeafStats(leaf, leaf.addresses[at] as number)
  }

  #addToLeafStats(leaf: Leaf, address: Address): void {
    leaf.existing += this.#liveKeyCount(address)
    leaf.newestRevision = Math.max(leaf.newestRevision, this.#records.modRevision(address))
  }

  #liveKeyCount(address: Address): number {
    return this.#records.createRevision(address) === 0 ? 0 : 1
  }
}

/** Returns a key's byte, or -1 after its end, so that a prefix sorts before longer keys. */
function byteAt(key: Uint8Array, at: number): number {
  return at < key.length ? (key[at] as number) : -1
}
