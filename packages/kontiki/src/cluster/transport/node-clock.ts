/**
 * The real clock, monotonic and based on Node's timers. It guarantees that received messages are
 * processed before a due alarm fires. So a server that was paused processes its leader's messages
 * before its election timeout. The clock is in this folder because this depends on the transport.
 *
 * A turn of the event loop runs timers, then reads sockets, then runs immediates. A due alarm waits
 * for the immediates, so that the sockets have been read. But one turn reads only some of many
 * datagrams. Therefore a late alarm, as after a pause, waits for further turns until one brings no
 * input.
 */
import { AsyncResource } from 'node:async_hooks'
import { performance } from 'node:perf_hooks'
import type { Clock } from '../../consensus/ports/index.ts'

export interface NodeClockOptions {
  /**
   * Returns a number that changes whenever input was received, such as `UdpTransport.inputCount`.
   */
  readonly inputCount: () => number
  /**
   * An alarm that is later than this shows that the process was paused. Timers are normally 1 or 2
   * ms late.
   */
  readonly lateMs: number
  /**
   * The maximum number of turns that a late alarm waits, however much input arrives. On Linux, 256
   * turns of about 32 small datagrams each empty a receive buffer of 4 MiB.
   */
  readonly catchUpTurnsMax: number
  /** Called before each alarm and each callback of `soon`, and so before any work after a pause. */
  readonly beforeWork: () => void
}

const defaultNodeClockOptions: NodeClockOptions = {
  inputCount: () => 0,
  lateMs: 10,
  catchUpTurnsMax: 256,
  beforeWork: () => {},
}

/**
 * The longest delay that setTimeout accepts (2^31 - 1 ms). A later deadline is reached in several
 * steps.
 */
const timeoutMaxMs = 2 ** 31 - 1

/** Cached, because `timeOrigin` is a getter, and each request reads the clock several times. */
const { timeOrigin } = performance

/** The original `Date`. Fake timers in tests replace the global one, and would mimic a suspend. */
const RealDate = Date

/** An upper bound on the wall clock minus the monotonic clock, as of the last reading. */
let clockOffsetMaxMs = Number.POSITIVE_INFINITY
let totalSuspendedMs = 0

/**
 * Returns the total time that `performance.now()` has missed since the first call. That clock and
 * all timers stop while the host is suspended, but the wall clock continues. A wall clock that is
 * set forward looks the same, which only ends leases early. The result never decreases.
 */
export function suspendedMs(): number {
  const before = performance.now()
  const wallMs = RealDate.now()
  // Use a lower bound: the process may be interrupted between the readings, and the wall clock has
  // only whole milliseconds.
  totalSuspendedMs += Math.max(0, wallMs - performance.now() - clockOffsetMaxMs)
  clockOffsetMaxMs = wallMs + 1 - before
  return totalSuspendedMs
}

export class NodeClock implements Clock {
  readonly #options: NodeClockOptions
  /** Callbacks run in this context, so that they do not inherit a caller's `AsyncLocalStorage`. */
  readonly #context = new AsyncResource('kontiki.clock')
  #deadline: number | null = null
  #onWake: (() => void) | null = null
  #timer: NodeJS.Timeout | null = null
  #timerDeadline = 0
  #immediate: NodeJS.Immediate | null = null

  constructor(options: Partial<NodeClockOptions> = {}) {
    this.#options = { ...defaultNodeClockOptions, ...options }
  }

  now(): number {
    return timeOrigin + performance.now()
  }

  suspendedMs(): number {
    return suspendedMs()
  }

  wakeAt(deadline: number, wake: () => void): void {
    this.#deadline = deadline
    this.#onWake = wake
    if (this.#immediate !== null) return // It will check the new deadline.
    // Keep a timer that fires earlier than needed, because most messages postpone the deadline.
    if (this.#timer !== null && this.#timerDeadline <= deadline) return
    this.#arm(deadline)
  }

  soon(callback: () => void): void {
    setImmediate(() => {
      this.#options.beforeWork()
      this.#context.runInAsyncScope(callback)
    })
  }

  cancel(): void {
    this.#deadline = null
    this.#onWake = null
    if (this.#timer !== null) clearTimeout(this.#timer)
    if (this.#immediate !== null) clearImmediate(this.#immediate)
    this.#timer = null
    this.#immediate = null
  }

  #arm(deadline: number): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#timer = null
    const delayMs = deadline - this.now()
    if (!(delayMs > 0)) {
      this.#fireAfterPendingIo(-delayMs > this.#options.lateMs, 0)
      return
    }
    this.#timerDeadline = deadline
    // Round up, because Node truncates fractions, and the timer would fire too early.
    this.#timer = setTimeout(() => this.#onTimer(), Math.min(Math.ceil(delayMs), timeoutMaxMs))
  }

  #onTimer(): void {
    this.#timer = null
    if (this.#deadline !== null) this.#arm(this.#deadline)
  }

  #fireAfterPendingIo(isLate: boolean, turns: number): void {
    const inputCount = this.#options.inputCount()
    this.#immediate = setImmediate(() => {
      this.#immediate = null
      if (this.#deadline === null) return
      const moved = this.#options.inputCount() !== inputCount
      if (this.#deadline > this.now()) this.#arm(this.#deadline)
      else if (isLate && moved && turns < this.#options.catchUpTurnsMax) {
        this.#fireAfterPendingIo(true, turns + 1)
      } else this.#fire()
    })
  }

  #fire(): void {
    this.#options.beforeWork()
    const wake = this.#onWake
    this.#deadline = null
    this.#onWake = null
    if (wake !== null) this.#context.runInAsyncScope(wake)
  }
}
