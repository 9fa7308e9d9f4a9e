/** The clock of all code that waits with promises. A simulation passes its own. */
import { onAbort } from './signals.ts'

/** A clock with any number of timers, unlike the driver's `Clock`, which has a single alarm. */
export interface CallClock {
  /** Returns the milliseconds of a monotonic clock. */
  now(): number
  /**
   * Starts a timer, and returns the function that cancels it. A timer in the background does not
   * keep the process alive.
   */
  after(ms: number, action: () => void, isBackground?: boolean): () => void
  /** Returns a promise for the event loop's next turn if this turn has run long; otherwise null. */
  readonly pace?: () => Promise<void> | null
}

/** Resolves after some time, or rejects with the reason of the signal. */
export function sleep(clock: CallClock, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(ms, () => {
      forget()
      resolve()
    })
    const forget = onAbort(signal, () => {
      cancel()
      reject(signal?.reason)
    })
  })
}
