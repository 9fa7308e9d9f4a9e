/**
 * Answers GET and HEAD over HTTP/2, for health checkers that support only HTTP/2. Each request goes
 * to the listener for HTTP/1.1 over a connection in memory.
 */
import { once } from 'node:events'
import { createServer, type RequestListener, request, type Server } from 'node:http'
import type { Socket } from 'node:net'
import { duplexPair } from 'node:stream'
import { connectionHeaders } from './headers.ts'
import type { HeaderField } from './hpack.ts'

export interface Page {
  /** The headers, which begin with the status. */
  readonly fields: readonly HeaderField[]
  readonly body: Uint8Array
}

const bodyBytesMax = 16 * 1024 * 1024

export class Pages {
  readonly #server: Server

  constructor(listener: RequestListener) {
    this.#server = createServer({ requireHostHeader: false }, listener)
  }

  /** Runs a request through the HTTP/1.1 listener. Rejects on failure or an oversized body. */
  async get(fields: readonly HeaderField[], socket: Socket, signal: AbortSignal): Promise<Page> {
    const [near, far] = duplexPair()
    const origin = {
      remoteAddress: socket.remoteAddress,
      ...('encrypted' in socket && { encrypted: true }),
    }
    this.#server.emit('connection', Object.assign(far, origin))
    far.on('close', () => near.destroy())
    const all = Object.fromEntries(fields.map(({ name, value }) => [name, value]))
    const { ':method': method, ':path': path, ':authority': host, ':scheme': _, ...others } = all
    const headers = { ...others, ...(host && { host }), 'content-length': 0 }
    try {
      const createConnection = (): Socket => near as Socket
      const sent = request({ method, path, headers, signal, setHost: false, createConnection })
      const [response] = await once(sent.on('error', () => undefined).end(), 'response')
      const chunks: Buffer[] = []
      let length = 0
      for await (const chunk of response) {
        length += chunk.length
        if (length > bodyBytesMax) throw new RangeError('the response is too long')
        chunks.push(chunk)
      }
      const status = { name: ':status', value: String(response.statusCode) }
      return {
        fields: [status, ...fieldsOf(response.headersDistinct)],
        body: Buffer.concat(chunks),
      }
    } finally {
      far.destroy()
    }
  }
}

function fieldsOf(headers: Readonly<Record<string, readonly string[]>>): HeaderField[] {
  return Object.entries(headers)
    .filter(([name]) => !connectionHeaders.has(name))
    .flatMap(([name, values]) => values.map((value) => ({ name, value })))
}
