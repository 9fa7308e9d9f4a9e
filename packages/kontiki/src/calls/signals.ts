/**
 * Combines abort signals without leaks. `AbortSignal.any` leaves memory behind in a long-lived
 * signal on Node.js 20. A listener for each operation makes Node.js warn from the eleventh on, and
 * takes quadratic time. So each signal has one listener here, and only while something waits.
 */
import { BusyMap } from '../base/busy-map.ts'

type Signals = readonly (AbortSignal | undefined)[]

const listenersBySignal = new WeakMap<AbortSignal, BusyMap<() => void, null>>()

function notify(this: AbortSignal): void {
  const actions = listenersBySignal.get(this) ?? new BusyMap()
  listenersBySignal.delete(this)
  // Check each action again, because an earlier action may have cancelled it.
  for (const [action] of actions.entries()) if (actions.has(action)) action()
}

/**
 * Calls `action` when the signal aborts, or at once if it has already aborted. Returns a function
 * that unsubscribes. Do not register the same `action` twice for one signal.
 */
export function onAbort(signal: AbortSignal | undefined, action: () => void): () => void {
  if (signal?.aborted === true) action()
  if (signal === undefined || signal.aborted) return () => {}
  const actions = listenersBySignal.get(signal) ?? new BusyMap()
  if (actions.size === 0) {
    listenersBySignal.set(signal, actions)
    signal.addEventListener('abort', notify, { once: true })
  }
  actions.set(action, null)
  return () => {
    if (actions.delete(action) && actions.size === 0) signal.removeEventListener('abort', notify)
  }
}

/** Runs `action` with a signal that aborts as soon as any of `signals` aborts. */
export async function withFirstOf<Result>(
  signals: Signals,
  action: (signal: AbortSignal) => Promise<Result> | Result,
): Promise<Result> {
  const first = new AbortController()
  const cancellations = signals.map((signal) => onAbort(signal, () => first.abort(signal?.reason)))
  try {
    return await action(first.signal)
  } finally {
    for (const cancel of cancellations) cancel()
  }
}
