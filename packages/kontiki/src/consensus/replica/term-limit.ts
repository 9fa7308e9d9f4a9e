/**
 * Protection against impossible terms. Terms are safe integers, and each election needs a higher
 * one. If a damaged message or a faulty peer raised the term to the largest safe integer, the
 * cluster could never elect a leader again.
 *
 * An election takes at least a millisecond, so a cluster cannot have had more elections than
 * milliseconds have passed since 1970. This is the limit, and it rises faster than terms do. If the
 * servers' clocks differ by an hour, the servers may disagree about a term after such an attack,
 * for an hour at most.
 */
import type { Message, Milliseconds, Term } from '../raft/index.ts'

/** Added to the highest accepted term, for hosts whose clock starts at 0. Enough for years. */
const termLimitMargin: Term = 2 ** 32

/** Returns the highest term that a server accepts at this time of its clock. */
export function termMaxAt(now: Milliseconds): Term {
  return termLimitMargin + Math.floor(now)
}

export function hasPlausibleTerm({ term }: Message, now: Milliseconds): boolean {
  return term <= termMaxAt(now)
}
