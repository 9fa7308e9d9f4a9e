/**
 * The adapter of one namespace. `ClusterAdapter` handles what other servers send. Its methods for
 * sending serve local clients only after an `await`, so `io.emit(a); socket.emit(b)` would arrive
 * in the wrong order. The methods here serve them at once, as Socket.IO does without a cluster.
 */
import type { BroadcastOptions, ClusterMessage, ClusterResponse, Room } from 'socket.io-adapter'
import { Adapter, ClusterAdapter, MessageType } from './library.ts'
import type { Message, MessageData } from './messages.ts'
import type { Receiver, Relay } from './relay.ts'

/** The parts of a Socket.IO namespace that the adapter reads. */
export interface Namespace {
  readonly name: string
  readonly server: { readonly _opts?: { readonly connectionStateRecovery?: unknown } }
}

/** The default of Socket.IO's own adapters. */
const requestTimeoutMs = 5000

/** A message holds this many sockets even if each has 8 KB of headers and data. */
const socketsPerMessage = 100

/** The methods that act only on this server's clients. */
const local = Adapter.prototype

export class NamespaceAdapter extends ClusterAdapter implements Receiver {
  readonly #relay: Relay
  #countsOnlyItself = false

  constructor(namespace: Namespace, relay: Relay) {
    super(namespace)
    this.#relay = relay
    relay.attach(namespace.name, this)
  }

  override close(): Promise<void> {
    return this.#relay.detach(this.nsp.name, this)
  }

  override async serverCount(): Promise<number> {
    if (this.#countsOnlyItself) {
      this.#countsOnlyItself = false
      return 1
    }
    return 1 + (await this.#relay.countPeers(requestTimeoutMs))
  }

  receive(from: string, { type, nsp, data }: Message): void {
    try {
      this.onMessage({ uid: from, type, nsp, data } as ClusterMessage)
    } catch (error) {
      // An error of the program's listener is uncaught, as with any event. It must not stop us.
      queueMicrotask(() => {
        throw error
      })
    }
  }

  // These methods are not async, so that data which cannot be encoded throws in the caller.

  override broadcast(packet: unknown, options: BroadcastOptions): Promise<void> {
    this.#forward(MessageType.BROADCAST, options, { packet })
    return Promise.resolve(local.broadcast.call(this, packet, options))
  }

  /** Socket.IO calls `serverCount` next, and waits for that many servers even with `local`. */
  override broadcastWithAck(
    packet: unknown,
    options: BroadcastOptions,
    onClientCount: (count: number) => void,
    onAck: (...answer: unknown[]) => void,
  ): void {
    super.broadcastWithAck(packet, options, onClientCount, onAck)
    this.#countsOnlyItself = options.flags?.local === true
  }

  override addSockets(options: BroadcastOptions, rooms: Room[]): Promise<void> {
    this.#forward(MessageType.SOCKETS_JOIN, options, { rooms })
    return Promise.resolve(local.addSockets.call(this, options, rooms))
  }

  override delSockets(options: BroadcastOptions, rooms: Room[]): Promise<void> {
    this.#forward(MessageType.SOCKETS_LEAVE, options, { rooms })
    return Promise.resolve(local.delSockets.call(this, options, rooms))
  }

  override disconnectSockets(options: BroadcastOptions, close: boolean): Promise<void> {
    this.#forward(MessageType.DISCONNECT_SOCKETS, options, { close })
    return Promise.resolve(local.disconnectSockets.call(this, options, close))
  }

  override serverSideEmit(packet: unknown[]): Promise<void> {
    const acknowledge = packet.at(-1)
    if (typeof acknowledge !== 'function') {
      this.#relay.send(this.#message(MessageType.SERVER_SIDE_EMIT, { packet }))
      return Promise.resolve()
    }
    const request = this.#message(MessageType.SERVER_SIDE_EMIT, { packet: packet.slice(0, -1) })
    return this.#relay.ask(request, requestTimeoutMs).then(({ error, responses }) => {
      const answers = responses.filter((one) => !one.isAbsent).map((one) => one.packet)
      acknowledge(error, answers)
    })
  }

  override async fetchSockets(options: BroadcastOptions): Promise<unknown[]> {
    const own = local.fetchSockets.call(this, options)
    if (options.flags?.local) return own
    const request = this.#message(MessageType.FETCH_SOCKETS, { opts: toPlain(options) })
    const timeoutMs = options.flags?.timeout || requestTimeoutMs
    const { error, responses } = await this.#relay.ask(request, timeoutMs)
    if (error !== null) throw error
    return [...(await own), ...responses.flatMap(({ sockets }) => sockets)]
  }

  /** Sends a broadcast that expects acknowledgements. The result, an offset, is not used. */
  protected doPublish({ uid: _, ...message }: ClusterMessage): Promise<string> {
    const flags = 'data' in message && 'opts' in message.data ? message.data.opts.flags : undefined
    this.#relay.sendWithAck(message, flags?.timeout)
    return Promise.resolve('')
  }

  protected doPublishResponse(to: string, { type, data }: ClusterResponse): Promise<void> {
    if (!('sockets' in data)) return this.#relay.respond(to, this.#message(type, data))
    const parts: Message[] = []
    let start = 0
    for (; data.sockets.length - start > socketsPerMessage; start += socketsPerMessage) {
      const sockets = data.sockets.slice(start, start + socketsPerMessage)
      parts.push(this.#message(type, { ...data, sockets, hasMore: true }))
    }
    const last = this.#message(type, { ...data, sockets: data.sockets.slice(start) })
    return this.#relay.respond(to, last, parts)
  }

  #forward(type: number, options: BroadcastOptions, data: MessageData): void {
    if (options.flags?.local) return
    this.#relay.send(this.#message(type, { opts: toPlain(options), ...data }))
  }

  #message(type: number, data: MessageData): Message {
    return { type, nsp: this.nsp.name, data }
  }
}

function toPlain({ rooms, except, flags }: BroadcastOptions): object {
  return { rooms: [...rooms], except: [...(except ?? [])], flags }
}
