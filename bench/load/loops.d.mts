/** The types of loops.mjs. */

export interface Measured {
  readonly perSecond: number
  readonly failed: number
}

export function closedLoop(settings: {
  inFlight: number
  warmUpMs: number
  measureMs: number
  operation: () => Promise<unknown>
}): Promise<Measured>
