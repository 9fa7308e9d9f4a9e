/**
 * The simulated network of a torture run: its faults, and the proxies that apply them to real
 * connections. A server sends requests to another server on connections that it opens itself, and
 * receives requests on connections that the others open.
 */
import { connect, createServer, type Server, type Socket } from 'node:net'
import { type ControlFrame, decodeControlFrame } from 'kontiki/internal/transport'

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

const healthyLink: LinkState = { blocksInbound: false, blocksOutbound: false, delayMs: 0 }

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
    let state = healthyLink
    for (const linkFault of this.#faults) {
      const found = linkFault(caller, callee)
      if (found === null) continue
      state = {
        blocksInbound: state.blocksInbound || found.blocksInbound === true,
        blocksOutbound: state.blocksOutbound || found.blocksOutbound === true,
        delayMs: Math.max(state.delayMs, found.delayMs ?? 0),
      }
    }
    return state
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

class Link {
  readonly #caller: Socket
  readonly #callee: Socket
  readonly #inward: OneWayPipe
  readonly #outward: OneWayPipe

  /**
   * `stateNow` returns the state of this link. `ended` is called once, when both ends are closed.
   */
  constructor(caller: Socket, callee: Socket, stateNow: () => LinkState, ended: () => void) {
    this.#caller = caller
    this.#callee = callee
    this.#inward = new OneWayPipe(caller, callee, () => {
      const { blocksInbound, delayMs } = stateNow()
      return { isCut: blocksInbound, delayMs }
    })
    this.#outward = new OneWayPipe(callee, caller, () => {
      const { blocksOutbound, delayMs } = stateNow()
      return { isCut: blocksOutbound, delayMs }
    })
    let open = 2
    for (const end of [caller, callee]) {
      end.once('close', () => {
        open -= 1
        if (open === 0) ended()
      })
    }
  }

  get heldBytes(): number {
    return this.#inward.heldBytes + this.#outward.heldBytes
  }

  /** Forwards buffered data that the network's faults no longer block. */
  flush(): void {
    this.#inward.flush()
    this.#outward.flush()
  }

  /** Resets the connection at both ends. Data on its way is lost. */
  reset(): void {
    this.#caller.resetAndDestroy()
    this.#callee.resetAndDestroy()
  }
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
  #isOver = false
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
    else if (this.#sourceHasEnded) this.#end()
  }

  #end(): void {
    if (this.#isOver) return
    this.#isOver = true
    this.#sink.destroySoon()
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
  readonly #links = new Map<Link, FirstFrame>()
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
  listen(port: number): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#server.once('error', reject)
      this.#server.listen(port, '127.0.0.1', () => resolve())
    })
  }

  /** Forwards buffered data that the network's faults no longer block. */
  flush(): void {
    for (const link of this.#links.keys()) link.flush()
  }

  /** Number of bytes held in both directions. */
  get heldBytes(): number {
    let sum = 0
    for (const link of this.#links.keys()) sum += link.heldBytes
    return sum
  }

  /** Resets the connections of all callers for which `isMeant` returns true. */
  reset(isMeant: (caller: Caller) => boolean): void {
    for (const [link, { caller }] of this.#links) if (isMeant(caller)) link.reset()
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
    const link: Link = new Link(
      socket,
      connect(this.#targetPort, '127.0.0.1'),
      () =>
        first.isIdentified ? this.#network.stateOf(first.caller, this.callee) : unidentifiedLink,
      () => this.#links.delete(link),
    )
    this.#links.set(link, first)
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
