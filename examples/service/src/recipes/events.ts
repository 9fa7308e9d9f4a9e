// Events for all instances, in each sender's order. A channel is one key, and an event is a put of
// that key. A watch reports every put, so all subscribers receive the same sequence.
import type { Keyspace, Store } from 'kontiki'

export class Events<Event> {
  readonly #channels: Keyspace<Event>
  readonly #lastPuts = new Map<string, Promise<unknown>>()

  constructor(store: Store, name: string) {
    this.#channels = store.typed(`events/${encodeURIComponent(name)}/`)
  }

  /**
   * Sends an event after this sender's earlier events of the channel. If the call rejects, its
   * event may still arrive, and the events that were waiting behind it are rejected unsent.
   */
  async publish(channel: string, event: Event): Promise<void> {
    // Concurrent puts can overtake each other when the leader changes.
    const previous = this.#lastPuts.get(channel) ?? Promise.resolve()
    const put = previous.then(() => this.#channels.put(channel, event, { ttl: '1h' }))
    this.#lastPuts.set(channel, put)
    try {
      await put
    } finally {
      if (this.#lastPuts.get(channel) === put) this.#lastPuts.delete(channel)
    }
  }

  /** Returns an id that separates the past events of the channel from its future events. */
  async currentId(channel: string): Promise<number> {
    return (await this.#channels.transaction({ do: [{ get: channel }] })).revision
  }

  /**
   * Reports the events from now on, or those after the id `after`. Throws the code `compacted` if
   * that id is older than the store's history, which covers five minutes by default.
   */
  subscribe(
    channel: string,
    { after, signal }: { after?: number | string | undefined; signal?: AbortSignal } = {},
  ): AsyncGenerator<{ id: number; event: Event }> {
    const fromRevision = after === undefined ? undefined : Number(after) + 1
    // Inside the generator, the watch would begin only when the caller asks for the first event.
    const changes = this.#channels.watch(channel, { fromRevision, signal })
    async function* events() {
      for await (const change of changes) {
        if (change.kind === 'put') yield { id: change.revision, event: change.entry.value }
      }
    }
    return events()
  }
}
