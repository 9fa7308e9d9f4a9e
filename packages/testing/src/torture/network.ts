/**
 * The simulated network of a torture run: its faults, and the proxies that apply them to real
 * connections. A server sends requests to another server on connections that it opens itself, and
 * receives requests on connections that the others open.
 */

import { once } from 'node:events'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { type ControlFrame, decodeControlFrame } from 'kontiki/internal/cluster/transport/index.js'

/** The side that opened a connection: the name of a server, or null for a client. */
type Caller = string | null

interface LinkState {
  /** Whether data from the connecting side to the server is blocked. */
  readonly blocksInbound: boolean
  /** Whether data from the server back to the connecting side is blocked. */
  readonly blocksOutbound: boolean
  /** Delay of all data, in each direction. */
  readonly delayMs: number
}

/** Returns the faults of a link, or null if it has none. */
export type LinkFault = (caller: Caller, callee: string) => Partial<LinkState> | null

export class Network {
  readonly #faults = new Set<LinkFault>()
  readonly #onChanged: () => void

  /** `onChanged` is called after each change of the faults. */
  constructor(onChanged: () => void) {
    this.#onChanged = onChanged
  }

  add(linkFault: LinkFault): void {
    this.#faults.add(linkFault)
    this.#onChanged()
  }

  remove(linkFault: LinkFault): void {
    this.#faults.delete(linkFault)
    this.#onChanged()
  }

  stateOf(caller: Caller, callee: string): LinkState {
    const faults = [...this.#faults].flatMap((linkFault) => linkFault(caller, callee) ?? [])
    return {
      blocksInbound: faults.some(({ blocksInbound }) => blocksInbound),
      blocksOutbound: faults.some(({ blocksOutbound }) => blocksOutbound),
      delayMs: Math.max(0, ...faults.map(({ delayMs = 0 }) => delayMs)),
    }
  }
}

const cutBothWays: Partial<LinkState> = { blocksInbound: true, blocksOutbound: true }

/** Blocks all traffic between the servers inside and those outside. Clients reach both. */
export function partition(inside: ReadonlySet<string>): LinkFault {
  return (caller, callee) =>
    caller !== null && inside.has(caller) !== inside.has(callee) ? cutBothWays : null
}

/** Blocks what the other servers send to `server`. Its own messages arrive. */
export function blockIncoming(server: string): LinkFault {
  return (caller, callee) => (caller !== null && callee === server ? { blocksInbound: true } : null)
}

/** Blocks what `server` sends to the others. Their messages arrive. */
export function blockOutgoing(server: string): LinkFault {
  return (caller) => (caller === server ? { blocksInbound: true } : null)
}

/** Blocks all traffic between the clients and `server`. */
export function blockClients(server: string): LinkFault {
  return (caller, callee) => (caller === null && callee === server ? cutBothWays : null)
}

/** Blocks the answers of `server` to clients. Their requests arrive. */
export function blockClientResponses(server: string): LinkFault {
  return (caller, callee) =>
    caller === null && callee === server ? { blocksOutbound: true } : null
}

/** Delays all links. */
export function delayAllLinks(delayMs: number): LinkFault {
  return () => ({ delayMs })
}

/*
 * One connection through a proxy. Data is forwarded, delayed, or held until the link works again. A
 * blocked link is silent: neither data nor the end of the connection arrives until then.
 */

/** Maximum number of bytes buffered in one direction. Beyond it, the source socket is paused. */
const heldBytesMax = 1024 * 1024

interface Link {
  readonly first: FirstFrame
  readonly sockets: readonly Socket[]
  readonly pipes: readonly OneWayPipe[]
}

interface DirectionState {
  readonly isCut: boolean
  readonly delayMs: number
}

class OneWayPipe {
  readonly #source: Socket
  readonly #sink: Socket
  readonly #stateNow: () => DirectionState
  #heldChunks: { readonly bytes: Uint8Array; readonly dueMs: number }[] = []
  #heldBytes = 0
  #sourceHasEnded = false
  #timer: NodeJS.Timeout | null = null

  constructor(source: Socket, sink: Socket, stateNow: () => DirectionState) {
    this.#source = source
    this.#sink = sink
    this.#stateNow = stateNow
    source.setNoDelay(true)
    source.on('error', () => {})
    source.on('data', (bytes) => this.#add(bytes))
    source.once('close', () => {
      this.#sourceHasEnded = true
      this.flush()
    })
    sink.on('drain', () => this.#applyBackpressure())
  }

  get heldBytes(): number {
    return this.#heldBytes
  }

  #add(bytes: Uint8Array): void {
    const dueMs = performance.now() + this.#stateNow().delayMs
    this.#heldChunks.push({ bytes, dueMs })
    this.#heldBytes += bytes.length
    this.flush()
  }

  flush(): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#timer = null
    if (!this.#stateNow().isCut) this.#forwardDue()
    this.#applyBackpressure()
  }

  #forwardDue(): void {
    const now = performance.now()
    let count = 0
    for (const { bytes, dueMs } of this.#heldChunks) {
      if (dueMs > now) break
      count += 1
      this.#heldBytes -= bytes.length
      if (this.#sink.writable) this.#sink.write(bytes)
    }
    this.#heldChunks.splice(0, count)
    const next = this.#heldChunks[0]
    if (next !== undefined) this.#timer = setTimeout(() => this.flush(), next.dueMs - now)
    else if (this.#sourceHasEnded && !this.#sink.writableEnded) this.#sink.destroySoon()
  }

  /** Applies backpressure: pauses the source while too many bytes are buffered. */
  #applyBackpressure(): void {
    if (this.#heldBytes + this.#sink.writableLength > heldBytesMax) this.#source.pause()
    else this.#source.resume()
  }
}

/*
 * A proxy in front of one server, at the server's public address. It reads the caller's name from
 * the first frame of a connection, so that the network can be blocked between any two servers.
 */

export class LinkProxy {
  /** The name of the server behind the proxy, or '' if there is none. */
  callee: string
  readonly #targetPort: number
  readonly #network: Network
  readonly #links = new Set<Link>()
  readonly #server: Server

  /**
   * `callee`: the name of the server. `targetPort`: the port on which the server itself listens.
   */
  constructor(callee: string, targetPort: number, network: Network) {
    this.callee = callee
    this.#targetPort = targetPort
    this.#network = network
    this.#server = createServer({ allowHalfOpen: false }, (socket) => this.#accept(socket))
  }

  /** Resolves when the proxy listens on this port of 127.0.0.1. */
  async listen(port: number): Promise<void> {
    await once(this.#server.listen(port, '127.0.0.1'), 'listening')
  }

  /** Forwards buffered data that the network's faults no longer block. */
  flush(): void {
    for (const { pipes } of this.#links) for (const pipe of pipes) pipe.flush()
  }

  /** Number of bytes held in both directions. */
  get heldBytes(): number {
    let sum = 0
    for (const { pipes } of this.#links) for (const pipe of pipes) sum += pipe.heldBytes
    return sum
  }

  /** Resets the connections of all callers for which `isMeant` returns true, at both ends. */
  reset(isMeant: (caller: Caller) => boolean): void {
    for (const { first, sockets } of this.#links) {
      if (isMeant(first.caller)) for (const socket of sockets) socket.resetAndDestroy()
    }
  }

  close(): void {
    this.#server.close()
    this.reset(() => true)
  }

  #accept(socket: Socket): void {
    const first = new FirstFrame()
    // Registered before the link's listener, which needs the caller's name to forward any data.
    socket.on('data', (bytes) => first.add(bytes))
    socket.once('close', () => first.end())
    const stateOf = (blocks: 'blocksInbound' | 'blocksOutbound') => (): DirectionState => {
      const { isIdentified, caller } = first
      const state = isIdentified ? this.#network.stateOf(caller, this.callee) : unidentifiedLink
      return { isCut: state[blocks], delayMs: state.delayMs }
    }
    const target = connect(this.#targetPort, '127.0.0.1')
    const inward = new OneWayPipe(socket, target, stateOf('blocksInbound'))
    const outward = new OneWayPipe(target, socket, stateOf('blocksOutbound'))
    const link = { first, sockets: [socket, target], pipes: [inward, outward] }
    this.#links.add(link)
    const closings = link.sockets.map((end) => new Promise((closed) => end.once('close', closed)))
    void Promise.all(closings).then(() => this.#links.delete(link))
  }
}

/** The state of a link until the caller's name has been read: its data is held back. */
const unidentifiedLink: LinkState = { blocksInbound: true, blocksOutbound: false, delayMs: 0 }

/**
 * This bit of the four-byte length marks a control frame of the transport (docs/internals/wire.md).
 */
const controlFrameBit = 0x8000_0000

/**
 * Reads the caller's name from the start of a connection. A server sends a hello frame, a client
 * does not.
 */
class FirstFrame {
  caller: Caller = null
  isIdentified = false
  #bytes = Buffer.alloc(0)

  add(bytes: Uint8Array): void {
    if (this.isIdentified) return
    this.#bytes = Buffer.concat([this.#bytes, bytes])
    if (this.#bytes.length < 4) return
    const header = this.#bytes.readUInt32BE(0)
    const isControl = header >= controlFrameBit
    const end = 4 + (isControl ? header - controlFrameBit : 0)
    if (this.#bytes.length < end) return
    const frame: ControlFrame | null = isControl
      ? decodeControlFrame(this.#bytes.subarray(4, end))
      : null
    this.caller = frame?.kind === 'hello' ? frame.from.serverId : null
    this.end()
  }

  /** Stops reading, because the caller was identified or the connection has ended. */
  end(): void {
    this.isIdentified = true
    this.#bytes = Buffer.alloc(0)
  }
}
