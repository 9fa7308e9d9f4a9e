/**
 * The network between servers, with the few guarantees that Raft needs (§3.1). It transports bytes.
 */
import type { ServerId } from '../raft/index.ts'

/**
 * `normal` is for small messages that must not wait, `bulk` for large ones that may, such as chunks
 * of a snapshot (§5.1).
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
   * Sets the function to call when the connection with a server's normal messages has ended, and no
   * other has replaced it. Omitted if the transport has no connections.
   */
  onDisconnected?(listener: (from: ServerId) => void): void
}

/** The sender of a message: a known server, or a client at another address. */
export type Source =
  | { readonly kind: 'server'; readonly id: ServerId }
  | { readonly kind: 'client'; readonly address: string }

/** Receives a message. The receiver may keep the bytes. Never called during `send`. */
export type Receive = (source: Source, bytes: Uint8Array) => void
