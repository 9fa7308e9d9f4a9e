/** The 32-bit hashes from which the digests of a state are made. Stored digests depend on them. */
import { crc32 } from '../settings/index.ts'

/** Combines two 32-bit numbers, with the multipliers of MurmurHash3's finalizer. */
export function mixHash(hash: number, value: number): number {
  let bits = Math.imul(hash + 1, 0x85ebca6b) ^ value
  bits = Math.imul(bits ^ (bits >>> 16), 0xc2b2ae35)
  return bits ^ (bits >>> 13)
}

export function hashOfText(text: string): number {
  let hash = text.length
  for (let at = 0; at < text.length; at++) hash = mixHash(hash, text.charCodeAt(at))
  return hash
}

/** From this length on, Node's CRC-32 is faster than a loop. */
const longTextLength = 96

/** Like {@link hashOfText}, with other values: FNV-1a, or CRC-32 for a long text. */
export function quickHashOfText(text: string): number {
  if (text.length >= longTextLength) return mixHash(text.length, crc32(text, 0))
  let hash = 0x811c9dc5 | 0
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193)
  return hash
}

const numberBytes = new DataView(new ArrayBuffer(8))

/** Hashes a value without an identity. Functions and symbols count only with their type. */
export function hashOfPrimitive(value: unknown): number {
  if (typeof value === 'string') return quickHashOfText(value)
  if (typeof value === 'number' && (value | 0) === value) return mixHash(-2, value)
  if (typeof value === 'boolean') return value ? -3 : -4
  if (typeof value === 'number' && !Number.isNaN(value)) {
    numberBytes.setFloat64(0, value)
    return mixHash(numberBytes.getInt32(0), numberBytes.getInt32(4))
  }
  const hasText = typeof value !== 'function' && typeof value !== 'symbol'
  return mixHash(hashOfText(typeof value), hasText ? hashOfText(String(value)) : 0)
}
