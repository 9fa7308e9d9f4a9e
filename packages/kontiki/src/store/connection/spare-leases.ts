/**
 * Keeps the leases of released locks for reuse. They have no keys, so the next lock can take one,
 * and needs no command to grant or revoke a lease. A spare lease is not renewed, and expires if no
 * lock takes it.
 */
import { assert } from '../../base/assert.ts'
import { defineLimit } from '../../base/limits.ts'

export interface Grant {
  readonly id: bigint
  readonly ttlSeconds: number
  /** When the request for the lease was sent. */
  readonly grantedAt: number
  /** When the last successful request to grant or renew the lease was sent. */
  renewedAt: number
}

/** The most spare leases. Others are revoked, so that a burst of locks leaves few behind. */
const spareLeasesMax = defineLimit('locks.spareLeasesMax', 256, 1)

export class SpareLeases {
  /** The spare leases, in the order of their release. */
  #grants: Grant[] = []

  get isEmpty(): boolean {
    return this.#grants.length === 0
  }

  /** Keeps a lease for the next lock. Returns false if the caller must revoke the lease. */
  add(grant: Grant, now: number): boolean {
    if (this.#grants.length >= spareLeasesMax()) this.#grants = this.#usableGrants(now)
    if (this.#grants.length >= spareLeasesMax() || !isUsable(grant, now)) return false
    assert(!this.#grants.includes(grant), 'two locks never get the same spare lease')
    this.#grants.push(grant)
    return true
  }

  /** Removes and returns a lease with this time to live; null if there is none. */
  take(ttlSeconds: number, now: number): Grant | null {
    const at = this.#grants.findLastIndex((one) => {
      return one.ttlSeconds === ttlSeconds && isUsable(one, now)
    })
    return at < 0 ? null : (this.#grants.splice(at, 1)[0] as Grant)
  }

  /** Removes all spare leases, and returns those that are still within their first TTL. */
  takeAll(now: number): Grant[] {
    const grants = this.#usableGrants(now)
    this.#grants = []
    return grants
  }

  #usableGrants(now: number): Grant[] {
    return this.#grants.filter((grant) => isUsable(grant, now))
  }
}

/**
 * Whether a spare lease may be reused: only within its first TTL. A restored backup can bring back
 * a key of the lease, and that key would block its lock for as long as other locks renew the lease.
 */
function isUsable({ grantedAt, ttlSeconds }: Grant, now: number): boolean {
  return now - grantedAt < 1000 * ttlSeconds
}

/** Whether a lease must be renewed before a lock uses it, so that the lock has nearly its `ttl`. */
export function needsRenewal({ renewedAt, ttlSeconds }: Grant, now: number): boolean {
  return now - renewedAt > (1000 * ttlSeconds) / 10
}
