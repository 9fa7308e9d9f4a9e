/** The thread of `EarlyProbes`. It reports that the server is alive, and that it is not ready. */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import type { TlsOptions } from 'node:tls'
import { workerData } from 'node:worker_threads'
import type { HostAndPort } from 'kontiki/internal/base/server-address.js'

export interface ProbePort extends HostAndPort {
  readonly tls: TlsOptions | undefined
}

const reason = 'the server is loading its data'

/** The code of gRPC for a call that the client may repeat at another member. */
const grpcUnavailable = 14

function answerProbe({ url = '' }: IncomingMessage, response: ServerResponse): void {
  const [path = '', query] = url.split('?')
  const send = (status: number, body: string | object): void => {
    const isText = typeof body === 'string'
    const type = isText ? 'text/plain; charset=utf-8' : 'application/json'
    response.writeHead(status, { 'content-type': type, connection: 'close' })
    response.end(isText ? `${body}\n` : JSON.stringify(body))
  }
  // Before etcd had /livez, kubeadm used `/health?serializable=true` as its liveness probe.
  const isLocal = new URLSearchParams(query).get('serializable') === 'true'
  if (/^\/livez(\/|$)/.test(path)) send(200, 'ok')
  else if (path === '/health' && isLocal) send(200, { health: 'true', reason: '' })
  else if (path === '/health') send(503, { health: 'false', reason })
  else if (path.startsWith('/v3')) send(503, { code: grpcUnavailable, message: reason })
  else send(503, reason)
}

for (const { host, port, tls } of workerData as readonly ProbePort[]) {
  const server = tls === undefined ? createServer(answerProbe) : createTlsServer(tls, answerProbe)
  // If a port is taken, the server reports that when it opens its own ports.
  server.on('error', () => {}).listen(port, host)
}
