/**
 * The frames of HTTP/2 (RFC 9113, section 4). They are read from the socket's chunks without a
 * copy, and written into one buffer that is sent once per turn of the event loop.
 */

export const FrameType = {
  data: 0,
  headers: 1,
  priority: 2,
  resetStream: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const

export const Flag = { endStream: 1, ack: 1, endHeaders: 4, padded: 8, priority: 32 } as const

export const ErrorCode = {
  noError: 0,
  protocolError: 1,
  internalError: 2,
  flowControlError: 3,
  streamClosed: 5,
  frameSizeError: 6,
  refusedStream: 7,
  cancel: 8,
  compressionError: 9,
  enhanceYourCalm: 11,
} as const

/** An error of the client that ends its connection. `code` is one of {@link ErrorCode}. */
export class ConnectionError extends Error {
  readonly code: number

  constructor(code: number, message: string) {
    super(message)
    this.code = code
  }
}

export const frameHeaderBytes = 9
/** The largest payload that both sides accept without other settings. */
export const payloadBytesMax = 16_384

export interface FrameReceiver {
  /** Receives a frame. Its payload is in `bytes`, from `start` to `end`. */
  frame(type: number, flags: number, id: number, bytes: Buffer, start: number, end: number): void
}

/** Divides chunks into frames. Copies only frames that span several chunks. */
export class FrameReader {
  readonly #receiver: FrameReceiver
  /** A buffer for an incomplete frame, or only for its header if that is incomplete too. */
  #partialFrame: Buffer | null = null
  #filledBytes = 0

  constructor(receiver: FrameReceiver) {
    this.#receiver = receiver
  }

  /** Throws a {@link ConnectionError} if a frame is too large. */
  push(chunk: Buffer): void {
    let at = this.#partialFrame === null ? 0 : this.#fillPartialFrame(this.#partialFrame, chunk)
    while (chunk.length - at >= frameHeaderBytes) {
      const end = at + frameHeaderBytes + payloadBytes(chunk, at)
      if (end > chunk.length) break
      this.#deliver(chunk, at, end)
      at = end
    }
    if (at < chunk.length) this.#keepPartial(chunk.subarray(at))
  }

  #keepPartial(rest: Buffer): void {
    const payload = rest.length < frameHeaderBytes ? 0 : payloadBytes(rest, 0)
    this.#partialFrame = Buffer.allocUnsafe(frameHeaderBytes + payload)
    this.#filledBytes = rest.copy(this.#partialFrame)
  }

  /** Adds the chunk to the partial frame. Returns where the next frame begins. */
  #fillPartialFrame(partial: Buffer, chunk: Buffer): number {
    const copied = chunk.copy(partial, this.#filledBytes)
    this.#filledBytes += copied
    if (this.#filledBytes < partial.length) return copied
    const payload = payloadBytes(partial, 0)
    if (partial.length < frameHeaderBytes + payload) {
      const frame = Buffer.allocUnsafe(frameHeaderBytes + payload)
      partial.copy(frame)
      this.#partialFrame = frame
      return copied + this.#fillPartialFrame(frame, chunk.subarray(copied))
    }
    this.#partialFrame = null
    this.#deliver(partial, 0, partial.length)
    return copied
  }

  #deliver(bytes: Buffer, at: number, end: number): void {
    const type = bytes[at + 3] as number
    const flags = bytes[at + 4] as number
    const id = bytes.readInt32BE(at + 5) & 0x7fffffff
    this.#receiver.frame(type, flags, id, bytes, at + frameHeaderBytes, end)
  }
}

function payloadBytes(bytes: Buffer, at: number): number {
  const high = ((bytes[at] as number) << 16) | ((bytes[at + 1] as number) << 8)
  const length = high | (bytes[at + 2] as number)
  if (length <= payloadBytesMax) return length
  throw new ConnectionError(ErrorCode.frameSizeError, `a frame has ${length} bytes`)
}

/** The part of a socket that {@link FrameWriter} uses. */
interface FrameSocket {
  /** The bytes that the system has not accepted yet. */
  readonly writableLength: number
  write(bytes: Uint8Array): boolean
}

const bufferBytes = 65_536
const noBuffer = Buffer.alloc(0)
/** A pool of write buffers for all connections. A connection needs one only until it flushes. */
const spareBuffers: Buffer[] = []
const spareBuffersMax = 16

/** Collects frames. The socket receives them at the end of the turn, or when the buffer is full. */
export class FrameWriter {
  readonly #socket: FrameSocket
  readonly #flushLater: () => void
  #buffer: Buffer = noBuffer
  #usedBytes = 0
  #isScheduled = false

  constructor(socket: FrameSocket) {
    this.#socket = socket
    this.#flushLater = () => {
      this.#isScheduled = false
      this.flush()
    }
  }

  /** Begins a frame. Its payload must follow at once, with exactly the announced length. */
  begin(length: number, type: number, flags: number, id: number): void {
    if (this.#buffer.length - this.#usedBytes < frameHeaderBytes + length) this.#renewBuffer()
    const buffer = this.#buffer
    const at = this.#usedBytes
    buffer[at] = length >>> 16
    buffer[at + 1] = length >>> 8
    buffer[at + 2] = length
    buffer[at + 3] = type
    buffer[at + 4] = flags
    this.#usedBytes = at + 5
    this.uint32(id)
  }

  byte(value: number): void {
    this.#buffer[this.#usedBytes++] = value
  }

  uint32(value: number): void {
    const buffer = this.#buffer
    const at = this.#usedBytes
    buffer[at] = value >>> 24
    buffer[at + 1] = value >>> 16
    buffer[at + 2] = value >>> 8
    buffer[at + 3] = value
    this.#usedBytes = at + 4
  }

  bytes(source: Uint8Array): void {
    this.#buffer.set(source, this.#usedBytes)
    this.#usedBytes += source.length
  }

  /** Writes a header block of any length, and CONTINUATION frames if it needs them. */
  headers(id: number, block: Uint8Array, flags: number): void {
    const isWhole = block.length <= payloadBytesMax
    this.begin(
      isWhole ? block.length : payloadBytesMax,
      FrameType.headers,
      isWhole ? flags | Flag.endHeaders : flags,
      id,
    )
    this.bytes(isWhole ? block : block.subarray(0, payloadBytesMax))
    for (let at = payloadBytesMax; at < block.length; at += payloadBytesMax) {
      const part = block.subarray(at, at + payloadBytesMax)
      const isLast = at + payloadBytesMax >= block.length
      this.begin(part.length, FrameType.continuation, isLast ? Flag.endHeaders : 0, id)
      this.bytes(part)
    }
  }

  flush(): void {
    if (this.#usedBytes === 0) return
    const buffer = this.#buffer
    this.#socket.write(buffer.subarray(0, this.#usedBytes))
    this.#buffer = noBuffer
    this.#usedBytes = 0
    // If the system has accepted everything, the socket no longer refers to the buffer.
    if (this.#socket.writableLength === 0 && spareBuffers.length < spareBuffersMax) {
      spareBuffers.push(buffer)
    }
  }

  #renewBuffer(): void {
    this.flush()
    this.#buffer = spareBuffers.pop() ?? Buffer.allocUnsafeSlow(bufferBytes)
    if (this.#isScheduled) return
    this.#isScheduled = true
    setImmediate(this.#flushLater)
  }
}
