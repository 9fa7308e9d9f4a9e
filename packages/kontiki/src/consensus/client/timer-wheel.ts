/**
 * A timer wheel: thousands of deadlines on the single alarm of a clock. Time is divided into slots,
 * each with a list of its timers. Setting and clearing a timer takes constant time and allocates
 * nothing. Timers fire up to one slot late, never early.
 */
import { assert } from '../../base/assert.ts'
import type { Clock } from '../ports/index.ts'
import type { Milliseconds } from '../raft/index.ts'

/** The precision in milliseconds, small compared with any sensible network timeout. */
const slotMs = 8
/** One revolution of the wheel takes about 2 s. Most deadlines lie within two revolutions. */
const slotCount = 256
/** An extra list after the slots, for the timers that are about to fire. */
const dueSlot = slotCount

/** The `tick` of a timer that is not set. */
export const unsetTick = -1

/** A timer. Only the wheel uses its fields. */
export abstract class Timer {
  /** The absolute number of the time slot in which the timer fires; -1 if it is not set. */
  tick: number = unsetTick
  /** The index of the wheel's list that contains this timer. */
  slot = 0
  earlier: Timer | null = null
  later: Timer | null = null

  abstract ring(): void
}

/** A timer that calls a function. */
export class Alarm extends Timer {
  readonly #callback: () => void

  constructor(rung: () => void) {
    super()
    this.#callback = rung
  }

  get isSet(): boolean {
    return this.tick !== unsetTick
  }

  ring(): void {
    this.#callback()
  }
}

export class TimerWheel {
  readonly #clock: Clock
  readonly #slots: (Timer | null)[] = new Array<Timer | null>(slotCount + 1).fill(null)
  #count = 0
  /** All timers up to and including this time slot have fired. */
  #lastFiredTick: number
  /** The time slot for which the clock's alarm is set. */
  #alarmTick: number = Number.POSITIVE_INFINITY
  #isFiring = false

  constructor(clock: Clock) {
    this.#clock = clock
    this.#lastFiredTick = Math.floor(clock.now() / slotMs)
  }

  /** The number of timers that are set. */
  get size(): number {
    return this.#count
  }

  /** Sets the timer to `due`, replacing its earlier time. With Infinity it never fires. */
  set(timer: Timer, due: Milliseconds): void {
    // Use at least the next time slot, because the current slot may have fired already.
    const tick = Math.max(Math.ceil(due / slotMs), this.#lastFiredTick + 1)
    if (tick === timer.tick) return
    this.unset(timer)
    if (tick === Number.POSITIVE_INFINITY) return
    timer.tick = tick
    this.#link(timer, tick % slotCount)
    this.#count += 1
    if (tick < this.#alarmTick && !this.#isFiring) this.#setAlarm(tick)
  }

  unset(timer: Timer): void {
    if (timer.tick === unsetTick) return
    this.#unlink(timer)
    timer.tick = unsetTick
    this.#count -= 1
  }

  /** Cancels the alarm, so that no timer fires. Setting a timer afterwards restarts the wheel. */
  stop(): void {
    this.#clock.cancel()
    this.#alarmTick = Number.POSITIVE_INFINITY
  }

  #setAlarm(tick: number): void {
    this.#alarmTick = tick
    this.#clock.wakeAt(tick * slotMs, () => this.#onAlarm())
  }

  #onAlarm(): void {
    assert(!this.#isFiring, 'alarms do not ring while others are handled')
    this.#alarmTick = Number.POSITIVE_INFINITY
    const now = Math.floor(this.#clock.now() / slotMs)
    const first = Math.max(this.#lastFiredTick + 1, now - slotCount + 1)
    this.#lastFiredTick = Math.max(this.#lastFiredTick, now)
    this.#isFiring = true
    try {
      for (let tick = first; tick <= now; tick++) this.#fireSlot(tick % slotCount, now)
    } finally {
      this.#isFiring = false
      this.#setNextAlarm()
    }
  }

  /**
   * Fires the due timers of a slot. It first moves them to a list of their own, because a timer
   * that fires may set or clear any other.
   */
  #fireSlot(slot: number, now: number): void {
    let timer = this.#slots[slot] as Timer | null
    while (timer !== null) {
      const { later } = timer
      if (timer.tick <= now) {
        this.#unlink(timer)
        this.#link(timer, dueSlot)
      }
      timer = later
    }
    for (;;) {
      const due = this.#slots[dueSlot] as Timer | null
      if (due === null) return
      this.unset(due)
      due.ring()
    }
  }

  /** Adds the timer at the head of a list. */
  #link(timer: Timer, slot: number): void {
    const later = this.#slots[slot] as Timer | null
    timer.slot = slot
    timer.later = later
    if (later !== null) later.earlier = timer
    this.#slots[slot] = timer
  }

  #unlink(timer: Timer): void {
    const { earlier, later } = timer
    if (earlier !== null) earlier.later = later
    else this.#slots[timer.slot] = later
    if (later !== null) later.earlier = earlier
    timer.earlier = null
    timer.later = null
  }

  /**
   * Sets the alarm for the next slot that has a timer, even if that timer is due only in a later
   * revolution.
   */
  #setNextAlarm(): void {
    if (this.#count === 0) return
    for (let tick = this.#lastFiredTick + 1; ; tick++) {
      if (this.#slots[tick % slotCount] === null) continue
      if (tick < this.#alarmTick) this.#setAlarm(tick)
      return
    }
  }
}
