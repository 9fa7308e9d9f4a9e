/** Repeats an operation of the store until an outage is over. */

import { checkSignal } from '../../api/calls/index.ts'
import { KontikiError, type KontikiErrorCode } from '../../base/errors.ts'
import type { KeyRange } from '../machine/index.ts'
import { StoreError } from '../protocol/index.ts'
import type { StoreConnection } from './connection.ts'
import { LockLostError } from './lock-errors.ts'

const temporaryCodes: ReadonlySet<KontikiErrorCode> = new Set([
  'TIMEOUT',
  'ABORTED',
  'OVERLOADED',
  'SESSION_EXPIRED',
  'ANSWER_LOST',
  'UNREACHABLE',
  'DISK_FULL',
])

/** The time between two attempts. */
export const retryMs = 100

/**
 * Retries `attempt` after temporary errors: the cluster has no leader, or an outage has made a
 * lease expire or a needed revision disappear. Throws the signal's reason if it aborts.
 */
export async function withRetry<Result>(
  connection: StoreConnection,
  signal: AbortSignal | undefined,
  attempt: (ended: AbortSignal) => Promise<Result>,
): Promise<Result> {
  // Any object with `addEventListener` is accepted, such as a polyfilled signal.
  if (!signal?.addEventListener) checkSignal(signal)
  return await connection.until(signal, async (ended) => {
    for (;;) {
      try {
        await connection.ready({ signal: ended })
        return await attempt(ended)
      } catch (error) {
        if (!isTemporary(error)) throw error
      }
      await connection.sleep(retryMs, ended)
    }
  })
}

/**
 * Resolves when `keys` may have changed after `revision`, which includes temporary errors. With
 * `isFirst`, it rejects with `OVERLOADED` if the server has too many watches.
 */
export async function waitForChange(
  connection: StoreConnection,
  keys: KeyRange,
  revision: number,
  { signal, isFirst = false }: { readonly signal: AbortSignal; readonly isFirst?: boolean },
): Promise<void> {
  await connection.until(signal, async (ended) => {
    try {
      await connection.watches.changed(keys, revision, ended, isFirst ? 'new' : 'established')
    } catch (error) {
      const isRefused = error instanceof KontikiError && error.code === 'OVERLOADED' && isFirst
      if (isRefused || !isTemporary(error)) throw error
      await connection.sleep(retryMs, ended)
    }
  })
}

/** Whether an attempt that has failed with this error can succeed later. */
export function isTemporary(error: unknown): boolean {
  if (error instanceof LockLostError) return true
  // The command was applied, but its result is too large, and a retry would not change that.
  if (error instanceof KontikiError && error.outcome === 'applied') return false
  return error instanceof StoreError
    ? ['leaseNotFound', 'compacted', 'futureRevision'].includes(error.code)
    : error instanceof KontikiError && temporaryCodes.has(error.code)
}
