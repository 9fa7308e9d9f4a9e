/** Writes to Valkey that resolve when a replica has them. */
import type { Redis } from 'ioredis'

export type Write = (client: Redis) => Promise<unknown>

/** Resolves when a replica has all earlier writes of this connection. */
export async function waitForReplica(client: Redis): Promise<void> {
  if ((await client.wait(1, 5000)) === 0) throw new Error('no replica has confirmed the write')
}

/**
 * The writes of one turn of the event loop share a `WAIT`. That command blocks its connection, so
 * each batch in flight has a connection of its own.
 */
export class ReplicatedWrites {
  readonly #connect: () => Redis
  readonly #idleClients: Redis[] = []
  #batch: { readonly client: Redis; readonly confirmed: Promise<void> } | null = null

  constructor(connect: () => Redis) {
    this.#connect = connect
  }

  async send(write: Write): Promise<unknown> {
    this.#batch ??= this.#startBatch()
    const { client, confirmed } = this.#batch
    const [result] = await Promise.all([write(client), confirmed])
    return result
  }

  #startBatch() {
    const client = this.#idleClients.pop() ?? this.#connect()
    const confirmed = new Promise<void>((resolve) => {
      // This runs before ioredis sends its automatic pipeline, so `WAIT` ends that pipeline.
      setImmediate(() => {
        this.#batch = null
        resolve(waitForReplica(client).finally(() => this.#idleClients.push(client)))
      })
    })
    return { client, confirmed }
  }
}
