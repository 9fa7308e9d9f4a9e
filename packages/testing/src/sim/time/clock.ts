/**
 * The simulated clock of one server. It is monotonic, as the port requires, but runs faster or
 * slower than the world's time and sometimes jumps ahead, as after a host was suspended. Alarms
 * ring late, never early.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import type { Simulation } from './simulation.ts'

/** The minimum delay of every alarm, so that rounding never makes one ring early. */
const alarmDelayMinMs = 0.001

export class SimClock {
  readonly #world: Simulation
  /** Schedules a call of `ring(at)` at world time `at`. */
  readonly #scheduleEvent: (at: Milliseconds) => void
  /** The clock's speed: how many milliseconds it advances per simulated millisecond. */
  #rate: number
  /** At world time `#baseWorldTime` this clock showed `#baseClockTime`. */
  #baseClockTime: Milliseconds
  #baseWorldTime: Milliseconds
  #deadline: Milliseconds = Number.POSITIVE_INFINITY
  #onAlarm: (() => void) | null = null
  /** The simulated time of the next call of `ring`, which reschedules an alarm that is not due. */
  #nextEventAt: Milliseconds = Number.POSITIVE_INFINITY

  constructor(
    world: Simulation,
    ringAt: (at: Milliseconds) => void,
    start: Milliseconds,
    rate: number,
  ) {
    this.#world = world
    this.#scheduleEvent = ringAt
    this.#baseClockTime = start
    this.#baseWorldTime = world.now
    this.#rate = rate
  }

  now(): Milliseconds {
    return this.#baseClockTime + (this.#world.now - this.#baseWorldTime) * this.#rate
  }

  /** Sets the alarm. Most calls only postpone it, and then no new event is scheduled. */
  wakeAt(deadline: Milliseconds, wake: () => void): void {
    this.#deadline = deadline
    this.#onAlarm = wake
    this.#scheduleRing()
  }

  cancel(): void {
    this.#deadline = Number.POSITIVE_INFINITY
    this.#onAlarm = null
  }

  /** Moves the clock ahead. */
  jump(ms: Milliseconds): void {
    assert(ms >= 0, 'a monotonic clock is not set back')
    this.#rebase(this.#rate, ms)
    this.#scheduleRing()
  }

  setRate(rate: number): void {
    this.#rebase(rate, 0)
    this.#scheduleRing()
  }

  /** Handles the event scheduled for `at`. Returns whether the alarm was due and has fired. */
  ring(at: Milliseconds): boolean {
    if (at !== this.#nextEventAt) return false
    this.#nextEventAt = Number.POSITIVE_INFINITY
    const wake = this.#onAlarm
    if (wake === null) return false
    if (this.now() < this.#deadline) {
      this.#scheduleRing()
      return false
    }
    this.cancel()
    wake()
    return true
  }

  /** Clears the alarm of the previous process. */
  forget(): void {
    this.cancel()
    this.#nextEventAt = Number.POSITIVE_INFINITY
  }

  #rebase(rate: number, jump: Milliseconds): void {
    this.#baseClockTime = this.now() + jump
    this.#baseWorldTime = this.#world.now
    this.#rate = rate
  }

  #scheduleRing(): void {
    if (this.#deadline === Number.POSITIVE_INFINITY) return
    const wait = Math.max(0, this.#deadline - this.now()) / this.#rate
    const at = this.#world.now + wait + alarmDelayMinMs
    if (at >= this.#nextEventAt) return
    this.#nextEventAt = at
    this.#scheduleEvent(at)
  }
}
