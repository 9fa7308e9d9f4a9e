/**
 * The clocks by which a leader expires leases and keys. They differ between the servers, and change
 * the store only through the commands that the leader proposes.
 */
import type { Milliseconds, Term } from '../../consensus/raft/index.ts'
import type { Expiries } from './expiries.ts'
import { ExpiryClock } from './expiry-clock.ts'
import { LeaseCheckpoints } from './lease-checkpoints.ts'
import { LeaseClock } from './lease-clock.ts'
import type { Leases } from './leases.ts'
import type { StoreCommand, StoreResult } from './requests.ts'
import { refusal } from './results.ts'

/** The parts of the store that the clocks read. A restore replaces the leases and the expiries. */
interface ClockedStore {
  leases(): Leases
  expiries(): Expiries
  hasCheckpoints(): boolean
  /** Identifies the command that is being executed in steps; null if there is none. */
  commandInProgress(): object | null
}

export class LeaderClocks {
  readonly leases: LeaseClock = new LeaseClock()
  readonly checkpoints: LeaseCheckpoints = new LeaseCheckpoints(this.leases)
  readonly expiry: ExpiryClock
  /** Whether the store is restoring a snapshot. */
  isRestoring = false
  /** Whether the store is deleting expired keys. */
  isExpiring = false
  readonly #store: ClockedStore
  #commandAtLastTick: object | null = null

  constructor(store: ClockedStore) {
    this.#store = store
    this.expiry = new ExpiryClock(store.expiries)
  }

  /** Starts the timers of all leases in this term, or stops them if `term` is null. */
  lead(term: Term | null): void {
    this.leases.lead(term, this.#store.leases().values())
    this.checkpoints.reset()
  }

  /** Returns up to `wanted` commands that revoke expired leases, and a checkpoint if one is due. */
  tick(nowMs: Milliseconds, wanted: number): StoreCommand[] {
    const command = this.#store.commandInProgress()
    // Pause the lease timers during a long command or a restore, as renewals cannot be answered.
    const isLong = command !== null && command === this.#commandAtLastTick
    if (isLong || this.isRestoring || this.isExpiring) this.leases.skip(nowMs)
    this.#commandAtLastTick = command
    const { term } = this.leases
    const commands = this.leases
      .tick(nowMs, wanted)
      .map((leaseId): StoreCommand => ({ kind: 'revokeLease', leaseId, term }))
    const checkpoint = this.#store.hasCheckpoints() && this.checkpoints.tick(this.#store.leases())
    return checkpoint ? [...commands, checkpoint] : commands
  }

  get hasLeasesDue(): boolean {
    return this.leases.term !== null && this.leases.isBehind
  }

  /**
   * Delays a query until its expired keys are deleted. Readers still see those keys until the
   * deleting command has ended, so the query also waits for the end of that command.
   */
  delayQuery(bytes: Uint8Array): (() => boolean) | null {
    const haveKeysLeft = this.expiry.delay(bytes)
    if (haveKeysLeft === null) return this.isExpiring ? () => true : null
    let hadLeft = false
    return () => {
      if (hadLeft) return true
      hadLeft = haveKeysLeft()
      return hadLeft && !this.isExpiring
    }
  }

  /** Resets a lease's remaining time to its full TTL. */
  renewLease(leaseId: bigint, revision: number): StoreResult {
    if (this.leases.term === null) return refusal('notLeader')
    const lease = this.#store.leases().get(leaseId)
    if (lease === undefined || !this.leases.renew(lease)) return refusal('leaseNotFound')
    // The lease's checkpoint must be removed first. `notLeader` makes the client retry.
    if (!this.checkpoints.allowsRenewal(lease)) return refusal('notLeader')
    return this.describeLease(leaseId, revision)
  }

  /** Returns the times of a lease, without its keys. */
  describeLease(leaseId: bigint, revision: number): StoreResult {
    const lease = this.#store.leases().get(leaseId)
    if (lease === undefined) return refusal('leaseNotFound')
    const remainingMs = this.leases.remainingMs(lease)
    return { kind: 'lease', revision, ttlSeconds: lease.ttlSeconds, remainingMs, keys: [] }
  }
}
