/** A lease as its owner sees it: renewed in the background, with a signal for its loss. */

import { type CallClock, onAbort } from '../../api/calls/index.ts'
import { assert } from '../../base/assert.ts'
import { StoreError } from '../protocol/index.ts'

interface LeaseActions {
  readonly runtime: CallClock
  /** Rejects if the lease was not renewed. */
  renew(timeoutMs: number): Promise<void>
  revoke(): Promise<void>
  /** Called when the lease is closed or lost, before its signal aborts. */
  readonly stopped?: (() => void) | undefined
  readonly extended?: ((id: bigint, validUntil: number) => void) | undefined
  /** Called once the lease is revoked or lost, and needs no further request. */
  ended?(): void
}

/** The abort reason of closed leases. One shared error avoids capturing a stack for each lock. */
const leaseClosedError = new StoreError('leaseNotFound')

/**
 * A lease, returned by `store.lease`. It is renewed until it is closed. Keys that were put with it
 * are deleted when it ends.
 */
export class Lease {
  /** Identifies the lease. The keys that are attached to it have this `leaseId`. */
  readonly id: bigint
  readonly #ttlMs: number
  readonly #actions: LeaseActions
  /** Created on first use, because a signal is costly and most short locks never read theirs. */
  #controller: AbortController | null = null
  /** Why the lease has ended; null until then. */
  #endReason: { readonly reason: unknown } | null = null
  /** By the clock of this process, the lease cannot end before this time. */
  #validUntil = 0
  #isLost = false
  #revocation: Promise<void> | null = null
  #cancelDeadline = (): void => {}
  #cancelRenewal = (): void => {}
  #removeCloseListener = (): void => {}

  /** Use `store.lease`. */
  constructor(
    id: bigint,
    ttlMs: number,
    grantedAt: number,
    storeClosed: AbortSignal,
    actions: LeaseActions,
  ) {
    this.id = id
    this.#ttlMs = ttlMs
    this.#actions = actions
    this.#extend(grantedAt)
    this.#removeCloseListener = onAbort(storeClosed, () => this.#stop(storeClosed.reason))
  }

  /** Aborts when the lease is closed, or lost because it could not be renewed in time. */
  get signal(): AbortSignal {
    if (this.#controller === null) {
      this.#controller = new AbortController()
      if (this.#endReason !== null) this.#controller.abort(this.#endReason.reason)
    }
    return this.#controller.signal
  }

  /**
   * Whether the lease cannot have expired. It reads the clock, so it is right immediately after a
   * pause of the process or a suspend of the host, when the timer of the signal has yet to fire.
   */
  get isValid(): boolean {
    if (this.#endReason === null && this.#actions.runtime.now() >= this.#validUntil)
      this.#markLost()
    return this.#endReason === null
  }

  /** Ends the lease and deletes its keys. If the cluster cannot be reached, it ends by itself. */
  async close(): Promise<void> {
    this.#stop(leaseClosedError)
    this.#revocation ??= this.#actions
      .revoke()
      .catch(() => {})
      .then(this.#actions.ended)
    // Do not wait for the revocation of a lost lease, since the cluster may be unreachable.
    if (!this.#isLost) await this.#revocation
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #renew(): Promise<void> {
    const sentAt = this.#actions.runtime.now()
    try {
      // Allow a third of the TTL even if the lease seems expired: the wall clock may have jumped.
      await this.#actions.renew(Math.max(this.#ttlMs / 3, this.#validUntil - sentAt))
      if (this.#endReason === null) this.#extend(sentAt)
    } catch (error) {
      if (this.#endReason !== null) return
      if (error instanceof StoreError && error.code === 'leaseNotFound') this.#markLost()
      else this.#renewAfter(this.#ttlMs / 20)
    }
  }

  /** Makes the lease valid for one TTL from `renewedAt`, and schedules the next renewal. */
  #extend(renewedAt: number): void {
    assert(this.#endReason === null, 'a lease that has ended is not extended')
    this.#validUntil = renewedAt + this.#ttlMs
    this.#actions.extended?.(this.id, this.#validUntil)
    this.#cancelDeadline()
    const { runtime } = this.#actions
    const leftMs = Math.max(0, this.#validUntil - runtime.now())
    this.#cancelDeadline = runtime.after(leftMs, () => this.#markLost())
    // Each renewal gets two thirds of the TTL if possible, so it follows a slow one at once.
    this.#renewAfter(Math.max(0, leftMs - (2 * this.#ttlMs) / 3))
  }

  #renewAfter(ms: number): void {
    this.#cancelRenewal = this.#actions.runtime.after(ms, () => {
      assert(this.#endReason === null, 'a lease that has ended is not renewed')
      void this.#renew()
    })
  }

  #markLost(): void {
    this.#isLost = true
    this.#actions.ended?.()
    this.#stop(new StoreError('leaseNotFound'))
  }

  #stop(reason: unknown): void {
    this.#cancelDeadline()
    this.#cancelRenewal()
    this.#removeCloseListener()
    if (this.#endReason !== null) return
    this.#endReason = { reason }
    this.#actions.stopped?.()
    this.#controller?.abort(reason)
  }
}
