/** The rules for the headers of a request (RFC 9113, sections 8.2 and 8.3). */
import type { HeaderField } from './hpack.ts'

/** A bit for each pseudo-header, to detect missing and repeated ones. */
const pseudoHeaders: ReadonlyMap<string, number> = new Map([
  [':method', 1],
  [':scheme', 2],
  [':path', 4],
  [':authority', 8],
])
const requiredPseudoHeaderBits = 1 | 2 | 4

/** Headers about a connection of HTTP/1.1, which HTTP/2 forbids. */
export const connectionHeaders: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'transfer-encoding',
  'upgrade',
])

/** Visible ASCII without capitals and colons. */
const validName = /^[!-9;-@[-~]+$/
const invalidValue = /[\0\r\n]/

export function isWellFormed(fields: readonly HeaderField[]): boolean {
  let seen = 0
  let hasOthers = false
  for (const { name, value } of fields) {
    const bit = pseudoHeaders.get(name)
    if (invalidValue.test(value)) return false
    if (bit !== undefined) {
      if (
        hasOthers ||
        (seen & bit) !== 0 ||
        (value === '' && (bit & requiredPseudoHeaderBits) !== 0)
      )
        return false
      seen |= bit
    } else {
      hasOthers = true
      if (!validName.test(name) || connectionHeaders.has(name)) return false
      if (name === 'te' && value !== 'trailers') return false
    }
  }
  return (seen & requiredPseudoHeaderBits) === requiredPseudoHeaderBits
}
