/** Finds the place in a channel's history at which a subscription begins. */
import { copyError } from '../../base/errors.ts'
import type { StoreConnection } from '../connection/index.ts'
import type { KeyRange } from '../machine/index.ts'
import { StoreError } from '../protocol/index.ts'
import type { Position } from './layout.ts'
import { findFirstNewWrite } from './new-writes.ts'

/** Returns the error of a subscription that may have missed messages. */
export function gapError(): StoreError {
  const problem =
    'messages may be missing, because they have left the history, or the cluster was restored ' +
    'or created again: reload the state that they describe, and subscribe again'
  return copyError(new StoreError('compacted'), problem)
}

/** Returns a position's revision if this cluster has reached it. A watch would wait in silence. */
export async function startAt(
  connection: StoreConnection,
  position: Position,
  signal: AbortSignal | undefined,
): Promise<number> {
  const { revision } = await connection.watches.askForRevision(signal)
  const revisionOfId = position.skip === 0 ? position.revision - 1 : position.revision
  if (revisionOfId > revision) throw gapError()
  return position.revision
}

/**
 * Returns a start revision that includes every message that is published after this call.
 *
 * A running member knows such a revision. A client must ask for it, and a message of a different
 * instance can overtake the query. So a client also includes the writes before the answer that
 * may have been sent after this call.
 */
export async function startNow(
  connection: StoreConnection,
  keys: KeyRange,
  signal: AbortSignal | undefined,
): Promise<number> {
  const { runtime, seenRevision, history } = connection
  const subscribedAt = runtime.wallClock()
  const calledAtMs = runtime.now()
  const next = connection.nextRevision(signal)
  if (typeof next === 'number') return next
  const end = await next
  const first = history.aborted ? 1 : seenRevision + 1
  if (end <= first) return end
  const waitedMs = runtime.now() - calledAtMs
  return await connection.until(signal, async (ended) => {
    const settings = { timeoutMs: Infinity, signal: ended }
    const search = { connection, keys, settings, first, end, subscribedAt, waitedMs }
    return await connection.watches.searchSlots.run(ended, () => findFirstNewWrite(search))
  })
}
