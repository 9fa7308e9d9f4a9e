// A periodic task that runs on one instance at a time, and leaves out no period. `store.every`
// alone skips the periods of an outage. So a key records the first period that is not finished,
// and each run continues there. A period can begin twice, so use `from` as the key of its result.
// A period that always fails blocks the later ones.

/** @typedef {{ from: Date, to: Date, fencingToken: number, signal: AbortSignal }} Period */

/**
 * Calls `task` after the end of each period, in order. Call this on all instances. If one fails
 * during a period, `task` is called for it again. Resolves after the signal has aborted.
 * @param {import('kontiki').Store} store
 * @param {string} name
 * @param {number} periodSeconds
 * @param {(period: Period) => unknown} task
 * @param {{ signal?: AbortSignal, onError?: (error: unknown) => void }} [settings]
 */
export function runCron(store, name, periodSeconds, task, { signal, onError } = {}) {
  if (!Number.isSafeInteger(periodSeconds) || periodSeconds < 1) {
    throw new TypeError(`a period must be whole seconds, such as 300; it is ${periodSeconds}`)
  }
  /** @type {import('kontiki').Keyspace<number>} */
  const progress = store.typed('cron/')

  /** @param {import('kontiki').Slot} slot */
  async function catchUp({ time, fencingToken, signal }) {
    let from = await progress.update(name, (stored = time.getTime()) => stored, { signal })
    while (from < time.getTime()) {
      const to = Math.min(from + periodSeconds * 1000, time.getTime())
      await task({ from: new Date(from), to: new Date(to), fencingToken, signal })
      // After a long pause, another instance may be further ahead. The key must not move back.
      from = await progress.update(name, (stored = to) => Math.max(stored, to), { signal })
    }
  }

  return store.every(name, periodSeconds, catchUp, { signal, onError })
}
