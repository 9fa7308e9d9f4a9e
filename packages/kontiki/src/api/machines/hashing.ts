/** The 32-bit hashes from which the digests of a state are made. Stored digests depend on them. */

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

/** Hashes a value without an identity. Functions and symbols count only with their type. */
export function hashOfPrimitive(value: unknown): number {
  if (typeof value === 'string') return hashOfText(value)
  if (typeof value === 'number' && (value | 0) === value) return mixHash(-2, value)
  const hasText = typeof value !== 'function' && typeof value !== 'symbol'
  return mixHash(hashOfText(typeof value), hasText ? hashOfText(String(value)) : 0)
}
