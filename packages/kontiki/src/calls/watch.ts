/** Sends the request of a watch. A client can have very many, so each must need little memory. */
import type { ClientCore } from '../client/index.ts'
import type { WatchFlags } from '../wire/index.ts'
import { onAbort } from './signals.ts'

const endless = { timeoutMs: Number.POSITIVE_INFINITY }

/**
 * Sends a query that waits until the state machine has something new. Any server can answer it.
 * Rejects with the signal's reason, which saves the stack traces of further errors.
 */
export function sendWatch(
  core: Pick<ClientCore, 'call'>,
  query: Uint8Array,
  signal: AbortSignal,
  flags?: WatchFlags,
): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted()
    const operation = core.call('watch', { query, ...flags }, endless, (result) => {
      forgetSignal()
      if (result.error === null) resolve(result.changes)
      else reject(signal.aborted ? signal.reason : result.error)
    })
    const forgetSignal = onAbort(signal, () => operation.cancel())
  })
}
