/**
 * Spreads the work of many watches over several turns of the event loop. One message can wake
 * 100,000 subscribers. If they all continued at once, no heartbeat would be sent for a second.
 */
import { Fifo } from '../../base/fifo.ts'
import type { CallClock } from '../../library/index.ts'

/**
 * Watches that wake together all ask for their turn before any of them has used time. So only this
 * many continue at once, and the others one after the other.
 */
const unqueuedMax = 64

export class WatchTurns {
  readonly #clock: Pick<CallClock, 'pace'>
  readonly #waiting = new Fifo<() => void>()
  #unqueued = 0
  #isResuming = false

  constructor(clock: Pick<CallClock, 'pace'>) {
    this.#clock = clock
  }

  /** Returns null if a watch may continue now. Otherwise the promise resolves when it may. */
  take(): Promise<void> | null {
    if (!this.#isResuming && this.#unqueued < unqueuedMax && !this.#clock.pace?.()) {
      this.#unqueued += 1
      return null
    }
    const turn = new Promise<void>((resume) => this.#waiting.push(resume))
    if (!this.#isResuming) void this.#resumeAll()
    return turn
  }

  async #resumeAll(): Promise<void> {
    this.#isResuming = true
    do {
      // Even without a pause, this lets the previous watch run before the clock is read again.
      await this.#clock.pace?.()
      this.#waiting.shift()?.()
    } while (this.#waiting.length > 0)
    this.#unqueued = 0
    this.#isResuming = false
  }
}
