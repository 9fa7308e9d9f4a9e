/** One call: reads its request messages, runs its handler, and sends its answers and status. */
import { isUint8Array } from 'node:util/types'
import { type Answer, AnswerQueue, isAnswer } from './answers.ts'
import type { Connection } from './connection.ts'
import type { CallCounts } from './counts.ts'
import { ConnectionError, ErrorCode, Flag, FrameType } from './frames.ts'
import { decompressed } from './gzip.ts'
import type { HeaderField } from './hpack.ts'
import { MessageReader, messageLength, prefixBytes } from './message-reader.ts'
import type { Page } from './pages.ts'
import { GrpcError, percentEncode, Status } from './status.ts'

/** The details and methods of a call that every kind of handler can use. */
export interface Call {
  /** The method, as in `/greeter.Greeter/SayHello`. */
  readonly path: string
  /** All headers of the request, including the client's metadata, with names in lower case. */
  readonly headers: readonly HeaderField[]
  /** The client's IP address. */
  readonly remoteAddress: string
  /** The common name in the client's verified certificate; '' if there is none. */
  readonly certifiedName: string
  /** The time until the client's deadline, or Infinity if there is none. */
  readonly timeLeftMs: number
  /** Whether the client still waits for answers. */
  readonly isOpen: boolean
  /**
   * Aborted when the client cancels, its deadline passes, or its connection closes. Also aborted
   * when the error of the handler has been sent, so that remaining work ends.
   */
  readonly signal: AbortSignal
  /** Returns the first header with this name. */
  header(name: string): string | undefined
  /** Adds a response header. Call it before the first response message. */
  addHeader(name: string, value: string): void
  /** Adds a trailer, which is sent after the last response message. */
  addTrailer(name: string, value: string): void
}

/** A call with any number of answers. It ends when the promise of its handler settles. */
export interface ServerStreamingCall extends Call {
  /**
   * Sends an answer, which must not change afterwards. Returns false if the client does not read
   * fast enough: then wait for {@link drained}. Does nothing if the call has ended.
   */
  write(message: Answer): boolean
  /** Resolves when the send queue has room again. Rejects if the call ends first. */
  drained(): Promise<void>
}

/** A call with any number of requests and answers, in any order. */
export interface BidirectionalCall extends ServerStreamingCall, AsyncIterable<Uint8Array> {
  /**
   * Returns the next request, or null after the last one. Rejects if the call ends first. Only one
   * read can wait at a time.
   */
  read(): Promise<Uint8Array | null>
}

/**
 * The handler of a method, under a key that names its kind. A request can be a view of a larger
 * buffer, so copy it before keeping it for long. Throw a {@link GrpcError} to set the status of the
 * call; any other error gives UNKNOWN.
 */
export type Method =
  | { readonly unary: (request: Uint8Array, call: Call) => Answer | Promise<Answer> }
  | {
      readonly serverStreaming: (request: Uint8Array, call: ServerStreamingCall) => Promise<void>
    }
  | { readonly bidirectional: (call: BidirectionalCall) => Promise<void> }

/** The initial flow-control window of a stream (RFC 9113). */
export const streamWindowBytes = 65_535
/** If this many response bytes are queued, `write` returns false, so that the handler waits. */
const highWaterMarkBytes = 65_536
/** With more queued response bytes than this, a call ends if its client stops reading. */
const unreadBytesMax = 16 * 1024 * 1024

const unsupportedContent: Page = { fields: [{ name: ':status', value: '415' }], body: Buffer.of() }

/** A promise with its `resolve` and `reject`, for a pending `read` or `drained` of a call. */
class Deferred<T> {
  readonly promise: Promise<T>
  resolve: (value: T | Promise<T>) => void = () => undefined
  reject: (error: GrpcError) => void = () => undefined

  constructor() {
    this.promise = new Promise((resolve, reject) => {
      this.resolve = resolve
      this.reject = reject
    })
    // Prevent an unhandled rejection if the handler never awaits the promise.
    this.promise.catch(() => undefined)
  }
}

const timeoutUnitsMs: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
}

/** Returns the value of the header `grpc-timeout` in milliseconds, or NaN. */
function timeoutMs(text: string): number {
  const digits = text.slice(0, -1)
  const unit = timeoutUnitsMs[text.slice(-1)]
  return unit !== undefined && digits.length > 0 && digits.length <= 8
    ? Number(digits) * unit
    : Number.NaN
}

function isGrpcContent(type: string): boolean {
  return type === 'application/grpc' || /^application\/grpc[+;]/.test(type)
}

export class ServerCall implements BidirectionalCall {
  readonly id: number
  readonly headers: readonly HeaderField[]
  path = ''
  isOpen = true
  /** When the call must end, on the clock of `performance`. */
  deadline: number = Number.POSITIVE_INFINITY
  /** The stream's flow-control window: the bytes that the server may still send. */
  sendWindow: number
  /** The memory that the connection has reserved for a request larger than the stream's window. */
  reservedBytes = 0
  /** Whether this is a plain HTTP request, such as a health check, and not a gRPC call. */
  isPlainHttp = false
  readonly #connection: Connection
  #method: Method | null = null
  #counts: CallCounts | null = null
  #startMs = 0
  /** The bytes that the client may still send before the next WINDOW_UPDATE. */
  #receiveWindow = streamWindowBytes
  #requests: MessageReader | null = null
  /** The request bytes still expected according to `content-length`; null without that header. */
  #contentLengthLeft: number | null = null
  #clientIsDone = false
  #hasSentHeaders = false
  #isRunning = false
  /** Responses that wait for flow control or for the socket; null if there are none. */
  #answers: AnswerQueue | null = null
  /** How long the client has read nothing of a large answer. */
  #stalledMs = 0
  /** The status to send after the queued responses: null for OK, undefined while the call runs. */
  #status: GrpcError | null | undefined = undefined
  #addedHeaders: HeaderField[] | null = null
  #addedTrailers: HeaderField[] | null = null
  #pendingRead: Deferred<Uint8Array | null> | null = null
  #pendingDrain: Deferred<void> | null = null
  #abort: AbortController | null = null
  #closeError: GrpcError | null = null

  constructor(connection: Connection, id: number, headers: readonly HeaderField[]) {
    this.#connection = connection
    this.id = id
    this.headers = headers
    this.sendWindow = connection.initialSendWindow
  }

  get remoteAddress(): string {
    return this.#connection.remoteAddress
  }

  get certifiedName(): string {
    return this.#connection.certifiedName
  }

  get timeLeftMs(): number {
    return Math.max(0, this.deadline - performance.now())
  }

  get signal(): AbortSignal {
    if (this.#abort === null) {
      this.#abort = new AbortController()
      if (this.#closeError !== null) this.#abort.abort(this.#closeError)
    }
    return this.#abort.signal
  }

  header(name: string): string | undefined {
    for (const field of this.headers) if (field.name === name) return field.value
    return undefined
  }

  addHeader(name: string, value: string): void {
    if (this.#hasSentHeaders) throw new Error('add headers before the first answer of the call')
    this.#addedHeaders ??= []
    this.#addedHeaders.push(checkedMetadata(name, value))
  }

  addTrailer(name: string, value: string): void {
    this.#addedTrailers ??= []
    this.#addedTrailers.push(checkedMetadata(name, value))
  }

  /** Starts the call after its headers. `isLast` is true if the client has ended the stream. */
  open(isLast: boolean): void {
    this.#clientIsDone = isLast
    let isGrpc = false
    let httpMethod = ''
    for (const { name, value } of this.headers) {
      if (name === ':path') this.path = value
      else if (name === ':method') httpMethod = value
      else if (name === 'content-length') this.#contentLengthLeft = Number(value)
      else if (name === 'content-type') isGrpc = isGrpcContent(value)
      else if (name === 'grpc-timeout') this.deadline = performance.now() + timeoutMs(value)
    }
    const { service } = this.#connection
    this.#method = service.methods.get(this.path) ?? null
    if (isGrpc) this.#counts = service.counts?.get(this.path) ?? null
    if (this.#counts !== null) this.#startMs = this.#counts.start()
    if (this.deadline !== Number.POSITIVE_INFINITY) service.watchDeadline(this)
    if (!this.#matchesContentLength(0)) this.#reset(ErrorCode.protocolError)
    else if (!isGrpc) this.#answerPlainHttp(httpMethod)
    else if (httpMethod !== 'POST')
      this.stop(new GrpcError(Status.INTERNAL, 'a call must use POST'))
    else if (this.#method === null) this.stop(unimplementedError(this.path, service.methods))
    else if (Number.isNaN(this.deadline)) {
      this.stop(new GrpcError(Status.INTERNAL, 'malformed grpc-timeout'))
    } else if ('bidirectional' in this.#method) this.#run(null)
    else if (isLast) this.#startWithOneRequest()
  }

  /**
   * Receives the payload of a DATA frame, which is empty if the request ends without one.
   * `frameBytes` includes the padding, which also counts against the flow-control window.
   */
  receive(bytes: Buffer, start: number, end: number, frameBytes: number, isLast: boolean): void {
    if (this.#clientIsDone) {
      throw new ConnectionError(ErrorCode.streamClosed, 'the client sent data after its end')
    }
    this.#receiveWindow -= frameBytes
    if (this.#receiveWindow < 0) {
      throw new ConnectionError(ErrorCode.flowControlError, 'the client exceeded a window')
    }
    this.#clientIsDone = isLast
    if (!this.#matchesContentLength(end - start)) this.#reset(ErrorCode.protocolError)
    if (!this.isOpen || this.isPlainHttp) return
    if (this.#counts !== null) this.#counts.receivedBytes += end - start
    const method = this.#method as Method
    const hasOneRequest = !('bidirectional' in method)
    if (hasOneRequest && isLast && this.#requests === null && this.#isMessage(bytes, start, end)) {
      // Fast path without a copy: nearly all requests fit into one frame.
      this.#run(bytes.subarray(start + prefixBytes, end))
      return
    }
    if (end > start) {
      this.#requests ??= new MessageReader()
      this.#requests.add(bytes.subarray(start, end))
      this.#connection.hold(end - start)
    }
    if (!hasOneRequest) this.#continueReading()
    else if (isLast) this.#startWithOneRequest()
    else if (this.#checkNextRequest()) this.extendWindow()
  }

  /** Sends a WINDOW_UPDATE if the window is half used, or too small for the next request. */
  extendWindow(): void {
    const held = this.#requests?.length ?? 0
    const first = this.#requests?.firstMessageBytes ?? 0
    const more = Math.max(streamWindowBytes, first) - held - this.#receiveWindow
    const isNeeded = first > held + this.#receiveWindow
    if (this.#clientIsDone || (more < streamWindowBytes / 2 && !isNeeded)) return
    if (!this.#connection.reserve(this, Math.max(0, first - streamWindowBytes))) return
    this.#receiveWindow += more
    this.#connection.updateWindow(this.id, more)
  }

  read(): Promise<Uint8Array | null> {
    const request = this.#takeRequest()
    if (request !== null) return Promise.resolve(request)
    if (this.isOpen && this.#clientIsDone) {
      if (this.#requests === null || this.#requests.length === 0) return Promise.resolve(null)
      this.stop(new GrpcError(Status.INTERNAL, 'the last request is incomplete'))
    }
    if (this.#pendingRead !== null) throw new Error('the last read of this call still waits')
    const reader = new Deferred<Uint8Array | null>()
    if (this.isOpen) this.#pendingRead = reader
    else reader.reject(this.#closeError ?? callEndedError())
    return reader.promise
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array, void, undefined> {
    for (let next = await this.read(); next !== null; next = await this.read()) yield next
  }

  write(message: Answer): boolean {
    if (!isAnswer(message)) throw new TypeError('a message must be a Uint8Array')
    if (!this.isOpen || this.#status !== undefined) return false
    if (!this.#hasSentHeaders) this.#sendHeaders()
    if (this.#counts !== null) this.#counts.sentBytes += message.length + prefixBytes
    const isNext = this.#answers === null && isUint8Array(message)
    if (isNext && this.#connection.sendAnswer(this, message)) return true
    this.#queueAnswer(message)
    return this.#waitingBytes < highWaterMarkBytes
  }

  drained(): Promise<void> {
    if (this.isOpen && this.#waitingBytes < highWaterMarkBytes) return Promise.resolve()
    const writer = this.#pendingDrain ?? new Deferred<void>()
    if (this.isOpen) this.#pendingDrain = writer
    else writer.reject(this.#closeError ?? callEndedError())
    return writer.promise
  }

  /** Whether answers wait to be sent. */
  get hasAnswers(): boolean {
    return this.#answers !== null
  }

  /** The bytes of requests and answers that wait in memory. */
  get heldBytes(): number {
    return (this.#answers?.heldBytes ?? 0) + (this.#requests?.length ?? 0)
  }

  /** Ends the call for lack of memory. Streams get UNAVAILABLE, so that clients reopen them. */
  evict(): void {
    const isUnary = this.#method !== null && 'unary' in this.#method
    const code = isUnary ? Status.RESOURCE_EXHAUSTED : Status.UNAVAILABLE
    this.stop(new GrpcError(code, 'the server is out of memory'))
  }

  /** Sends one DATA frame of the first queued response, with a payload of at most `bytesMax`. */
  sendFrame(bytesMax: number): void {
    const answers = this.#answers as AnswerQueue
    const { waitingBytes, heldBytes } = answers
    let length: number
    try {
      length = answers.writeFrame(this.#connection.writer, this.id, bytesMax)
    } catch (error) {
      this.stop(this.#statusOf(error))
      return
    }
    const isLast = answers.waitingBytes < waitingBytes
    this.#stalledMs = 0
    this.#connection.sent(this, length, isLast)
    if (!isLast) return
    this.#connection.hold(answers.heldBytes - heldBytes)
    if (answers.isEmpty) this.#answers = null
    if (answers.isEmpty && this.#status !== undefined) this.#endNow(this.#status)
    if (this.#pendingDrain !== null && this.#waitingBytes < highWaterMarkBytes / 2) {
      this.#pendingDrain.resolve()
      this.#pendingDrain = null
    }
  }

  /** Ends the call if its client has stopped reading a large answer, which can keep much memory. */
  tick(elapsedMs: number): void {
    if (this.#waitingBytes <= unreadBytesMax) return
    this.#stalledMs += elapsedMs
    if (this.#stalledMs <= this.#connection.service.limits.stalledMs) return
    this.stop(new GrpcError(Status.UNAVAILABLE, 'the client has stopped reading a large answer'))
  }

  /** Ends the call with an error at once. Its handler may still run. */
  stop(error: GrpcError): void {
    if (!this.isOpen) return
    this.#status = error
    this.#sendStatus(error)
    this.close(error)
  }

  /** Releases the call's resources. `reason` is null if the call ended without an error. */
  close(reason: GrpcError | null): void {
    if (!this.isOpen) return
    this.isOpen = false
    this.#closeError = reason
    const code = (reason ?? this.#status)?.code ?? Status.OK
    this.#counts?.end(code, this.#startMs)
    this.#connection.hold(-this.heldBytes)
    this.#requests = null
    this.#answers = null
    this.#connection.forget(this, this.#isRunning)
    if (this.deadline !== Number.POSITIVE_INFINITY) this.#connection.service.forgetDeadline(this)
    if (this.#pendingRead !== null || this.#pendingDrain !== null) {
      const error = reason ?? callEndedError()
      this.#pendingRead?.reject(error)
      this.#pendingDrain?.reject(error)
      this.#pendingRead = null
    }
    if (reason !== null) this.#abort?.abort(reason)
  }

  get #waitingBytes(): number {
    return this.#answers?.waitingBytes ?? 0
  }

  #queueAnswer(answer: Answer): void {
    this.#answers ??= new AnswerQueue(!this.isPlainHttp)
    const { heldBytes } = this.#answers
    this.#answers.add(answer)
    this.#connection.hold(this.#answers.heldBytes - heldBytes)
    this.#connection.sendLater(this)
  }

  /** Counts received bytes. Returns false if they contradict the header `content-length`. */
  #matchesContentLength(bytes: number): boolean {
    if (this.#contentLengthLeft === null) return true
    this.#contentLengthLeft -= bytes
    return this.#clientIsDone ? this.#contentLengthLeft === 0 : this.#contentLengthLeft >= 0
  }

  /** Whether these bytes are exactly one message that the server accepts. */
  #isMessage(bytes: Buffer, start: number, end: number): boolean {
    const length = end - start - prefixBytes
    if (length < 0 || bytes[start] !== 0 || messageLength(bytes, start) !== length) return false
    return length <= this.#connection.service.limits.messageBytesMax
  }

  #startWithOneRequest(): void {
    const request = this.#takeRequest()
    if (!this.isOpen) return
    if (request === null || this.#requests?.length !== 0) {
      this.stop(new GrpcError(Status.INTERNAL, 'the request must be exactly one message'))
    } else if (isUint8Array(request)) this.#run(request)
    else this.#whenReady(request, (whole) => this.#run(whole))
  }

  /** Continues with the result of a promise, unless the call has ended by then. */
  #whenReady<Result>(promise: Promise<Result>, use: (result: Result) => void): void {
    const failed = (): void => this.#reset(ErrorCode.internalError)
    promise
      .then((result) => this.isOpen && use(result), failed)
      .catch((error: unknown) => this.#connection.crash(error))
  }

  /** Runs the handler. `request` is null for a bidirectional method, which reads its requests. */
  #run(request: Uint8Array | null): void {
    const method = this.#method as Method
    let result: unknown
    try {
      if ('unary' in method) result = method.unary(request as Uint8Array, this)
      else if ('bidirectional' in method) result = method.bidirectional(this)
      else result = method.serverStreaming(request as Uint8Array, this)
    } catch (error) {
      this.#handlerFailed(error)
      return
    }
    if (isUint8Array(result)) this.#handlerReturned(result)
    else this.#awaitHandler(result)
  }

  #awaitHandler(result: unknown): void {
    this.#isRunning = true
    Promise.resolve(result).then(
      (value) => this.#handlerSettled(true, value),
      (error: unknown) => this.#handlerSettled(false, error),
    )
  }

  #handlerSettled(hasReturned: boolean, outcome: unknown): void {
    this.#isRunning = false
    if (!this.isOpen) this.#connection.handlerSettled()
    try {
      if (hasReturned) this.#handlerReturned(outcome)
      else this.#handlerFailed(outcome)
    } catch (error) {
      this.#connection.crash(error)
    }
  }

  #handlerReturned(value: unknown): void {
    if (!('unary' in (this.#method as Method))) this.#endAfterAnswers(null)
    else if (isAnswer(value)) {
      this.write(value)
      this.#endAfterAnswers(null)
    } else {
      this.#handlerFailed(new TypeError(`the handler of ${this.path} must return bytes`))
    }
  }

  #handlerFailed(error: unknown): void {
    this.#endAfterAnswers(this.#statusOf(error))
  }

  /** Returns the status for an error of the handler, and reports an unexpected one. */
  #statusOf(error: unknown): GrpcError {
    if (error instanceof GrpcError) return error
    this.#connection.service.report(error, this.path)
    return new GrpcError(Status.UNKNOWN, error instanceof Error ? error.message : String(error))
  }

  /** Ends the call with the handler's status, once all queued responses are sent. */
  #endAfterAnswers(error: GrpcError | null): void {
    if (!this.isOpen || this.#status !== undefined) return
    this.#status = error
    if (this.#answers === null) this.#endNow(error)
  }

  #endNow(error: GrpcError | null): void {
    this.#sendStatus(error)
    this.close(error)
  }

  #sendHeaders(): void {
    this.#hasSentHeaders = true
    const { encoder, writer } = this.#connection
    const opening = encoder.opening()
    const added = this.#addedHeaders
    const block = added === null ? opening : Buffer.concat([opening, encoder.fields(added)])
    writer.headers(this.id, block, 0)
  }

  #sendStatus(error: GrpcError | null): void {
    const { writer } = this.#connection
    if (!this.isPlainHttp) this.#sendTrailers(error)
    else if (error === null) writer.begin(0, FrameType.data, Flag.endStream, this.id)
    // Plain HTTP has no trailers, so an error resets the stream. A reset also stops the request.
    const code = this.isPlainHttp && error !== null ? ErrorCode.cancel : ErrorCode.noError
    if (!this.#clientIsDone || code !== ErrorCode.noError)
      this.#connection.resetStream(this.id, code)
  }

  /** Sends the status. An error before any response shares one block with the headers. */
  #sendTrailers(error: GrpcError | null): void {
    const { encoder, writer } = this.#connection
    const blocks: Buffer[] = []
    if (!this.#hasSentHeaders) {
      if (error === null || this.#addedHeaders !== null) this.#sendHeaders()
      else blocks.push(encoder.opening())
    }
    if (error === null && this.#addedTrailers === null) {
      writer.headers(this.id, encoder.statusOk(), Flag.endStream)
    } else {
      const status = { name: 'grpc-status', value: String(error?.code ?? Status.OK) }
      const message = { name: 'grpc-message', value: percentEncode(error?.message ?? '') }
      const added = this.#addedTrailers ?? []
      blocks.push(encoder.fields(error === null ? [status, ...added] : [status, message, ...added]))
      writer.headers(this.id, Buffer.concat(blocks), Flag.endStream)
    }
  }

  #reset(code: number): void {
    if (!this.isOpen) return
    this.#connection.resetStream(this.id, code)
    this.close(new GrpcError(Status.INTERNAL, 'the request was refused'))
  }

  #answerPlainHttp(httpMethod: string): void {
    this.isPlainHttp = true
    if (httpMethod !== 'GET' && httpMethod !== 'HEAD') this.#sendPage(unsupportedContent)
    else {
      const page = this.#connection.answerPlainHttp(this)
      if (page === null) this.#reset(ErrorCode.refusedStream)
      else this.#whenReady(page, (whole) => this.#sendPage(whole))
    }
  }

  #sendPage({ fields, body }: Page): void {
    const { encoder, writer } = this.#connection
    writer.headers(this.id, encoder.fields(fields), 0)
    if (body.length > 0) this.#queueAnswer(body)
    this.#endAfterAnswers(null)
  }

  /** Passes the next request, or the end of the stream, to a pending `read` of the handler. */
  #continueReading(): void {
    const reader = this.#pendingRead
    if (reader === null) {
      if (this.#checkNextRequest()) this.extendWindow()
      return
    }
    const request = this.#takeRequest()
    if (!this.isOpen || (request === null && !this.#clientIsDone)) return
    this.#pendingRead = null
    if (request !== null) reader.resolve(request)
    // Delay the end of the stream by a turn: Node's clients end it just before they cancel.
    else setImmediate(() => this.read().then(reader.resolve, reader.reject))
  }

  /** Takes the next complete request, or null. A compressed request is returned as a promise. */
  #takeRequest(): Uint8Array | Promise<Uint8Array> | null {
    const requests = this.#requests
    if (requests === null || !this.#checkNextRequest()) return null
    const { length: before, isCompressed } = requests
    const request = requests.take()
    if (request !== null) {
      this.#connection.hold(requests.length - before)
      if ('bidirectional' in (this.#method as Method)) this.#connection.release(this)
    }
    this.extendWindow()
    if (request === null || !isCompressed) return request
    const whole = decompressed(request, this.#connection.service.limits.messageBytesMax, this)
    whole.catch((error: GrpcError) => this.stop(error))
    return whole
  }

  /** Checks the size and compression of the next request, and ends the call if it is refused. */
  #checkNextRequest(): boolean {
    const requests = this.#requests
    if (requests === null) return true
    const { messageBytesMax } = this.#connection.service.limits
    const length = requests.firstMessageBytes - prefixBytes
    if (requests.isCompressed && this.header('grpc-encoding') !== 'gzip') {
      this.stop(this.#compressionError())
    } else if (length > messageBytesMax) {
      const text = `grpc: received message larger than max (${length} vs. ${messageBytesMax})`
      this.stop(new GrpcError(Status.RESOURCE_EXHAUSTED, text))
    } else return true
    return false
  }

  #compressionError(): GrpcError {
    const encoding = this.header('grpc-encoding') ?? 'identity'
    if (encoding === 'identity') {
      return new GrpcError(Status.INTERNAL, 'a request is compressed without grpc-encoding')
    }
    this.addTrailer('grpc-accept-encoding', 'identity,gzip')
    return new GrpcError(Status.UNIMPLEMENTED, `the server does not decompress ${encoding}`)
  }
}

function callEndedError(): GrpcError {
  return new GrpcError(Status.CANCELLED, 'the call has ended')
}

function unimplementedError(path: string, methods: ReadonlyMap<string, Method>): GrpcError {
  const [, service = '', method = ''] = path.split('/')
  const isKnown = [...methods.keys()].some((other) => other.startsWith(`/${service}/`))
  const text = isKnown
    ? `unknown method ${method} for service ${service}`
    : `unknown service ${service}`
  return new GrpcError(Status.UNIMPLEMENTED, text)
}

/** Validates metadata that a handler adds, so that it cannot forge other headers. */
function checkedMetadata(name: string, value: string): HeaderField {
  if (!/^[a-z0-9_.-]+$/.test(name) || name.startsWith('grpc-status') || name === 'grpc-message') {
    throw new TypeError(`'${name}' is not a name for metadata: use a-z, 0-9, '-', '_' and '.'`)
  }
  if (!/^[ -~]*$/.test(value)) {
    throw new TypeError(`the value of '${name}' must be printable ASCII: encode it as base64`)
  }
  return { name, value }
}
