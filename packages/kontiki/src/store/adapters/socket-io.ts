/**
 * An adapter that connects the Socket.IO servers of all instances through a channel.
 *
 * @module kontiki/socket.io
 */

import { timerMsMax } from '../../api/runtime/index.ts'
import { warnOnce } from '../../api/settings/index.ts'
import { checkNames, OptionError } from '../../base/options.ts'
import { checkTime } from '../../consensus/client/index.ts'
import type { Store } from '../open-store/index.ts'
import { checkLibrary } from './socket-io/library.ts'
import type { Envelope } from './socket-io/messages.ts'
import {
  defaultRequestTimeoutMs,
  type Namespace,
  NamespaceAdapter,
} from './socket-io/namespace-adapter.ts'
import { Relay } from './socket-io/relay.ts'

/** Settings of {@link createAdapter}. */
export interface SocketIoSettings {
  /**
   * The name of the channel. Applications that share a store need different names. Default:
   * `socket.io`.
   */
  readonly channel?: string | undefined
  /**
   * Called when a message to or from other instances may have been lost. Default: one process
   * warning for each error code.
   */
  readonly onError?: ((error: Error) => void) | undefined
  /**
   * How long `fetchSockets` and `serverSideEmitWithAck` wait for the other instances, in
   * milliseconds. Default: 5000.
   */
  readonly requestTimeoutMs?: number | undefined
}

/**
 * Returns an adapter for Socket.IO, with which a broadcast reaches the clients of all instances.
 * Close the Socket.IO server before the store.
 *
 * Clients of different instances can receive simultaneous broadcasts in different orders. For one
 * order, publish to a channel, and call `io.local.emit` in each subscriber. Only the replies to
 * `fetchSockets` are encrypted in the log, because they contain handshakes. To announce a new
 * instance before clients connect, await `io.of('/').adapter.serverCount()`. A process without
 * clients can broadcast through `new Server({ adapter })`, which it stops with
 * `io.of('/').adapter.close()`.
 *
 * @example
 * ```ts
 * const io = new Server(httpServer, { adapter: createAdapter(store) })
 * io.to('lobby').emit('news', { text: 'Hello' })
 * ```
 */
export function createAdapter(
  store: Pick<Store, 'channel'>,
  settings: SocketIoSettings = {},
  // biome-ignore lint/suspicious/noExplicitAny: two copies of the class Adapter are incompatible.
): (namespace: any) => any {
  checkLibrary()
  if (typeof store?.channel !== 'function') {
    throw new OptionError('store', 'must be the result of connectStore, or of await openStore')
  }
  checkNames('createAdapter', settings, ['channel', 'onError', 'requestTimeoutMs'])
  const { channel: name = 'socket.io', onError = warnOfLoss } = settings
  if (typeof onError !== 'function') throw new OptionError('onError', 'must be a function')
  const { requestTimeoutMs = defaultRequestTimeoutMs } = settings
  checkTime('requestTimeoutMs', requestTimeoutMs)
  const channel = store.channel<Envelope>(name)
  const relays = new WeakMap<object, Relay>()

  // Socket.IO calls this function with `new`, so it cannot be an arrow function.
  return function adapterFor(namespace: Namespace): NamespaceAdapter {
    const { server } = namespace
    if (server._opts?.connectionStateRecovery) {
      const problem = "is not supported by Kontiki's adapter; remove it from the server's options"
      throw new OptionError('connectionStateRecovery', problem)
    }
    const relay = relays.get(server) ?? new Relay(channel, onError)
    relays.set(server, relay)
    return new NamespaceAdapter(namespace, relay, Math.min(requestTimeoutMs, timerMsMax))
  }
}

function warnOfLoss(error: Error & { code?: string }): void {
  const text = `Socket.IO may have lost a message between instances: ${error.message}`
  warnOnce('KONTIKI_SOCKET_IO', text, `Socket.IO ${error.code}`)
}
