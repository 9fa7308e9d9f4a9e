/**
 * The timers of leases, on the leader. The log contains when a lease is granted and when it ends,
 * but not its renewals: only the leader needs them. A new leader resets every lease to its full
 * TTL, until it finds a checkpoint (lease-checkpoints.ts).
 *
 * A lease can last up to a second longer than its time to live, but never less. If the leader's
 * process was paused, it could not receive renewals. Therefore a long pause counts as half a
 * second.
 */
import { assert } from '../../base/assert.ts'
import { defineLimit } from '../../base/limits.ts'
import type { Milliseconds, Term } from '../../consensus/raft/index.ts'

/** The most time that one `tick` subtracts from the leases, however long ago the last one was. */
const tickElapsedMaxMs: Milliseconds = 500

/** Timers are grouped by deadline into slots of this length, as in a timing wheel. */
const slotMs: Milliseconds = 100

/** The most timers that one call of `tick` starts, and the most that it examines. */
const timersPerTickMax = defineLimit('leases.timersPerTickMax', 16_384, 2)

/** After this time `tick` returns a lease again, in case the first command was lost. */
const expiryRetryMs: Milliseconds = 5000

/** The fields of a lease that `LeaseClock` uses. */
export class Timer {
  readonly leaseId: bigint
  readonly ttlSeconds: number
  /** The clock's `#roleEpoch` when the timer was started. In a later epoch, the timer is stale. */
  period = 0
  deadlineMs: Milliseconds = 0
  /** The slot in which the timer is examined next, and its position in that slot. */
  slot = 0
  position = 0

  constructor(leaseId: bigint, ttlSeconds: number) {
    this.leaseId = leaseId
    this.ttlSeconds = ttlSeconds
  }
}

export class LeaseClock {
  /** The term in which this server leads; null on a follower. */
  #term: Term | null = null
  /** A counter that increases at each change of role, and so invalidates all timers at once. */
  #roleEpoch = 1
  #timeMs: Milliseconds = 0
  #leadsSinceMs: Milliseconds = 0
  #lastTickMs: Milliseconds | null = null
  /** Iterates over the leases whose timers this leader has yet to start; null when all run. */
  #unstartedTimers: Iterator<Timer> | null = null
  /**
   * The timers, by the slot in which each must be examined. A renewal does not move its timer,
   * which keeps renewals cheap.
   */
  #slots = new Map<number, Timer[]>()
  /** The last slot that was fully examined. It and all earlier slots are empty. */
  #examinedSlot = 0

  get term(): Term | null {
    return this.#term
  }

  get timeMs(): Milliseconds {
    return this.#timeMs
  }

  /** Whether the last `tick` has left work for the next one. */
  get isBehind(): boolean {
    return this.#unstartedTimers !== null || this.#examinedSlot < Math.floor(this.#timeMs / slotMs)
  }

  /**
   * Restarts all lease timers when this server becomes leader. `term` is null when it steps down.
   * `leases` is read lazily, so it must be a live iterator over the store's leases.
   */
  lead(term: Term | null, leases: Iterator<Timer>): void {
    this.#term = term
    this.#roleEpoch += 1
    this.#leadsSinceMs = this.#timeMs
    this.#slots = new Map()
    this.#unstartedTimers = term === null ? null : leases
  }

  granted(timer: Timer): void {
    if (this.#term !== null) this.#start(timer, this.#timeMs)
  }

  ended(timer: Timer): void {
    if (timer.period !== this.#roleEpoch) return
    // The timer would otherwise stay in memory for the rest of its TTL, which can be years.
    const timers = this.#slots.get(timer.slot)
    assert(timers?.[timer.position] === timer, 'the timer of a lease is in its slot')
    const last = timers.pop() as Timer
    if (timers.length === 0) this.#slots.delete(timer.slot)
    if (last === timer) return
    timers[timer.position] = last
    last.position = timer.position
  }

  /** Renews a lease; returns false if it has expired. Only for the leader. */
  renew(timer: Timer): boolean {
    if (this.#ensureStarted(timer).deadlineMs <= this.#timeMs) return false
    timer.deadlineMs = deadlineOf(timer, this.#timeMs)
    return true
  }

  /** Makes a lease expire in `seconds` at the latest. Only for the leader. */
  shorten(timer: Timer, seconds: number): void {
    const deadlineMs = this.#timeMs + tickElapsedMaxMs + 1000 * seconds
    if (this.#ensureStarted(timer).deadlineMs <= deadlineMs) return
    this.ended(timer)
    timer.deadlineMs = deadlineMs
    this.#schedule(timer, deadlineMs)
  }

  /** Returns the minimum remaining time of a lease; null if this server does not lead. */
  remainingMs(timer: Timer): Milliseconds | null {
    if (this.#term === null) return null
    return Math.max(0, this.#ensureStarted(timer).deadlineMs - tickElapsedMaxMs - this.#timeMs)
  }

  /** Excludes the time since the last tick from all leases, as no renewal could be served in it. */
  skip(nowMs: Milliseconds): void {
    this.#lastTickMs = Math.floor(nowMs)
  }

  /** Returns up to `wanted` expired leases. Call it at least four times a second. */
  tick(nowMs: Milliseconds, wanted: number): bigint[] {
    // Whole milliseconds, because the remaining time is sent to clients.
    const now = Math.floor(nowMs)
    const elapsedMs = now - (this.#lastTickMs ?? now)
    this.#lastTickMs = now
    this.#timeMs += Math.min(Math.max(elapsedMs, 0), tickElapsedMaxMs)
    for (
      let started = 0;
      started < timersPerTickMax() && this.#unstartedTimers !== null;
      started++
    ) {
      const next = this.#unstartedTimers.next()
      if (next.done === true) this.#unstartedTimers = null
      else this.#ensureStarted(next.value)
    }
    const expired: bigint[] = []
    for (let examined = 0; examined < timersPerTickMax() && expired.length < wanted; examined++) {
      const timer = this.#takeDueTimer()
      if (timer === null) break
      const isOver = timer.deadlineMs <= this.#timeMs
      if (isOver) expired.push(timer.leaseId)
      this.#schedule(timer, isOver ? this.#timeMs + expiryRetryMs : timer.deadlineMs)
    }
    return expired
  }

  #takeDueTimer(): Timer | null {
    for (; this.#examinedSlot < Math.floor(this.#timeMs / slotMs); this.#examinedSlot++) {
      const timer = this.#slots.get(this.#examinedSlot + 1)?.pop()
      if (timer !== undefined) return timer
      this.#slots.delete(this.#examinedSlot + 1)
    }
    return null
  }

  /** Returns the timer, after starting it if this leader has not done so yet. */
  #ensureStarted(timer: Timer): Timer {
    if (timer.period !== this.#roleEpoch) this.#start(timer, this.#leadsSinceMs)
    return timer
  }

  #start(timer: Timer, fromMs: Milliseconds): void {
    timer.period = this.#roleEpoch
    timer.deadlineMs = deadlineOf(timer, fromMs)
    this.#schedule(timer, timer.deadlineMs)
  }

  #schedule(timer: Timer, timeMs: Milliseconds): void {
    timer.slot = Math.max(Math.ceil(timeMs / slotMs), this.#examinedSlot + 1)
    const timers = this.#slots.get(timer.slot) ?? []
    if (timers.length === 0) this.#slots.set(timer.slot, timers)
    timer.position = timers.push(timer) - 1
  }
}

/** Returns a lease's deadline, with a margin because the next tick counts time before `fromMs`. */
function deadlineOf({ ttlSeconds }: Timer, fromMs: Milliseconds): Milliseconds {
  return fromMs + tickElapsedMaxMs + 1000 * ttlSeconds
}
