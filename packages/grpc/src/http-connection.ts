/** Limits and graceful shutdown for one HTTP/1.1 connection. Node's server does its I/O. */
import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { type Limits, tickMs } from './connection.ts'

/** The most requests that a client may send without reading their responses. */
const pipelinedRequestsMax = 4

/** Limits the work and the memory for the responses to a client of HTTP/1.1. */
export class HttpConnection {
  readonly #socket: Socket
  readonly #stalledMaxMs: number
  #openRequests = 0
  /** Whether a request has lifted the limit on open requests for this connection. */
  #isExempt = false
  #isEnding = false
  #isDraining = false
  /** The response to the last request, until it is sent. */
  #lastResponse: ServerResponse | null = null
  #flushedBytes = 0
  #stalledMs = 0

  constructor(socket: Socket, { stalledMs, silentMs }: Limits) {
    // An idle connection stays open, so TCP has to notice if its client is gone.
    this.#socket = socket.setKeepAlive(true, silentMs)
    this.#stalledMaxMs = stalledMs
  }

  /** Counts a request until its response is sent. Returns false if it must not be answered. */
  accepts(response: ServerResponse, isExempt: () => boolean): boolean {
    this.#isExempt ||= isExempt()
    if (++this.#openRequests > pipelinedRequestsMax && !this.#isExempt) this.#socket.destroy()
    this.#lastResponse = response
    if (this.#isEnding) this.announceEnd()
    response.on('finish', () => {
      if (--this.#openRequests > 0) return
      this.#lastResponse = null
      if (this.#isDraining) this.#socket.destroySoon()
    })
    // After a socket is destroyed, Node still emits the requests that it has already parsed.
    return !this.#socket.destroyed
  }

  /** Closes the connection after its open responses, even if they have not announced that. */
  drain(): void {
    this.#isDraining = true
    this.announceEnd()
  }

  /** Closes the connection after the next response whose headers can still announce that. */
  announceEnd(): void {
    this.#isEnding = true
    if (this.#lastResponse?.headersSent === false)
      this.#lastResponse.setHeader('connection', 'close')
  }

  /** Runs every {@link tickMs}: closes the connection if the client does not read. */
  tick(): void {
    const { bytesWritten, writableLength } = this.#socket
    const flushedBytes = bytesWritten - writableLength
    const isStalled = writableLength > 0 && flushedBytes === this.#flushedBytes
    this.#flushedBytes = flushedBytes
    this.#stalledMs = isStalled ? this.#stalledMs + tickMs : 0
    if (this.#stalledMs >= this.#stalledMaxMs) this.#socket.destroy()
  }
}
