/**
 * Spreads the work of many watches over several turns of the event loop. One message can wake
 * 100,000 subscribers. If they all continued at once, no heartbeat would be sent for a second.
 */
import { Fifo } from '../../base/fifo.ts'

/**
 * This many watches continue at once in each turn. So in a member with few watches, they see a
 * write before its caller does. Further watches continue one after the other, as time allows.
 */
const unqueuedMax = 1000

interface WatchTurnsParts {
  /** Returns a promise for the next turn if this one has run long; otherwise null. */
  readonly pace: () => Promise<void> | null
  /** Runs an action after the watches that wake together have asked for their turn. */
  readonly soon: (action: () => void) => void
}

export class WatchTurns {
  readonly #parts: WatchTurnsParts
  readonly #waiting = new Fifo<() => void>()
  #unqueued = 0
  #isResuming = false

  constructor(parts: WatchTurnsParts) {
    this.#parts = parts
  }

  /**
   * Returns null if a watch may continue now. Otherwise the promise resolves when it may. A watch
   * that `mayTakeLong` does not continue in a turn that has already run long.
   */
  take(mayTakeLong: boolean): Promise<void> | null {
    const isCrowded = this.#isResuming || this.#unqueued >= unqueuedMax
    if (isCrowded || (mayTakeLong && this.#parts.pace() !== null)) return this.#enqueue()
    if (this.#unqueued === 0) this.#parts.soon(this.#resetCount)
    this.#unqueued += 1
    return null
  }

  readonly #resetCount = (): void => {
    this.#unqueued = 0
  }

  #enqueue(): Promise<void> {
    const turn = new Promise<void>((resume) => this.#waiting.push(resume))
    if (!this.#isResuming) void this.#resumeAll()
    return turn
  }

  async #resumeAll(): Promise<void> {
    this.#isResuming = true
    do {
      // Even without a pause, this lets the previous watch run before the clock is read again.
      await this.#parts.pace()
      this.#waiting.shift()?.()
    } while (this.#waiting.length > 0)
    this.#isResuming = false
  }
}
