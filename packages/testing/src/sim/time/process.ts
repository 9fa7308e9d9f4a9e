/**
 * The process of a server or client: an event loop with its own clock. Callbacks of an ended
 * process never run. Those of a paused process run when it resumes.
 */
import type { Clock } from 'kontiki/internal/consensus/ports/index.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { SimClock } from './clock.ts'
import type { Simulation } from './simulation.ts'

export class ClusterProcess implements Clock {
  readonly host: string
  readonly #world: Simulation
  readonly clock: SimClock
  readonly #turnMs: Milliseconds
  readonly #clockRate: number
  isGone = false
  isPaused = false
  /** The time that the clock has missed while the host was suspended. */
  missedMs: Milliseconds = 0
  readonly suspendedMs = (): Milliseconds => this.missedMs
  #deferredWhilePaused: (() => void)[] = []

  /**
   * `rate` is the speed of its clock relative to the world's time, `turnMs` the duration of a turn
   * of its event loop, and `startMs` the initial time of its clock.
   */
  constructor(
    world: Simulation,
    host: string,
    rate: number,
    turnMs: Milliseconds = 0.01,
    startMs: Milliseconds = 0,
  ) {
    this.#turnMs = turnMs
    this.#clockRate = rate
    this.host = host
    this.#world = world
    const ringAt = (at: Milliseconds): void => this.at(at, () => this.clock.ring(at))
    this.clock = new SimClock(world, ringAt, startMs, rate)
  }

  now(): Milliseconds {
    return this.clock.now()
  }

  wakeAt(deadline: Milliseconds, wake: () => void): void {
    this.clock.wakeAt(deadline, wake)
  }

  cancel(): void {
    this.clock.cancel()
  }

  soon(callback: () => void): void {
    this.at(this.#world.now + this.#turnMs, callback)
  }

  /** Calls `callback` after this simulated time. */
  after(delayMs: Milliseconds, callback: () => void): void {
    this.at(this.#world.now + delayMs, callback)
  }

  /** Returns a second clock for this process, with its own independent alarm. */
  anotherAlarm(): Clock {
    const ringAt = (at: Milliseconds): void => this.at(at, () => clock.ring(at))
    const clock: SimClock = new SimClock(this.#world, ringAt, this.now(), this.#clockRate)
    return {
      now: () => clock.now(),
      wakeAt: (deadline, wake) => clock.wakeAt(deadline, wake),
      cancel: () => clock.cancel(),
      soon: (callback) => this.soon(callback),
    }
  }

  at(time: Milliseconds, callback: () => void): void {
    this.#world.at(time, () => {
      if (this.isPaused && !this.isGone) this.#deferredWhilePaused.push(callback)
      else if (!this.isGone) callback()
      this.#world.afterTurn(this.host)
    })
  }

  pause(): void {
    this.isPaused = true
  }

  /** Resets the process for a restart. The clock keeps running. */
  restart(): void {
    this.isPaused = false
    this.#deferredWhilePaused = []
    this.clock.forget()
  }

  /** Resumes the process. Events that arrived during the pause are handled in order. */
  resume(): void {
    if (!this.isPaused) return
    this.isPaused = false
    for (const action of this.#deferredWhilePaused.splice(0)) this.at(this.#world.now, action)
  }
}
