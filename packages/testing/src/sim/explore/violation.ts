/** A broken guarantee, which ends a search. */
import type { Breach } from '../checkers/index.ts'

export class Violation extends Error {
  readonly breach: Breach

  constructor(invariant: string, detail: string) {
    super(`${invariant}: ${detail}`)
    this.breach = { invariant, detail }
  }
}

/** Returns the breach that an error reports. Any other error is thrown again. */
export function breachOf(error: unknown): Breach {
  if (error instanceof Violation) return error.breach
  throw error
}
