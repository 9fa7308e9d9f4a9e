/**
 * A channel carries messages between the client and one server. Over the network it is a
 * `Connection` with the codec around it. A server's own client has a channel that calls the service
 * directly.
 */
import type { ArrivalPlace, Dialer } from '../ports/index.ts'
import {
  type ClientRequestMessage,
  type ClientResponseMessage,
  decodeEnvelope,
  encodeClientMessage,
} from '../wire/index.ts'

/** A connection that carries client messages. */
export interface Channel {
  /** Sends a message. Returns false if the channel rejects it; the message is then never sent. */
  send(message: ClientRequestMessage): boolean
  close(): void
}

/** The events of a channel. They are never emitted during a call of `send` or `close`. */
export interface ChannelEvents {
  opened(): void
  message(message: ClientResponseMessage): void
  /** Reports progress of a large message: more bytes have reached this client or the server. */
  arriving?(where: ArrivalPlace): void
  /** The server sent something that is not a response. `what` describes it. */
  nonsense(what: string): void
  /** The channel has ended. This is the last event, emitted exactly once, also after `close`. */
  closed(error: Error | null): void
}

/** Opens a channel to an address. Never throws: a failure is reported by `closed`. */
export type OpenChannel = (address: string, events: ChannelEvents) => Channel

/**
 * Returns a function that opens channels over connections of `dialer`. `hint` is a likely reason
 * for a connection that ends before the server has sent anything.
 */
export function channelsOver(dialer: Dialer, hint?: string): OpenChannel {
  return (address, events) => {
    let hasAnswered = false
    const connection = dialer.connect(address, {
      opened: () => events.opened(),
      arriving: (where) => events.arriving?.(where),
      frame: (bytes) => {
        hasAnswered = true
        const decoded = decodeEnvelope(bytes, null, '')
        if (decoded.kind === 'clientMessage' && 'status' in decoded.message) {
          events.message(decoded.message)
        } else events.nonsense(decoded.kind === 'invalid' ? decoded.reason : decoded.kind)
      },
      closed: (error) => {
        if (error !== null || hasAnswered || hint === undefined) events.closed(error)
        else events.closed(new Error(`${address} closed the connection; ${hint}`))
      },
    })
    return {
      send: (message) => connection.send(encodeClientMessage(message)),
      close: () => connection.close(),
    }
  }
}
