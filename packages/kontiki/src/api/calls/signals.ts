/**
 * Combines abort signals without leaks. On Node.js 20, `AbortSignal.any` leaks memory in a
 * long-lived signal. One listener per operation takes quadratic time, and Node.js warns above ten
 * listeners. So this file adds one shared listener per signal, and removes it when nothing waits.
 */
import { BusyMap } from '../../base/busy-map.ts'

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
export async function withAnySignal<Result>(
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
