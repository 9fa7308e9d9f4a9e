/**
 * The channel from a server's own client to the server itself. It passes message objects directly,
 * without encoding them. The client reaches the other servers over the network.
 */
import type { Channel, ChannelEvents } from '../../consensus/client/index.ts'
import type { Replica } from '../../consensus/replica/index.ts'
import type { ClientRequestMessage, ClientResponseMessage } from '../../consensus/wire/index.ts'

export class LocalChannel implements Channel {
  readonly #replica: Pick<Replica, 'handleClient'>
  readonly #events: ChannelEvents
  readonly #defer: (callback: () => void) => void
  #responses: ClientResponseMessage[] = []
  #isClosed = false

  constructor(
    replica: Pick<Replica, 'handleClient'>,
    events: ChannelEvents,
    defer: (callback: () => void) => void,
  ) {
    this.#replica = replica
    this.#events = events
    this.#defer = defer
    defer(() => {
      if (!this.#isClosed) events.opened()
    })
  }

  send(message: ClientRequestMessage): boolean {
    if (this.#isClosed) return false
    this.#replica.handleClient(message, (response) => this.#queueResponse(response))
    return true
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#defer(() => this.#events.closed(null))
  }

  /**
   * Collects responses and delivers them together. The service may answer from inside `send`, and
   * often settles many requests at a time.
   */
  #queueResponse(response: ClientResponseMessage): void {
    this.#responses.push(response)
    if (this.#responses.length === 1) this.#defer(() => this.#deliver())
  }

  #deliver(): void {
    const responses = this.#responses
    this.#responses = []
    for (const response of responses) {
      if (this.#isClosed) return
      this.#events.message(response)
    }
  }
}
