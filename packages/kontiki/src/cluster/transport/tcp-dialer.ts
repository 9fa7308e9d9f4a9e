/** Opens TCP connections: from clients to servers, and between servers. */
import type { Socket } from 'node:net'
import { hostAndPort } from '../../base/server-address.ts'
import type {
  ConnectionEvents,
  Dialer,
  Hello,
  ServerConnection,
  ServerConnectionEvents,
  ServerDialer,
} from '../../consensus/ports/index.ts'
import { ByteBudget } from './byte-budget.ts'
import { ConnectionError, systemCode } from './errors.ts'
import { FramedSocket, type FramedSocketOwner, type SharedByConnections } from './framed-socket.ts'
import { type ControlFrame, encodeHello } from './handshake.ts'
import { Sweeper } from './sweeper.ts'
import {
  defaultServerLimits,
  defaultTcpDialerOptions,
  type GivenTcpOptions,
  type TcpDialerOptions,
  withDefaults,
} from './tcp-options.ts'
import { Turns } from './turns.ts'

export class TcpDialer implements Dialer, ServerDialer {
  readonly #options: TcpDialerOptions
  readonly #shared: SharedByConnections

  /** Throws a {@link TransportError} if an option is invalid. */
  constructor(options: GivenTcpOptions<TcpDialerOptions> = {}) {
    this.#options = withDefaults(defaultTcpDialerOptions, options)
    const { sweepMs, buffersBytesMax } = this.#options
    this.#shared = {
      sweeper: new Sweeper(sweepMs),
      budget: new ByteBudget(buffersBytesMax),
      turns: new Turns(),
    }
  }

  /**
   * Creates a dialer for connections between servers, whose messages may be larger than those of
   * clients. It keeps a silent connection at least for the longest election timeout: to a paused
   * follower, a leader that has closed its connection looks dead.
   */
  static betweenServers(
    options: GivenTcpOptions<TcpDialerOptions> = {},
    electionTimeoutMaxMs = 0,
  ): TcpDialer {
    const silenceMaxMs = Math.max(defaultServerLimits.silenceMaxMs, electionTimeoutMaxMs)
    const stallTimeoutMs = Math.max(defaultServerLimits.stallTimeoutMs, electionTimeoutMaxMs)
    const limits = { ...defaultServerLimits, silenceMaxMs, stallTimeoutMs, ...options.limits }
    return new TcpDialer({ ...options, limits })
  }

  /** The number of open connections. */
  get connections(): number {
    return this.#shared.sweeper.size
  }

  connect(address: string, events: ConnectionEvents): ServerConnection {
    const connection = this.#open(address, '', {
      opened: () => events.opened(),
      frame: (bytes) => events.frame(bytes),
      arriving: (where) => events.arriving?.(where),
      control: (frame) => abandonOnControlFrame(connection, frame),
      closed: (error) => events.closed(error),
    })
    return connection
  }

  connectToServer(address: string, hello: Hello, events: ServerConnectionEvents): ServerConnection {
    const connection = this.#open(address, hello.to, {
      opened: () => undefined,
      frame: (bytes) => events.frame(bytes),
      arriving: (where) => events.arriving?.(where),
      control: (frame) => {
        const isAnswer = frame?.kind === 'welcome' || frame?.kind === 'refusal'
        events.answered(isAnswer ? frame : null)
      },
      closed: (error) => events.closed(error),
    })
    if (connection instanceof FramedSocket) connection.sendControl(encodeHello(hello))
    return connection
  }

  later(delayMs: number, callback: () => void): () => void {
    const timer = setTimeout(callback, delayMs)
    return () => clearTimeout(timer)
  }

  #open(address: string, serverId: string, owner: FramedSocketOwner): ServerConnection {
    const target = hostAndPort(address)
    if (target === null) {
      const text = `'${address}' is not an address: host:port`
      return failedConnection(address, new ConnectionError('INVALID_ADDRESS', text), owner)
    }
    let socket: Socket
    try {
      const { connect, tls } = this.#options
      const { host, port } = target
      socket = tls === null ? connect(host, port) : tls.connect(host, port, serverId)
    } catch (error) {
      return failedConnection(address, error, owner)
    }
    return new FramedSocket(socket, address, this.#options.limits, this.#shared, owner)
  }
}

/** Ends a client's connection after a control frame, of which only a refusal is valid. */
function abandonOnControlFrame(connection: ServerConnection, frame: ControlFrame | null): void {
  if (frame?.kind === 'refusal') {
    connection.abandon(frame.code, `${connection.remote} refused the connection: ${frame.text}`)
  } else
    connection.abandon(
      'NOT_OUR_PROTOCOL',
      `${connection.remote} did not answer like a Kontiki server`,
    )
}

/**
 * Returns a stub for a connection that could not be opened. It reports `closed` in a later turn.
 */
function failedConnection(
  remote: string,
  error: unknown,
  events: { closed(error: ConnectionError | null): void },
): ServerConnection {
  const reason =
    error instanceof ConnectionError
      ? error
      : new ConnectionError('CONNECT_FAILED', `cannot connect to ${remote} (${systemCode(error)})`)
  setImmediate(() => events.closed(reason))
  const nothing = (): void => undefined
  return {
    remote,
    sendBufferBytes: 0,
    send: () => false,
    close: nothing,
    refuse: nothing,
    abandon: nothing,
  }
}
