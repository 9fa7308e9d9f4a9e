/**
 * The adapter of one namespace. `ClusterAdapter` handles what other servers send. Its methods for
 * sending serve local clients only after an `await`, so `io.emit(a); socket.emit(b)` would arrive
 * in the wrong order. The methods here serve them at once, as Socket.IO does without a cluster.
 */
import type { BroadcastOptions, ClusterMessage, ClusterResponse, Room } from 'socket.io-adapter'
import { Adapter, ClusterAdapter, MessageType } from './library.ts'
import type { Message, MessageData, PlainOptions } from './messages.ts'
import type { Call } from './peers.ts'
import type { Receiver, Relay } from './relay.ts'

/** The parts of a Socket.IO namespace that the adapter reads. */
export interface Namespace {
  readonly name: string
  readonly server: { readonly _opts?: { readonly connectionStateRecovery?: unknown } }
}

/** The parts of a Socket.IO socket that `fetchSockets` returns in other servers. */
interface LocalSocket {
  readonly id: string
  readonly handshake: { readonly sessionStore?: unknown }
  readonly rooms: ReadonlySet<Room>
  readonly data: unknown
}

/** The default of Socket.IO's own adapters. */
export const defaultRequestTimeoutMs = 5000

/** The methods that act only on this server's clients. */
const local = Adapter.prototype

export class NamespaceAdapter extends ClusterAdapter implements Receiver {
  readonly #relay: Relay
  readonly #requestTimeoutMs: number
  /** The result of the call of `serverCount` that follows a broadcast; null for the usual one. */
  #countOfBroadcast: number | null = null

  constructor(namespace: Namespace, relay: Relay, requestTimeoutMs: number) {
    super(namespace)
    this.#relay = relay
    this.#requestTimeoutMs = requestTimeoutMs
    relay.attach(namespace.name, this)
  }

  override close(): Promise<void> {
    return this.#relay.detach(this.nsp.name, this)
  }

  override async serverCount(): Promise<number> {
    const count = this.#countOfBroadcast
    this.#countOfBroadcast = null
    return count ?? 1 + (await this.#relay.countPeers(this.#requestTimeoutMs))
  }

  receive(from: string, message: Message): void {
    const { type, nsp, data } = message
    if (type === MessageType.FETCH_SOCKETS) {
      void this.#respondWithSockets(from, message)
      return
    }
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
    // A call to one socket would succeed with undefined if no server reported that socket. So it
    // counts as one server with one client, and ends only with the answer or at its timeout.
    const isToOneSocket = expectsSingleResponse(options.flags)
    if (isToOneSocket) onClientCount(1)
    super.broadcastWithAck(packet, options, isToOneSocket ? () => {} : onClientCount, onAck)
    if (isToOneSocket || options.flags?.local === true) this.#countOfBroadcast = 1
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
    const call = { timeoutMs: this.#requestTimeoutMs }
    return this.#relay.ask(request, call).then(({ error, responses }) => {
      const answers = responses.filter((one) => !one.isAbsent).map((one) => one.packet)
      acknowledge(error, answers)
    })
  }

  override async fetchSockets(options: BroadcastOptions): Promise<unknown[]> {
    const own = local.fetchSockets.call(this, options)
    if (options.flags?.local) return own
    const timeoutMs = options.flags?.timeout || this.#requestTimeoutMs
    const opts = toPlain({ ...options, flags: { timeout: timeoutMs } })
    const { publicKey } = this.#relay
    const request = this.#message(MessageType.FETCH_SOCKETS, { opts, publicKey })
    const { error, responses } = await this.#relay.ask(request, this.#callOf(opts))
    if (error !== null) throw error
    return [...(await own), ...responses.flatMap(({ sockets }) => sockets)]
  }

  /** Implements `allSockets`. */
  override async sockets(rooms: Set<Room>): Promise<Set<string>> {
    const sockets = (await this.fetchSockets({ rooms })) as LocalSocket[]
    return new Set(sockets.map(({ id }) => id))
  }

  /** Sends a broadcast that expects acknowledgements. The result, an offset, is not used. */
  protected doPublish({ uid: _, ...message }: ClusterMessage): Promise<string> {
    const opts = 'data' in message && 'opts' in message.data ? message.data.opts : undefined
    const peerCount = this.#relay.sendWithAck(message, this.#callOf(opts))
    this.#countOfBroadcast = peerCount === null ? null : 1 + peerCount
    return Promise.resolve('')
  }

  protected doPublishResponse(to: string, { type, data }: ClusterResponse): Promise<void> {
    return this.#relay.respond(to, this.#message(type, data))
  }

  async #respondWithSockets(to: string, request: Message): Promise<void> {
    const { rooms, except, flags } = request.data?.opts ?? {}
    const options = { rooms: new Set(rooms), except: new Set(except) }
    const sockets: LocalSocket[] = await local.fetchSockets.call(this, options)
    const timeoutMs = flags?.timeout || defaultRequestTimeoutMs
    this.#relay.respondWithSockets(to, request, sockets.map(detailsOf), timeoutMs)
  }

  #callOf({ rooms = [], flags }: Partial<PlainOptions> = {}): Call {
    const isOwnSocket = (room: Room): boolean => {
      return this.sids.has(room) && this.rooms.get(room)?.size === 1
    }
    const isToOwnSockets = rooms.length > 0 && rooms.every(isOwnSocket)
    return { timeoutMs: flags?.timeout ?? 0, isToOwnSockets }
  }

  #forward(type: number, options: BroadcastOptions, data: MessageData): void {
    if (options.flags?.local) return
    this.#relay.send(this.#message(type, { opts: toPlain(options), ...data }))
  }

  #message(type: number, data: MessageData): Message {
    return { type, nsp: this.nsp.name, data }
  }
}

/** Socket.IO sets this flag on the sockets that `fetchSockets` returns. */
function expectsSingleResponse(flags: object | undefined): boolean {
  return (
    flags !== undefined && 'expectSingleResponse' in flags && flags.expectSingleResponse === true
  )
}

/** Leaves out express-session's store, as Socket.IO's own adapters do: it can contain cycles. */
function detailsOf({ id, handshake, rooms, data }: LocalSocket): object {
  const { sessionStore: _, ...plainHandshake } = handshake
  return { id, handshake: plainHandshake, rooms: [...rooms], data }
}

function toPlain({ rooms, except, flags }: BroadcastOptions): PlainOptions {
  return { rooms: [...rooms], except: [...(except ?? [])], flags }
}
