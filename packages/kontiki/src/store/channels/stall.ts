/**
 * Finds out why a round of writes does not end. Its requests have no timeout, so they report no
 * cause. The timeout of an empty transaction names the full disks or the unreachable servers.
 */
import type { StoreConnection } from '../connection/index.ts'

const emptyTransaction = { kind: 'transaction', conditions: [], success: [], failure: [] } as const

/** The test begins after this share of the store's timeout, and takes as long again. */
const timeoutShare = 0.4

export class StallDiagnosis {
  /** The error of the test write, once it has failed. */
  error: Error | undefined
  /** Call this when the round has ended. */
  readonly cancel: () => void

  constructor(connection: StoreConnection) {
    const timeoutMs = Math.ceil(timeoutShare * connection.timeoutMs)
    const test = (): void => {
      connection.propose(emptyTransaction, { timeoutMs }).catch((error: Error) => {
        this.error = error
      })
    }
    this.cancel = timeoutMs === Infinity ? () => {} : connection.runtime.after(timeoutMs, test)
  }
}
