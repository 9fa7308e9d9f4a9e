/**
 * Carries the requests of a member's client to other members, and their responses back. The client
 * expects that a refused attempt is never executed later, but a transport may duplicate messages.
 * So each request names one run of its receiver (`runIdOf`), which executes it at most once.
 */
import { noBytes } from '../../base/bytes.ts'
import type { Channel, ChannelEvents } from '../../consensus/client/index.ts'
import type { Replica } from '../../consensus/replica/index.ts'
import {
  decodeEnvelope,
  decodeFromClient,
  encodeClientMessage,
} from '../../consensus/wire/index.ts'
import { type Envelope, runIdOf } from './formats.ts'
import type { Peers } from './peers.ts'

interface RequestsParts {
  readonly send: Peers['send']
  readonly soon: (callback: () => void) => void
  readonly handleClient: Replica['handleClient']
  readonly ownRun: number
}

/** The number of request ids kept to detect duplicates. Older requests may be dropped as lost. */
const windowSize = 4096

export class Requests {
  readonly #parts: RequestsParts
  /** The channel to each member, with that member's run (`runIdOf`); 0 until it has answered. */
  readonly #channels = new Map<string, { run: number; readonly events: ChannelEvents }>()
  /** The latest request ids from each incarnation, at `id % windowSize`, to detect duplicates. */
  readonly #seenRequestIds = new Map<number, { readonly run: number; readonly ids: Float64Array }>()

  constructor(parts: RequestsParts) {
    this.#parts = parts
  }

  open(to: string, events: ChannelEvents): Channel {
    const { send, soon } = this.#parts
    const channel = { run: 0, events }
    this.#channels.set(to, channel)
    send(to, 'hello', noBytes)
    return {
      send: (request) => {
        send(to, 'request', encodeClientMessage(request), channel.run)
        return true
      },
      close: () => {
        if (this.#channels.get(to) !== channel) return
        this.#channels.delete(to)
        soon(() => events.closed(null))
      },
    }
  }

  /** Must get every accepted message, of any kind, because each can reveal a sender's restart. */
  received(message: Envelope): void {
    const { from, kind, run, payload } = message
    const channel = this.#channels.get(from)
    if (channel?.run === 0) {
      channel.run = runIdOf(message)
      channel.events.opened()
    } else if (channel !== undefined && channel.run !== runIdOf(message)) {
      this.#channels.delete(from)
      channel.events.closed(new Error(`${from} has restarted`))
    } else if (kind === 'response' && run === this.#parts.ownRun) {
      const decoded = decodeEnvelope(payload, null, '')
      if (decoded.kind === 'clientMessage' && 'status' in decoded.message) {
        channel?.events.message(decoded.message)
      }
    }
    if (kind === 'request') this.#serve(message)
  }

  #serve(message: Envelope): void {
    const { send, handleClient, ownRun } = this.#parts
    const { from, incarnation } = message
    const run = runIdOf(message)
    if (message.run !== ownRun) {
      send(from, 'welcome', noBytes, run)
      return
    }
    let seen = this.#seenRequestIds.get(incarnation)
    if (seen?.run !== run) {
      seen = { run, ids: new Float64Array(windowSize) }
      this.#seenRequestIds.set(incarnation, seen)
    }
    const request = decodeFromClient(message.payload)
    if (request === null || request.requestId <= (seen.ids[request.requestId % windowSize] ?? 0)) {
      return
    }
    seen.ids[request.requestId % windowSize] = request.requestId
    handleClient(request, (response) => send(from, 'response', encodeClientMessage(response), run))
  }
}
