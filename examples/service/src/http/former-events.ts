/**
 * The shop's previous version sends each event as a put of a key. This file forwards those events
 * during the deploy that replaces it. Delete this file if you have never run that version.
 */
import type { ChannelMessage, Store } from 'kontiki'

export async function* formerEvents(
  store: Store,
  user: string,
  { after, signal }: { after: number | string; signal: AbortSignal },
): AsyncGenerator<ChannelMessage<unknown>> {
  const fromRevision = Number(after) + 1
  for await (const change of store.watch(`events/orders/${user}`, { fromRevision, signal })) {
    if (change.kind === 'put') yield { id: String(change.revision), message: change.entry.value }
  }
}
