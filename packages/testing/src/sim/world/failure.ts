/**
 * Failures of a run: violated invariants, errors that no simulated fault explains, and broken
 * promises to clients.
 */
import { AssertionError } from 'kontiki/internal/base/assert.js'
import type { Milliseconds, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { type Invariant, InvariantError } from '../checkers/index.ts'
import { Simulation } from '../time/simulation.ts'
import { FaultRecord } from './fault-record.ts'

export type Broken =
  | Invariant
  /** An assertion in Kontiki's own code failed. */
  | 'assertion'
  /** A server reports that a peer violates Raft's rules, or has lost acknowledged data. */
  | 'no server contradicts Raft'
  /** A server stopped or did not start, and no fault explains it. */
  | 'a server stops only for a reason'
  | 'a full disk stops no server'
  /** The answer to a client does not match what happened to its proposal. */
  | 'promises are kept'
  | 'linearizability'
  /** No order of the SQL transactions explains what they have read and written. */
  | 'serializability'
  /** A client read or wrote a key without the permission. */
  | 'permissions hold'
  /** A client's command was applied twice, was lost, or got a wrong answer. */
  | 'exactly once'
  /** A watch missed or repeated a change, or reported a wrong one. */
  | 'watches are complete'
  /** A lease ended before its TTL had passed, or did not end after it. */
  | 'leases last'
  /** Two programs held a lock at once, or one held it for too long after its key was deleted. */
  | 'one holder'
  | 'fencing tokens rise'
  /** A lock was still taken some time after its holder had closed the store. */
  | 'close releases locks'
  /** A periodic task (`every`) ran twice in an interval, or was skipped without an error. */
  | 'one run in each interval'
  /** A queued job was lost or stuck, failed too early, or finished without its writes. */
  | 'no job is lost'
  /** A job started before its time, or more often than its attempts allow. */
  | 'jobs start as allowed'
  /** `observe` reported a state that never existed, or missed the final state. */
  | 'observe reports the state'
  /** Two servers have different outcomes for the same entry. */
  | 'one outcome on all servers'
  /** A server connected to, obeyed or added a peer that must not be a member. */
  | 'strangers stay outside'
  /** An instance bootstrapped a second cluster, although its DNS look-up had found the first. */
  | 'one cluster'
  /** A needed voter was removed or lost its vote, or an instance reported readiness too early. */
  | 'seats are kept'
  /** A majority was healed, but the cluster did not recover within the time limit. */
  | 'liveness'

export interface Failure {
  readonly broken: Broken
  /** What was observed, as text. */
  readonly detail: string
  readonly atMs: Milliseconds
  /** Stack trace, for assertions and unexpected errors. */
  readonly stack: string | null
}

/** A simulation that stops at its first failure. */
export class CheckedSimulation extends Simulation {
  failure: Failure | null = null
  readonly faults: FaultRecord = new FaultRecord(this)

  override step(): boolean {
    const hasRun = super.step()
    this.faults.observe()
    return hasRun
  }

  /** Runs all events up to this time, or until the run fails. */
  run(until: Milliseconds): void {
    this.guard(() => this.runUntil(until, () => this.failure !== null))
  }

  fail(broken: Broken, detail: string): void {
    this.failure ??= { broken, detail, atMs: this.now, stack: null }
  }

  /** Runs an action, unless the run has failed. An exception becomes the failure. */
  guard(action: () => unknown): void {
    try {
      if (this.failure === null) action()
    } catch (error) {
      this.failure ??= failureOf(error, this.now, null)
    }
  }
}

/** Converts an exception thrown during an event into a failure. */
export function failureOf(error: unknown, atMs: Milliseconds, server: ServerId | null): Failure {
  const where = server === null ? '' : `on ${server}, `
  if (error instanceof InvariantError) {
    return { broken: error.invariant, detail: error.detail, atMs, stack: null }
  }
  if (error instanceof BrokenPromise) {
    return { broken: 'promises are kept', detail: error.message, atMs, stack: null }
  }
  if (error instanceof AssertionError) {
    const detail = where + error.message
    return { broken: 'assertion', detail, atMs, stack: error.stack ?? null }
  }
  const text = error instanceof Error ? `${error.name}: ${error.message}` : String(error)
  const stack = error instanceof Error ? (error.stack ?? null) : null
  return { broken: 'a server stops only for a reason', detail: where + text, atMs, stack }
}

/** Thrown when the answer to a client contradicts what happened to its request. */
export class BrokenPromise extends Error {
  override readonly name = 'BrokenPromise'
}
