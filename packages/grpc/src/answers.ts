/** Queues the response messages of a call, and splits them into DATA frames. */
import { isUint8Array } from 'node:util/types'
import { FrameType, type FrameWriter } from './frames.ts'
import { prefixBytes } from './message-reader.ts'

/**
 * A message that is never in memory as a whole. The server takes each part when the client can
 * receive it, and pauses between parts so that other work continues.
 */
export interface MessageInParts {
  /** The length of all parts together. */
  readonly length: number
  /** The bytes of the message, in order. Producing a part should take at most about 1 ms. */
  readonly parts: Iterable<Uint8Array>
  /** The memory that the message keeps until it is sent. It counts toward `waitingBytesMax`. */
  readonly heldBytes?: number
}

/** A message from the server. */
export type Answer = Uint8Array | MessageInParts

/** The longest message: its length prefix has 32 bits. */
const messageLengthMax = 0xffff_ffff

/** The overhead that is counted for each waiting answer, since empty ones take memory too. */
const overheadBytes = 100

const noBytes: Uint8Array = new Uint8Array(0)

export function isAnswer(value: unknown): value is Answer {
  if (isUint8Array(value)) return true
  const { length = -1, parts } = (value ?? {}) as Partial<MessageInParts>
  const hasLength = Number.isInteger(length) && length >= 0 && length <= messageLengthMax
  return hasLength && typeof parts?.[Symbol.iterator] === 'function'
}

export class AnswerQueue {
  /** The total length of the queued responses, including a partly sent first one. */
  waitingBytes = 0
  /** The memory that the queued responses occupy. */
  heldBytes = 0
  /** The queued responses. A slot becomes null once its response is sent. */
  readonly #answers: (Answer | null)[] = []
  readonly #prefixBytes: number
  #firstIndex = 0
  /** How much of the first answer, with its prefix, was sent. */
  #sentBytes = 0
  #parts: Iterator<Uint8Array> | null = null
  /** The unsent bytes of the current part of the first response. */
  #unsentPart = noBytes

  /** `hasPrefixes` is false for the body of a plain HTTP response, which has no gRPC prefix. */
  constructor(hasPrefixes: boolean = true) {
    this.#prefixBytes = hasPrefixes ? prefixBytes : 0
  }

  get isEmpty(): boolean {
    return this.#firstIndex === this.#answers.length
  }

  add(answer: Answer): void {
    // Copy a short Buffer: it may be a slice of Node's pool, and would keep that pool in memory.
    const mayBePooled = Buffer.isBuffer(answer) && answer.length < Buffer.poolSize / 2
    this.#answers.push(mayBePooled ? new Uint8Array(answer) : answer)
    this.#adjustByteCounts(answer, 1)
  }

  /**
   * Writes the next frame of the first answer, with a payload of at most `bytesMax`. Returns the
   * length of the payload. Throws, without writing, if the parts of the answer fail.
   */
  writeFrame(writer: FrameWriter, id: number, bytesMax: number): number {
    const answer = this.#answers[this.#firstIndex] as Answer
    const start = this.#sentBytes
    if (this.#unsentPart.length === 0) this.#unsentPart = this.#nextPart(answer)
    const prefix =
      start < this.#prefixBytes ? prefixOf(answer).subarray(start, start + bytesMax) : noBytes
    const payload = this.#unsentPart.subarray(0, bytesMax - prefix.length)
    const length = prefix.length + payload.length
    if (length === 0) return 0
    writer.begin(length, FrameType.data, 0, id)
    writer.bytes(prefix)
    writer.bytes(payload)
    this.#unsentPart = this.#unsentPart.subarray(payload.length)
    this.#sentBytes += length
    if (this.#sentBytes === this.#prefixBytes + answer.length) this.#removeFirst(answer)
    return length
  }

  #nextPart(answer: Answer): Uint8Array {
    const leftBytes = answer.length - Math.max(0, this.#sentBytes - this.#prefixBytes)
    if (leftBytes === 0) return noBytes
    if (isUint8Array(answer)) return answer
    this.#parts ??= answer.parts[Symbol.iterator]()
    const { value: part } = this.#parts.next()
    if (isUint8Array(part) && part.length <= leftBytes) return part
    throw new TypeError(
      `the parts of a message must be Uint8Arrays of ${answer.length} bytes in all`,
    )
  }

  #removeFirst(answer: Answer): void {
    this.#adjustByteCounts(answer, -1)
    this.#answers[this.#firstIndex++] = null
    this.#sentBytes = 0
    this.#parts = null
    this.#unsentPart = noBytes
    if (this.#firstIndex < 64 || this.#firstIndex * 2 < this.#answers.length) return
    this.#answers.splice(0, this.#firstIndex)
    this.#firstIndex = 0
  }

  #adjustByteCounts(answer: Answer, sign: 1 | -1): void {
    const heldBytes = isUint8Array(answer) ? answer.length : (answer.heldBytes ?? 0)
    this.waitingBytes += sign * (answer.length + overheadBytes)
    this.heldBytes += sign * (heldBytes + overheadBytes)
  }
}

function prefixOf({ length }: Answer): Buffer {
  const prefix = Buffer.alloc(prefixBytes)
  prefix.writeUInt32BE(length, 1)
  return prefix
}
