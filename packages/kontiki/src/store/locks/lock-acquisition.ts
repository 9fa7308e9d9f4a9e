/** Acquires one or several locks with one lease, and ends that lease if a lock is lost. */

import { checkSignal, type OperationSettings, withAnySignal } from '../../api/calls/index.ts'
import { timerMsMax, waitAtMost } from '../../api/runtime/index.ts'
import { quoted, warnOnce } from '../../api/settings/index.ts'
import { assert } from '../../base/assert.ts'
import { BusyMap } from '../../base/busy-map.ts'
import { KontikiError } from '../../base/errors.ts'
import { OptionError, plainText } from '../../base/options.ts'
import { parseDuration } from '../../base/quantities.ts'
import {
  isTemporary,
  keyCleanupTimeoutMs,
  type Lease,
  LockBusyError,
  retryMs,
  type StoreConnection,
} from '../connection/index.ts'
import { bytesOf, StoreError } from '../protocol/index.ts'
import { type EnteredPlace, LockQueue, type Place } from './lock-queue.ts'

/** Settings of `lock`. */
export interface LockSettings {
  /**
   * The lock is released after this time if its process fails: seconds, or a text such as `1m`.
   * Default: `10s`.
   */
  readonly ttl?: number | string | undefined
  /**
   * Stops waiting for the lock or the election. With `election.run`, it also aborts the signal of a
   * running callback.
   */
  readonly signal?: AbortSignal | undefined
  /**
   * How long to wait while others have the lock: seconds, a text such as `500ms`, or false for not
   * at all. Then `lock` rejects with a `LockBusyError`, or with the code `TIMEOUT` if the cluster
   * has not answered. Default: true, without a limit.
   */
  readonly wait?: boolean | number | string | undefined
}

/** The locks that one `lock` call holds under one lease. `key` is that of the first lock. */
export interface HeldLocks extends Place {
  readonly lease: Lease
  /** Resolves with false if a lock was lost. In an outage, the lease's local expiry decides. */
  wasKept(): Promise<boolean>
  /** A local check, without a request: the lease is valid, and the clock has not jumped. */
  seemsKept(): boolean
  /** With `sharesLease`, after the release: whether a key had already been deleted. */
  readonly wasGoneAtRelease: () => boolean
}

/** The minimum timeout of a request, so that a free lock is acquired however short `wait` is. */
const requestTimeoutMinMs = 1000

/** The initial wait before a call for several locks requeues because it blocks other clients. */
const firstRequeueDelayMs = 1000

/** A lock's key is watched only after this delay. Shorter locks check the key at their release. */
const watchDelayMs = 10

/** A warning is emitted if a lock waits this long for an action of the same program. */
const nestedLockWarningMs = 10_000

/** The locks of one connection, by name. */
interface OwnLocks {
  /** The lease of each lock that the connection holds. */
  readonly held: BusyMap<string, Lease>
  /** For each lock name: settles when all earlier `lock` calls have a lease, or have failed. */
  readonly requested: BusyMap<string, Promise<unknown>>
}

const ownLocks = new WeakMap<StoreConnection, OwnLocks>()

/** Returns the queue of a lock or an election of the library. */
export function lockQueueOf(connection: StoreConnection, name: string): LockQueue {
  return new LockQueue(connection, bytesOf(name), 'candidates')
}

/**
 * Acquires the named locks: waits until this client's key is the oldest in each queue. With
 * `sharesLease`, the lease is reused between locks, so no other key may be attached to it.
 */
export async function acquire(
  connection: StoreConnection,
  names: readonly string[],
  value: Uint8Array,
  { ttl = '10s', signal, wait }: LockSettings,
  sharesLease = false,
): Promise<HeldLocks> {
  checkSignal(signal)
  const queues = names.map((name) => lockQueueOf(connection, name))
  const waitMs = waitMsOf(wait)
  const deadline = connection.runtime.now() + waitMs
  const request = { names, queues, value, ttl, signal, waitMs, deadline, sharesLease }
  for (let patienceMs = firstRequeueDelayMs; ; patienceMs = Math.min(2 * patienceMs, timerMsMax)) {
    signal?.throwIfAborted()
    const held = await new LockAttempt(connection, request, patienceMs).run()
    if (held !== null) return held
  }
}

function waitMsOf(wait: LockSettings['wait'] = true): number {
  if (typeof wait === 'boolean') return wait ? Infinity : 0
  const ms = typeof wait === 'number' ? wait * 1000 : parseDuration(plainText(wait), 1000)
  if (ms !== null && ms >= 0 && (ms <= timerMsMax || ms === Infinity)) return ms
  const forms = "must be true, false, seconds, or a text such as '500ms', up to 24 days"
  throw new OptionError('wait', `${forms}; it is ${quoted(wait)}`)
}

interface LockRequest {
  readonly names: readonly string[]
  readonly queues: readonly LockQueue[]
  readonly value: Uint8Array
  readonly ttl: number | string
  readonly signal: AbortSignal | undefined
  readonly waitMs: number
  readonly deadline: number
  readonly sharesLease: boolean
}

type EnqueueResult = ReturnType<typeof LockQueue.enterAll>

/** One attempt to acquire all requested locks with one lease. */
class LockAttempt {
  readonly #connection: StoreConnection
  readonly #request: LockRequest
  readonly #requeueAfterMs: number
  readonly #ownLocks: OwnLocks
  #queuePlaces = new Map<LockQueue, EnteredPlace>()
  /** The queues in which another candidate is ahead. */
  readonly #blockedQueues = new Set<LockQueue>()
  /** The lease that holds the locks; null until all of them are acquired. */
  #holdingLease: Lease | null = null
  /** The request that puts the keys, if it was sent together with the request for the lease. */
  #earlyPutRequest: EnqueueResult | null = null
  #wasGoneAtRelease = false
  #cancelWatch = (): void => {}

  constructor(connection: StoreConnection, request: LockRequest, patienceMs: number) {
    this.#connection = connection
    this.#request = request
    this.#requeueAfterMs = patienceMs
    this.#ownLocks = ownLocks.get(connection) ?? { held: new BusyMap(), requested: new BusyMap() }
    ownLocks.set(connection, this.#ownLocks)
  }

  /** Resolves with null if a key or the lease was lost while waiting. The caller then requeues. */
  async run(): Promise<HeldLocks | null> {
    const connection = this.#connection
    const { signal } = this.#request
    const lease = await this.#obtainLease()
    try {
      await this.#enterQueues(lease)
      if (this.#blockedQueues.size > 0) {
        await withAnySignal([lease.signal, signal], (ended) => this.#waitForTurns(ended))
      }
      if (!lease.isValid) throw new StoreError('leaseNotFound')
      return this.#createHolding(lease)
    } catch (error) {
      const isLost = isLeaseNotFound(error) || (lease.signal.aborted && !this.#hasTimedOut(error))
      // In an outage, the revocation continues in the background.
      await waitAtMost(connection.runtime, keyCleanupTimeoutMs, lease.close())
      if (!isLost || signal?.aborted === true) throw error
      return null
    }
  }

  /** Gets a lease. Resolves only after earlier calls for the same locks, to keep their order. */
  #obtainLease(): Promise<Lease> {
    const { names, ttl, signal, sharesLease } = this.#request
    const { requested } = this.#ownLocks
    const earlier = names.filter((name) => requested.has(name)).map((name) => requested.get(name))
    const own = this.#connection.leases.open(ttl, this.#requestSettings(signal), {
      // Each renewal also reads the keys, because their watch can be on a server that is behind.
      confirm: (timeoutMs) => this.#confirmKeysExist(timeoutMs),
      release: sharesLease ? () => this.#release() : undefined,
      requested: earlier.length === 0 ? (leaseId) => this.#putKeysEarly(leaseId) : undefined,
      stopped: () => this.#onLeaseStopped(),
      // Request a new lease, so that this call fails by its own timeout, not by an earlier call's.
      needsGrant: earlier.length > 0,
    })
    const inOrder = (lease: Lease) => Promise.allSettled(earlier).then(() => lease)
    const lease = earlier.length === 0 ? own : own.then(inOrder)
    // Later calls must also wait for the earlier ones, even if this call fails first.
    const all = earlier.length === 0 ? lease : Promise.allSettled([lease, ...earlier])
    const forget = (): void => {
      for (const name of names) if (requested.get(name) === all) requested.delete(name)
    }
    for (const name of names) requested.set(name, all)
    all.then(forget, forget)
    return lease
  }

  /** Whether a request has timed out under a finite `wait`, which leaves no time for a retry. */
  #hasTimedOut(error: unknown): boolean {
    const isLimited = this.#request.waitMs < Infinity
    return isLimited && error instanceof KontikiError && /^(TIMEOUT|DISK_FULL)$/.test(error.code)
  }

  /** Returns a request's settings. A finite `wait` limits its timeout, even in an outage. */
  #requestSettings(signal: AbortSignal | undefined): OperationSettings {
    const { waitMs, deadline } = this.#request
    const leftMs = Math.ceil(deadline - this.#connection.runtime.now())
    const isLimited = waitMs > 0 && waitMs < Infinity
    return {
      ...(signal && { signal }),
      ...(isLimited && { timeoutMs: Math.max(requestTimeoutMinMs, leftMs) }),
    }
  }

  #putKeys(leaseId: bigint): EnqueueResult {
    const { queues, value, waitMs, signal } = this.#request
    const { closed } = this.#connection
    const candidate = { leaseId, value, ifFree: waitMs === 0 }
    const put = (ended: AbortSignal) =>
      LockQueue.enterAll(queues, candidate, this.#requestSettings(ended))
    return signal ? withAnySignal([closed, signal], put) : put(closed)
  }

  #putKeysEarly(leaseId: bigint): void {
    this.#earlyPutRequest = this.#putKeys(leaseId)
    // Avoid an unhandled rejection: if the lease request fails, its error is reported instead.
    this.#earlyPutRequest.catch(() => {})
  }

  async #enterQueues(lease: Lease): Promise<void> {
    const { waitMs } = this.#request
    // Retry once, because after a leader change the put can arrive before its lease's grant.
    const again = (error: unknown) =>
      isLeaseNotFound(error) ? this.#putKeys(lease.id) : Promise.reject(error)
    const entered = await (this.#earlyPutRequest?.catch(again) ?? this.#putKeys(lease.id))
    if (entered instanceof LockQueue) throw new LockBusyError(entered.name)
    if (!lease.isValid) throw new StoreError('leaseNotFound')
    this.#queuePlaces = entered
    for (const [queue, place] of entered) {
      if (!place.isFirst && waitMs === 0) throw new LockBusyError(queue.name)
      if (!place.isFirst) this.#blockedQueues.add(queue)
    }
    const watch = (): void => {
      for (const [queue, place] of entered)
        void endLeaseOnKeyLoss(this.#connection, queue, place, lease)
    }
    this.#cancelWatch = this.#connection.runtime.after(watchDelayMs, watch)
  }

  #onLeaseStopped(): void {
    this.#cancelWatch()
    const { held } = this.#ownLocks
    for (const name of this.#request.names)
      if (held.get(name) === this.#holdingLease) held.delete(name)
  }

  #waitForTurns(ended: AbortSignal): Promise<unknown> {
    const over = new AbortController()
    return withAnySignal([ended, over.signal], (signal) => {
      const turns = [...this.#blockedQueues].map(async (queue) => {
        const revision = await queue.waitForTurn(
          this.#queuePlaces.get(queue) as EnteredPlace,
          signal,
        )
        if (revision === null) throw new StoreError('leaseNotFound')
        this.#blockedQueues.delete(queue)
      })
      const outcomes: Promise<unknown>[] = [Promise.all(turns), this.#warnOfNestedLock(signal)]
      if (this.#request.deadline < Infinity) outcomes.push(this.#failAtDeadline(signal))
      if (this.#queuePlaces.size > 1) outcomes.push(this.#yieldToOthers(signal))
      return Promise.race(outcomes)
        .catch((error) => Promise.reject(ended.aborted ? ended.reason : error))
        .finally(() => over.abort())
    })
  }

  async #failAtDeadline(signal: AbortSignal): Promise<never> {
    const leftMs = this.#request.deadline - this.#connection.runtime.now()
    await this.#connection.sleep(Math.max(0, leftMs), signal)
    const [queue = this.#request.queues[0] as LockQueue] = this.#blockedQueues
    throw new LockBusyError(queue.name)
  }

  /**
   * Breaks a deadlock with a nested lock. Calls for several locks have the same order in all
   * queues. But the holder of `a` may request `b` in its action, behind a call that is first in
   * line for `b` and waits for `a`. So a call requeues if it makes no progress while it blocks
   * another client. Its wait doubles each time, so that it eventually outlasts the other actions.
   */
  async #yieldToOthers(signal: AbortSignal): Promise<never> {
    for (;;) {
      const waitingBefore = this.#blockedQueues.size
      await this.#connection.sleep(this.#requeueAfterMs, signal)
      if (this.#blockedQueues.size < waitingBefore) continue
      for (const [queue, place] of this.#queuePlaces) {
        if (this.#blockedQueues.has(queue)) continue
        const holdsUp = await queue.hasWaiterBehind(place, { signal, timeoutMs: Infinity })
        if (holdsUp) throw new StoreError('leaseNotFound')
      }
    }
  }

  /** Warns of a nested lock: an action that waits for its own lock never ends. */
  async #warnOfNestedLock(signal: AbortSignal): Promise<never> {
    for (;;) {
      const holders = [...this.#blockedQueues].map(
        ({ name }) => [name, this.#ownLocks.held.get(name)] as const,
      )
      await this.#connection.sleep(nestedLockWarningMs, signal)
      for (const [name, lease] of holders) {
        if (lease === undefined || lease.signal.aborted) continue
        warnOnce(
          'KONTIKI_LOCK_NESTED',
          `the lock or election ${quoted(name)} has waited ${nestedLockWarningMs / 1000} s for ` +
            'an action of the same program. If that action awaits this call, neither will end: ' +
            'lock once, in the outer function, and pass a list for several names',
        )
      }
    }
  }

  #createHolding(lease: Lease): HeldLocks {
    assert(
      this.#queuePlaces.size === this.#request.queues.length,
      'a holder has a key for each lock',
    )
    assert(this.#blockedQueues.size === 0, 'a holder is the first in the queue of each lock')
    this.#holdingLease = lease
    for (const name of this.#request.names) this.#ownLocks.held.set(name, lease)
    const { closed, leases } = this.#connection
    const { suspendedMs } = leases
    const hasJumped = (): boolean => leases.suspendedMs > suspendedMs
    const wasKept = async (): Promise<boolean> => {
      // The clock has jumped: the host was suspended, or its time was set. So ask the cluster.
      if (hasJumped() && !lease.signal.aborted) {
        const [{ status }] = await Promise.allSettled([this.#confirmKeysExist(requestTimeoutMinMs)])
        if (status === 'fulfilled') return true
      }
      // A closed store aborts the signal, but the lock lasts until its lease expires.
      const lasts =
        lease.isValid || (lease.signal.reason === closed.reason && leases.outlastsClose(lease))
      if (!lasts) return false
      // The watch may not have reported a deletion: it lags, or it has ended with the store.
      return await this.#confirmKeysExist(requestTimeoutMinMs).then(
        () => true,
        (error) => !isLeaseNotFound(error),
      )
    }
    const [{ key, revision }] = [...this.#queuePlaces.values()] as [EnteredPlace]
    return {
      key,
      revision,
      lease,
      wasKept,
      seemsKept: () => !hasJumped() && lease.isValid,
      wasGoneAtRelease: () => this.#wasGoneAtRelease,
    }
  }

  async #release(): Promise<boolean> {
    if (this.#holdingLease === null) return false
    const connection = this.#connection
    const sentAt = connection.runtime.now()
    const places = [...this.#queuePlaces.values()]
    const hasLeft = await LockQueue.leaveAll(connection, places, this.#holdingLease.id)
    // Ignore missing keys after a slow release: the lease may have expired only after the action.
    this.#wasGoneAtRelease = !hasLeft && connection.runtime.now() - sentAt <= requestTimeoutMinMs
    return hasLeft
  }

  /** Rejects with the code `leaseNotFound` if one of the keys is gone. */
  async #confirmKeysExist(timeoutMs: number): Promise<void> {
    const found = [...this.#queuePlaces].map(([queue, place]) => queue.find(place, { timeoutMs }))
    if ((await Promise.all(found)).includes(null)) throw new StoreError('leaseNotFound')
  }
}

function isLeaseNotFound(error: unknown): boolean {
  return error instanceof StoreError && error.code === 'leaseNotFound'
}

/** Ends a lease when its key is gone, or cannot be read any more. */
async function endLeaseOnKeyLoss(
  connection: StoreConnection,
  queue: LockQueue,
  place: Place,
  lease: Lease,
): Promise<void> {
  const { signal } = lease
  while (!signal.aborted) {
    try {
      await queue.waitForEnd(place, signal)
      void lease.close()
    } catch (error) {
      // After other errors, such as a missing permission, the renewals fail and the lease is lost.
      if (!isTemporary(error)) return
      await connection.sleep(retryMs, signal).catch(() => {})
    }
  }
}
