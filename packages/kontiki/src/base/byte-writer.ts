/**
 * Writes small binary records. Numbers are varints (seven bits per byte, the lowest first); bytes
 * and strings have a length prefix. ByteReader reads the result.
 */
import { broken } from './assert.ts'
import { copyBytes, utf8Encode } from './bytes.ts'
import type { Slab } from './slab.ts'

/**
 * Buffers of finished writers, kept for reuse because allocating takes longer than most writing.
 * Each writer takes its own buffer, so several writers can be in use at the same time.
 */
const bufferPool: Uint8Array[] = []
const pooledBuffersMax = 16
const pooledBufferBytes = 4096

const growthSlackBytes = 256

/** Up to this many bytes, a loop copies faster than `Uint8Array.set`, which needs a subarray. */
const loopCopyBytesMax = 64

/** An ASCII string of up to this length has a length prefix of one byte. */
const shortTextLengthMax = 127

export class ByteWriter {
  #bytes: Uint8Array | null
  #length = 0

  /** Reserves `expectedBytes` at first, and grows if necessary. */
  constructor(expectedBytes: number = 64) {
    this.#bytes =
      expectedBytes > pooledBufferBytes
        ? new Uint8Array(expectedBytes)
        : (bufferPool.pop() ?? new Uint8Array(pooledBufferBytes))
  }

  /** The number of bytes written so far. */
  get length(): number {
    return this.#length
  }

  /** Writes one byte, 0 to 255. */
  byte(value: number): this {
    this.#reserve(1)[this.#length++] = value
    return this
  }

  /** Writes an integer from 0 to 2^53 - 1. */
  number(value: number): this {
    if (!Number.isSafeInteger(value) || value < 0) broken(`${value} is a whole number from 0 up`)
    const bytes = this.#reserve(8)
    let rest = value
    let at = this.#length
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) bytes[at++] = (rest & 0x7f) | 0x80
    bytes[at] = rest
    this.#length = at + 1
    return this
  }

  /** Writes an integer from 0 to 2^53 - 1 as `count` bytes, the highest first. */
  uint(value: number, count: number): this {
    const bytes = this.#reserve(count)
    let rest = value
    for (let i = this.#length + count - 1; i >= this.#length; i--) {
      bytes[i] = rest % 0x100
      rest = Math.floor(rest / 0x100)
    }
    if (rest !== 0) broken(`${value} is a whole number that fits into ${count} bytes`)
    this.#length += count
    return this
  }

  /** Writes bytes with a length prefix. */
  bytes(value: Uint8Array): this {
    return this.number(value.length).raw(value)
  }

  /** Begins a field whose length is not known yet. Pass the returned offset to {@link endBytes}. */
  beginBytes(): number {
    return this.byte(0).#length
  }

  /** Puts the length prefix before all that was written since {@link beginBytes}. */
  endBytes(start: number): this {
    const end = this.#length
    let more = 0
    for (let rest = end - start; rest >= 0x80; rest = Math.floor(rest / 0x80)) more++
    if (more > 0) this.#reserve(more).copyWithin(start + more, start, end)
    this.#length = start - 1
    this.number(end - start).#length = end + more
    return this
  }

  /** Writes a string in UTF-8, with its length in bytes as a prefix. */
  text(value: string): this {
    return this.tryShortAscii(value) ? this : this.bytes(utf8Encode(value))
  }

  /** Like {@link text}, without an allocation. For any other string, it writes nothing. */
  tryShortAscii(value: string): boolean {
    const { length } = value
    if (length > shortTextLengthMax) return false
    const bytes = this.#reserve(1 + length)
    let at = this.#length
    bytes[at++] = length
    for (let i = 0; i < length; i++) {
      const unit = value.charCodeAt(i)
      if (unit >= 0x80) return false
      bytes[at++] = unit
    }
    this.#length = at
    return true
  }

  /** Writes bytes without a length prefix. */
  raw(value: Uint8Array): this {
    copyBytes(value, this.#reserve(value.length), this.#length)
    this.#length += value.length
    return this
  }

  /** Returns the written bytes in memory of their own. The writer cannot be used afterwards. */
  finish(): Uint8Array {
    return this.#takeBuffer() ?? this.#copyInto(new Uint8Array(this.#length))
  }

  /** Like {@link finish}, but in memory from a slab. */
  finishIn(slab: Slab): Uint8Array {
    return this.#takeBuffer() ?? this.#copyInto(slab.piece(this.#length))
  }

  /**
   * Passes the writer's memory to `read`, which must not keep it, and clears the writer. The first
   * `length` bytes are the written ones. For writers that are used repeatedly.
   */
  useAndClear<T>(read: (memory: Uint8Array, length: number) => T): T {
    const length = this.#length
    this.#length = 0
    return read(this.#reserve(0), length)
  }

  /** Returns the buffer without a copy if it is large and mostly used; otherwise null. */
  #takeBuffer(): Uint8Array | null {
    const bytes = this.#reserve(0)
    if (bytes.length === pooledBufferBytes || bytes.length > 2 * this.#length) return null
    this.#bytes = null
    return bytes.subarray(0, this.#length)
  }

  #copyInto(target: Uint8Array): Uint8Array {
    const bytes = this.#reserve(0)
    const length = this.#length
    this.#bytes = null
    if (length > loopCopyBytesMax) target.set(bytes.subarray(0, length))
    else for (let i = 0; i < length; i++) target[i] = bytes[i] as number
    returnToPool(bytes)
    return target
  }

  /** Makes room for `count` more bytes, and returns the buffer. */
  #reserve(count: number): Uint8Array {
    const bytes = this.#bytes ?? broken('nothing is written after finish')
    const needed = this.#length + count
    if (needed <= bytes.length) return bytes
    // Add spare room, so that a few more bytes after a long value do not cause another copy.
    const grown = new Uint8Array(Math.max(needed + growthSlackBytes, 2 * bytes.length))
    grown.set(bytes)
    returnToPool(bytes)
    this.#bytes = grown
    return grown
  }
}

function returnToPool(bytes: Uint8Array): void {
  if (bytes.length === pooledBufferBytes && bufferPool.length < pooledBuffersMax)
    bufferPool.push(bytes)
}
