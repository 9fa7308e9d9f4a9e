/** The AppendEntries that a leader has sent to one peer, and that are not answered yet. */
import { assert } from '../../base/assert.ts'
import type { LogIndex, Milliseconds, RequestId } from './types.ts'

/** An AppendEntries that has not been answered. */
export interface Inflight {
  readonly requestId: RequestId
  /** prevLogIndex + entries.length: a success proves that the logs agree through here. */
  readonly cover: LogIndex
  readonly bytes: number
  readonly sentAt: Milliseconds
  /** The commitIndex that was sent with it. */
  readonly leaderCommit: LogIndex
}

/** Invariant: `bytes` and `withEntries` are the sums over `requests`. */
export class InflightWindow {
  readonly #requests: Inflight[] = []
  #bytes = 0
  #withEntries = 0

  /** The unanswered requests, oldest first. */
  get requests(): readonly Inflight[] {
    return this.#requests
  }

  get bytes(): number {
    return this.#bytes
  }

  /**
   * The number of unanswered requests that carry entries. Only these fill the window. Heartbeats do
   * not, since some are always on their way if a round trip takes longer than their interval.
   */
  get withEntries(): number {
    return this.#withEntries
  }

  /** Returns when the oldest unanswered request that covers `index` was sent; null if none does. */
  sentAtOf(index: LogIndex): Milliseconds | null {
    return this.#requests.find(({ cover }) => cover >= index)?.sentAt ?? null
  }

  /**
   * Records a request that was sent. It keeps at most `messagesMax` requests with entries (only
   * repeated probes can exceed this), and as many heartbeats. Beyond that, the oldest of the same
   * kind is removed. The matchIndex for that request is then taken from its answer.
   */
  add(request: Inflight, messagesMax: number): void {
    const hasEntries = request.bytes > 0
    this.#requests.push(request)
    this.#bytes += request.bytes
    if (hasEntries) this.#withEntries += 1
    const ofItsKind = hasEntries ? this.#withEntries : this.#requests.length - this.#withEntries
    if (ofItsKind <= messagesMax) return
    this.#removeAt(this.#requests.findIndex(({ bytes }) => bytes > 0 === hasEntries))
  }

  /** Removes the request with this id and returns it; null if it is not recorded. */
  remove(requestId: RequestId): Inflight | null {
    const at = this.#requests.findIndex((request) => request.requestId === requestId)
    return at === -1 ? null : this.#removeAt(at)
  }

  /** Removes the requests before `requestId` that cover no entry after `index`. */
  removeThrough(index: LogIndex, requestId: RequestId): void {
    for (let at = this.#requests.length - 1; at >= 0; at--) {
      const request = this.#requests[at] as Inflight
      if (request.cover <= index && request.requestId < requestId) this.#removeAt(at)
    }
  }

  /** Removes the requests that cover an entry after `index`. */
  removeAfter(index: LogIndex): void {
    for (let at = this.#requests.length - 1; at >= 0; at--) {
      if ((this.#requests[at] as Inflight).cover > index) this.#removeAt(at)
    }
  }

  clear(): void {
    this.#requests.length = 0
    this.#bytes = 0
    this.#withEntries = 0
  }

  #removeAt(at: number): Inflight {
    const [request] = this.#requests.splice(at, 1)
    assert(request !== undefined, 'the request is in flight')
    this.#bytes -= request.bytes
    if (request.bytes > 0) this.#withEntries -= 1
    assert(this.#bytes >= 0, 'the bytes in flight are not negative')
    return request
  }
}
