/**
 * The network between servers, with the few guarantees that Raft needs (§3.1). It transports bytes.
 */
import type { ServerId } from '../raft/index.ts'

/**
 * Messages in one lane do not wait behind those in the other. `normal` carries nearly all messages.
 * `bulk` carries the chunks of a snapshot (§5.1), and the leader's pings while entries fill the
 * normal lane.
 */
export type Lane = 'normal' | 'bulk'

export interface Transport {
  /**
   * Sends bytes to another server. It never blocks or throws, and guarantees little: the bytes may
   * arrive late, twice, in another order or not at all. But they never arrive changed, or at
   * another server. The caller must not change them afterwards. If the transport can separate the
   * lanes, bulk messages do not delay normal ones. The default is the normal lane.
   */
  send(to: ServerId, bytes: Uint8Array, lane?: Lane): void
  /**
   * Sets the function to call when a server has closed its connection for the `normal` lane, and
   * has not opened a new one. Omitted if the transport has no connections.
   */
  onDisconnected?(listener: (from: ServerId) => void): void
  /**
   * Sets the function to call while data to or from a server is slowly arriving. Omitted if the
   * transport sees only whole messages.
   */
  onArriving?(listener: (peer: ServerId) => void): void
}

/** The sender of a message: a known server, or a client at another address. */
export type Source =
  | { readonly kind: 'server'; readonly id: ServerId }
  | { readonly kind: 'client'; readonly address: string }

/** Receives a message. The receiver may keep the bytes. Never called during `send`. */
export type Receive = (source: Source, bytes: Uint8Array) => void
