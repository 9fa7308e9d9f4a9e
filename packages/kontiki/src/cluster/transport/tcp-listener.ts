/**
 * Accepts TCP connections. Clients and other servers use the same port, and the first frame
 * distinguishes them: a server's is a hello, anything else is a client's.
 */
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import { assert } from '../../base/assert.ts'
import type {
  ConnectionHandlers,
  Hello,
  Listener,
  ServerListener,
} from '../../consensus/ports/index.ts'
import { formatAddress, plainAddress } from './addresses.ts'
import { ByteBudget } from './byte-budget.ts'
import { bindError, type ConnectionError } from './errors.ts'
import { FramedSocket, type SharedByConnections } from './framed-socket.ts'
import { type ControlFrame, encodeWelcome } from './handshake.ts'
import { Sweeper } from './sweeper.ts'
import {
  assumedFilesMax,
  defaultTcpListenerOptions,
  type GivenTcpOptions,
  type TcpListenerOptions,
  withDefaults,
} from './tcp-options.ts'
import { type Credentials, identityProblem, TlsAcceptor } from './tls.ts'
import { Turns } from './turns.ts'

/** The listeners that receive the connections. */
interface Acceptors {
  readonly client: Listener
  /** Receives the connections of other servers; null if the port is only for clients. */
  readonly server: ServerListener | null
}

/** Counters since the start. They never decrease. */
interface TcpListenerCounters {
  accepted: number
  clients: number
  servers: number
  /** The number of long-silent clients that were disconnected to make room for a new client. */
  evicted: number
  /** The number of frames that were dropped because `send` rejected them. */
  framesNotTaken: number
  /** Failed connections, by error code. */
  readonly failed: Record<string, number>
}

/**
 * Lets the connections of the server's other ports use the connection slots of a listener, so that
 * its limits apply to all ports together.
 */
export interface SharedSlots {
  /** Counts a new connection as `undecided` (not yet a client), until `admit` or its end. */
  add(socket: Socket): void
  /**
   * Counts the connection as a client, or destroys it if there is no free slot. To free a slot, it
   * may evict a silent client of the other ports, but never a client of the main port.
   */
  admit(socket: Socket): void
}

/** A connection that has a slot, on any port. Its role is undecided until its first frame. */
interface SlotHolder {
  readonly socket: Pick<FramedSocket, 'sweepsSilent' | 'dismiss'>
  /** The remote address, without the port. */
  readonly address: string
  role: 'undecided' | 'client' | 'server'
}

/** A connection that this listener has accepted. */
interface IncomingConnection extends SlotHolder {
  readonly socket: FramedSocket
  handlers: ConnectionHandlers | null
}

/** The default fraction of the connection slots that one remote address may use. */
const slotSharePerAddress = 3 / 4

/**
 * The fraction of the client slots that other ports can fill. The rest is reserved for operators,
 * and for members that forward requests to their leader.
 */
const slotShareOfOtherPorts = 15 / 16

export class TcpListener {
  readonly counters: TcpListenerCounters = {
    accepted: 0,
    clients: 0,
    servers: 0,
    evicted: 0,
    framesNotTaken: 0,
    failed: {},
  }
  readonly #options: TcpListenerOptions
  readonly #shared: SharedByConnections
  readonly #sharedByServers: SharedByConnections
  readonly #slots: Readonly<Record<IncomingConnection['role'], SlotPool<SlotHolder>>>
  readonly sharedSlots: SharedSlots = this.#shareSlots()
  /**
   * A warning if the limit of open files allows fewer clients than configured; otherwise null.
   * Clients get at most half of the files. The rest is for the log, servers and the application.
   */
  readonly lowLimit: string | null
  readonly #handshakes: Handshakes | null
  #server: Server | null = null
  #acceptors: Acceptors | null = null
  #onEmpty: (() => void) | null = null

  /** Throws a {@link TransportError} if an option is invalid. */
  constructor(options: GivenTcpOptions<TcpListenerOptions> = {}) {
    this.#options = withDefaults(defaultTcpListenerOptions, options)
    const { sweepMs, buffersBytesMax, serverBuffersBytesMax, serversMax } = this.#options
    const sweeper = new Sweeper(sweepMs)
    this.#shared = { sweeper, budget: new ByteBudget(buffersBytesMax), turns: new Turns() }
    const budget = new ByteBudget(serverBuffersBytesMax)
    this.#sharedByServers = { sweeper, budget, turns: new Turns() }
    const knownMax = this.#options.openFilesMax()
    const filesMax = knownMax ?? assumedFilesMax
    const clientsMax = Math.min(this.#options.clientsMax, Math.floor(filesMax / 2))
    const undecidedMax = Math.min(this.#options.undecidedMax, Math.floor(filesMax / 4))
    const { clientsPerAddressMax } = this.#options
    const shareOf = (slots: number): number => Math.ceil(slots * slotSharePerAddress)
    this.#slots = {
      undecided: new SlotPool(undecidedMax, shareOf(undecidedMax)),
      client: new SlotPool(clientsMax, clientsPerAddressMax ?? shareOf(clientsMax)),
      server: new SlotPool(serversMax, serversMax),
    }
    const { tls } = this.#options
    const handshakesMax = Math.ceil(undecidedMax / 4)
    const slots = new SlotPool<Handshake>(handshakesMax, shareOf(handshakesMax))
    this.#handshakes = tls && new Handshakes(tls, slots, (socket) => this.#accept(socket))
    this.lowLimit =
      knownMax !== null && clientsMax < this.#options.clientsMax
        ? lowLimitText(filesMax, clientsMax, this.#options.clientsMax)
        : null
  }

  /**
   * Binds the port and accepts connections from then on. Port 0 means any free port, host '' all
   * addresses. Rejects with a {@link TransportError} with a one-line message.
   */
  async start(host: string, port: number, takeIn: Acceptors): Promise<void> {
    assert(this.#server === null && this.#acceptors === null, 'a listener is started once')
    this.#acceptors = takeIn
    const server = createServer((socket) => {
      if (this.#handshakes === null) this.#accept(socket)
      else this.#handshakes.begin(socket)
    })
    this.#server = server
    await new Promise<void>((resolve, reject) => {
      server.once('error', (error) => reject(bindError(error, 'TCP', port, host || 'any address')))
      server.listen({ host, port, backlog: this.#options.backlog, exclusive: true }, () => {
        server.removeAllListeners('error')
        // A connection could not be accepted. The other end may try again.
        server.on('error', (error) => this.#countFailure(error.name))
        resolve()
      })
    })
  }

  /** The bound port; 0 if the listener is not running. */
  get port(): number {
    const address = this.#server?.address() as AddressInfo | null | undefined
    return address?.port ?? 0
  }

  /** The IP address that the listener is bound to; null if it does not listen. */
  get host(): string | null {
    const address = this.#server?.address() as AddressInfo | null | undefined
    return address?.address ?? null
  }

  /** The current number of connections, and the memory of their buffers. */
  get status(): { clients: number; servers: number; undecided: number; bufferBytes: number } {
    const { undecided, client, server } = this.#slots
    const bufferBytes = this.#shared.budget.bytes + this.#sharedByServers.budget.bytes
    return { clients: client.size, servers: server.size, undecided: undecided.size, bufferBytes }
  }

  /** Stops accepting, and closes all connections. Resolves when the port is free. */
  async stop(): Promise<void> {
    const server = this.#server
    this.#server = null
    if (server === null) return
    const closed = new Promise<void>((resolve) => server.close(() => resolve()))
    this.#handshakes?.stop()
    for (const { socket } of this.#all()) {
      if (socket instanceof FramedSocket) socket.refuse('STOPPING', 'this server is stopping')
    }
    if (this.#shared.sweeper.size > 0) {
      await new Promise<void>((resolve) => {
        this.#onEmpty = resolve
      })
    }
    await closed
  }

  *#all(): Iterable<SlotHolder> {
    for (const { all } of Object.values(this.#slots)) yield* all
  }

  #shareSlots(): SharedSlots {
    const occupants = new WeakMap<Socket, SlotHolder>()
    let sweeper: Sweeper | undefined
    return {
      add: (socket) => {
        sweeper ??= new Sweeper(this.#options.sweepMs)
        const address = plainAddress(socket.remoteAddress ?? 'unknown')
        const other = new OtherPortSocket(socket, sweeper)
        const occupant: SlotHolder = { socket: other, address, role: 'undecided' }
        occupants.set(socket, occupant)
        socket.on('close', () => this.#freeSlot(occupant))
        this.#addUndecided(occupant)
      },
      admit: (socket) => {
        const occupant = occupants.get(socket)
        if (occupant === undefined || socket.destroyed) return
        const others = this.#slots.client.evictable(occupant.address, slotShareOfOtherPorts)
        if (others === null || this.#evict(holdersFromOtherPorts(others)))
          this.#moveToRole(occupant, 'client')
        else this.#dismiss(occupant)
      },
    }
  }

  #accept(socket: Socket): void {
    this.counters.accepted++
    const { remoteAddress = 'unknown', remotePort = 0 } = socket
    const address = plainAddress(remoteAddress)
    const remote = formatAddress(address, remotePort)
    const framed = new FramedSocket(socket, remote, this.#options.clientLimits, this.#shared, {
      opened: () => undefined,
      frame: (bytes) => this.#onFrame(incoming, bytes),
      arriving: (where) => incoming.handlers?.arriving?.(where),
      control: (frame) => {
        const isChecked = frame?.kind === 'hello' && this.#options.tls?.provesNames === true
        const problem = isChecked ? identityProblem(socket, frame.from.serverId) : null
        if (problem === null) this.#onControlFrame(incoming, frame)
        else framed.refuse('OTHER_SERVER', problem)
      },
      closed: (error) => this.#onClose(incoming, error),
    })
    const incoming: IncomingConnection = {
      socket: framed,
      address,
      role: 'undecided',
      handlers: null,
    }
    this.#addUndecided(incoming)
    if (this.#server === null) framed.refuse('STOPPING', 'this server is stopping')
  }

  #addUndecided(incoming: SlotHolder): void {
    const { undecided } = this.#slots
    // If the slots are full, close the oldest undecided connection: real peers send a frame soon.
    const [oldest] = undecided.evictable(incoming.address) ?? []
    if (oldest !== undefined) this.#dismiss(oldest)
    undecided.add(incoming)
  }

  /** Closes a connection at once, to free its slot for another connection. */
  #dismiss(incoming: SlotHolder): void {
    incoming.socket.dismiss(...tooManyConnections)
    this.#freeSlot(incoming)
  }

  /** Frees the slot of a connection. Its `closed` event still follows. */
  #freeSlot(incoming: SlotHolder): void {
    this.#slots[incoming.role].delete(incoming)
  }

  #assignRole(
    incoming: IncomingConnection,
    role: 'client' | 'server',
    handlers: ConnectionHandlers,
  ): void {
    this.#moveToRole(incoming, role)
    incoming.handlers = handlers
  }

  #moveToRole(incoming: SlotHolder, role: SlotHolder['role']): void {
    this.#freeSlot(incoming)
    incoming.role = role
    this.#slots[role].add(incoming)
  }

  #onFrame(incoming: IncomingConnection, bytes: Uint8Array): void {
    if (incoming.role === 'undecided') this.#admitClient(incoming)
    if (incoming.socket.isOpen) incoming.handlers?.frame(bytes)
  }

  #admitClient(incoming: IncomingConnection): void {
    const { client } = this.#slots
    const others = client.evictable(incoming.address)
    if (others !== null && !this.#evict(others)) {
      incoming.socket.refuse(...tooManyConnections)
      return
    }
    assert(this.#acceptors !== null, 'connections are accepted only after the start')
    this.counters.clients++
    this.#assignRole(incoming, 'client', noHandlers)
    incoming.handlers = this.#acceptors.client(incoming.socket)
  }

  /**
   * Frees a slot by closing the client that has been silent for longest. Returns false if none has
   * been silent long enough.
   */
  #evict(clients: Iterable<SlotHolder>): boolean {
    let longest: SlotHolder | null = null
    for (const incoming of clients) {
      if (incoming.socket.sweepsSilent > (longest?.socket.sweepsSilent ?? 0)) longest = incoming
    }
    const least = this.#shared.sweeper.sweepsIn(this.#options.evictAfterMs)
    if (longest === null || longest.socket.sweepsSilent < least) return false
    this.counters.evicted++
    this.#dismiss(longest)
    return true
  }

  #onControlFrame(incoming: IncomingConnection, frame: ControlFrame | null): void {
    const { socket } = incoming
    const { server } = this.#slots
    const listener = this.#acceptors?.server ?? null
    if (frame?.kind === 'refusal') {
      socket.abandon(frame.code, frame.text)
    } else if (frame?.kind !== 'hello' || incoming.role !== 'undecided') {
      socket.refuse('NOT_OUR_PROTOCOL', 'unexpected control frame')
    } else if (listener === null) {
      socket.refuse('NOT_OUR_PROTOCOL', 'this port accepts only clients')
    } else if (server.size >= this.#options.serversMax) {
      socket.refuse(...tooManyConnections)
    } else this.#handleHello(incoming, listener, frame)
  }

  #handleHello(incoming: IncomingConnection, listener: ServerListener, hello: Hello): void {
    const { socket } = incoming
    const verdict = listener(socket, hello)
    if ('code' in verdict) {
      socket.refuse(verdict.code, verdict.text)
      return
    }
    this.counters.servers++
    this.#assignRole(incoming, 'server', verdict.handlers)
    socket.setLimits(this.#options.serverLimits, this.#sharedByServers)
    socket.sendControl(encodeWelcome(verdict.welcome))
  }

  #onClose(incoming: IncomingConnection, error: ConnectionError | null): void {
    this.#freeSlot(incoming)
    this.counters.framesNotTaken += incoming.socket.framesNotTaken
    if (error !== null) this.#countFailure(error.code)
    try {
      incoming.handlers?.closed(error)
    } catch {
      this.#countFailure('INTERNAL_ERROR')
    }
    if (this.#shared.sweeper.size === 0) this.#onEmpty?.()
  }

  #countFailure(code: string): void {
    const { failed } = this.counters
    failed[code] = (failed[code] ?? 0) + 1
  }
}

const tooManyConnections = [
  'TOO_MANY_CONNECTIONS',
  'this server has reached its limit of connections',
] as const

function lowLimitText(filesMax: number, clientsMax: number, wanted: number): string {
  return (
    `this process may have ${filesMax} files open, which leaves room for ${clientsMax} clients ` +
    `instead of ${wanted}; raise the limit to ${2 * wanted} (ulimit -n, LimitNOFILE of systemd)`
  )
}

const noHandlers: ConnectionHandlers = { frame: () => undefined, closed: () => undefined }

/** A connection of another port. It is silent while no bytes pass in either direction. */
class OtherPortSocket {
  sweepsSilent = 0
  readonly #socket: Socket
  #bytes = 0

  constructor(socket: Socket, sweeper: Sweeper) {
    this.#socket = socket.on('close', () => sweeper.delete(this))
    sweeper.add(this)
  }

  sweep(): void {
    const bytes = this.#socket.bytesRead + this.#socket.bytesWritten
    this.sweepsSilent = bytes === this.#bytes ? this.sweepsSilent + 1 : 0
    this.#bytes = bytes
  }

  dismiss(): void {
    this.#socket.destroy()
  }
}

function holdersFromOtherPorts(occupants: Iterable<SlotHolder>): SlotHolder[] {
  return [...occupants].filter(({ socket }) => socket instanceof OtherPortSocket)
}

interface Handshake {
  readonly address: string
  readonly socket: Socket
}

/**
 * The connections in their TLS handshake. They have separate slots, so that unauthenticated peers
 * cannot take the slots of clients and servers.
 */
class Handshakes {
  readonly #acceptor: TlsAcceptor
  readonly #slots: SlotPool<Handshake>
  readonly #byEndpoints = new Map<string, Handshake>()

  constructor(tls: Credentials, slots: SlotPool<Handshake>, secured: (socket: Socket) => void) {
    this.#slots = slots
    this.#acceptor = new TlsAcceptor(tls, (socket) => {
      const handshake = this.#byEndpoints.get(endpointsOf(socket))
      if (handshake !== undefined) slots.delete(handshake)
      secured(socket)
    })
  }

  begin(socket: Socket): void {
    const handshake = { address: plainAddress(socket.remoteAddress ?? 'unknown'), socket }
    const [oldest] = this.#slots.evictable(handshake.address) ?? []
    if (oldest !== undefined) {
      oldest.socket.destroy()
      this.#slots.delete(oldest)
    }
    const ends = endpointsOf(socket)
    this.#slots.add(handshake)
    this.#byEndpoints.set(ends, handshake)
    socket.on('close', () => {
      this.#slots.delete(handshake)
      if (this.#byEndpoints.get(ends) === handshake) this.#byEndpoints.delete(ends)
    })
    this.#acceptor.accept(socket)
  }

  stop(): void {
    for (const { socket } of this.#slots.all) socket.destroy()
  }
}

/** Returns a key for a connection, which is equal for a TCP socket and its TLS socket. */
function endpointsOf({ localAddress, remoteAddress, remotePort }: Socket): string {
  return `${localAddress} ${remoteAddress} ${remotePort}`
}

/** Limits the number of connections of one kind, in total and per remote address. */
export class SlotPool<Item extends { readonly address: string }> {
  readonly #capacity: number
  readonly #perAddressMax: number
  /** All connections, and those of each remote address, oldest first. */
  readonly #all = new Set<Item>()
  readonly #byAddress = new Map<string, Set<Item>>()

  constructor(max: number, perAddressMax: number) {
    this.#capacity = max
    this.#perAddressMax = perAddressMax
  }

  get size(): number {
    return this.#all.size
  }

  get all(): Iterable<Item> {
    return this.#all
  }

  /**
   * Returns null if a new connection from `address` fits. Otherwise returns the connections of
   * which one must be evicted. Only the fraction `share` of each limit may be used.
   */
  evictable(address: string, share = 1): Iterable<Item> | null {
    const neighbours = this.#byAddress.get(address)
    if (neighbours !== undefined && neighbours.size >= share * this.#perAddressMax)
      return neighbours
    return this.#all.size >= share * this.#capacity ? this.#all : null
  }

  add(item: Item): void {
    const { address } = item
    const neighbours = this.#byAddress.get(address) ?? new Set()
    this.#byAddress.set(address, neighbours.add(item))
    this.#all.add(item)
  }

  delete(item: Item): void {
    const { address } = item
    const neighbours = this.#byAddress.get(address)
    neighbours?.delete(item)
    if (neighbours?.size === 0) this.#byAddress.delete(address)
    this.#all.delete(item)
  }
}
