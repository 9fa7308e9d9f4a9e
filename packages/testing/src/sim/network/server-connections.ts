/**
 * Simulated connections between servers, in place of the TCP transport. Handshake messages are not
 * encoded: an empty frame is sent, and the receiver looks up the message object by that frame. The
 * transport's tests cover the encoding.
 */
import type {
  Connection,
  ConnectionHandlers,
  ConnectionProblem,
  Hello,
  Listener,
  Refusal,
  ServerConnection,
  ServerConnectionEvents,
  ServerDialer,
  ServerListener,
  Welcome,
} from 'kontiki/internal/consensus/ports/index.js'
import type { ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { SimConnections, SimProcess } from './connections.ts'

type ControlFrame = Hello | Welcome | Refusal

/** Called for each message from one server to another. */
type SendObserver = (from: ServerId, to: ServerId, bytes: Uint8Array) => void

export class SimServerConnections {
  readonly #connections: SimConnections
  readonly #onSent: SendObserver
  readonly #controlFrames = new WeakMap<Uint8Array, ControlFrame>()

  constructor(connections: SimConnections, sent: SendObserver) {
    this.#connections = connections
    this.#onSent = sent
  }

  dialer(process: SimProcess): ServerDialer {
    return {
      connectToServer: (address, hello, events) => this.#connect(process, address, hello, events),
      later: (delayMs, callback) => {
        let isWanted = true
        process.at(this.#connections.world.now + delayMs, () => {
          if (isWanted) callback()
        })
        return () => {
          isWanted = false
        }
      },
    }
  }

  /** Accepts connections. The first frame shows whether the other end is a server or a client. */
  listener(id: ServerId, accept: ServerListener, clients: Listener): Listener {
    return (connection) => {
      let handlers: ConnectionHandlers | null = null
      const greet = (hello: Hello): void => {
        const line = this.#wrapConnection(connection, id, hello.from.serverId)
        const verdict = accept(line, hello)
        if ('code' in verdict) {
          line.refuse(verdict.code, verdict.text)
          return
        }
        handlers = verdict.handlers
        line.control({ kind: 'welcome', identity: verdict.welcome })
      }
      return {
        frame: (bytes) => {
          const control = this.#controlFrames.get(bytes)
          if (control === undefined) {
            handlers ??= clients(connection)
            handlers.frame(bytes)
          } else if (control.kind === 'hello' && handlers === null) greet(control)
          else connection.close()
        },
        arriving: (where) => handlers?.arriving?.(where),
        closed: (error) => handlers?.closed(error),
      }
    }
  }

  #connect(
    process: SimProcess,
    address: string,
    hello: Hello,
    events: ServerConnectionEvents,
  ): ServerConnection {
    const connection = this.#connections.dialer(process).connect(address, {
      opened: () => {},
      frame: (bytes) => {
        const control = this.#controlFrames.get(bytes)
        if (control === undefined) events.frame(bytes)
        else events.answered(control.kind === 'hello' ? null : control)
      },
      arriving: (where) => events.arriving?.(where),
      closed: (error) =>
        events.closed(
          line.problem ?? (error && { code: 'CONNECTION_LOST', message: error.message }),
        ),
    })
    const line = this.#wrapConnection(connection, process.host, hello.to)
    line.control(hello)
    return line
  }

  #wrapConnection(connection: Connection, from: ServerId, to: ServerId): ServerLine {
    this.#connections.closeIfSilent(connection)
    const line: ServerLine = {
      remote: connection.remote,
      sendBufferBytes: 0,
      send: (frame) => {
        this.#onSent(from, to, frame)
        return connection.send(frame)
      },
      control: (control) => {
        const frame = new Uint8Array(0)
        this.#controlFrames.set(frame, control)
        connection.send(frame)
      },
      close: () => connection.close(),
      refuse: (code, text) => {
        line.control({ kind: 'refusal', code, text })
        line.abandon(code, text)
      },
      abandon: (code, text) => {
        line.problem ??= { code, message: text }
        connection.close()
      },
    }
    return line
  }
}

interface ServerLine extends ServerConnection {
  control(control: ControlFrame): void
  /** Why this end closed the connection. */
  problem?: ConnectionProblem
}
