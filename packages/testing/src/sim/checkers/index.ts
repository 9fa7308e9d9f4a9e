/**
 * The checkers: the five guarantees of Figure 3.2 and the rules behind them, checked after every
 * event.
 */

export { type Activity, defineChecks, takeActivity } from './activity.ts'
export type { CheckedServer } from './checkers.ts'
export { Checkers } from './checkers.ts'
export type { Committed, CommittedLedger, ElectionSafety } from './figure-3-2.ts'
export type { Breach, Invariant } from './invariant-error.ts'
export { InvariantError } from './invariant-error.ts'
export { isQuorum } from './membership.ts'
