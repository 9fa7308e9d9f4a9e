/** The clocks and the unique names that a database uses. A simulation passes its own. */
import { randomUUID } from 'node:crypto'
import { type CallClock, realClock } from 'kontiki/internal/library'

export interface Runtime extends CallClock {
  /** Milliseconds since 1970. */
  wallClock(): number
  /** Returns a name that no other process uses. */
  newId(): string
  /** Calls `action` after the events that are already waiting. */
  soon(action: () => void): void
  /** True in a simulation, whose clock stops during a statement: estimates then limit the work. */
  readonly isSimulated: boolean
}

export const realRuntime: Runtime = {
  ...realClock,
  wallClock: () => Date.now(),
  newId: () => randomUUID(),
  soon: (action) => void setImmediate(action),
  isSimulated: false,
}

/** Calls `action` regularly in the background. Returns the function that stops the calls. */
export function repeat(clock: CallClock, everyMs: number, action: () => void): () => void {
  const tick = (): void => {
    cancel = clock.after(everyMs, tick, true)
    action()
  }
  let cancel = clock.after(everyMs, tick, true)
  return () => cancel()
}
