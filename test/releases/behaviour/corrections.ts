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
export const corrections: Readonly<Record<string, Correction>> = {}

/** Fields that the results of calls have gained. The comparison leaves them out. */
export const addedFields: readonly string[] = []
