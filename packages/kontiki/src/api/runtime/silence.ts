/** Notices that the regular answers of a process, a thread or a cluster have stopped. */
import type { CallClock } from '../calls/index.ts'

/** The longest gap between the once-a-second answers. It is below the default timeout of 5 s. */
const silenceMaxMs = 2500

/** Extra time to read the answers that have arrived while this thread was paused. */
const pauseGraceMs = 500

export class SilenceDetector {
  readonly #clock: CallClock
  #isSilent = false
  #cancelTimer = (): void => {}

  constructor(clock: CallClock) {
    this.#clock = clock
  }

  /** Whether no answer has come for three seconds. A pause of this thread alone does not count. */
  get isSilent(): boolean {
    return this.#isSilent
  }

  /** Restarts the timer. Call it for each answer. */
  heard(): void {
    const confirm = (): void => {
      this.#isSilent = true
    }
    this.stop()
    this.#isSilent = false
    this.#setTimer(silenceMaxMs, () => this.#setTimer(pauseGraceMs, confirm))
  }

  stop(): void {
    this.#cancelTimer()
  }

  #setTimer(ms: number, action: () => void): void {
    this.#cancelTimer = this.#clock.after(ms, action, true)
  }
}
