/** What tests need to wait for other processes, and the ports for them. */
import { waitFor } from '@kontiki/testing/internal/process/index.js'

export { freePorts, waitFor } from '@kontiki/testing/internal/process/index.js'

/** Checks the condition every millisecond. Rejects with `what` if it never holds. */
export async function until(what: string, condition: () => boolean): Promise<void> {
  await waitFor(what, condition, undefined, 1)
}

/** One turn of the event loop, after which all waiting input has been read. */
export function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}
