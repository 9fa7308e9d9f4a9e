/**
 * The time of leases, on the leader. The log contains when a lease is granted and when it ends, but
 * not its renewals: only the leader needs them. A new leader gives every lease its full time again.
 *
 * A lease can last up to a second longer than its time to live, but never less. If the leader's
 * process was paused, it could not receive renewals. Therefore a long pause counts as half a
 * second.
 */
import type { Milliseconds, Term } from '../raft/index.ts'

/** The most time that passes for leases between two calls of `tick`. */
const stepMaxMs: Milliseconds = 500

/** Timers whose deadlines are in the same slot of this length are examined together. */
const slotMs: Milliseconds = 100

/** Number of leases that `tick` returns, so that many of them do not end in a single moment. */
const expiredMax = 500

/** After this time `tick` returns a lease again, in case that the first command was lost. */
const repeatMs: Milliseconds = 5000

interface Timer {
  readonly leaseId: bigint
  readonly ttlMs: Milliseconds
  deadlineMs: Milliseconds
  /** The slot in which it is examined next. */
  slot: number
}

export class LeaseClock {
  /** The term in which this server leads; null on a follower. */
  #term: Term | null = null
  #timeMs: Milliseconds = 0
  #lastTickMs: Milliseconds | null = null
  readonly #timers = new Map<bigint, Timer>()
  /**
   * By the slot in which each timer must be examined. A renewal does not move its timer here, so
   * that it takes little time.
   */
  readonly #slots = new Map<number, Set<Timer>>()
  #examinedSlot = 0
  #expired: Timer[] = []

  get term(): Term | null {
    return this.#term
  }

  /** Starts all leases again when this server becomes leader. Null: it does not lead any more. */
  lead(term: Term | null, leases: Iterable<readonly [bigint, Milliseconds]>): void {
    this.#term = term
    this.#timers.clear()
    this.#slots.clear()
    this.#expired = []
    if (term === null) return
    for (const [leaseId, ttlMs] of leases) this.granted(leaseId, ttlMs)
  }

  granted(leaseId: bigint, ttlMs: Milliseconds): void {
    if (this.#term === null) return
    const timer = { leaseId, ttlMs, deadlineMs: this.#deadlineAfter(ttlMs), slot: 0 }
    this.#timers.set(leaseId, timer)
    this.#examineAt(timer, timer.deadlineMs)
  }

  ended(leaseId: bigint): void {
    const timer = this.#timers.get(leaseId)
    if (timer === undefined) return
    this.#timers.delete(leaseId)
    // Otherwise it would take memory for the rest of its time to live, which can be years.
    const timers = this.#slots.get(timer.slot)
    if (timers?.delete(timer) === true && timers.size === 0) this.#slots.delete(timer.slot)
  }

  /** Returns false if the lease does not exist, or if its time is over. */
  renew(leaseId: bigint): boolean {
    const timer = this.#timers.get(leaseId)
    if (timer === undefined || timer.deadlineMs <= this.#timeMs) return false
    timer.deadlineMs = this.#deadlineAfter(timer.ttlMs)
    return true
  }

  /** Returns how long a lease lasts at least; null if this server does not lead. */
  remainingMs(leaseId: bigint): Milliseconds | null {
    const timer = this.#timers.get(leaseId)
    if (timer === undefined) return null
    return Math.max(0, timer.deadlineMs - stepMaxMs - this.#timeMs)
  }

  /** Returns the leases whose time is over. Call it four times a second. */
  tick(nowMs: Milliseconds): bigint[] {
    // Whole milliseconds, because the remaining time is sent to clients.
    const now = Math.floor(nowMs)
    const elapsedMs = now - (this.#lastTickMs ?? now)
    this.#lastTickMs = now
    this.#timeMs += Math.min(Math.max(elapsedMs, 0), stepMaxMs)
    while (this.#examinedSlot < Math.floor(this.#timeMs / slotMs)) {
      this.#examinedSlot += 1
      const timers = this.#slots.get(this.#examinedSlot) ?? []
      this.#slots.delete(this.#examinedSlot)
      for (const timer of timers) this.#examine(timer)
    }
    const expired = this.#expired.splice(0, expiredMax).filter((timer) => this.#isCurrent(timer))
    for (const timer of expired) this.#examineAt(timer, this.#timeMs + repeatMs)
    return expired.map(({ leaseId }) => leaseId)
  }

  #examine(timer: Timer): void {
    if (timer.deadlineMs <= this.#timeMs) this.#expired.push(timer)
    else this.#examineAt(timer, timer.deadlineMs)
  }

  #examineAt(timer: Timer, timeMs: Milliseconds): void {
    timer.slot = Math.ceil(timeMs / slotMs)
    const timers = this.#slots.get(timer.slot)
    if (timers === undefined) this.#slots.set(timer.slot, new Set([timer]))
    else timers.add(timer)
  }

  /** False if the lease has ended, even if another one has the same id now. */
  #isCurrent(timer: Timer): boolean {
    return this.#timers.get(timer.leaseId) === timer
  }

  /** Part of the time until the next tick has already passed, so one step is added. */
  #deadlineAfter(ttlMs: Milliseconds): Milliseconds {
    return this.#timeMs + stepMaxMs + ttlMs
  }
}
