/** The timers of Node.js, for code that waits with promises. */

import type { CallClock } from '../calls/index.ts'
import { yieldIfTurnIsLong } from './real-pace.ts'

/** The longest delay of a Node.js timer. A timer with a longer delay fires at once. */
export const timerMsMax: number = 2 ** 31 - 1

/** The longest delay of a short timer. Calls set and cancel short timers very often. */
const shortTimerMs = 1000

/** The clock of this process. Its timers can have any length. */
export const realClock: CallClock = { now: () => performance.now(), after, pace: yieldIfTurnIsLong }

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
    // Faster: with `unref`, Node keeps its timer list for this delay, for the next call to reuse.
    if (ms <= shortTimerMs) timer.unref()
    clearTimeout(timer)
  }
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
