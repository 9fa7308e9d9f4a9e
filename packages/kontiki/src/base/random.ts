/**
 * The only source of random numbers: a small seeded generator (sfc32, the "small fast counting"
 * generator by Chris Doty-Humphrey). The core, the driver and the simulator use no other, so a seed
 * is enough to repeat a run.
 */
import { assert, broken } from './assert.ts'

/** A deterministic random number generator. The same seed always gives the same sequence. */
export class Random {
  #a: number
  #b: number
  #c: number
  #counter: number

  /** `seed` is any safe integer, or a string such as `"seed/server-1"`. */
  constructor(seed: number | string) {
    const state = hashSeed(String(seed))
    this.#a = state[0]
    this.#b = state[1]
    this.#c = state[2]
    this.#counter = 1
    // The first outputs still resemble the seed; sfc32's author discards a dozen.
    for (let i = 0; i < 12; i++) this.uint32()
  }

  /** Returns an integer in [0, 2^32). */
  uint32(): number {
    const sum = (((this.#a + this.#b) | 0) + this.#counter) | 0
    this.#counter = (this.#counter + 1) | 0
    this.#a = this.#b ^ (this.#b >>> 9)
    this.#b = (this.#c + (this.#c << 3)) | 0
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + sum) | 0
    return sum >>> 0
  }

  /** Returns a number in [0, 1). */
  float(): number {
    return this.uint32() / 0x1_0000_0000
  }

  /** Returns an integer in [low, high], both included. */
  integer(low: number, high: number): number {
    if (high < low) broken(`the range is not empty: ${low}..${high}`)
    return low + Math.floor(this.float() * (high - low + 1))
  }

  /** Returns a number in [low, high). */
  between(low: number, high: number): number {
    return low + this.float() * (high - low)
  }

  /** Returns true with the given probability in [0, 1]. */
  chance(probability: number): boolean {
    return this.float() < probability
  }

  /** Returns one of the items. There must be at least one. */
  pick<T>(items: readonly T[]): T {
    assert(items.length > 0, 'the list to pick from is not empty')
    return items[this.integer(0, items.length - 1)] as T
  }

  /** Returns the items in random order, as a new array (Fisher and Yates). */
  shuffle<T>(items: readonly T[]): T[] {
    const shuffled = [...items]
    for (let i = shuffled.length - 1; i > 0; i--) {
      const j = this.integer(0, i)
      const held = shuffled[i] as T
      shuffled[i] = shuffled[j] as T
      shuffled[j] = held
    }
    return shuffled
  }

  /** Returns a new generator, seeded from this one. Afterwards the two are independent. */
  fork(label: string): Random {
    return new Random(`${this.uint32()}/${label}`)
  }
}

/** Hashes the text three times with FNV-1a, from different start values (public domain). */
function hashSeed(text: string): [number, number, number] {
  const words: [number, number, number] = [0x811c9dc5, 0x9e3779b9, 0x85ebca6b]
  for (let lane = 0; lane < 3; lane++) {
    let hash = words[lane] as number
    for (let i = 0; i < text.length; i++) {
      hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
      hash ^= hash >>> 15
    }
    words[lane] = hash | 0
  }
  return words
}
