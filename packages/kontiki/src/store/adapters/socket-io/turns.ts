/**
 * Gives each volatile event its own turn of the event loop. Socket.IO drops such an event if its
 * client was written to in the same turn, and the events of one write arrive together.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'

/** Beyond this delay, volatile events share a turn, so that they do not hold up other messages. */
const delayMsMax = 100

export class Turns {
  /** Resolves after the turn of the last broadcast; null if that turn is over. */
  #turnEnd: Promise<void> | null = null
  /** When the first of the broadcasts arrived that have followed each other without a pause. */
  #burstStartMs = 0

  /** Resolves when a broadcast may be delivered. Await each call before the next one. */
  async waitFor(isVolatile: boolean): Promise<void> {
    const nowMs = performance.now()
    if (this.#turnEnd === null) this.#burstStartMs = nowMs
    else if (isVolatile && nowMs - this.#burstStartMs < delayMsMax) await this.#turnEnd
    this.#turnEnd ??= nextTurn().then(() => {
      this.#turnEnd = null
    })
  }
}
