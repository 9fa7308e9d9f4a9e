/** The clocks and the unique names that a database uses. A simulation passes its own. */
import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import { realClock } from 'kontiki/internal/api/runtime/index.js'
import { type EngineRuntime, realEngineRuntime } from './engine-runtime.ts'

export interface Runtime extends CallClock, EngineRuntime {
  /** Calls `action` after the events that are already waiting. */
  soon(action: () => void): void
}

export const realRuntime: Runtime = {
  ...realEngineRuntime,
  ...realClock,
  soon: (action) => void setImmediate(action),
}

/** A timer can fire this much before its time, since timers count whole milliseconds. */
export const timerSlackMs = 2

/** Calls `action` regularly in the background. Returns the function that stops the calls. */
export function repeat(clock: CallClock, everyMs: number, action: () => void): () => void {
  const tick = (): void => {
    cancel = clock.after(everyMs, tick, true)
    action()
  }
  let cancel = clock.after(everyMs, tick, true)
  return () => cancel()
}
