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
  'watch of a value of 3 MiB': {
    fault: 'With a thread, the watch ended at a value that the store had accepted.',
    result: '["put", "delete"]',
  },
  'a lock named by an object with toString': {
    fault: 'The name was refused, although it worked in 0.2.1.',
    result: '"held"',
  },
  'an assignment to the signal of a lock': {
    fault: 'The assignment threw, although it worked in 0.2.1.',
    result: 'true',
  },
  'retry of an action that deletes its own lock': {
    fault: 'The finished action was repeated without end.',
    result: '{result: {deleted: 1, revision: number}, runs: 1}',
  },
}

/** Fields that the results of calls have gained. The comparison leaves them out. */
export const addedFields: readonly string[] = ['expiresAt']
