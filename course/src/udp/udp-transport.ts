/**
 * Sends messages between servers as UDP datagrams (rules C5, C8 to C10 in
 * course/src/conformance/rules.ts). One socket for each family of addresses, bound to the port in
 * this server's name, sends and receives everything. The transport does not interpret the messages.
 * Datagrams that it cannot send or process are dropped and counted.
 */
import { createSocket, type RemoteInfo, type Socket } from 'node:dgram'
import { promises as dns } from 'node:dns'
import { once } from 'node:events'
import { isIPv4 } from 'node:net'
import { networkInterfaces } from 'node:os'
import { performance } from 'node:perf_hooks'
import { assert } from 'kontiki/internal/base/assert.js'
import { Fifo } from 'kontiki/internal/base/fifo.js'
import type { ServerAddress } from 'kontiki/internal/base/server-address.js'
import {
  bindError,
  formatAddress,
  plainAddress,
  systemCode,
  type TransportError,
} from 'kontiki/internal/cluster/transport/index.js'
import type { Receive, Source, Transport } from 'kontiki/internal/consensus/ports/index.js'
import {
  AddressBook,
  canonicalAddress,
  isAddress,
  isUnspecified,
  mappedAddress,
  type PeerAddress,
  parseSource,
} from './address-book.ts'

/** The state of a running transport, for operators. */
interface UdpStatus {
  /** The address that the socket is bound to. */
  readonly boundTo: string
  /** The buffer size that the operating system has granted. Linux includes its own overhead. */
  readonly receiveBufferBytes: number
  readonly sendBufferBytes: number
  /** The address of each peer. */
  readonly peers: readonly { readonly id: string; readonly address: string }[]
  /** The last error of the socket or of a send, such as `ENETUNREACH`. */
  readonly lastError: string | null
}

interface Arrival {
  readonly source: Source
  readonly bytes: Uint8Array
}

export class UdpTransport implements Transport {
  readonly counters: UdpCounters = new UdpCounters()
  readonly #options: UdpOptions
  readonly #book: AddressBook
  readonly #fromServers: Inbox<Arrival>
  readonly #fromClients: Inbox<Arrival>
  #receive: Receive | null = null
  /** With both families, the first is for IPv6 and the second for IPv4. */
  #sockets: readonly Socket[] = []
  #state: 'new' | 'starting' | 'running' | 'stopped' = 'new'
  #taken = 0
  #isResolving = false
  #resolvedAt = Number.NEGATIVE_INFINITY
  #lastError: string | null = null
  /** The peers that were reported as unreachable, with the reasons. */
  #problems: ReadonlyMap<string, TransportError> = new Map()
  #retry: NodeJS.Timeout | undefined

  /** `self` must be the name of one of `servers`. */
  constructor(self: string, servers: readonly ServerAddress[], options: Partial<UdpOptions> = {}) {
    this.#options = { ...defaultUdpOptions, ...options }
    this.#book = new AddressBook(self, servers, this.#options)
    const takeIn = (arrival: Arrival): void => this.#takeIn(arrival)
    const { serverDatagramsPerTurnMax, serverInboxDatagramsMax } = this.#options
    const { clientDatagramsPerTurnMax, clientInboxDatagramsMax } = this.#options
    this.#fromServers = new Inbox(serverDatagramsPerTurnMax, serverInboxDatagramsMax, takeIn)
    this.#fromClients = new Inbox(clientDatagramsPerTurnMax, clientInboxDatagramsMax, takeIn)
  }

  /**
   * Resolves all names, binds the socket, and passes received messages to `receive` from then on.
   * Rejects with a {@link TransportError} with a one-line message. A peer whose name does not
   * resolve is reported, and looked up again until it does.
   */
  async start(receive: Receive): Promise<void> {
    assert(this.#state === 'new', 'a transport is started once')
    this.#state = 'starting'
    this.#receive = receive
    await this.#book.resolve(this.#options.bindAddress)
    if (this.#state !== 'starting') return
    const sockets = await this.#bindAll()
    if (this.#state !== 'starting') return void (await Promise.all(sockets.map(close)))
    for (const socket of sockets) {
      socket.on('message', (bytes, from) => this.#onMessage(bytes, from))
      this.#growBuffers(socket)
    }
    this.#sockets = sockets
    this.#state = 'running'
    if (this.#options.bindAddress === null && isUnspecified(this.#book.bindAddress)) {
      const reason = `${this.#book.self.host} has only a loopback address on this machine`
      this.#options.warn(`using all addresses, because ${reason}; list an IP address to use one`)
    }
    this.#reportProblems()
  }

  /** Stops sending and receiving. Resolves when the port is free. */
  async stop(): Promise<void> {
    this.#state = 'stopped'
    clearTimeout(this.#retry)
    this.#fromServers.clear()
    this.#fromClients.clear()
    const sockets = this.#sockets
    this.#sockets = []
    await Promise.all(sockets.map(close))
  }

  send(to: string, bytes: Uint8Array): void {
    const peer = this.#book.peer(to)
    const socket = this.#socketFor(peer?.address)
    if (socket === null) {
      this.counters.sendDroppedNotRunning++
    } else if (peer === undefined) {
      this.counters.sendDroppedUnknownServer++
    } else if (peer.address === '') {
      this.counters.sendDroppedUnresolved++
    } else if (bytes.length > udpPayloadBytesMax) {
      this.counters.sendDroppedTooLarge++
    } else if (queuedBytes(socket) + bytes.length > this.#options.sendQueueBytesMax) {
      this.counters.sendDroppedQueueFull++
    } else {
      socket.send(bytes, peer.port, peer.address, (error, sentBytes) => {
        if (error === null) this.#sent(sentBytes)
        else this.#notSent(peer, error)
      })
    }
  }

  /**
   * Sends a response to the address that a client's datagram came from. Like `send`, it never
   * blocks or throws, and delivery is not guaranteed.
   */
  answer(client: string, bytes: Uint8Array): void {
    const to = parseSource(client)
    const socket = this.#socketFor(to?.address)
    if (
      socket === null ||
      to === null ||
      bytes.length > udpPayloadBytesMax ||
      queuedBytes(socket) + bytes.length > this.#options.sendQueueBytesMax
    ) {
      this.counters.answersDropped++
      return
    }
    const address = this.#book.family === 4 ? to.address : mappedAddress(to.address)
    socket.send(bytes, to.port, address, (error, sentBytes) => {
      if (error !== null) {
        this.counters.answersDropped++
        this.#lastError = systemCode(error)
        return
      }
      this.counters.answersSent++
      this.#sent(sentBytes)
    })
  }

  /**
   * A number that changes whenever datagrams are received or processed. The clock waits until it
   * stops changing before it fires a late alarm.
   */
  get inputCount(): number {
    return this.counters.received + this.#taken
  }

  /** The state of the transport; null if it is not running. */
  get status(): UdpStatus | null {
    const socket = this.#socketFor()
    if (socket === null) return null
    const { address, port } = socket.address()
    return {
      boundTo: formatAddress(address, port),
      receiveBufferBytes: socket.getRecvBufferSize(),
      sendBufferBytes: socket.getSendBufferSize(),
      peers: this.#book.peers.map((peer) => ({
        id: peer.id,
        address: formatAddress(peer.address, peer.port),
      })),
      lastError: this.#lastError,
    }
  }

  #socketFor(destination = ''): Socket | null {
    const [first = null, second] = this.#sockets
    return second !== undefined && isIPv4(plainAddress(destination)) ? second : first
  }

  async #bindAll(): Promise<Socket[]> {
    const { bindAddress, secondAddress } = this.#book
    const first = await this.#bind(bindAddress)
    try {
      return secondAddress === null ? [first] : [first, await this.#bind(secondAddress)]
    } catch (error) {
      await close(first)
      throw error
    }
  }

  async #bind(bindAddress: string): Promise<Socket> {
    const { family, self } = this.#book
    const socket = createSocket({
      type: family === 4 ? 'udp4' : 'udp6',
      ipv6Only: family === 6,
      // Node calls this for every datagram. Here the destination is always an IP address, which is
      // returned unchanged. The default would ask the operating system, which takes a turn of the
      // event loop.
      lookup: (address, _options, found) => found(null, address, family === 4 ? 4 : 6),
    })
    const listening = once(socket, 'listening')
    socket.bind({ address: bindAddress, port: self.port, exclusive: true })
    await listening.catch((error) => {
      socket.close()
      throw bindError(error, self.id, self.port, bindAddress)
    })
    return socket.on('error', (error) => this.#onSocketError(error))
  }

  /**
   * Requests larger socket buffers, which lose fewer datagrams after a pause. If the system does
   * not grant them, that is not an error.
   */
  #growBuffers(socket: Socket): void {
    const { socketBufferBytes } = this.#options
    try {
      socket.setRecvBufferSize(socketBufferBytes)
      socket.setSendBufferSize(socketBufferBytes)
    } catch (error) {
      this.#lastError = systemCode(error)
    }
  }

  #onMessage(bytes: Buffer, { address, port }: RemoteInfo): void {
    const { counters } = this
    counters.received++
    counters.receivedBytes += bytes.length
    const server = this.#book.serverAt(address, port)
    if (server !== null) {
      const { source } = server
      if (!this.#fromServers.accept({ source, bytes })) counters.receiveDroppedFromServers++
      return
    }
    counters.receivedFromClients++
    if (this.#book.mayHaveMoved(port)) this.#resolveAgain()
    // The zone, if there is one, is needed to send a response.
    const from = address.includes('%') ? address : plainAddress(address)
    const source: Source = { kind: 'client', address: formatAddress(from, port) }
    if (!this.#fromClients.accept({ source, bytes })) counters.receiveDroppedFromClients++
  }

  #takeIn({ source, bytes }: Arrival): void {
    assert(this.#receive !== null, 'nothing arrives before the start')
    this.#taken++
    try {
      this.#receive(source, bytes)
    } catch (error) {
      // An invalid datagram only causes its own loss.
      this.counters.receiveFailed++
      this.#lastError = systemCode(error)
    }
  }

  #sent(bytes: number): void {
    this.counters.sent++
    this.counters.sentBytes += bytes
    if (bytes > this.#options.datagramBytesMax) this.counters.sentOversize++
  }

  #notSent(peer: PeerAddress, error: Error): void {
    this.counters.sendErrors++
    this.#lastError = systemCode(error)
    if (!isAddress(peer.host) && this.#lastError !== 'EMSGSIZE') this.#resolveAgain()
  }

  #onSocketError(error: Error): void {
    this.counters.socketErrors++
    this.#lastError = systemCode(error)
  }

  /**
   * Resolves the names again, at most once per interval and in the background. The old addresses
   * remain valid meanwhile.
   */
  #resolveAgain(): void {
    const isDue = performance.now() - this.#resolvedAt >= this.#options.resolveIntervalMs
    if (isDue) this.#resolveNow()
  }

  #resolveNow(): void {
    if (this.#isResolving) return
    this.#isResolving = true
    void this.#book.resolveAgain().then((failures) => {
      this.counters.resolutions++
      this.counters.resolutionFailures += failures
      this.#resolvedAt = performance.now()
      this.#isResolving = false
      if (this.#state === 'running') this.#reportProblems()
    })
  }

  /** Reports changes, and later looks up again the names that have no address. */
  #reportProblems(): void {
    const { warn, resolveIntervalMs } = this.#options
    const { problems, unresolvedCount } = this.#book
    for (const [id, { code, message }] of problems) {
      if (this.#problems.get(id)?.code === code) continue
      const isRetried = code !== 'BEHIND_LOOPBACK'
      warn(isRetried ? `${message}; trying again every ${resolveIntervalMs / 1000} s` : message)
    }
    for (const id of this.#problems.keys()) {
      const address = this.#book.peer(id)?.address ?? ''
      if (!problems.has(id)) warn(`${id} is at ${plainAddress(address)} now`)
    }
    this.#problems = problems
    clearTimeout(this.#retry)
    if (unresolvedCount === 0) return
    this.#retry = setTimeout(() => this.#resolveNow(), resolveIntervalMs)
  }
}

function close(socket: Socket): Promise<void> {
  return new Promise((resolve) => socket.close(() => resolve()))
}

/*
 * The options of the UDP transport, with the reasons for their defaults, and the two functions that
 * ask the operating system for addresses.
 */

/** The largest UDP payload over IPv4: 65,535 bytes minus the headers of IP and UDP. */
const udpPayloadBytesMax = 65_507

export interface UdpOptions {
  /**
   * The size that a datagram should not exceed. Default: 1400 bytes including the headers of IPv4
   * and UDP, which is below the MTU of every usual path (rule C9). The sender of messages keeps to
   * it. A single entry may be larger: its datagram is still sent, up to {@link udpPayloadBytesMax},
   * and counted as `sentOversize`.
   */
  readonly datagramBytesMax: number
  /**
   * The number of datagrams from servers that are processed per turn of the event loop. libuv reads
   * about 32 per turn. The limit bounds the work if more are read, and otherwise never delays a
   * peer.
   */
  readonly serverDatagramsPerTurnMax: number
  /**
   * The same for datagrams from all other senders. It is separate, so that a flood of them cannot
   * displace the servers' datagrams.
   */
  readonly clientDatagramsPerTurnMax: number
  /**
   * The number of datagrams from servers, and from all other senders, that may wait for a later
   * turn. Beyond it the oldest is dropped. In the worst case, with datagrams of the largest size,
   * each inbox holds 64 MiB.
   */
  readonly serverInboxDatagramsMax: number
  readonly clientInboxDatagramsMax: number
  /**
   * The socket buffer size to request, for each direction. The system may grant less
   * (`net.core.rmem_max`); {@link UdpStatus} shows the actual size. 4 MiB hold some 5000 small
   * datagrams: a pause of the process of a tenth of a second at 50,000 a second.
   */
  readonly socketBufferBytes: number
  /**
   * The number of bytes that may wait in the process while the socket is full. Further datagrams
   * are dropped.
   */
  readonly sendQueueBytesMax: number
  /**
   * The minimum interval between two lookups of the names, also while one has no address. DNS
   * answers are usually cached for longer.
   */
  readonly resolveIntervalMs: number
  /** The address to bind instead of the one in this server's name; `0.0.0.0` or `::` for all. */
  readonly bindAddress: string | null
  /** Returns the addresses of a name. By default it asks the operating system (getaddrinfo). */
  readonly lookup: (host: string) => Promise<readonly string[]>
  /** Returns the addresses of this machine. */
  readonly machineAddresses: () => readonly string[]
  /** Called with a one-line message when a server cannot be reached, and when it can again. */
  readonly warn: (text: string) => void
}

export const defaultUdpOptions: UdpOptions = {
  datagramBytesMax: 1372,
  serverDatagramsPerTurnMax: 64,
  clientDatagramsPerTurnMax: 32,
  serverInboxDatagramsMax: 1024,
  clientInboxDatagramsMax: 1024,
  socketBufferBytes: 4 * 1024 * 1024,
  sendQueueBytesMax: 4 * 1024 * 1024,
  resolveIntervalMs: 5000,
  bindAddress: null,
  lookup: async (host) => (await dns.lookup(host, { all: true })).map(({ address }) => address),
  machineAddresses: () =>
    Object.values(networkInterfaces()).flatMap((addresses) =>
      (addresses ?? []).map(({ address }) => canonicalAddress(address)),
    ),
  warn: () => {},
}

/* Counters of datagrams, for operators and tests. */

/** Counters since the start. They never decrease. */
class UdpCounters {
  /** Passed to the operating system, which may still lose them. */
  sent = 0
  sentBytes = 0
  /** Sent datagrams above `datagramBytesMax`, which were probably fragmented. */
  sentOversize = 0
  /** Not sent: too large for UDP, the queue was full, or the transport was not running. */
  sendDroppedTooLarge = 0
  sendDroppedQueueFull = 0
  sendDroppedNotRunning = 0
  /** Not sent: no such peer. */
  sendDroppedUnknownServer = 0
  /** Not sent: the peer's name has not been resolved yet. */
  sendDroppedUnresolved = 0
  /** Responses to clients that were sent, and those that were not, for any reason. */
  answersSent = 0
  answersDropped = 0
  /** Not sent: rejected by the operating system, for example with EMSGSIZE or ENETUNREACH. */
  sendErrors = 0
  received = 0
  receivedBytes = 0
  /** Received from an address that belongs to no server. */
  receivedFromClients = 0
  /** Received, then dropped in favour of newer ones while waiting for a later turn. */
  receiveDroppedFromServers = 0
  receiveDroppedFromClients = 0
  /** Received, and lost because handling them threw an exception. */
  receiveFailed = 0
  /** Errors of the socket that belong to no particular datagram. */
  socketErrors = 0
  /** How often the names were resolved again, and how many names failed then. */
  resolutions = 0
  resolutionFailures = 0
}

/*
 * Incoming datagrams, processed in limited numbers per turn of the event loop. Datagrams within the
 * limit are processed at once, while the socket is read. The others wait, in order, for the next
 * turns. So timers and the disk get their turn however much arrives, and a datagram that is read
 * before an alarm is due is also processed before it.
 */

/** Processes a limited number of items per turn of the event loop. */
export class Inbox<Item> {
  readonly #takeIn: (item: Item) => void
  readonly #perTurnMax: number
  readonly #waiting = new Fifo<Item>()
  readonly #waitingMax: number
  #takenThisTurn = 0
  #turnEnd: NodeJS.Immediate | null = null
  readonly #onTurnEnd = (): void => this.#nextTurn()

  constructor(perTurnMax: number, waitingMax: number, takeIn: (item: Item) => void) {
    this.#takeIn = takeIn
    this.#perTurnMax = perTurnMax
    this.#waitingMax = waitingMax
  }

  /** The number of items that wait for a later turn. */
  get length(): number {
    return this.#waiting.length
  }

  /**
   * Processes the item, now or in a later turn. Returns false if the oldest waiting item was
   * dropped for it. When items wait too long, newer ones are more useful.
   */
  accept(item: Item): boolean {
    this.#turnEnd ??= setImmediate(this.#onTurnEnd)
    if (this.length === 0 && this.#takenThisTurn < this.#perTurnMax) {
      this.#takenThisTurn++
      this.#takeIn(item)
      return true
    }
    const isFull = this.length === this.#waitingMax
    if (isFull) this.#waiting.shift()
    this.#waiting.push(item)
    return !isFull
  }

  /** Discards all waiting items. */
  clear(): void {
    this.#waiting.takeAll()
    if (this.#turnEnd !== null) clearImmediate(this.#turnEnd)
    this.#turnEnd = null
  }

  #nextTurn(): void {
    this.#takenThisTurn = 0
    // Set before items are processed, since that may throw.
    this.#turnEnd = this.length > 0 ? setImmediate(this.#onTurnEnd) : null
    while (this.length > 0 && this.#takenThisTurn < this.#perTurnMax) {
      this.#takenThisTurn++
      this.#takeIn(this.#waiting.shift() as Item)
    }
  }
}

/** Deno does not report the size of the queue. */
function queuedBytes(socket: { getSendQueueSize?(): number }): number {
  return socket.getSendQueueSize?.() ?? 0
}
