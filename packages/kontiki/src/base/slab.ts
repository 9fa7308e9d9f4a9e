/**
 * Cuts small pieces of memory out of larger blocks. A piece takes about a tenth of the time of a
 * separate allocation. But each piece keeps its whole block in memory. So use one slab for one kind
 * of piece: pieces that are released soon, or in the order in which they were created. Never mix
 * short-lived and long-lived pieces.
 */
import { copyBytes } from './bytes.ts'

/** The size of a block of memory. It holds about sixty commands of 256 bytes. */
const slabBytes = 16 * 1024

/** Arrays longer than this are allocated separately, not from a block. */
const pieceBytesMax = 2048

/** Arrays up to this length need no block, because V8 stores their bytes inside the object. */
const inlineBytesMax = 64

export class Slab {
  #memory: ArrayBuffer = new ArrayBuffer(0)
  #usedBytes = 0

  /** Returns `length` bytes of memory, all 0, that no other piece uses. */
  piece(length: number): Uint8Array {
    if (!fitsInSlab(length)) return new Uint8Array(length)
    if (this.#usedBytes + length > this.#memory.byteLength) {
      this.#memory = new ArrayBuffer(slabBytes)
      this.#usedBytes = 0
    }
    const piece = new Uint8Array(this.#memory, this.#usedBytes, length)
    this.#usedBytes += length
    return piece
  }

  /** Returns the same bytes in memory of the slab. */
  copy(bytes: Uint8Array): Uint8Array {
    const piece = this.piece(bytes.length)
    copyBytes(bytes, piece, 0)
    return piece
  }
}

/** Copies bytes that may lie in a slab's block, so that they do not keep the block in memory. */
export function ownCopy(bytes: Uint8Array): Uint8Array {
  return fitsInSlab(bytes.length) ? new Uint8Array(bytes) : bytes
}

function fitsInSlab(length: number): boolean {
  return length > inlineBytesMax && length <= pieceBytesMax
}
