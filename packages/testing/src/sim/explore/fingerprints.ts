/** Fingerprints of states, and a compact set of them. */

/**
 * A set of 64-bit fingerprints in two typed arrays. A state needs 16 bytes instead of some hundred,
 * and there is no garbage to collect. Two different states have the same fingerprint with a
 * probability of one in 2^64. The result reports the probability that this has happened at all.
 */
export class Fingerprints {
  #highWords: Uint32Array = new Uint32Array(1 << 16)
  #lowWords: Uint32Array = new Uint32Array(1 << 16)
  #size = 0

  get size(): number {
    return this.#size
  }

  has(high: number, low: number): boolean {
    return !this.#holds(this.#slotFor(storedHigh(high, low), low), 0, 0)
  }

  /** Adds a fingerprint, and returns whether it is new. */
  add(high: number, low: number): boolean {
    const first = storedHigh(high, low)
    const at = this.#slotFor(first, low)
    if (!this.#holds(at, 0, 0)) return false
    this.#highWords[at] = first
    this.#lowWords[at] = low
    this.#size += 1
    if (this.#size * 5 > this.#highWords.length * 3) this.#grow()
    return true
  }

  /** Returns the slot that holds the fingerprint, or else the next empty one (linear probing). */
  #slotFor(high: number, low: number): number {
    const mask = this.#highWords.length - 1
    let at = low & mask
    while (!this.#holds(at, 0, 0) && !this.#holds(at, high, low)) at = (at + 1) & mask
    return at
  }

  #holds(at: number, high: number, low: number): boolean {
    return this.#highWords[at] === high && this.#lowWords[at] === low
  }

  #grow(): void {
    const highs = this.#highWords
    const lows = this.#lowWords
    this.#highWords = new Uint32Array(highs.length * 2)
    this.#lowWords = new Uint32Array(highs.length * 2)
    this.#size = 0
    highs.forEach((high, at) => {
      if (high !== 0 || lows[at] !== 0) this.add(high, lows[at] as number)
    })
  }
}

/** Zero marks an empty slot, so an all-zero fingerprint is stored with `high` set to 1. */
function storedHigh(high: number, low: number): number {
  return high === 0 && low === 0 ? 1 : high
}

/** Two 32-bit hashes of a sequence of numbers, each mixed as in MurmurHash3 with its own seed. */
export class Fingerprint {
  high = 0x9747b28c
  low = 0x3c6ef372

  mix(value: number): void {
    this.high = mixHash(this.high, Math.imul(value, 0xcc9e2d51))
    this.low = mixHash(this.low, Math.imul(value ^ 0x5bd1e995, 0x1b873593))
  }

  end(): void {
    this.high = finalizeHash(this.high) >>> 0
    this.low = finalizeHash(this.low) >>> 0
  }
}

function mixHash(hash: number, value: number): number {
  const rotated = (value << 15) | (value >>> 17)
  const next = hash ^ Math.imul(rotated, 0x1b873593)
  return (Math.imul((next << 13) | (next >>> 19), 5) + 0xe6546b64) | 0
}

function finalizeHash(hash: number): number {
  let value = hash
  value = Math.imul(value ^ (value >>> 16), 0x85ebca6b)
  value = Math.imul(value ^ (value >>> 13), 0xc2b2ae35)
  return value ^ (value >>> 16)
}
