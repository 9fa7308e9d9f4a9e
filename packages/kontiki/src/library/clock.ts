/** The clock of all code that waits with promises. A simulation passes its own. */
import { onAbort } from './signals.ts'

/** A clock with any number of timers. The `Clock` of the ports has one alarm, for one driver. */
export interface CallClock {
  /** Milliseconds of a clock that is never set back. */
  now(): number
  /**
   * Starts a timer, and returns the function that cancels it. A timer in the background does not
   * keep the process alive.
   */
  after(ms: number, action: () => void, isBackground?: boolean): () => void
}

/** Node.js fires a longer timer at once. */
export const timerMsMax: number = 2 ** 31 - 1

/** Timers up to this length are set and cancelled for single calls. */
const shortTimerMs = 1000

/** The clock of this process. Its timers can have any length. */
export const realClock: CallClock = { now: () => performance.now(), after }

function after(ms: number, action: () => void, isBackground = false): () => void {
  if (ms > timerMsMax) {
    const resume = (): void => {
      cancel = after(ms - timerMsMax, action, isBackground)
    }
    let cancel = after(timerMsMax, resume, isBackground)
    return () => cancel()
  }
  const timer = setTimeout(action, ms)
  if (isBackground) timer.unref()
  return () => {
    // Node then keeps its list of the timers of this length, which the next call would build again.
    if (ms <= shortTimerMs) timer.unref()
    clearTimeout(timer)
  }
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

/** Waits until a promise settles, but no longer than `ms`. Ignores the outcome of the promise. */
export function waitAtMost(clock: CallClock, ms: number, promise: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    const cancel = clock.after(ms, resolve)
    const end = (): void => {
      cancel()
      resolve()
    }
    promise.then(end, end)
  })
}
