/** The leases of one connection: grants them, shares them among locks, and revokes them. */

import type { CallClock, OperationSettings } from '../../api/calls/index.ts'
import { waitAtMost, withoutRequestSpans } from '../../api/runtime/index.ts'
import { BusyMap } from '../../base/busy-map.ts'
import { lockLeaseId } from '../machine/index.ts'
import { StoreError } from '../protocol/index.ts'
import type { WatchStartRevisions } from '../watches/index.ts'
import type { StoreConnection } from './connection.ts'
import { secondsOf } from './durations.ts'
import { LateRevocations } from './late-revocations.ts'
import { Lease } from './lease.ts'
import { isTemporary } from './retry.ts'
import { type Grant, needsRenewal, SpareLeases } from './spare-leases.ts'

/** How long `close` waits for the holders of locks, whose signals it has aborted. */
const lockHoldersTimeoutMs = 5000

/** How long `close` waits for the revocation of the leases. Otherwise they expire. */
const revocationsTimeoutMs = 1000

/** A failed lock call waits at most this long for the deletion of its keys. */
export const keyCleanupTimeoutMs = 250

/** The lock or election that a lease is for. */
interface LockLeaseHooks {
  /** Checks the lock's keys at each renewal. A rejection with `leaseNotFound` ends the lease. */
  confirm(timeoutMs: number): Promise<void>
  /**
   * Deletes the lease's keys instead of revoking the lease. Resolves with true if no key is left
   * and no put of one is in flight, so that another lock can reuse the lease.
   */
  readonly release?: (() => Promise<boolean>) | undefined
  /** Called when the lease is closed or lost. */
  stopped(): void
  /** Called once the grant or renewal is sent, so that the lock can put its keys at once. */
  readonly requested?: ((leaseId: bigint) => void) | undefined
  /** If true, the lock gets a new lease even if there is a spare one. */
  readonly needsGrant: boolean
}

/** A lease that may still exist. */
interface OpenLease {
  readonly grant: Grant
  readonly isForLock: boolean
  /** Resolves when the action that uses the lease has ended; null if there is no action. */
  used: Promise<unknown> | null
}

/** By the clock of this process, the lease cannot end before this time. */
function expiryOf(grant: Grant): number {
  return grant.renewedAt + grant.ttlSeconds * 1000
}

export class Leases {
  /** Receives each time until which a holder relies on its lease. Simulations check it. */
  onExtended: ((id: bigint, validUntil: number) => void) | undefined
  readonly #connection: StoreConnection
  readonly #watchStarts: WatchStartRevisions
  readonly #leases = new BusyMap<Lease, OpenLease>()
  /** The leases with a pending grant or renewal, for which a lock has already sent its keys. */
  readonly #pendingGrants = new Set<Grant>()
  readonly #spareLeases = new SpareLeases()
  readonly #lateRevocations: LateRevocations
  /** This clock includes the suspends of the host, because a lease also ages during those. */
  readonly #clock: CallClock = {
    now: () => this.#connection.runtime.now() + this.suspendedMs,
    after: (ms, action) => this.#connection.runtime.after(ms, action),
  }

  constructor(connection: StoreConnection, watchStarts: WatchStartRevisions) {
    this.#connection = connection
    this.#watchStarts = watchStarts
    this.#lateRevocations = new LateRevocations(connection, (id) => this.#sendRevocation(id))
  }

  /** Whether `close` has nothing to revoke. */
  get isEmpty(): boolean {
    return this.#leases.size + this.#pendingGrants.size === 0 && this.#spareLeases.isEmpty
  }

  /** The total time of the host's suspends. A wall clock that is set forward counts too. */
  get suspendedMs(): number {
    return this.#connection.runtime.suspendedMs?.() ?? 0
  }

  /** Grants a lease, and renews it until it is closed. */
  async open(
    ttl: number | string,
    settings?: OperationSettings,
    lock?: LockLeaseHooks,
  ): Promise<Lease> {
    const ttlSeconds = secondsOf('ttl', ttl)
    this.#connection.closed.throwIfAborted()
    const takesSpare = lock?.release !== undefined && !lock.needsGrant
    const spare = takesSpare ? await this.#takeSpare(ttlSeconds, lock, settings) : null
    const grant = spare ?? (await this.#grant(ttlSeconds, lock, settings))
    // If the store has closed meanwhile, just throw: the lease is revoked, or is empty and expires.
    this.#connection.closed.throwIfAborted()
    const lease = new Lease(grant.id, ttlSeconds * 1000, grant.renewedAt, this.#connection.closed, {
      runtime: this.#clock,
      renew: async (timeoutMs) => {
        await Promise.all([
          this.#renew(grant, { timeoutMs }),
          withoutRequestSpans(() => lock?.confirm(timeoutMs)),
        ])
      },
      revoke: () => this.#endLease(grant, lock),
      stopped: lock?.stopped,
      extended: this.onExtended,
      ended: () => this.#leases.delete(lease),
    })
    this.#leases.set(lease, { grant, isForLock: lock !== undefined, used: null })
    return lease
  }

  async #grant(
    ttlSeconds: number,
    lock: LockLeaseHooks | undefined,
    settings?: OperationSettings,
  ): Promise<Grant> {
    const id = lock
      ? lockLeaseId(this.#connection.runtime.leaseId())
      : this.#connection.runtime.leaseId()
    const grantedAt = this.#clock.now()
    const grant = { id, ttlSeconds, grantedAt, renewedAt: grantedAt }
    const command = { kind: 'grantLease', leaseId: id, ttlSeconds } as const
    await this.#awaitWhilePuttingKeys(grant, lock, this.#connection.propose(command, settings))
    return grant
  }

  /** Lets the lock put its keys while `request` is pending. Revokes the lease if that fails. */
  async #awaitWhilePuttingKeys(
    grant: Grant,
    lock: LockLeaseHooks | undefined,
    request: Promise<unknown>,
  ): Promise<void> {
    if (lock?.requested === undefined) return void (await request)
    lock.requested(grant.id)
    this.#pendingGrants.add(grant)
    try {
      await request
    } catch (error) {
      await waitAtMost(
        this.#clock,
        keyCleanupTimeoutMs,
        this.#revoke(grant).catch(() => {}),
      )
      throw error
    } finally {
      this.#pendingGrants.delete(grant)
    }
  }

  async #renew(grant: Grant, settings?: OperationSettings): Promise<void> {
    const sentAt = this.#clock.now()
    const renewal = { kind: 'renewLease', leaseId: grant.id } as const
    // Spans of renewals would keep extending the trace that granted the lease.
    await withoutRequestSpans(() => this.#connection.ask(renewal, settings))
    grant.renewedAt = sentAt
  }

  async #takeSpare(
    ttlSeconds: number,
    lock: LockLeaseHooks,
    settings?: OperationSettings,
  ): Promise<Grant | null> {
    const grant = this.#spareLeases.take(ttlSeconds, this.#clock.now())
    if (grant === null || !needsRenewal(grant, this.#clock.now())) return grant
    try {
      await this.#awaitWhilePuttingKeys(grant, lock, this.#renew(grant, settings))
      return grant
    } catch (error) {
      if (error instanceof StoreError) return null
      throw error
    }
  }

  async #endLease(grant: Grant, lock: LockLeaseHooks | undefined): Promise<void> {
    if (lock?.release !== undefined && !this.#connection.closed.aborted) {
      const hasNoKeys = await lock.release().catch(() => null)
      // The release has failed. Revoke in the background, so the caller does not wait again.
      if (hasNoKeys === null) return void this.#revoke(grant).catch(() => {})
      if (
        hasNoKeys &&
        !this.#connection.closed.aborted &&
        this.#spareLeases.add(grant, this.#clock.now())
      )
        return
    }
    await this.#revoke(grant)
  }

  #revoke({ id }: Grant): Promise<void> {
    return this.#lateRevocations.revoke(id)
  }

  async #sendRevocation(leaseId: bigint): Promise<void> {
    // A starting watch must report the keys that this deletes. A revocation's result does not show
    // whether it deleted any, so first read the current revision, as a bound for the watch's start.
    if (this.#watchStarts.isWaiting) await this.#connection.ask({ kind: 'stats' })
    await this.#connection.propose({ kind: 'revokeLease', leaseId, term: null })
  }

  /** Runs an action, and then closes the lease. Closing the store waits for the action. */
  async holding<Result>(lease: Lease, action: () => Promise<Result> | Result): Promise<Result> {
    let end = (): void => {}
    const used = new Promise<void>((resolve) => {
      end = resolve
    })
    const open = this.#leases.get(lease)
    if (open !== undefined) open.used = used
    try {
      return await action()
    } finally {
      end()
      await lease.close()
    }
  }

  /** Revokes all leases. Each wait has a timeout, as an action may never end, or await `close`. */
  async close(): Promise<void> {
    const unused = [...this.#spareLeases.takeAll(this.#clock.now()), ...this.#pendingGrants]
    const leases = this.#leases.entries()
    const revocations = unused.map((grant) =>
      withoutRequestSpans(() => this.#revoke(grant)).catch(() => {}),
    )
    const closedByMs = this.#clock.now() + lockHoldersTimeoutMs + revocationsTimeoutMs
    const renewals = new AbortController()
    const released = leases.map(async ([lease, { grant, isForLock, used }]) => {
      // If the renewals fail, the lock may expire. Its signal has aborted already.
      if (isForLock && used !== null) {
        this.#keepUntil(grant, closedByMs, renewals.signal).catch((error) => {
          if (error instanceof StoreError) this.#leases.delete(lease)
        })
      }
      await used
      revocations.push(lease.close())
    })
    await waitAtMost(this.#clock, lockHoldersTimeoutMs, Promise.all(released))
    renewals.abort()
    await waitAtMost(this.#clock, revocationsTimeoutMs, Promise.all(revocations))
  }

  /** Whether a lease that `close` has stopped can neither have expired nor have been revoked. */
  outlastsClose(lease: Lease): boolean {
    const open = this.#leases.get(lease)
    return open !== undefined && this.#clock.now() < expiryOf(open.grant)
  }

  /** Renews a lease until it lasts to `untilMs`. A `Lease` stops renewing when its store closes. */
  async #keepUntil(grant: Grant, untilMs: number, signal: AbortSignal): Promise<void> {
    const ttlMs = grant.ttlSeconds * 1000
    while (expiryOf(grant) < untilMs) {
      const dueAt = grant.renewedAt + ttlMs / 3
      await this.#connection.sleep(Math.max(0, dueAt - this.#clock.now()), signal)
      try {
        await this.#renew(grant, { signal, timeoutMs: Infinity })
      } catch (error) {
        if (error instanceof StoreError || !isTemporary(error)) throw error
        await this.#connection.sleep(ttlMs / 20, signal)
      }
    }
  }
}
