/**
 * etcd's JSON gateway: each gRPC method as a POST request below `/v3/`. The paths and message types
 * are derived from the method names, and the gRPC handlers answer the requests.
 */
import { once } from 'node:events'
import { type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import { setImmediate as nextTurn } from 'node:timers/promises'
import {
  type Answer,
  type BidirectionalCall,
  GrpcError,
  type HeaderField,
  type Method,
  Status,
} from '@kontiki/grpc'
import { noBytes } from 'kontiki/internal/base/bytes.js'
import { certifiedNameOf } from 'kontiki/internal/cluster/transport/index.js'
import { requestsFromJson, responseAsJson } from '../protocol/json.ts'
import { type Fields, isMessageName, type MessageName } from '../protocol/messages.ts'
import { isLarge } from '../protocol/responses.ts'
import type { Methods } from '../services/backend.ts'

/* Paths. */

/** Clients of etcd 3.3 to 3.5 may use `/v3beta/`. */
const pathPrefixPattern = /^\/v3(beta)?\//

/** The methods whose paths do not follow from their names. */
const irregularPaths: Readonly<Record<string, readonly string[]>> = {
  RangeStream: [],
  Compact: ['kv/compaction'],
  LeaseRevoke: ['lease/revoke', 'kv/lease/revoke'],
  LeaseTimeToLive: ['lease/timetolive', 'kv/lease/timetolive'],
  LeaseLeases: ['lease/leases', 'kv/lease/leases'],
  MoveLeader: ['maintenance/transfer-leadership'],
  UserChangePassword: ['auth/user/changepw'],
  UserGrantRole: ['auth/user/grant'],
  UserRevokeRole: ['auth/user/revoke'],
  RoleGrantPermission: ['auth/role/grant'],
  RoleRevokePermission: ['auth/role/revoke'],
  Watch: ['watch'],
}

/** The methods whose message names differ from the method name. */
const irregularMessageNames: Readonly<Record<string, string>> = {
  Compact: 'Compaction',
  Observe: 'Leader',
}

interface Route {
  /** The path in gRPC. */
  readonly path: string
  readonly method: Method
  /** Null if the method does not read its request. */
  readonly request: MessageName | null
  readonly response: MessageName
}

function routesOf(methods: Methods): ReadonlyMap<string, Route> {
  const routes = new Map<string, Route>()
  for (const [path, method] of Object.entries(methods)) {
    const [, service, name] = /^\/\w+pb\.(\w+)\/(\w+)$/.exec(path) ?? []
    if (name === undefined) continue
    const messages = irregularMessageNames[name] ?? name.replace(/^(User|Role)/, 'Auth$1')
    const request = `${messages}Request`
    const own = `${messages}Response`
    const response = isMessageName(own) ? own : 'AuthChangeResponse'
    const route = { path, method, request: isMessageName(request) ? request : null, response }
    const action = name.replace(/^(Lease|Auth)(?=[A-Z])/, '').replace(/^(Member|User|Role)/, '$1/')
    const usual = `${service}/${action}`
    for (const one of irregularPaths[name] ?? [usual.toLowerCase()]) routes.set(one, route)
  }
  return routes
}

/* Requests. */

interface GatewaySettings {
  /** Maximum size of a request as protobuf. Its JSON may be 50% longer, for base64 and names. */
  readonly messageBytesMax: number
  /** The maximum memory for all requests and responses. Default: 256 MiB. */
  readonly heldBytesMax?: number
  /** The maximum number of concurrent calls. Others wait. Default: no limit. */
  readonly callsMax?: number
  readonly onError: (error: unknown) => void
}

const defaultHeldBytesMax = 256 * 1024 * 1024

export class Gateway {
  readonly #routes: ReadonlyMap<string, Route>
  readonly #settings: GatewaySettings
  readonly #memory: CallMemory
  readonly #queue: CallQueue

  constructor(methods: Methods, settings: GatewaySettings) {
    this.#routes = routesOf(methods)
    this.#settings = settings
    this.#queue = new CallQueue(settings.callsMax ?? Infinity)
    this.#memory = new CallMemory(settings.heldBytesMax ?? defaultHeldBytesMax)
  }

  serves(path: string): boolean {
    return pathPrefixPattern.test(path)
  }

  async answer(path: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const route = this.#routes.get(path.replace(pathPrefixPattern, ''))
    // Browsers add `Origin` to every POST. Reject it, or any web page could change the store.
    if (request.headers.origin !== undefined) {
      const problem = 'web pages cannot use this API: send the request without the header Origin'
      sendError(response, new GrpcError(Status.PERMISSION_DENIED, problem))
    } else if (route === undefined) {
      sendError(response, new GrpcError(Status.NOT_FOUND, 'there is no method at this path'))
    } else if (request.method !== 'POST') {
      response.setHeader('allow', 'POST')
      sendError(response, new GrpcError(Status.UNIMPLEMENTED, 'use the method POST'), 405)
    } else await this.#run(new JsonCall(route, request, response, this.#memory))
  }

  async #run(call: JsonCall): Promise<void> {
    const { messageBytesMax, onError } = this.#settings
    let failure: GrpcError | null = null
    try {
      await call.receive(messageBytesMax)
      await this.#queue.handle(call)
    } catch (error) {
      if (!(error instanceof GrpcError) && call.isOpen) onError(error)
      failure = error instanceof GrpcError ? error : new GrpcError(Status.UNKNOWN, String(error))
    } finally {
      await call.end(failure)
    }
  }
}

/** Limits concurrent calls. As in etcd, the whole gateway counts as one gRPC connection. */
class CallQueue {
  readonly #waitingCalls = new Set<() => void>()
  #freeSlots: number

  constructor(callsMax: number) {
    this.#freeSlots = callsMax
  }

  async handle(call: JsonCall): Promise<void> {
    if (this.#freeSlots > 0) this.#freeSlots -= 1
    else await this.#waitForSlot(call.signal)
    try {
      await call.handle()
    } finally {
      const [next] = this.#waitingCalls
      if (next === undefined) this.#freeSlots += 1
      else {
        this.#waitingCalls.delete(next)
        next()
      }
    }
  }

  #waitForSlot(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    return new Promise((resolve, reject) => {
      this.#waitingCalls.add(resolve)
      signal.addEventListener(
        'abort',
        () => this.#waitingCalls.delete(resolve) && reject(callEndedError),
      )
    })
  }
}

/** Tracks the memory of calls. Above the limit, the calls that hold the most are disconnected. */
class CallMemory {
  readonly #heldBytesByCall = new Map<JsonCall, number>()
  #freeBytes: number

  constructor(bytesMax: number) {
    this.#freeBytes = bytesMax
  }

  hold(call: JsonCall, bytes: number): void {
    if (!call.isOpen) return
    this.#heldBytesByCall.set(call, (this.#heldBytesByCall.get(call) ?? 0) + bytes)
    this.#freeBytes -= bytes
    while (this.#freeBytes < 0) {
      const [largest] = [...this.#heldBytesByCall].reduce((a, b) => (b[1] > a[1] ? b : a))
      largest.disconnect()
    }
  }

  release(call: JsonCall): void {
    this.#freeBytes += this.#heldBytesByCall.get(call) ?? 0
    this.#heldBytesByCall.delete(call)
  }
}

/** The prefix of HTTP headers that carry gRPC metadata. */
const metadataPrefix = 'grpc-metadata-'

/** Once this many response bytes are queued, `write` returns false to apply backpressure. */
const queuedBytesMax = 64 * 1024

/** The largest HTTP chunk. It is larger for streams: some clients need one message per chunk. */
const chunkBytesMax = { unary: 256 * 1024, stream: 8 * 1024 * 1024 }

/** How many pieces of JSON are written in one turn of the event loop. */
const piecesPerTurn = 2000

/** A client loses its connection if it does not read a chunk in this time. */
const stallTimeoutMs = 60_000

/** After this time without traffic, TCP checks whether the client of a call still exists. */
const tcpKeepAliveMs = 120_000

const callEndedError = new GrpcError(Status.CANCELLED, 'the call has ended')

/** Adapts an HTTP request to the call interface of the gRPC handlers. */
class JsonCall implements BidirectionalCall {
  readonly path: string
  readonly headers: readonly HeaderField[]
  readonly remoteAddress: string
  readonly timeLeftMs: number = Infinity
  readonly #route: Route
  readonly #request: IncomingMessage
  readonly #response: ServerResponse
  readonly #socket: Socket
  readonly #memory: CallMemory
  readonly #abortController = new AbortController()
  #requests: Uint8Array[] = []
  #isStreaming = false
  #isEnding = false
  #queuedBytes = 0
  /** Resolves when the socket has taken all responses, or the call has ended. */
  #allSent: Promise<void> = Promise.resolve()

  constructor(
    route: Route,
    request: IncomingMessage,
    response: ServerResponse,
    memory: CallMemory,
  ) {
    this.path = route.path
    this.headers = Object.entries(request.headers).map(([name, value]) => {
      return { name: name.replace(metadataPrefix, ''), value: String(value) }
    })
    this.remoteAddress = request.socket.remoteAddress ?? ''
    this.#route = route
    this.#request = request
    this.#response = response
    this.#memory = memory
    this.#socket = request.socket.setKeepAlive(true, tcpKeepAliveMs).on('close', this.#close)
    response.setHeader('content-type', 'application/json')
  }

  get signal(): AbortSignal {
    return this.#abortController.signal
  }

  get certifiedName(): string {
    return certifiedNameOf(this.#socket)
  }

  get isOpen(): boolean {
    return !this.signal.aborted
  }

  header(name: string): string | undefined {
    return this.headers.find((field) => field.name === name)?.value
  }

  addHeader(name: string, value: string): void {
    this.#response.appendHeader(metadataPrefix + name, value)
  }

  addTrailer(name: string, value: string): void {
    this.#response.addTrailers({ [`grpc-trailer-${name}`]: value })
  }

  /** Reads the whole body. Throws if it is too long, or if a request in it is not valid. */
  async receive(messageBytesMax: number): Promise<void> {
    const text = await this.#readBody(Math.ceil(1.5 * messageBytesMax))
    const { request, method } = this.#route
    this.#requests = request === null ? [] : requestsFromJson(request, text)
    const large = this.#requests.find(({ length }) => length > messageBytesMax)
    if (large !== undefined) throw tooLarge(large.length, messageBytesMax)
    if (this.#requests.length > 1 && !('bidirectional' in method)) {
      throw new GrpcError(Status.INVALID_ARGUMENT, 'the request must be exactly one object')
    }
  }

  async handle(): Promise<void> {
    const { method } = this.#route
    const [request = noBytes] = this.#requests
    this.#isStreaming = !('unary' in method)
    // Send the headers early: after a restart, a watch has no message until there is a leader.
    if (this.path.endsWith('/Watch')) setImmediate(() => this.#response.flushHeaders())
    if ('unary' in method) this.write(await method.unary(request, this))
    else if ('bidirectional' in method) await method.bidirectional(this)
    else await method.serverStreaming(request, this)
  }

  async read(): Promise<Uint8Array | null> {
    this.signal.throwIfAborted()
    return this.#requests.shift() ?? null
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array, void, undefined> {
    for (let next = await this.read(); next !== null; next = await this.read()) yield next
  }

  write(answer: Answer): boolean {
    if (!this.isOpen || this.#isEnding) return false
    const message = isLarge(answer) ? answer.message : (answer as Uint8Array)
    const heldBytes = isLarge(answer) ? answer.heldBytes : answer.length
    this.#holdBytes(heldBytes)
    this.#allSent = this.#allSent
      .then(() => this.#send(message, heldBytes))
      .catch(() => this.disconnect())
    return this.#queuedBytes < queuedBytesMax
  }

  async drained(): Promise<void> {
    await this.#allSent
    this.signal.throwIfAborted()
  }

  /** Sends the queued messages, and then ends the response. */
  async end(error: GrpcError | null): Promise<void> {
    this.#isEnding = true
    await this.#allSent
    if (!this.isOpen) return
    if (error === null) this.#response.end()
    else if (this.#isStreaming) sendStreamError(this.#response, error)
    else sendError(this.#response, error)
    this.#close()
  }

  disconnect(): void {
    this.#socket.destroy()
    this.#close()
  }

  readonly #close = (): void => {
    this.#socket.off('close', this.#close)
    this.#memory.release(this)
    this.#abortController.abort(callEndedError)
  }

  /** Reads the body. An oversized body is still drained, so the client receives the error. */
  async #readBody(bytesMax: number): Promise<string> {
    let body = Buffer.alloc(0)
    let length = 0
    // Copy into one growing buffer, because a client could send each byte as a separate chunk.
    this.#request.on('data', (chunk: Buffer) => {
      length += chunk.length
      if (length > bytesMax) return
      if (length > body.length) {
        const size = Math.min(Math.max(length, 2 * body.length), bytesMax)
        this.#memory.hold(this, size - body.length)
        body = Buffer.concat([body], size)
      }
      chunk.copy(body, length - chunk.length)
    })
    await once(this.#request, 'end', { signal: this.signal }).catch(() => this.disconnect())
    this.signal.throwIfAborted()
    if (length > bytesMax) throw tooLarge(length, bytesMax)
    return body.toString('utf8', 0, length)
  }

  #holdBytes(bytes: number): void {
    this.#queuedBytes += bytes
    this.#memory.hold(this, bytes)
  }

  async #send(message: Uint8Array | Fields, messageBytes: number): Promise<void> {
    const bytesMax = this.#isStreaming ? chunkBytesMax.stream : chunkBytesMax.unary
    let text = this.#isStreaming ? '{"result":' : ''
    let heldBytes = 0
    let pieces = 0
    for (const piece of responseAsJson(this.#route.response, message)) {
      if (!this.isOpen) return
      text += piece
      heldBytes += piece.length
      this.#holdBytes(piece.length)
      if (heldBytes >= bytesMax) {
        await this.#sendChunk(text)
        this.#holdBytes(-heldBytes)
        text = ''
        heldBytes = 0
      }
      pieces += 1
      if (pieces % piecesPerTurn === 0 || heldBytes === 0) await nextTurn()
    }
    if (this.#isStreaming) text += '}\n'
    else if (!this.#response.headersSent) {
      this.#response.setHeader('content-length', Buffer.byteLength(text))
    }
    await this.#sendChunk(text)
    this.#holdBytes(-heldBytes - messageBytes)
  }

  async #sendChunk(text: string): Promise<void> {
    if (this.#response.write(text)) return
    const timer = setTimeout(() => this.disconnect(), stallTimeoutMs)
    await once(this.#response, 'drain', { signal: this.signal }).finally(() => clearTimeout(timer))
  }
}

/* Errors. They have the fields of etcd 3.6, and those that clients of earlier versions read. */

const httpStatuses: Readonly<Partial<Record<Status, number>>> = {
  [Status.CANCELLED]: 499,
  [Status.INVALID_ARGUMENT]: 400,
  [Status.DEADLINE_EXCEEDED]: 504,
  [Status.NOT_FOUND]: 404,
  [Status.ALREADY_EXISTS]: 409,
  [Status.PERMISSION_DENIED]: 403,
  [Status.RESOURCE_EXHAUSTED]: 429,
  [Status.FAILED_PRECONDITION]: 400,
  [Status.ABORTED]: 409,
  [Status.OUT_OF_RANGE]: 400,
  [Status.UNIMPLEMENTED]: 501,
  [Status.UNAVAILABLE]: 503,
  [Status.UNAUTHENTICATED]: 401,
}

function tooLarge(bytes: number, bytesMax: number): GrpcError {
  const problem = `grpc: received message larger than max (${bytes} vs. ${bytesMax})`
  return new GrpcError(Status.RESOURCE_EXHAUSTED, problem)
}

function sendError(
  response: ServerResponse,
  { code, message }: GrpcError,
  status: number = httpStatuses[code] ?? 500,
): void {
  response.statusCode = status
  response.setHeader('content-type', 'application/json')
  response.end(JSON.stringify({ error: message, message, code }))
}

function sendStreamError(response: ServerResponse, { code, message }: GrpcError): void {
  const status = httpStatuses[code] ?? 500
  const earlier = { grpc_code: code, http_code: status, http_status: STATUS_CODES[status] }
  if (!response.headersSent) response.writeHead(status)
  response.end(`${JSON.stringify({ error: { code, message, ...earlier } })}\n`)
}
