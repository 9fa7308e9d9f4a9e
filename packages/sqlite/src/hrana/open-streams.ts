/** The streams that stay open between requests, and the batons with which clients continue them. */
import { randomUUID } from 'node:crypto'
import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import { RequestError, StatementError } from './errors.ts'
import { streamIdleMs, streamsMax } from './limits.ts'
import type { Stream } from './stream.ts'

interface IdleStream {
  readonly stream: Stream
  readonly cancelExpiry: (() => void) | null
}

export class OpenStreams {
  readonly #clock: CallClock
  readonly #all = new Set<Stream>()
  /** The streams that wait for a request, by their batons. The first has waited longest. */
  readonly #idle = new Map<string, IdleStream>()
  #hasEnded = false

  /**
   * `ended` aborts when no client can continue a stream, because the port has closed. Transactions
   * then end at once, so that the requests which still run need not wait for their write lock.
   */
  constructor(clock: CallClock, ended?: AbortSignal) {
    this.#clock = clock
    ended?.addEventListener('abort', () => {
      this.#hasEnded = true
      for (const { stream } of this.#idle.values()) failOpenTransaction(stream)
    })
  }

  /** Admits a new stream. At the limit, closes the longest idle one that has no transaction. */
  add(stream: Stream): void {
    if (this.#all.size >= streamsMax) this.#makeRoom()
    this.#all.add(stream)
  }

  /** Returns the stream of a baton, which is then used up. Returns null for an unknown baton. */
  take(baton: string): Stream | null {
    const idle = this.#idle.get(baton)
    if (idle === undefined) return null
    this.#idle.delete(baton)
    idle.cancelExpiry?.()
    return idle.stream
  }

  /** Keeps a stream until its next request. Returns the baton for that request. */
  keep(stream: Stream): string {
    const baton = randomUUID()
    if (this.#hasEnded) failOpenTransaction(stream)
    // Only the transaction expires, because the clients for Rust and Python never replace a stream.
    const expire = () => void stream.failTransaction(idleTransactionError())
    const cancelExpiry = stream.hasOpenTransaction
      ? this.#clock.after(streamIdleMs, expire, true)
      : null
    this.#idle.set(baton, { stream, cancelExpiry })
    return baton
  }

  /** Closes a stream that is not idle. */
  async close(stream: Stream): Promise<void> {
    this.#all.delete(stream)
    if (!stream.isClosed) await stream.close()
  }

  #makeRoom(): void {
    for (const [baton, { stream }] of this.#idle) {
      if (stream.hasOpenTransaction) continue
      this.#idle.delete(baton)
      void this.close(stream)
      return
    }
    const problem = `${streamsMax} streams are running or in a transaction; try again later`
    throw new RequestError(503, 'TRANSACTION_BUSY', problem)
  }
}

function failOpenTransaction(stream: Stream): void {
  if (!stream.hasOpenTransaction) return
  void stream.failTransaction(new StatementError('STREAM_EXPIRED', 'the server is stopping'))
}

function idleTransactionError(): StatementError {
  const message = `the transaction was idle for ${streamIdleMs / 1000} seconds, and has expired`
  return new StatementError('STREAM_EXPIRED', message)
}
