/**
 * Functions for bytes and UTF-8. Strings are encoded by hand, because TextEncoder takes several
 * times as long for short ones, such as keys.
 */

/** The one name beyond ECMAScript that pure code uses. Every supported platform has it. */
declare const TextDecoder: new (
  encoding: string,
  options: { fatal: boolean; ignoreBOM: boolean },
) => { decode(bytes: Uint8Array): string }

/** Keeps a leading U+FEFF, which is part of the stored data. */
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** Up to this many bytes, a loop decodes ASCII faster than a call of TextDecoder. */
const loopDecodeBytesMax = 16

/** Encodes a string as UTF-8. A lone surrogate becomes U+FFFD, as with TextEncoder. */
export function utf8Encode(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length)
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i)
    if (unit >= 0x80) return encodeBeyondAscii(text)
    bytes[i] = unit
  }
  return bytes
}

function encodeBeyondAscii(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length * 3)
  let length = 0
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i)
    if (unit < 0x80) {
      bytes[length++] = unit
      continue
    }
    // In optimized code of Node 24, `codePointAt` can read beyond the end of a sliced string.
    const next = unit >> 10 === 0xd800 >> 10 && i + 1 < text.length ? text.charCodeAt(i + 1) : 0
    const isPair = next >> 10 === 0xdc00 >> 10
    const codePoint = isPair ? 0x1_0000 + ((unit & 0x3ff) << 10) + (next & 0x3ff) : unit
    if (isPair) i++
    length = putCodePoint(bytes, length, isSurrogate(codePoint) ? 0xfffd : codePoint)
  }
  return bytes.slice(0, length)
}

/** Returns the number of bytes that {@link utf8Encode} would return. */
export function utf8Length(text: string): number {
  for (let i = 0; i < text.length; i++) {
    if (text.charCodeAt(i) >= 0x80) return utf8Encode(text).length
  }
  return text.length
}

function putCodePoint(bytes: Uint8Array, at: number, codePoint: number): number {
  let length = at
  if (codePoint < 0x800) {
    bytes[length++] = 0xc0 | (codePoint >> 6)
  } else if (codePoint < 0x1_0000) {
    bytes[length++] = 0xe0 | (codePoint >> 12)
    bytes[length++] = 0x80 | ((codePoint >> 6) & 0x3f)
  } else {
    bytes[length++] = 0xf0 | (codePoint >> 18)
    bytes[length++] = 0x80 | ((codePoint >> 12) & 0x3f)
    bytes[length++] = 0x80 | ((codePoint >> 6) & 0x3f)
  }
  bytes[length++] = 0x80 | (codePoint & 0x3f)
  return length
}

/** Decodes UTF-8 from `start` to `end`; null if the bytes are not valid (RFC 3629). */
export function utf8Decode(
  bytes: Uint8Array,
  start: number = 0,
  end: number = bytes.length,
): string | null {
  const short = end - start <= loopDecodeBytesMax ? decodeAscii(bytes, start, end) : null
  if (short !== null) return short
  try {
    return decoder.decode(end - start === bytes.length ? bytes : bytes.subarray(start, end))
  } catch (error) {
    // Other errors, such as a stack overflow, say nothing about the bytes.
    if ((error as Error).name === 'TypeError') return null
    throw error
  }
}

function decodeAscii(bytes: Uint8Array, start: number, end: number): string | null {
  let text = ''
  let i = start
  // Each concatenation creates a new string, so four characters are added at a time.
  for (; i + 3 < end; i += 4) {
    const first = bytes[i] as number
    const second = bytes[i + 1] as number
    const third = bytes[i + 2] as number
    const fourth = bytes[i + 3] as number
    if ((first | second | third | fourth) >= 0x80) return null
    text += String.fromCharCode(first, second, third, fourth)
  }
  for (; i < end; i++) {
    const byte = bytes[i] as number
    if (byte >= 0x80) return null
    text += String.fromCharCode(byte)
  }
  return text
}

function isSurrogate(codePoint: number): boolean {
  return codePoint >= 0xd800 && codePoint <= 0xdfff
}

/** Up to this many bytes, a loop copies faster than `Uint8Array.set`. */
const loopCopyBytesMax = 64

/** Copies all bytes of `from` to the position `start` of `to`. */
export function copyBytes(from: Uint8Array, to: Uint8Array, start: number): void {
  if (from.length > loopCopyBytesMax) to.set(from, start)
  else for (let at = 0; at < from.length; at++) to[start + at] = from[at] as number
}

/** Whether two arrays contain the same bytes. */
export function bytesEqual(a: Uint8Array, b: Uint8Array): boolean {
  if (a === b) return true
  if (a.length !== b.length) return false
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false
  return true
}

/** Returns the length of the common prefix. The first `known` bytes are not compared. */
export function commonLength(a: Uint8Array, b: Uint8Array, known: number = 0): number {
  const end = Math.min(a.length, b.length)
  let at = known
  while (at < end && a[at] === b[at]) at++
  return at
}

/** Compares two arrays by their unsigned bytes, for sorting. A prefix sorts first. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const at = commonLength(a, b)
  return (a[at] ?? -1) - (b[at] ?? -1)
}

/** The most arguments for one call of `String.fromCharCode`. The stack size limits them. */
const charCodesPerCall = 4096

/**
 * Returns a string with one character for each byte, U+0000 to U+00FF. Such strings can be keys of
 * a Map, and sort like their bytes.
 */
export function latin1Decode(bytes: Uint8Array): string {
  let text = ''
  for (let at = 0; at < bytes.length; at += charCodesPerCall) {
    // Short arrays are passed whole, because `subarray` makes V8 move their bytes off the heap.
    const units =
      bytes.length > charCodesPerCall ? bytes.subarray(at, at + charCodesPerCall) : bytes
    text += String.fromCharCode.apply(null, units as unknown as number[])
  }
  return text
}

/** Returns the bytes of a string that {@link latin1Decode} has returned. */
export function latin1Encode(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length)
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at)
  return bytes
}

/** Concatenates byte arrays into a new array. */
export function concatBytes(pieces: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(pieces.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  for (const piece of pieces) {
    copyBytes(piece, bytes, at)
    at += piece.length
  }
  return bytes
}

/** A shared empty byte array. */
export const noBytes: Uint8Array = new Uint8Array(0)
