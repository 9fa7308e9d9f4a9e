/**
 * Reads and writes protobuf fields in the form that Kontiki's servers and clients write: in
 * ascending order, each once, and numbers as short as possible. Any other form is not an error, but
 * is left to the generated code.
 *
 * The `fast-*.ts` files encode the five most frequent messages by hand. With the generated code, a
 * put of 256 bytes takes 19 % more CPU time under 64 callers, and 13 % more under one (three
 * members and a client in one process, on Node 20).
 */
import { noBytes } from '../../base/bytes.ts'
import { Slab } from '../../base/slab.ts'

/** Up to this many bytes, a loop copies faster than creating a view and slicing it. */
const loopCopyBytesMax = 64

export class FieldReader {
  #bytes: Uint8Array = noBytes
  #offset = 0
  #isCanonical = false

  begin(bytes: Uint8Array, at: number): void {
    this.#bytes = bytes
    this.#offset = at
    this.#isCanonical = true
  }

  /** True if everything was read, and all of it had the expected form. */
  get isComplete(): boolean {
    return this.#isCanonical && this.#offset === this.#bytes.length
  }

  /** Returns true if exactly `length` bytes are left. */
  hasRemaining(length: number): boolean {
    return this.#isCanonical && length === this.#bytes.length - this.#offset
  }

  varint(): number {
    const bytes = this.#bytes
    let at = this.#offset
    let byte = at < bytes.length ? (bytes[at++] as number) : 0x80
    let value = byte & 0x7f
    for (let weight = 128; byte >= 0x80; weight *= 128) {
      byte = at < bytes.length ? (bytes[at++] as number) : 0
      value += (byte & 0x7f) * weight
      // A final byte of 0 means a truncated varint, or one that is longer than necessary.
      if (byte === 0 || value > Number.MAX_SAFE_INTEGER) {
        this.#isCanonical = false
        return 0
      }
    }
    this.#offset = at
    return value
  }

  /** Reads a number field. Returns 0 if it is absent. */
  number(tag: number): number {
    if (this.#bytes[this.#offset] !== tag) return 0
    this.#offset++
    const value = this.varint()
    if (value === 0) this.#isCanonical = false
    return value
  }

  /**
   * Skips a field of bytes and returns its length, 0 if it is absent. `view` and `copy` then return
   * the bytes.
   */
  bytes(tag: number): number {
    if (this.#bytes[this.#offset] !== tag) return 0
    this.#offset++
    const length = this.varint()
    if (length === 0 || length > this.#bytes.length - this.#offset) {
      this.#isCanonical = false
      return 0
    }
    this.#offset += length
    return length
  }

  /** Returns a view of the last `length` bytes that were read. */
  view(length: number): Uint8Array {
    if (length === 0) return noBytes
    const { buffer, byteOffset } = this.#bytes
    return new Uint8Array(buffer, byteOffset + this.#offset - length, length)
  }

  /** Returns a copy of the last `length` bytes that were read. */
  copy(length: number): Uint8Array {
    if (length === 0) return noBytes
    if (length > loopCopyBytesMax) return this.view(length).slice()
    const copy = new Uint8Array(length)
    const start = this.#offset - length
    for (let i = 0; i < length; i++) copy[i] = this.#bytes[start + i] as number
    return copy
  }

  /** Drops the reference to the input, so that it can be garbage-collected. */
  end(): void {
    this.#bytes = noBytes
  }
}

/*
 * Writes protobuf fields into memory whose size was calculated before. The result is the same as
 * that of the generated code, byte for byte, but needs no object in between.
 */

export class FieldWriter {
  /** Memory for outgoing messages, which are sent in the same turn or copied. */
  readonly #slab = new Slab()
  #bytes: Uint8Array = noBytes
  #offset = 0

  /** Begins a message of `length` bytes in a shared slab, so the result must not be kept long. */
  begin(length: number): void {
    this.#bytes = this.#slab.piece(length)
    this.#offset = 0
  }

  /** Writes a tag or a length. */
  varint(value: number): void {
    this.#offset = putVarint(this.#bytes, this.#offset, value)
  }

  /** Writes a number field; proto3 omits a 0. */
  number(tag: number, value: number): void {
    if (value === 0) return
    this.#bytes[this.#offset++] = tag
    this.varint(value)
  }

  /** Writes a field of bytes; proto3 omits an empty one. */
  bytes(tag: number, value: Uint8Array): void {
    if (value.length === 0) return
    this.#bytes[this.#offset++] = tag
    this.varint(value.length)
    this.#bytes.set(value, this.#offset)
    this.#offset += value.length
  }

  /** True if the message has exactly the length that was calculated. */
  get isComplete(): boolean {
    return this.#offset === this.#bytes.length
  }

  /** Returns the message, and drops the writer's reference to it. */
  finish(): Uint8Array {
    const bytes = this.#bytes
    this.#bytes = noBytes
    return bytes
  }
}

/** Returns the length of the field that {@link FieldWriter.number} writes, with a one-byte tag. */
export function numberLength(value: number): number {
  return value === 0 ? 0 : 1 + varintLength(value)
}

/** Returns the length of the field that {@link FieldWriter.bytes} writes, with a one-byte tag. */
export function bytesLength({ length }: Uint8Array): number {
  return length === 0 ? 0 : 1 + varintLength(length) + length
}

/* The lengths of varints and of fields, and the encoding of varints. */

/** Returns the length of `value` as a varint. `value` is an integer from 0 to 2^53 - 1. */
export function varintLength(value: number): number {
  if (value < 0x80) return 1
  if (value < 0x4000) return 2
  let length = 3
  for (let rest = Math.floor(value / 0x20_0000); rest > 0; rest = Math.floor(rest / 128)) length++
  return length
}

/**
 * Writes `value` as a varint at `at`, where there has to be room. Returns the position after it.
 */
export function putVarint(bytes: Uint8Array, at: number, value: number): number {
  let end = at
  let rest = value
  while (rest >= 0x8000_0000) {
    bytes[end++] = (rest % 0x80) | 0x80
    rest = Math.floor(rest / 0x80)
  }
  while (rest >= 0x80) {
    bytes[end++] = (rest & 0x7f) | 0x80
    rest >>>= 7
  }
  bytes[end++] = rest
  return end
}

/** The length of the longest varint, that of 2^53 - 1. */
export const varintLengthMax: number = varintLength(Number.MAX_SAFE_INTEGER)

/** Returns the length of a number field with its tag; proto3 omits a 0. */
export function numberFieldLength(field: number, value: number): number {
  return value === 0 ? 0 : tagLength(field) + varintLength(value)
}

/**
 * Returns the length of a field with `length` bytes of text, bytes or a message, and with its tag
 * and length.
 */
export function bytesFieldLength(field: number, length: number): number {
  return tagLength(field) + varintLength(length) + length
}

/** Returns the length of a tag, which is the field's number and three bits. */
function tagLength(field: number): number {
  return varintLength(field * 8)
}
