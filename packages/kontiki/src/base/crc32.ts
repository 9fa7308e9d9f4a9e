/**
 * CRC-32 (IEEE 802.3, as in zlib) in plain code, for environments without Node, such as the
 * simulator in a browser. Production uses `zlib.crc32`. A property test compares the two.
 */

/** Returns the CRC-32 of `bytes`, continued from `previous` (0 at the start), as a uint32. */
export type Checksum = (bytes: Uint8Array, previous: number) => number

/** At `256 * n + byte`: the remainder of that byte with n zeros after it ("slicing-by-8"). */
const table = new Int32Array(8 * 256)
for (let at = 0; at < table.length; at++) {
  let value = at < 256 ? at : (table[at - 256] as number)
  for (let bit = 0; bit < 8; bit++) value = value & 1 ? (value >>> 1) ^ 0xedb88320 : value >>> 1
  table[at] = value
}

/** From this length on, reading four bytes at a time is worth the cost of a DataView. */
const wordwiseBytesMin = 256

/**
 * Implements {@link Checksum} in plain code, which is the fastest way for a few bytes. Only the
 * first `length` bytes are used.
 */
export function crc32(bytes: Uint8Array, previous: number, length: number = bytes.length): number {
  let crc = ~previous
  let i = 0
  if (length >= wordwiseBytesMin) {
    const view = new DataView(bytes.buffer, bytes.byteOffset, length)
    for (; i + 8 <= length; i += 8) {
      crc = crcOfWord(crc ^ view.getInt32(i, true), 1024) ^ crcOfWord(view.getInt32(i + 4, true), 0)
    }
  }
  for (; i < length; i++) {
    crc = (crc >>> 8) ^ (table[(crc ^ (bytes[i] as number)) & 0xff] as number)
  }
  return ~crc >>> 0
}

/** Returns the remainder of four bytes, from the four tables that begin at `start`. */
function crcOfWord(word: number, start: number): number {
  return (
    (table[start + 768 + (word & 0xff)] as number) ^
    (table[start + 512 + ((word >>> 8) & 0xff)] as number) ^
    (table[start + 256 + ((word >>> 16) & 0xff)] as number) ^
    (table[start + (word >>> 24)] as number)
  )
}
