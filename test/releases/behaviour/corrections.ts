/**
 * The differences from the last recorded release that the test accepts. Empty these lists when a
 * release is recorded. A new method needs no entry.
 */

interface Correction {
  /** Why the result of the last release was wrong. */
  readonly fault: string
  /** The right result, as the failing test prints it. */
  readonly result: string
}

/** Corrected wrong results, by the name of their case. */
export const corrections: Readonly<Record<string, Correction>> = {
  'the context of concurrent updates': {
    fault: 'All functions ran in the context of the first caller.',
    result: '["ada", "bob", "eve"]',
  },
  'update leaves a missing key undefined': {
    fault: 'The call was refused, although it worked in 0.2.1.',
    result: '[undefined, undefined]',
  },
}

/** Fields that the results of calls have gained. The comparison leaves them out. */
export const addedFields: readonly string[] = ['expiresAt']
