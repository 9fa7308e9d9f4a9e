/** Passes the requests of node:http to a handler of libSQL's protocol. */
import { hash } from 'node:crypto'
import { once } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'

export type Handler = (request: Request) => Promise<Response>

/** The default time limit of a statement. */
export const statementTimeoutMs = 30_000

/** A client shows only the status of a failed handshake, so accept it, and close with a reason. */
export function refuseWebSocket({ headers, socket }: IncomingMessage): void {
  const key = `${headers['sec-websocket-key']}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`
  const protocol = headers['sec-websocket-protocol']?.split(',')[0]
  const lines = [
    'HTTP/1.1 101 Switching Protocols',
    'upgrade: websocket',
    'connection: upgrade',
    `sec-websocket-accept: ${hash('sha1', key, 'base64')}`,
    ...(protocol ? [`sec-websocket-protocol: ${protocol}`] : []),
  ]
  const reason = 'Kontiki has no WebSockets: use a URL with http: or https:'
  // A close frame of RFC 6455, with the code 1003, "unsupported data".
  const frame = Buffer.from([0x88, reason.length + 2, 0x03, 0xeb, ...Buffer.from(reason)])
  socket.end(Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`), frame]))
}

/** Passes a request of node:http to the handler, and aborts it if the client disconnects. */
export async function forward(
  handler: Handler,
  incoming: IncomingMessage,
  outgoing: ServerResponse,
): Promise<void> {
  const aborter = new AbortController()
  outgoing.once('close', () => {
    if (!outgoing.writableFinished) aborter.abort()
  })
  const chunks = incoming[Symbol.asyncIterator]()
  const request = toRequest(incoming, chunks, aborter.signal)
  const response = request === null ? new Response(null, { status: 400 }) : await handler(request)
  // Joining the parts of a large response would hold the event loop.
  const parts: Uint8Array[] = []
  for await (const part of response.body ?? []) parts.push(part)
  const length = parts.reduce((sum, part) => sum + part.length, 0)
  // Node skips a body that was never read, but not the rest of one.
  if (incoming.readableDidRead && !incoming.complete) outgoing.setHeader('connection', 'close')
  outgoing.statusCode = response.status
  for (const [name, value] of response.headers) outgoing.setHeader(name, value)
  outgoing.setHeader('content-length', length)
  // Write part by part: a slow reader of one large write would look like a stalled one.
  for (const part of parts) {
    if (!outgoing.write(part)) await once(outgoing, 'drain', { signal: aborter.signal })
  }
  if (response.status !== 413) return void outgoing.end()
  // Discard the rest before the connection closes, or the client would see only a broken pipe.
  // Its token has been checked, and Node's `requestTimeout` limits the time.
  for await (const _ of chunks);
  outgoing.end()
}

/** Returns null for what `Request` cannot represent, such as the method TRACE. */
function toRequest(
  incoming: IncomingMessage,
  chunks: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): Request | null {
  const { method = 'GET', url } = incoming
  const headers = incoming.headers as Record<string, string>
  const body = method === 'POST' ? chunks : null
  try {
    return new Request(`http://localhost${url}`, { method, headers, body, signal, duplex: 'half' })
  } catch {
    return null
  }
}
