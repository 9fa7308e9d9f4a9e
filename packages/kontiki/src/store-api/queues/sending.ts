/** Sends a worker's transaction until the store has answered it. */
import { KontikiError } from '../../base/errors.ts'
import type { ProposeSettings } from '../../library/index.ts'
import type { TransactionRequest } from '../../store/index.ts'
import { StoreError } from '../connection/errors.ts'
import { isTemporary } from '../connection/retry.ts'
import { asTransaction, type TransactionResult } from './requests.ts'
import type { Worker } from './worker.ts'

/** The bounds of the doubling pause between retries. Refusals are reported at the longest pause. */
const pauseMs = { first: 10, longest: 1000 }

/** With no timeout, the client session retries a command until the outage is over. */
export const endless: ProposeSettings = { timeoutMs: Infinity }

/**
 * Repeats a transaction after an outage and while the store is full. An attempt whose answer was
 * lost may have been applied, so the transaction must be safe to repeat. The signal ends only the
 * repetitions.
 */
export async function sendPatiently(
  worker: Worker,
  command: TransactionRequest,
  signal: AbortSignal,
): Promise<TransactionResult> {
  for (let ms = pauseMs.first; ; ms = Math.min(2 * ms, pauseMs.longest)) {
    signal.throwIfAborted()
    try {
      return asTransaction(await worker.connection.propose(command, endless))
    } catch (error) {
      if (!isTransient(error)) throw error
      if (error instanceof StoreError && ms === pauseMs.longest) worker.report(error)
    }
    await worker.connection.sleep(ms, signal)
  }
}

/** Whether the error is transient, as `malformed` is until expiring keys are activated. */
function isTransient(error: unknown): boolean {
  if (!(error instanceof StoreError)) return isTemporary(error)
  return error.code === 'noSpace' || error.code === 'malformed'
}

/** Whether an error is `CLOSED`, which a member returns even before its store has closed. */
export function isClosed(error: unknown): boolean {
  return error instanceof KontikiError && error.code === 'CLOSED'
}
