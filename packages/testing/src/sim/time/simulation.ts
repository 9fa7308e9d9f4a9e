/** A world in simulated time. Time passes only from one event to the next. */

import { broken } from 'kontiki/internal/base/assert.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { EventQueue } from './event-queue.ts'

export class Simulation {
  readonly #eventQueue = new EventQueue()
  /** Number of events so far. */
  events = 0

  now: Milliseconds = 0

  at(time: Milliseconds, action: () => void): void {
    if (!(time >= this.now)) broken(`something happens in the past: at ${time}, after ${this.now}`)
    this.#eventQueue.push(time, action)
  }

  /** Schedules an action that belongs to no process, so that pauses do not delay it. */
  later(delayMs: Milliseconds, action: () => void): void {
    this.at(this.now + delayMs, action)
  }

  /** Called after each event of a process on this host. */
  afterTurn(_host: string): void {}

  /** Runs the next event. Returns false if there is none. */
  step(): boolean {
    const event = this.#eventQueue.pop()
    if (event === undefined) return false
    this.now = event.time
    this.events += 1
    event.action()
    return true
  }

  /** Runs all events up to `until`, or until `isOver` returns true. Returns `isOver()`. */
  runUntil(until: Milliseconds, isOver: () => boolean = () => false): boolean {
    while (!isOver()) {
      if (this.#eventQueue.nextTime > until) {
        this.now = until
        return isOver()
      }
      this.step()
    }
    return true
  }
}
