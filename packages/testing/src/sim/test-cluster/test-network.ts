/** The connections of a test cluster: clients detect dead servers, and servers can lag. */
import type { Dialer, Listener, ServerListener } from 'kontiki/internal/ports'
import type { ServerId } from 'kontiki/internal/raft'
import { SimConnections, type SimProcess } from '../network/connections.ts'
import { ServerLines } from '../network/server-lines.ts'
import type { TestServer } from './test-server.ts'

/** As for the TCP connections of a client. */
const silenceMaxMs = 15_000

export class TestConnections extends SimConnections {
  /**
   * Real clients detect a dead server with pings, and watches depend on that. Simulated connections
   * have no pings, so they end after the same time of silence, and the client connects again.
   */
  clientDialer(process: SimProcess): Dialer {
    const { world } = this
    const dialer = this.dialer(process)
    return {
      connect: (address, events) => {
        let endsAt = world.now + silenceMaxMs
        const connection = dialer.connect(address, {
          ...events,
          frame: (bytes) => {
            endsAt = world.now + silenceMaxMs
            events.frame(bytes)
          },
        })
        const check = (): void => {
          if (world.now < endsAt) process.at(endsAt, check)
          else connection.close()
        }
        check()
        return connection
      },
    }
  }
}

/** Delays the messages that a server receives from the others by its `lagMs`. */
export class LaggingLines extends ServerLines {
  readonly #serverOf: (id: ServerId) => TestServer

  constructor(connections: SimConnections, serverOf: (id: ServerId) => TestServer) {
    super(connections, () => {})
    this.#serverOf = serverOf
  }

  override listener(id: ServerId, accept: ServerListener, clients: Listener): Listener {
    const server = this.#serverOf(id)
    const lagging: ServerListener = (connection, hello) => {
      const decision = accept(connection, hello)
      if ('code' in decision) return decision
      const frame = (bytes: Uint8Array): void => {
        if (server.lagMs === 0) decision.handlers.frame(bytes)
        else server.running?.process.after(server.lagMs, () => decision.handlers.frame(bytes))
      }
      return { ...decision, handlers: { ...decision.handlers, frame } }
    }
    return super.listener(id, lagging, clients)
  }
}
