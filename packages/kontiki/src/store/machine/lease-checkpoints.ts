/**
 * Checkpoints of leases: the leader writes the remaining time of long leases to the log, so that
 * its successor does not reset them to their full TTL.
 *
 * A lease must never end early. So a lease with a checkpoint is renewed only after a command has
 * removed the checkpoint. A delayed command could bring it back, so each command has a round
 * number: the first command of a round to be applied ends the round, and the others have no effect.
 */
import { defineLimit } from '../../base/limits.ts'
import type { Milliseconds, Term } from '../../consensus/raft/index.ts'
import type { LeaseClock } from './lease-clock.ts'
import type { Lease, Leases } from './leases.ts'
import type { CheckpointCommand } from './requests.ts'

export const checkpointsFeature = 'leaseCheckpoints'

/** The interval of the scans of all leases, and the minimum time used before a checkpoint. */
const sweepIntervalMs = defineLimit('leases.sweepIntervalMs', 60_000, 500)

/**
 * A lease gets a checkpoint only after this fraction of its TTL is used. `store.lease` retries a
 * refused renewal after half of that time, so the retry comes before the next checkpoint.
 */
const elapsedTtlShareMin = 0.1

/** The most leases that are examined for one command. */
const examinedLeasesMax = defineLimit('leases.examinedLeasesMax', 4096, 2)

/** How long the leader waits for a checkpoint command to be applied before it sends another. */
const roundTimeoutMs: Milliseconds = 1000

/** The replicated state. The lists have a number for each lease, in the order of their grants. */
export interface Checkpoints {
  readonly round: number
  readonly seconds: readonly number[]
  readonly grantRounds: readonly number[]
}

export class LeaseCheckpoints {
  /** The number of applied checkpoint commands. It is replicated, unlike the other fields. */
  round = 0
  readonly #clock: LeaseClock
  #sweep: Iterator<Lease> | null = null
  #nextSweepMs: Milliseconds = 0
  #nextCommandMs: Milliseconds = 0
  /** The leases with a checkpoint that was proposed in this round, and may still be applied. */
  readonly #proposedLeaseIds = new Set<bigint>()
  /** The leases whose renewal waits for the removal of a checkpoint. */
  readonly #awaitingRemoval = new Set<bigint>()

  constructor(clock: LeaseClock) {
    this.#clock = clock
  }

  /** Forgets the leader's progress. Call it at each change of role. */
  reset(): void {
    this.#sweep = null
    this.#nextSweepMs = 0
    this.#nextCommandMs = 0
    this.#proposedLeaseIds.clear()
    this.#awaitingRemoval.clear()
  }

  capture(leases: readonly Lease[]): Checkpoints {
    const seconds = leases.map((lease) => lease.checkpointSeconds)
    return { round: this.round, seconds, grantRounds: leases.map((lease) => lease.grantRound) }
  }

  /** A lease may be renewed only without a checkpoint. If it has one, schedules its deletion. */
  allowsRenewal({ leaseId, checkpointSeconds }: Lease): boolean {
    if (checkpointSeconds === 0 && !this.#proposedLeaseIds.has(leaseId)) return true
    this.#awaitingRemoval.add(leaseId)
    return false
  }

  /** Returns the command that the leader must propose now, if any. */
  tick(leases: Leases): CheckpointCommand | null {
    const { term, timeMs } = this.#clock
    if (term === null || timeMs < this.#nextCommandMs) return null
    const checkpoints: [bigint, number][] = []
    for (const leaseId of this.#awaitingRemoval) {
      this.#awaitingRemoval.delete(leaseId)
      if (checkpoints.push([leaseId, 0]) === examinedLeasesMax()) break
    }
    for (let left = examinedLeasesMax(); left > 0 && this.#sweep !== null; left--) {
      const next = this.#sweep.next()
      if (next.done === true) this.#sweep = null
      else this.#examineLease(next.value, checkpoints)
    }
    if (checkpoints.length === 0 && !this.#isSweepDue(leases)) return null
    this.#nextCommandMs = timeMs + roundTimeoutMs
    return { kind: 'checkpoint', term, round: this.round, checkpoints }
  }

  /** Applies a command from an entry of `term`. */
  apply(command: CheckpointCommand, term: Term, leases: Leases): void {
    if (command.term !== term || command.round !== this.round) return
    for (const [leaseId, seconds] of command.checkpoints) {
      const lease = leases.get(leaseId)
      // Skip a lease granted in this round: the command may refer to an older one with the same id.
      if (lease !== undefined && lease.grantRound < this.round) lease.checkpointSeconds = seconds
    }
    this.round += 1
    this.#proposedLeaseIds.clear()
    this.#nextCommandMs = 0
    // Scan only after applying a command of this leader's term, so that no older one is pending.
    if (term !== this.#clock.term || !this.#isSweepDue(leases)) return
    this.#sweep = leases.values()
    this.#nextSweepMs = this.#clock.timeMs + sweepIntervalMs()
  }

  #isSweepDue(leases: Leases): boolean {
    return this.#sweep === null && leases.size > 0 && this.#clock.timeMs >= this.#nextSweepMs
  }

  #examineLease(lease: Lease, checkpoints: [bigint, number][]): void {
    const { leaseId, ttlSeconds, checkpointSeconds } = lease
    if (checkpointSeconds > 0) this.#clock.shorten(lease, checkpointSeconds)
    const seconds = Math.max(1, Math.ceil((this.#clock.remainingMs(lease) ?? 0) / 1000))
    const isWorthIt =
      ttlSeconds - seconds >= Math.max(sweepIntervalMs() / 1000, elapsedTtlShareMin * ttlSeconds)
    if (!isWorthIt || seconds === checkpointSeconds) return
    checkpoints.push([leaseId, seconds])
    this.#proposedLeaseIds.add(leaseId)
  }
}
