/**
 * The error that a checker throws. It has the name of the invariant, and one or two sentences about
 * what was observed.
 */

/** Every checked invariant. The first five are those of Figure 3.2. */
export type Invariant =
  | 'election safety'
  | 'leader append-only'
  | 'log matching'
  | 'leader completeness'
  | 'state machine safety'
  | 'one vote per term'
  | 'committed for good'
  | 'committed on a majority'
  | 'configurations overlap'
  | 'true durable match'
  | 'never backwards'
  | 'nothing sent before it is durable'
  | 'durable data is kept'
  | 'last whole copy is kept'
  | 'snapshots cover what is committed'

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
