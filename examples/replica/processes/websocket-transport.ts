// A transport over WebSockets. The id of a member is its URL. It has no authentication, so run it
// only on a trusted network.
import { once } from 'node:events'
import type { ReplicaTransport } from 'kontiki/replica'
import { WebSocket, WebSocketServer } from 'ws'

/** Ends a connection that answers no ping. After an outage, TCP alone resumes only much later. */
function endWhenSilent(socket: WebSocket): void {
  let unanswered = 0
  socket.on('pong', () => {
    unanswered = 0
  })
  const timer = setInterval(() => (unanswered++ < 3 ? socket.ping() : socket.terminate()), 1000)
  socket.on('close', () => clearInterval(timer))
}

export function webSocketTransport(ownUrl: string): ReplicaTransport {
  const sockets = new Map<string, WebSocket>()
  let server: WebSocketServer | undefined

  function connect(url: string): WebSocket {
    const socket = new WebSocket(url, { handshakeTimeout: 1000 })
    socket.on('error', () => {}) // The event close follows, and the next message connects again.
    socket.on('close', () => sockets.delete(url))
    socket.on('open', () => endWhenSilent(socket))
    sockets.set(url, socket)
    return socket
  }

  return {
    send(to, message) {
      const socket = sockets.get(to) ?? connect(to)
      // Raft repeats what is lost, so a message never has to wait for a connection.
      if (socket.bufferedAmount > 16_000_000) socket.terminate()
      else if (socket.readyState === WebSocket.OPEN) socket.send(message)
    },
    async listen(receive) {
      const { hostname: host, port } = new URL(ownUrl)
      server = new WebSocketServer({ host, port: Number(port), maxPayload: 1_000_000 })
      server.on('connection', (socket, request) => {
        socket.on('error', () => {})
        endWhenSilent(socket)
        // Any web page can open a WebSocket, even to 127.0.0.1. Only browsers send this header.
        if (request.headers.origin !== undefined) socket.terminate()
        else socket.on('message', (message: Buffer) => receive(message))
      })
      await once(server, 'listening')
    },
    close() {
      for (const socket of [...sockets.values(), ...(server?.clients ?? [])]) socket.terminate()
      server?.close()
    },
  }
}
