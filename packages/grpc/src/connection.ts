/**
 * One HTTP/2 connection of a client (RFC 9113): handles its frames, keeps both directions within
 * their windows, and ends it when the client breaks the protocol or a limit.
 */
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { type Method, ServerCall, streamWindowBytes } from './call.ts'
import type { CallCounts } from './counts.ts'
import {
  ConnectionError,
  ErrorCode,
  Flag,
  FrameReader,
  type FrameReceiver,
  FrameType,
  FrameWriter,
  payloadBytesMax,
} from './frames.ts'
import { isWellFormed } from './headers.ts'
import { HeaderDecoder, HeaderEncoder, type HeaderField } from './hpack.ts'
import { prefixBytes } from './message-reader.ts'
import type { Page, Pages } from './pages.ts'
import { GrpcError, Status } from './status.ts'
import { type Step, timeSlice } from './turns.ts'

/** The server's limits on clients. The defaults are in parentheses. */
export interface Limits {
  /** The maximum size of a request message (4 MiB). */
  readonly messageBytesMax: number
  /** Concurrent calls per connection (1024). Cancelled calls count until their handlers settle. */
  readonly callsMax: number
  /** The size of a call's headers, counting 32 bytes of overhead for each header (16 KiB). */
  readonly headerBytesMax: number
  /**
   * The memory limit for all buffered requests and responses (256 MiB). Above it, the server closes
   * the connection that buffers most, or ends only one of its calls if that call holds over half.
   */
  readonly waitingBytesMax: number
  /** The maximum number of open connections (10,000). */
  readonly connectionsMax: number
  /**
   * The maximum frames per second and connection that serve no successful call, such as pings and
   * settings (10,000). A cancelled call counts as five frames.
   */
  readonly idleFramesMax: number
  /**
   * How long a client may read nothing while responses wait, before its connection closes (60 s). A
   * call also ends if its flow-control window stays closed this long with over 16 MiB queued.
   */
  readonly stalledMs: number
  /** Idle time before the server pings (120 s). It disconnects if the next 20 s are silent too. */
  readonly silentMs: number
}

/** What the connections of a server share. */
export interface Service {
  readonly methods: ReadonlyMap<string, Method>
  readonly counts?: ReadonlyMap<string, CallCounts> | undefined
  readonly limits: Limits
  readonly pages?: Pages
  /** Adds to the total of buffered bytes. A negative number releases bytes. */
  hold(bytes: number): void
  /** Stops a call when its deadline passes. */
  watchDeadline(call: ServerCall): void
  /** Forgets a call that has ended before its deadline. */
  forgetDeadline(call: ServerCall): void
  /** Reports an error that no client caused. `path` is the method, if it belongs to one. */
  report(error: unknown, path: string | null): void
}

const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
const windowMax = 0x7fffffff
/** The connection's receive window. It is large, because the streams' windows limit the client. */
const connectionWindowBytes = 16 * 1024 * 1024
/** With more unsent bytes than this in the socket, the connection stops sending and reading. */
const socketBytesMax = 256 * 1024
const idleFramesPerCancelledCall = 5
/** Each DATA frame of a response allows the client this many control frames, such as pings. */
const controlFramesPerDataFrame = 4
/** Smaller DATA frames (except the last) allow no extra pings, since a tiny window causes many. */
const usefulDataBytesMin = 1024
/** The limit on concurrent plain HTTP requests per connection. */
const plainRequestsMax = 4
const idleFramesPerPlainRequest = 50
const pingTimeoutMs = 20_000
/** How long a closing connection waits for the client to read its last bytes. */
const closeGraceMs = 1000
export const tickMs = 1000

const Setting = {
  headerTableSize: 1,
  enablePush: 2,
  maxConcurrentStreams: 3,
  initialWindowSize: 4,
  maxFrameSize: 5,
  maxHeaderListSize: 6,
}

/** The frames that belong to no stream. */
const connectionFrames: ReadonlySet<number> = new Set([
  FrameType.settings,
  FrameType.ping,
  FrameType.goAway,
])

interface HeaderBlock {
  readonly id: number
  readonly isLast: boolean
  readonly parts: Buffer[]
  bytes: number
}

export class Connection implements FrameReceiver {
  readonly calls: Map<number, ServerCall> = new Map()
  readonly encoder: HeaderEncoder = new HeaderEncoder()
  readonly writer: FrameWriter
  readonly service: Service
  readonly remoteAddress: string
  readonly certifiedName: string
  /** The initial flow-control window of a stream for responses, as the client has set it. */
  initialSendWindow: number = streamWindowBytes
  /** The bytes of requests and answers that wait in memory. */
  heldBytes = 0
  readonly #socket: Socket
  readonly #reader: FrameReader
  readonly #decoder: HeaderDecoder
  #prefaceBytes = 0
  /** The header block that still waits for CONTINUATION frames; otherwise null. */
  #headerBlock: HeaderBlock | null = null
  #lastStreamId = 0
  #isClosed = false
  #sendWindow = streamWindowBytes
  #receivedBytes = 0
  /** Calls with queued responses, served round-robin as the socket and the windows allow. */
  readonly #sendingCalls: Set<ServerCall> = new Set()
  /** Calls whose large requests wait until other calls release their reserved memory. */
  readonly #waitingUploads: Set<ServerCall> = new Set()
  #reservedBytes = 0
  readonly #plainHttpCalls: Set<ServerCall> = new Set()
  /** The last validated headers. The decoder returns the same array for a repeated block. */
  #lastValidHeaders: readonly HeaderField[] | null = null
  /** Handlers that still run although their calls have ended. */
  #handlersOfEndedCalls = 0
  #idleFrames = 0
  /** The graceful shutdown: `announced` after the first GOAWAY, `final` after the second. */
  #drainPhase: 'no' | 'announced' | 'final' = 'no'
  #silentMs = 0
  #stalledMs = 0
  #acceptedBytes = 0

  constructor(socket: Socket, service: Service) {
    this.#socket = socket
    this.service = service
    this.remoteAddress = socket.remoteAddress ?? ''
    const isVerified = socket instanceof TLSSocket && socket.authorized
    const name: unknown = isVerified && socket.getPeerCertificate()?.subject?.CN
    this.certifiedName = typeof name === 'string' ? name : ''
    this.writer = new FrameWriter(socket)
    this.#reader = new FrameReader(this)
    this.#decoder = new HeaderDecoder(service.limits.headerBytesMax)
    this.#sendPreface()
    socket.on('data', (chunk: Buffer) => this.receive(chunk))
    socket.on('drain', () => this.#runGuarded(() => this.#onDrain()))
    socket.on('end', () => this.close())
    socket.on('close', () => this.close())
  }

  /** Receives bytes from the socket. */
  receive(chunk: Buffer): void {
    this.#runGuarded(() => this.#read(chunk))
  }

  #read(chunk: Buffer): void {
    if (this.#isClosed) return
    let start = 0
    while (this.#prefaceBytes < preface.length && start < chunk.length) {
      if (chunk[start++] !== preface[this.#prefaceBytes++]) {
        throw protocolError('this is not HTTP/2')
      }
    }
    this.#reader.push(start === 0 ? chunk : chunk.subarray(start))
    // Apply backpressure: stop reading from a client that does not read its responses.
    if (this.#isBlocked) this.#socket.pause()
  }

  frame(type: number, flags: number, id: number, bytes: Buffer, start: number, end: number): void {
    if (this.#isClosed) return
    this.#silentMs = 0
    if (this.#headerBlock !== null && type !== FrameType.continuation) {
      throw protocolError('another frame interrupts headers')
    }
    if (type === FrameType.data) this.#onData(flags, id, bytes, start, end)
    else if (type === FrameType.headers) this.#onHeaders(flags, id, bytes, start, end)
    else {
      this.#countIdleFrames(1)
      this.#onControlFrame(type, flags, id, bytes.subarray(start, end))
    }
  }

  /** Sends an answer at once if windows and socket allow it. Returns whether it was sent. */
  sendAnswer(call: ServerCall, answer: Uint8Array): boolean {
    const length = answer.length + prefixBytes
    const fits = length <= call.sendWindow && length <= this.#sendWindow
    if (!fits || length > payloadBytesMax || this.#isBlocked) return false
    this.writer.begin(length, FrameType.data, 0, call.id)
    this.writer.byte(0)
    this.writer.uint32(answer.length)
    this.writer.bytes(answer)
    this.sent(call, length, true)
    return true
  }

  /** Accounts for a sent DATA frame. `isLast` is true if the frame completes a response. */
  sent(call: ServerCall, length: number, isLast: boolean): void {
    call.sendWindow -= length
    this.#sendWindow -= length
    if (isLast || length >= usefulDataBytesMin) {
      this.#idleFrames = Math.max(0, this.#idleFrames - controlFramesPerDataFrame)
    }
  }

  /** Answers a plain HTTP request. Returns null if the client has too many such requests. */
  answerPlainHttp(call: ServerCall): Promise<Page> | null {
    // A plain HTTP request costs more than a call, so it counts as several idle frames.
    this.#countIdleFrames(idleFramesPerPlainRequest)
    const { pages } = this.service
    if (pages === undefined || this.#plainHttpCalls.size >= plainRequestsMax) return null
    this.#plainHttpCalls.add(call)
    return pages.get(call.headers, this.#socket, call.signal)
  }

  /** Sends the waiting answers of a call as soon as windows and socket allow it. */
  sendLater(call: ServerCall): void {
    this.#sendingCalls.add(call)
    this.#sendQueuedAnswers()
  }

  updateWindow(id: number, bytes: number): void {
    this.writer.begin(4, FrameType.windowUpdate, 0, id)
    this.writer.uint32(bytes)
  }

  resetStream(id: number, code: number): void {
    this.writer.begin(4, FrameType.resetStream, 0, id)
    this.writer.uint32(code)
  }

  /**
   * Reserves memory for a request that is larger than a window. Returns false if other calls have
   * reserved too much. The call's `extendWindow` then runs again when they release memory.
   */
  reserve(call: ServerCall, bytes: number): boolean {
    const more = bytes - call.reservedBytes
    if (more <= 0) return true
    const reservedMax = this.service.limits.messageBytesMax * 4
    if (this.#reservedBytes > 0 && this.#reservedBytes + more > reservedMax) {
      this.#waitingUploads.add(call)
      return false
    }
    this.#reservedBytes += more
    call.reservedBytes = bytes
    return true
  }

  /** Releases the memory reserved for a call's large request, so that waiting uploads continue. */
  release(call: ServerCall): void {
    if (call.reservedBytes === 0) return
    this.#reservedBytes -= call.reservedBytes
    call.reservedBytes = 0
    for (const other of this.#waitingUploads) {
      this.#waitingUploads.delete(other)
      other.extendWindow()
      if (this.#waitingUploads.has(other)) return
    }
  }

  hold(bytes: number): void {
    this.heldBytes += bytes
    this.service.hold(bytes)
  }

  /** Frees memory: ends a call that holds over half of `heldBytes`, or else the connection. */
  evict(): void {
    const calls = [...this.calls.values()]
    const largest = calls.find((call) => 2 * call.heldBytes > this.heldBytes)
    for (const call of largest === undefined ? calls : [largest]) call.evict()
    if (largest === undefined) this.close()
  }

  /** Removes a call that has ended. */
  forget(call: ServerCall, isRunning: boolean): void {
    this.calls.delete(call.id)
    this.#sendingCalls.delete(call)
    this.#waitingUploads.delete(call)
    this.#plainHttpCalls.delete(call)
    this.release(call)
    if (isRunning) this.#handlersOfEndedCalls += 1
    this.#closeIfDrained()
  }

  /** Counts a handler that has settled after the end of its call. */
  handlerSettled(): void {
    this.#handlersOfEndedCalls -= 1
  }

  /** Shuts down gracefully: accepts no new calls, and closes once the open calls have ended. */
  drain(): void {
    if (this.#drainPhase !== 'no' || this.#isClosed) return
    this.#drainPhase = 'announced'
    // Accept new calls until the client answers the ping, because some may already be in flight.
    this.#goAway(windowMax, ErrorCode.noError, 'the server shuts down')
    this.#sendPing(0)
  }

  /** Ends all calls with an error, and closes the connection. */
  stop(error: GrpcError): void {
    for (const call of this.calls.values()) call.stop(error)
    this.close()
  }

  /** Flushes the written frames and closes the connection. Open calls count as cancelled. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    const reason = new GrpcError(Status.CANCELLED, 'the connection has closed')
    for (const call of this.calls.values()) call.close(reason)
    this.writer.flush()
    this.#socket.destroySoon()
    setTimeout(() => this.#socket.destroy(), closeGraceMs).unref()
  }

  /** Reports an internal server error, and closes the connection. */
  crash(error: unknown): void {
    this.service.report(error, null)
    this.#fail(ErrorCode.internalError, 'internal error')
  }

  /** Runs every {@link tickMs}: finds connections that are stalled or dead. */
  tick(): void {
    const { limits } = this.service
    this.#idleFrames = 0
    for (const call of this.calls.values()) call.tick(tickMs)
    const { writableLength } = this.#socket
    const acceptedBytes = this.#socket.bytesWritten - writableLength
    const isStalled = writableLength > 0 && acceptedBytes === this.#acceptedBytes
    this.#acceptedBytes = acceptedBytes
    this.#stalledMs = isStalled ? this.#stalledMs + tickMs : 0
    if (!this.#socket.isPaused()) this.#silentMs += tickMs
    const pastMs = this.#silentMs - limits.silentMs
    if (this.#stalledMs >= limits.stalledMs || pastMs >= pingTimeoutMs) this.#closeUnresponsive()
    else if (pastMs >= 0 && pastMs < tickMs) this.#sendPing(1)
  }

  get #isBlocked(): boolean {
    return this.#socket.writableLength > socketBytesMax
  }

  /** Runs `work`, and turns any exception into the end of this connection, not of the process. */
  #runGuarded(work: () => void): void {
    try {
      work()
    } catch (error) {
      if (error instanceof ConnectionError) this.#fail(error.code, error.message)
      else this.crash(error)
    }
  }

  #sendPreface(): void {
    const { writer, service } = this
    writer.begin(12, FrameType.settings, 0, 0)
    this.#writeSetting(Setting.maxConcurrentStreams, service.limits.callsMax)
    this.#writeSetting(Setting.maxHeaderListSize, service.limits.headerBytesMax)
    this.updateWindow(0, connectionWindowBytes - streamWindowBytes)
  }

  #writeSetting(id: number, value: number): void {
    this.writer.byte(0)
    this.writer.byte(id)
    this.writer.uint32(value)
  }

  #onData(flags: number, id: number, bytes: Buffer, start: number, end: number): void {
    const frameBytes = end - start
    this.#receivedBytes += frameBytes
    if (this.#receivedBytes > connectionWindowBytes) {
      throw new ConnectionError(ErrorCode.flowControlError, 'the client exceeded its window')
    }
    if (this.#receivedBytes >= connectionWindowBytes / 2) {
      this.updateWindow(0, this.#receivedBytes)
      this.#receivedBytes = 0
    }
    const padding = flags & Flag.padded ? (bytes[start] ?? 0) + 1 : 0
    const isLast = (flags & Flag.endStream) !== 0
    if (padding > frameBytes) throw protocolError('too much padding')
    if (padding === frameBytes && !isLast) this.#countIdleFrames(1)
    const call = this.#knownCall(id)
    if (call === undefined) this.#countIdleFrames(1)
    else if (padding === 0) call.receive(bytes, start, end, frameBytes, isLast)
    else call.receive(bytes, start + 1, end - padding + 1, frameBytes, isLast)
  }

  #onHeaders(flags: number, id: number, bytes: Buffer, start: number, end: number): void {
    if (id % 2 === 0) throw protocolError(`a call with the id ${id}`)
    let from = start
    let to = end
    if (flags & Flag.padded) to -= bytes[from++] ?? 0
    if (flags & Flag.priority) from += 5
    if (from > to) throw protocolError('too much padding')
    if (flags & Flag.priority) checkPriority(id, bytes, from - 5)
    const isLast = (flags & Flag.endStream) !== 0
    if (flags & Flag.endHeaders) this.#onHeaderBlock(id, isLast, bytes, from, to)
    else this.#headerBlock = { id, isLast, parts: [bytes.subarray(from, to)], bytes: to - from }
  }

  #onContinuation(flags: number, id: number, payload: Buffer): void {
    const block = this.#headerBlock
    if (block === null || block.id !== id) {
      throw protocolError('a continuation without headers')
    }
    block.parts.push(payload)
    block.bytes += payload.length
    // Slightly oversized headers get an answer. Much larger ones close the connection.
    if (block.bytes > this.service.limits.headerBytesMax * 4) {
      throw new ConnectionError(ErrorCode.enhanceYourCalm, 'the headers of a call are too large')
    }
    if ((flags & Flag.endHeaders) === 0) return
    this.#headerBlock = null
    this.#onHeaderBlock(id, block.isLast, Buffer.concat(block.parts), 0, block.bytes)
  }

  #onHeaderBlock(id: number, isLast: boolean, bytes: Buffer, start: number, end: number): void {
    // Decode even if the call is refused, because later header blocks depend on the HPACK table.
    const fields = this.#decoder.decode(bytes, start, end)
    if (id <= this.#lastStreamId) {
      // A known stream id: these must be the request's trailers, which gRPC does not use.
      if (!isLast || fields?.some(({ name }) => name.startsWith(':'))) {
        throw protocolError(`the id ${id} is not new`)
      }
      this.#countIdleFrames(1)
      this.calls.get(id)?.receive(bytes, 0, 0, 0, isLast)
    } else if (this.#drainPhase !== 'final') {
      this.#lastStreamId = id
      if (this.calls.size + this.#handlersOfEndedCalls < this.service.limits.callsMax) {
        this.#openStream(id, fields, isLast)
      } else {
        this.#countIdleFrames(1)
        this.resetStream(id, ErrorCode.refusedStream)
      }
    }
  }

  #openStream(id: number, fields: readonly HeaderField[] | null, isLast: boolean): void {
    if (fields !== null && fields !== this.#lastValidHeaders && !isWellFormed(fields)) {
      this.#countIdleFrames(1)
      this.resetStream(id, ErrorCode.protocolError)
      return
    }
    this.#lastValidHeaders = fields
    const call = new ServerCall(this, id, fields ?? [])
    this.calls.set(id, call)
    if (fields !== null) call.open(isLast)
    else {
      const text = `the headers of a call exceed ${this.service.limits.headerBytesMax} bytes`
      call.stop(new GrpcError(Status.RESOURCE_EXHAUSTED, text))
    }
  }

  #onControlFrame(type: number, flags: number, id: number, payload: Buffer): void {
    if (id !== 0 && connectionFrames.has(type)) throw protocolError(`a frame ${type} on a stream`)
    switch (type) {
      case FrameType.continuation:
        this.#onContinuation(flags, id, payload)
        break
      case FrameType.windowUpdate:
        requireLength(payload, 4)
        this.#onWindowUpdate(id, payload.readUInt32BE(0) & windowMax)
        break
      case FrameType.ping:
        requireLength(payload, 8)
        this.#onPing(flags, payload)
        break
      case FrameType.settings:
        this.#onSettings(flags, payload)
        break
      case FrameType.resetStream:
        requireLength(payload, 4)
        this.#onResetStream(id)
        break
      case FrameType.priority:
        requireLength(payload, 5)
        checkPriority(id, payload, 0)
        break
      case FrameType.pushPromise:
        throw protocolError('a client cannot push')
      case FrameType.goAway:
        // A client's GOAWAY needs no action. Only its length is checked.
        requireLength(payload.subarray(0, 8), 8)
        break
      default:
      // Unknown types must be ignored.
    }
  }

  #onWindowUpdate(id: number, bytes: number): void {
    if (id === 0) {
      this.#sendWindow += bytes
      if (bytes === 0 || this.#sendWindow > windowMax) throw windowOverflowError()
    } else {
      const call = this.#knownCall(id)
      if (call === undefined) return
      call.sendWindow += bytes
      if (bytes === 0 || call.sendWindow > windowMax) throw windowOverflowError()
      if (call.hasAnswers) this.#sendingCalls.add(call)
    }
    this.#sendQueuedAnswers()
  }

  #onSettings(flags: number, payload: Buffer): void {
    if (flags & Flag.ack) {
      requireLength(payload, 0)
      return
    }
    if (payload.length % 6 !== 0) {
      throw new ConnectionError(ErrorCode.frameSizeError, 'settings with a wrong length')
    }
    let window = this.initialSendWindow
    for (let at = 0; at < payload.length; at += 6) {
      const id = payload.readUInt16BE(at)
      const value = payload.readUInt32BE(at + 2)
      if (id === Setting.headerTableSize) this.encoder.limitTable(value)
      else if (id === Setting.initialWindowSize) window = value
      if (window > windowMax) throw windowOverflowError()
      if (!isValidSetting(id, value)) throw protocolError(`the setting ${id} is ${value}`)
    }
    this.writer.begin(0, FrameType.settings, Flag.ack, 0)
    const more = window - this.initialSendWindow
    if (more === 0) return
    this.initialSendWindow = window
    // Count this frame extra toward `idleFramesMax`, because it updates the window of every call.
    this.#countIdleFrames(this.calls.size >>> 4)
    for (const call of this.calls.values()) {
      call.sendWindow += more
      if (call.sendWindow > windowMax) throw windowOverflowError()
      if (call.hasAnswers) this.#sendingCalls.add(call)
    }
    this.#sendQueuedAnswers()
  }

  #onPing(flags: number, payload: Buffer): void {
    if ((flags & Flag.ack) === 0) {
      this.writer.begin(8, FrameType.ping, Flag.ack, 0)
      this.writer.bytes(payload)
    } else if (this.#drainPhase === 'announced') {
      this.#drainPhase = 'final'
      this.#goAway(this.#lastStreamId, ErrorCode.noError, 'the server shuts down')
      this.#closeIfDrained()
    }
  }

  #onResetStream(id: number): void {
    const call = this.#knownCall(id)
    if (call === undefined) return
    this.#countIdleFrames(idleFramesPerCancelledCall - 1)
    call.close(new GrpcError(Status.CANCELLED, 'the client has cancelled the call'))
  }

  /** Sends queued responses, round-robin, as far as the windows and the socket allow. */
  #sendQueuedAnswers(): void {
    if (this.#sendingCalls.size > 0) timeSlice(this.#sendFrame)
  }

  /** Sends a frame for the call whose turn it is, if windows and socket allow it. */
  readonly #sendFrame: Step = () => {
    const [call] = this.#sendingCalls
    if (call === undefined || this.#sendWindow <= 0 || this.#isBlocked) return false
    this.#sendingCalls.delete(call)
    const bytesMax = Math.min(payloadBytesMax, this.#sendWindow, call.sendWindow)
    if (bytesMax <= 0) return true
    this.#runGuarded(() => call.sendFrame(bytesMax))
    if (call.hasAnswers) this.#sendingCalls.add(call)
    return true
  }

  /** Resumes reading and then sending, once the socket has drained. */
  #onDrain(): void {
    this.#socket.resume()
    this.#sendQueuedAnswers()
  }

  #countIdleFrames(count: number): void {
    this.#idleFrames += count
    if (this.#idleFrames > this.service.limits.idleFramesMax) {
      throw new ConnectionError(ErrorCode.enhanceYourCalm, 'too many frames without answers')
    }
  }

  /** Returns the call of a stream, or undefined if it has ended. Throws for an unopened stream. */
  #knownCall(id: number): ServerCall | undefined {
    const call = this.calls.get(id)
    if (
      call === undefined &&
      (id === 0 || (id > this.#lastStreamId && this.#drainPhase !== 'final'))
    ) {
      throw protocolError(`there is no call with the id ${id}`)
    }
    return call
  }

  #sendPing(payload: number): void {
    this.writer.begin(8, FrameType.ping, 0, 0)
    this.writer.uint32(0)
    this.writer.uint32(payload)
  }

  #goAway(lastId: number, code: number, text: string): void {
    const reason = Buffer.from(text)
    this.writer.begin(8 + reason.length, FrameType.goAway, 0, 0)
    this.writer.uint32(lastId)
    this.writer.uint32(code)
    this.writer.bytes(reason)
  }

  #closeIfDrained(): void {
    if (this.#drainPhase === 'final' && this.calls.size === 0) this.close()
  }

  #fail(code: number, text: string): void {
    if (this.#isClosed) return
    this.#goAway(this.#lastStreamId, code, text)
    this.close()
  }

  /** Closes the connection of a client that does not respond. */
  #closeUnresponsive(): void {
    this.close()
    this.#socket.destroy()
  }
}

function requireLength(payload: Buffer, length: number): void {
  if (payload.length === length) return
  throw new ConnectionError(ErrorCode.frameSizeError, `a frame with ${payload.length} bytes`)
}

function windowOverflowError(): ConnectionError {
  return new ConnectionError(ErrorCode.flowControlError, 'an impossible window')
}

function protocolError(text: string): ConnectionError {
  return new ConnectionError(ErrorCode.protocolError, text)
}

function isValidSetting(id: number, value: number): boolean {
  if (id === Setting.enablePush) return value <= 1
  return id !== Setting.maxFrameSize || (value >= payloadBytesMax && value < 2 ** 24)
}

/** Validates a priority, which is otherwise ignored: a stream must not depend on itself. */
function checkPriority(id: number, bytes: Buffer, at: number): void {
  const other = bytes.readUInt32BE(at) & windowMax
  if (id === 0 || other === id) throw protocolError(`an invalid priority for the id ${id}`)
}
