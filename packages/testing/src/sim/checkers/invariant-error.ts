/**
 * The error that a checker throws. It has the name of the invariant, and one or two sentences about
 * what was observed.
 */
import { type Checking, defineChecks } from './activity.ts'

const invariants = [
  'election safety',
  'leader append-only',
  'log matching',
  'leader completeness',
  'state machine safety',
  'one vote per term',
  'committed for good',
  'committed on a majority',
  'configurations overlap',
  'true durable match',
  'never backwards',
  'nothing sent before it is durable',
  'durable data is kept',
  'snapshots cover what is committed',
] as const

/** Every checked invariant. The first five are those of Figure 3.2. */
export type Invariant = (typeof invariants)[number] | 'last whole copy is kept'

/** The checks of these events are also counted separately, because the events are rare. */
const rareEvents = ['restart', 'rebuild', 'restored state', 'truncation', 'commit offer'] as const

type CheckName = Invariant | (typeof rareEvents)[number]
export const checking: Checking<CheckName> = defineChecks<CheckName>('Raft', [
  ...invariants,
  ...rareEvents,
])

/** Counts a check of an invariant, and throws if it has found a problem. */
export function verify(invariant: Invariant, problem: string | false): void {
  if (checking(invariant) && problem !== false) throw new InvariantError(invariant, problem)
}

/** A violated guarantee, with what was observed. */
export interface Breach {
  readonly invariant: string
  readonly detail: string
}

export class InvariantError extends Error implements Breach {
  override readonly name = 'InvariantError'
  readonly code = 'INVARIANT_BROKEN'
  readonly invariant: Invariant
  /** What was observed, as text. */
  readonly detail: string

  constructor(invariant: Invariant, detail: string) {
    super(`${invariant}: ${detail}`)
    this.invariant = invariant
    this.detail = detail
  }
}
