/**
 * A memory limit that many connections share. A separate limit for each of thousands of connections
 * would allow far too much in total.
 */
import { assert } from '../../base/assert.ts'

/** A shared memory limit. */
export class ByteBudget {
  readonly bytesMax: number
  #bytes = 0

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax
  }

  /** The number of bytes in use. */
  get bytes(): number {
    return this.#bytes
  }

  /** Reserves bytes. Returns false, and reserves nothing, if the limit would be exceeded. */
  take(bytes: number): boolean {
    if (this.#bytes + bytes > this.bytesMax) return false
    this.#bytes += bytes
    return true
  }

  give(bytes: number): void {
    assert(bytes <= this.#bytes, 'no more bytes are released than were reserved')
    this.#bytes -= bytes
  }
}

/**
 * The memory that each connection may use even if the shared budget is exhausted: enough for some
 * small frames in each direction.
 */
const ownBytesMax: number = 16 * 1024

/** Counts one connection's memory. Only the part above `ownBytesMax` uses the shared budget. */
export class ByteAccount {
  #budget: ByteBudget
  #bytes = 0

  constructor(budget: ByteBudget) {
    this.#budget = budget
  }

  get bytes(): number {
    return this.#bytes
  }

  /** Changes the shared budget. */
  set budget(budget: ByteBudget) {
    assert(this.#bytes <= ownBytesMax, 'a connection uses no shared memory when its budget changes')
    this.#budget = budget
  }

  take(bytes: number): boolean {
    if (!this.#budget.take(sharedBytesOf(this.#bytes + bytes) - sharedBytesOf(this.#bytes)))
      return false
    this.#bytes += bytes
    return true
  }

  give(bytes: number): void {
    assert(bytes <= this.#bytes, 'no more bytes are released than were reserved')
    this.#budget.give(sharedBytesOf(this.#bytes) - sharedBytesOf(this.#bytes - bytes))
    this.#bytes -= bytes
  }
}

function sharedBytesOf(bytes: number): number {
  return Math.max(0, bytes - ownBytesMax)
}
