/** Waiting for conditions, with a deadline. */
import { sleep } from '@kontiki/server/internal/cli/signals.js'

/** Sleeps for `ms`, or until `over` is aborted. An abort does not reject. */
export async function sleepUnlessAborted(over: AbortSignal, ms: number): Promise<void> {
  await sleep(ms, over).catch((error) => {
    if (!over.aborted) throw error
  })
}

export interface WaitOptions {
  readonly timeoutMs: number
  /** Time between two checks of the condition. */
  readonly pollMs?: number
  readonly signal?: AbortSignal
}

/** Polls until the condition holds. Resolves to false if the time runs out first. */
export async function waitUntil(
  condition: () => boolean | Promise<boolean>,
  { timeoutMs, pollMs = 20, signal }: WaitOptions,
): Promise<boolean> {
  const deadline = performance.now() + timeoutMs
  for (;;) {
    if (await condition()) return true
    if (performance.now() >= deadline) return false
    await sleep(pollMs, signal)
  }
}

/**
 * Polls until `look` returns something other than false, null and undefined, and resolves to that.
 * If the time runs out first, rejects with `what`, and with the last error that `look` has thrown.
 */
export async function waitFor<Found>(
  what: string,
  look: () => Promise<Found | false | null | undefined> | Found | false | null | undefined,
  timeoutMs = 60_000,
  pollMs = 25,
): Promise<Found> {
  let found: Found | false | null | undefined
  let problem: unknown
  const isThere = async (): Promise<boolean> => {
    found = problem = undefined
    try {
      found = await look()
    } catch (error) {
      problem = error
    }
    return found !== false && found !== null && found !== undefined
  }
  if (await waitUntil(isThere, { timeoutMs, pollMs })) return found as Found
  const cause = problem instanceof Error ? `: ${problem.message}` : ''
  throw new Error(`not so after ${timeoutMs} ms: ${what}${cause}`, { cause: problem })
}

/** Settles like the promise. If the signal is aborted first, rejects with its reason. */
export function orAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason)
    signal.addEventListener('abort', abort, { once: true })
    if (signal.aborted) abort()
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort))
  })
}
