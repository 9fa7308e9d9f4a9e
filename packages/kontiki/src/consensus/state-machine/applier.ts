/**
 * Applies committed entries to a state machine, in order and each once. It checks the order itself,
 * because a missing or repeated entry would make this server's state differ from the others.
 */

import { assert, broken } from '../../base/assert.ts'
import { KontikiError } from '../../base/errors.ts'
import type { Entry, LogIndex, Term } from '../raft/index.ts'
import type { SessionMachine } from './session-machine.ts'
import type { Outcome } from './state-machine.ts'

/**
 * Thrown when the state machine fails for a reason that may affect only this server. The server
 * stops before it answers the command. `cause` is the original error.
 */
export class ApplyError extends KontikiError<'APPLY_FAILED'> {
  static override readonly brand: string = 'kontiki.ApplyError'
  override readonly name = 'ApplyError'
  declare readonly code: 'APPLY_FAILED'
  readonly index: LogIndex

  constructor(entry: Entry, cause: unknown) {
    const reason = cause instanceof Error ? cause.message : String(cause)
    super(
      'APPLY_FAILED',
      'unknown',
      `the state machine failed at entry ${entry.index} of term ${entry.term}: ${reason}`,
      cause,
    )
    this.index = entry.index
  }
}

export class Applier {
  readonly #machine: SessionMachine
  #lastApplied: LogIndex = 0
  #lastAppliedTerm: Term = 0
  #hasFailed = false

  constructor(machine: SessionMachine) {
    this.#machine = machine
  }

  /** Index of the last entry included in the state; 0 before the first. */
  get lastApplied(): LogIndex {
    return this.#lastApplied
  }

  /** The term of the entry at `lastApplied`, at which a snapshot that is taken now ends. */
  get lastAppliedTerm(): Term {
    return this.#lastAppliedTerm
  }

  /** Digest of all applied entries; see {@link SessionMachine.digest}. */
  get digest(): number {
    return this.#machine.digest
  }

  /** Applies one entry. If this throws {@link ApplyError}, the applier cannot be used any more. */
  apply(entry: Entry): Outcome {
    for (;;) {
      const outcome = this.applyStep(entry)
      if (outcome !== null) return outcome
    }
  }

  /** Like `apply`, but returns null if the entry needs more steps. Then call it again. */
  applyStep(entry: Entry): Outcome | null {
    assert(!this.#hasFailed, 'nothing is applied after a failure')
    if (entry.index !== this.#lastApplied + 1) broken(`${entry.index} follows ${this.#lastApplied}`)
    assert(entry.term >= this.#lastAppliedTerm, 'terms only grow along the log')
    let outcome: Outcome | null
    try {
      outcome = this.#machine.applyStep(entry)
    } catch (cause) {
      this.#hasFailed = true
      throw new ApplyError(entry, cause)
    }
    if (outcome === null) return null
    this.#lastApplied = entry.index
    this.#lastAppliedTerm = entry.term
    return outcome
  }

  /** Moves `lastApplied` to the last entry of a restored snapshot. It must not move back. */
  restored(index: LogIndex, term: Term): void {
    assert(index >= this.#lastApplied, `a snapshot at ${index} is not behind ${this.#lastApplied}`)
    this.#lastApplied = index
    this.#lastAppliedTerm = term
  }
}
