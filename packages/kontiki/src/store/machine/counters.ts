/** The values of `increment`: safe integers in decimal digits, which are both JSON and text. */
import { latin1Decode, latin1Encode } from '../../base/bytes.ts'

/** The feature that enables increments with `ifExists`. */
export const refundsFeature = 'refunds'

/** The longest value that is parsed as a counter, so that an increment never reads a large one. */
const counterBytesMax = 32

/** Spaces are allowed around the number, as in JSON. A file often ends with a line break. */
const counterPattern = /^[ \t\r\n]*-?\d+[ \t\r\n]*$/

/** Adds to a stored value, which is null for a missing key. Returns the sum, or an error. */
export function addToCounter(
  value: Uint8Array | null,
  by: number,
): number | 'notInteger' | 'unsafeSum' {
  if (value !== null && value.length > counterBytesMax) return 'notInteger'
  const text = value === null ? '0' : latin1Decode(value)
  if (!counterPattern.test(text) || !Number.isSafeInteger(Number(text))) return 'notInteger'
  // Adding 0 turns -0 into 0.
  const sum = Number(text) + by + 0
  return Number.isSafeInteger(sum) ? sum : 'unsafeSum'
}

export function encodeCounter(count: number): Uint8Array {
  return latin1Encode(String(count))
}
