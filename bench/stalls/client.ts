/** A client of etcd's API that counts the bytes of responses, and keeps none of them. */
import { once } from 'node:events'
import { request as httpRequest } from 'node:http'
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from 'node:http2'
import { encode, type Given, type MessageName } from '@kontiki/server/internal/etcd/index.js'

/** As large as the windows of etcd's Go client can become. */
const windowBytes = 16 * 1024 * 1024

export class CountingClient {
  readonly #url: string
  #session: ClientHttp2Session | null = null

  /** Connects at the first call. */
  constructor(port: number) {
    this.#url = `http://127.0.0.1:${port}`
  }

  close(): void {
    this.#session?.destroy()
  }

  /** Calls a method such as `KV/Range`. Resolves with the length of its response. */
  async call<Name extends MessageName>(
    method: string,
    name: Name,
    request: Given<Name>,
  ): Promise<number> {
    const stream = this.#open(method, encode(name, request)).end()
    let status = ''
    const readStatus = (headers: Readonly<Record<string, unknown>>): void => {
      status = `${headers['grpc-status']} ${headers['grpc-message'] ?? ''}`.trim()
    }
    const length = await lengthOf(stream.on('response', readStatus).on('trailers', readStatus))
    if (status !== '0') throw new Error(`${method} has the status ${status}`)
    return length
  }

  /** Creates a watch and runs `change`. Resolves with the length of the watch's next message. */
  async watch(
    create_request: Given<'WatchCreateRequest'>,
    change: () => Promise<unknown>,
  ): Promise<number> {
    const stream = this.#open('Watch/Watch', encode('WatchRequest', { create_request }))
    await once(stream, 'data')
    const [length] = await Promise.all([nextMessageLength(stream), change()])
    return length
  }

  /** Sends a request to the JSON gateway. Resolves with the length of its response. */
  async post(path: string, body: object): Promise<number> {
    const sent = httpRequest(`${this.#url}/v3/${path}`, { method: 'POST', agent: false })
    const [response] = await once(sent.end(JSON.stringify(body)), 'response')
    if (response.statusCode !== 200)
      throw new Error(`${path} has the status ${response.statusCode}`)
    return lengthOf(response)
  }

  #open(method: string, request: Uint8Array): ClientHttp2Stream {
    const headers = { ':path': `/etcdserverpb.${method}`, 'content-type': 'application/grpc' }
    this.#session ??= openSession(this.#url)
    const stream = this.#session.request({ ':method': 'POST', ...headers })
    const prefix = Buffer.alloc(5)
    prefix.writeUInt32BE(request.length, 1)
    stream.write(Buffer.concat([prefix, request]))
    return stream
  }
}

function openSession(url: string): ClientHttp2Session {
  const settings = { initialWindowSize: windowBytes }
  const session = connect(url, { settings, maxSessionMemory: 100 })
  // After an error, the calls fail.
  return session.on('error', () => {}).on('connect', () => session.setLocalWindowSize(windowBytes))
}

async function lengthOf(stream: NodeJS.ReadableStream): Promise<number> {
  let length = 0
  stream.on('data', (chunk: Buffer) => {
    length += chunk.length
  })
  await once(stream, 'end')
  return length
}

/** Waits for a whole message, and then ends the stream. */
async function nextMessageLength(stream: AsyncIterable<Buffer>): Promise<number> {
  let prefix = Buffer.alloc(0)
  let length = -5
  for await (const chunk of stream) {
    if (prefix.length < 5) prefix = Buffer.concat([prefix, chunk])
    length += chunk.length
    if (length >= 0 && length >= prefix.readUInt32BE(1)) return length
  }
  throw new Error('the watch has ended without its message')
}
