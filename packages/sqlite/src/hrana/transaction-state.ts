/** The states of a stream's transaction, and their transitions. */
import { assert } from 'kontiki/internal/base/assert.js'
import type { OpenTransaction } from '../client/transaction.ts'

export interface Open {
  readonly kind: 'open'
  readonly transaction: OpenTransaction
  readonly isReadOnly: boolean
  /** The savepoints, if SAVEPOINT has begun the transaction. Releasing the first commits it. */
  readonly savepoints: string[] | null
}

export type State =
  /**
   * As `autocommit`, but ROLLBACK succeeds, since its error would hide the one that has caused it.
   * A stream begins here, because some clients follow a failed COMMIT with ROLLBACK on a new one.
   */
  | { readonly kind: 'clean' }
  | { readonly kind: 'autocommit' }
  | Open
  /** The rest of the request was meant for the transaction, so it fails too. */
  | { readonly kind: 'beginFailed'; readonly error: unknown }
  /** The transaction is lost. Statements fail until the client ends it, or they would commit. */
  | { readonly kind: 'aborted'; readonly error: unknown }
  /** As `aborted`, for the rest of the request whose COMMIT has failed. */
  | { readonly kind: 'commitFailed'; readonly error: unknown }
  /**
   * The client has received the error of its COMMIT. SQLite can keep such a transaction open, so
   * writes still fail. But Go's client sends no ROLLBACK, so queries and BEGIN succeed.
   */
  | { readonly kind: 'ended'; readonly error: unknown }

const transitions: Readonly<Record<State['kind'], readonly State['kind'][]>> = {
  clean: ['autocommit', 'beginFailed', 'aborted'],
  autocommit: ['open', 'beginFailed'],
  open: ['autocommit', 'aborted', 'commitFailed'],
  beginFailed: ['autocommit', 'clean'],
  aborted: ['autocommit', 'commitFailed'],
  commitFailed: ['autocommit', 'ended'],
  ended: ['autocommit'],
}

export class TransactionState {
  #current: State = { kind: 'clean' }

  get current(): State {
    return this.#current
  }

  get isAutocommit(): boolean {
    return this.#current.kind === 'clean' || this.#current.kind === 'autocommit'
  }

  enter(next: State): void {
    const { kind } = this.#current
    assert(transitions[kind].includes(next.kind), `a stream may go from ${kind} to ${next.kind}`)
    this.#current = next
  }

  /** Follows the last statement of a request. The client sees its errors before it sends more. */
  endRequest(closesStream: boolean): void {
    const state = this.#current
    if (!('error' in state)) return
    // The clients for Rust and Python apply this request's `get_autocommit` to their next stream.
    if (closesStream) this.enter({ kind: 'autocommit' })
    else if (state.kind === 'beginFailed') this.enter({ kind: 'clean' })
    else if (state.kind === 'commitFailed') this.enter({ kind: 'ended', error: state.error })
  }
}
