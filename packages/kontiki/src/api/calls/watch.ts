/** Sends the request of a watch. A client can have very many, so each must need little memory. */
import type { Cancel, ClientCore, ResultOf } from '../../consensus/client/index.ts'
import type { WatchFlags } from '../../consensus/wire/index.ts'

const endless = { timeoutMs: Number.POSITIVE_INFINITY }

/** Receives the answer to a watch request, or its error. */
export type WatchDone = (result: ResultOf<'watch'>) => void

/** Sends a query that waits until the state machine has something new. Any server can answer it. */
export function sendWatch(
  core: Pick<ClientCore, 'call'>,
  query: Uint8Array,
  flags: WatchFlags,
  done: WatchDone,
): Cancel {
  return core.call('watch', { query, ...flags }, endless, done)
}
