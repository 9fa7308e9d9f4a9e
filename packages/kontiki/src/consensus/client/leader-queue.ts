/**
 * Operations for the leader, sent in order and many at a time. While it is uncertain whether a
 * server is the leader, only one operation is sent to it, and the others wait for its result.
 */
import type { LeaderSearch } from './leader-search.ts'
import { type ClientOperation, OperationList } from './operation.ts'
import type { ClientOptions } from './options.ts'
import type { Requests } from './requests.ts'
import type { ServerLink } from './server-link.ts'

interface LeaderQueueParts {
  readonly search: LeaderSearch
  readonly requests: Requests
  readonly options: ClientOptions
  /** Sends the operation. Returns false if the connection's buffer is full. */
  readonly send: (operation: ClientOperation, link: ServerLink) => boolean
  /** Routes an operation whose session has expired. The operation is in no list. */
  readonly leaveSession: (operation: ClientOperation) => void
}

export class LeaderQueue {
  /** Retries and session registrations. They are sent before the operations in `ready`. */
  readonly again: OperationList = new OperationList()
  readonly ready: OperationList = new OperationList()
  readonly #parts: LeaderQueueParts
  #probe: ClientOperation | null = null
  #isPumping = false

  constructor(parts: LeaderQueueParts) {
    this.#parts = parts
  }

  add(operation: ClientOperation): void {
    const goesFirst = operation.attempts > 0 || operation.kind === 'register'
    const list = goesFirst ? this.again : this.ready
    list.add(operation)
  }

  /** Takes back the operation that a search has sent to a server other than the leader. */
  recallProbe(): void {
    const { search, requests } = this.#parts
    const probe = this.#probe
    if (probe === null || probe.server === search.target || search.isTargetUncertain) return
    if (!probe.isRepeatable || !requests.isInFlight(probe)) return
    requests.leave(probe)
    this.add(probe)
  }

  /** Sends as many operations as possible. A nested call leaves the work to the outer call. */
  pump(): void {
    if (this.#isPumping) return
    this.#isPumping = true
    try {
      while (this.#sendNext()) {}
    } finally {
      this.#isPumping = false
    }
  }

  /** Sends the next operation. Returns false if there is none, or if it cannot be sent now. */
  #sendNext(): boolean {
    const { search, requests, options, send, leaveSession } = this.#parts
    const operation = this.again.first ?? this.ready.first
    if (operation === null || search.isPaused) return false
    if (operation.session?.isOver === true) {
      operation.list?.remove(operation)
      leaveSession(operation)
      return true
    }
    const { target, isTargetUncertain } = search
    if (!target.isOpen) {
      target.connect()
      return false
    }
    if (isTargetUncertain && this.#hasProbeInFlight(target)) return false
    if (requests.inFlight >= options.inFlightMax || !send(operation, target)) return false
    if (isTargetUncertain) this.#probe = operation
    return true
  }

  #hasProbeInFlight(target: ServerLink): boolean {
    const probe = this.#probe
    // A long query must not hold up the other operations.
    if (probe === null || (probe.kind === 'query' && probe.isOverdue)) return false
    return probe.server === target && this.#parts.requests.isInFlight(probe)
  }
}
