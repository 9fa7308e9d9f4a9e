/** Assembles the messages of a call from the payloads of its DATA frames. */

/** Each message has one byte that says whether it is compressed, and four with its length. */
export const prefixBytes = 5

/** Returns the length of the message whose prefix begins at `at`. */
export function messageLength(bytes: Buffer, at: number): number {
  return bytes.readUInt32BE(at + 1)
}

const noBytes = Buffer.alloc(0)

export class MessageReader {
  /** The received bytes. They are never overwritten, so messages can be views of this buffer. */
  #bytes: Buffer = noBytes
  #start = 0
  #end = 0

  /** The bytes that no message has taken yet. */
  get length(): number {
    return this.#end - this.#start
  }

  /** The size of the first message with its prefix, or 0 if the prefix is incomplete. */
  get firstMessageBytes(): number {
    return this.length < prefixBytes ? 0 : prefixBytes + messageLength(this.#bytes, this.#start)
  }

  /** Whether the first message is compressed. */
  get isCompressed(): boolean {
    return this.length > 0 && this.#bytes[this.#start] !== 0
  }

  /** Appends a copy of the payload, because a view would keep its whole chunk in memory. */
  add(payload: Buffer): void {
    if (this.#bytes.length - this.#end < payload.length) this.#grow(this.length + payload.length)
    payload.copy(this.#bytes, this.#end)
    this.#end += payload.length
  }

  /** Returns the first message without its prefix, or null if it is incomplete. */
  take(): Buffer | null {
    const bytes = this.firstMessageBytes
    if (bytes === 0 || bytes > this.length) return null
    const start = this.#start
    this.#start += bytes
    return this.#bytes.subarray(start + prefixBytes, this.#start)
  }

  /**
   * Moves the unread bytes to a larger buffer: at most twice the received size, and no larger than
   * an incomplete first message. So a length prefix alone cannot allocate much memory.
   */
  #grow(neededBytes: number): void {
    const first = this.firstMessageBytes
    let size = neededBytes
    if (this.length > 0) size = Math.min(neededBytes * 2, first < neededBytes ? Infinity : first)
    const bytes = Buffer.allocUnsafe(size)
    this.#bytes.copy(bytes, 0, this.#start, this.#end)
    this.#end = this.length
    this.#start = 0
    this.#bytes = bytes
  }
}
