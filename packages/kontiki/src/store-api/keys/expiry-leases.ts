/**
 * The leases that replace the expiries of keys until `expiringKeys` is active. A lease takes space
 * until it ends, even if its key was written again or deleted. So keys that end at about the same
 * time share one, and the number of leases does not follow the number of writes.
 */
import { Deadline, type ProposeSettings } from '../../library/index.ts'
import type { StoreConnection } from '../connection/connection.ts'

/** A shorter time to live gets a lease of its own, which is more exact and soon gone. */
const sharedTtlMsMin = 5000

/** The end of a key is rounded up by at most this share of its time to live, or by `msMin`. */
const rounding = { share: 0.01, msMin: 512 }

/** The most writes for one lease, because access control checks all its keys at each write. */
const writesMax = 1000

interface ExpiryLease {
  readonly ttlMs: number
  readonly leaseId: bigint
  readonly granted: Promise<bigint>
  /** The deadline of the call that has requested the lease. */
  readonly deadline: Deadline
  writes: number
}

export class ExpiryLeases {
  readonly #connection: StoreConnection
  /** The shared leases, by their end on the program's monotonic clock. */
  readonly #shared = new Map<number, ExpiryLease>()

  constructor(connection: StoreConnection) {
    this.#connection = connection
  }

  /** Returns a lease that lasts at least `ttlMs`, and is not renewed. */
  async leaseFor(ttlMs: number, settings: ProposeSettings): Promise<bigint> {
    const { runtime, timeoutMs } = this.#connection
    const deadline = Deadline.start(settings, runtime, timeoutMs)
    if (ttlMs < sharedTtlMsMin) return this.#grant(ttlMs, deadline).granted
    const lease = this.#sharedLease(ttlMs, deadline)
    if (lease.deadline === deadline) return lease.granted
    const problem = 'the cluster has not granted a lease for the key'
    return deadline.within(lease.granted, problem).catch((error) => {
      if (deadline.isOver || !lease.deadline.isOver) throw error
      return this.leaseFor(ttlMs, deadline.settings)
    })
  }

  /** Takes back a result of `leaseFor` that was not used. Revokes a lease that no write has. */
  release(leaseId: bigint | null): void {
    for (const [endMs, lease] of this.#shared) {
      if (lease.leaseId !== leaseId || --lease.writes > 0) continue
      this.#shared.delete(endMs)
      // If this fails, the lease ends with its time to live.
      this.#connection.propose({ kind: 'revokeLease', leaseId, term: null }).catch(() => {})
    }
  }

  /** Stops using the current leases, because one of them was revoked, or lost in a restore. */
  forget(): void {
    this.#shared.clear()
  }

  #sharedLease(ttlMs: number, deadline: Deadline): ExpiryLease {
    // The step is a power of two, so that different times to live reach the same ends.
    const stepMs = Math.max(rounding.msMin, 2 ** Math.floor(Math.log2(rounding.share * ttlMs)))
    const nowMs = this.#connection.runtime.now()
    const endMs = Math.ceil((nowMs + ttlMs) / stepMs) * stepMs
    const known = this.#shared.get(endMs)
    // A new leader may have restarted the lease, so its whole time must suit the key.
    if (known && known.ttlMs <= ttlMs + stepMs && known.writes++ < writesMax) return known
    for (const end of this.#shared.keys()) if (end < nowMs) this.#shared.delete(end)
    const lease = this.#grant(endMs - nowMs, deadline)
    lease.granted.catch(() => this.#shared.get(endMs) === lease && this.#shared.delete(endMs))
    this.#shared.set(endMs, lease)
    return lease
  }

  #grant(ttlMs: number, deadline: Deadline): ExpiryLease {
    const leaseId = this.#connection.runtime.leaseId()
    const grant = { kind: 'grantLease', leaseId, ttlSeconds: Math.ceil(ttlMs / 1000) } as const
    const granted = this.#connection.propose(grant, deadline.settings).then(() => leaseId)
    return { ttlMs, leaseId, granted, deadline, writes: 1 }
  }
}
