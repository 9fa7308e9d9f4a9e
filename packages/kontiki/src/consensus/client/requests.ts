/**
 * Matches responses to attempts. Every attempt has its own request id, so a response to an earlier
 * attempt is recognized. If it contains the result of the operation, that result is used. If it is
 * a refusal, it only shows that this one attempt had no effect.
 */
import { NumberRing } from '../../base/number-ring.ts'
import type { Milliseconds } from '../raft/index.ts'
import {
  type ClientRequestMessage,
  clientQueryRequest,
  clientRequest,
  type RequestFields,
  requestOf,
} from '../wire/index.ts'
import type { ClientOperation } from './operation.ts'
import type { ServerLink } from './server-link.ts'

/** The number of earlier attempts of one operation whose responses are still recognized. */
const earlierAttemptsMax = 8

export class Requests {
  readonly #operations = new NumberRing<ClientOperation>()
  #lastRequestId = 0
  #inFlight = 0

  /** The number of attempts that wait for a response and are not overdue. */
  get inFlight(): number {
    return this.#inFlight
  }

  /** Sends the operation. Returns false if the link does not accept it. */
  send(operation: ClientOperation, link: ServerLink, now: Milliseconds): boolean {
    const requestId = this.#lastRequestId + 1
    if (!link.send(messageFor(operation, requestId))) return false
    this.#lastRequestId = requestId
    if (operation.requestId !== 0) this.#keepEarlierRequestId(operation)
    operation.requestId = requestId
    operation.attempts += 1
    operation.openAttempts += 1
    operation.sentAt = now
    operation.foundSessionFull = false
    operation.wasSentAsLowest = operation.hasLowestSequenceNum
    operation.server = link
    this.#operations.set(requestId, operation)
    link.inFlight.add(operation)
    link.inFlightBytes += operation.payload.length
    this.#inFlight += 1
    if (operation.hasNoAttemptTimeout) this.markOverdue(operation)
    return true
  }

  /** Sends a status request, only to check that the server responds. Returns its id. */
  probe(link: ServerLink): number {
    this.#lastRequestId += 1
    link.send(requestOf('status', this.#lastRequestId, { isBrief: true }))
    return this.#lastRequestId
  }

  /** Returns the operation that a response belongs to; null if it is no longer pending. */
  find(requestId: number): ClientOperation | null {
    return this.#operations.get(requestId)
  }

  isInFlight(operation: ClientOperation): boolean {
    return operation.list !== null && operation.list === operation.server?.inFlight
  }

  /** Stops waiting for the current attempt. */
  leave(operation: ClientOperation): void {
    const { server } = operation
    if (server === null || !this.isInFlight(operation)) return
    server.inFlightBytes -= operation.payload.length
    server.inFlight.remove(operation)
    if (!operation.isOverdue) this.#inFlight -= 1
    operation.isOverdue = false
  }

  /**
   * Stops counting an attempt towards `inFlightMax`, because it is late or has no time limit. The
   * attempt still waits for its response.
   */
  markOverdue(operation: ClientOperation): void {
    if (!this.isInFlight(operation) || operation.isOverdue) return
    operation.isOverdue = true
    this.#inFlight -= 1
  }

  /** Records that one attempt had no effect. */
  hadNoEffect(operation: ClientOperation, requestId: number): void {
    this.#operations.delete(requestId)
    operation.openAttempts -= 1
    if (operation.requestId === requestId) operation.requestId = 0
    const earlier = operation.earlierRequestIds
    if (earlier === null) return
    const at = earlier.indexOf(requestId)
    if (at >= 0) earlier.splice(at, 1)
  }

  /** Ignores all further responses to the operation. */
  forget(operation: ClientOperation): void {
    this.leave(operation)
    if (operation.requestId !== 0) this.#operations.delete(operation.requestId)
    operation.requestId = 0
    const earlier = operation.earlierRequestIds
    if (earlier === null) return
    for (const requestId of earlier) this.#operations.delete(requestId)
    operation.earlierRequestIds = null
  }

  #keepEarlierRequestId(operation: ClientOperation): void {
    operation.earlierRequestIds ??= []
    operation.earlierRequestIds.push(operation.requestId)
    if (operation.earlierRequestIds.length <= earlierAttemptsMax) return
    this.#operations.delete(operation.earlierRequestIds.shift() as number)
  }
}

function messageFor(operation: ClientOperation, requestId: number): ClientRequestMessage {
  const { kind, payload, fields, session } = operation
  if (kind === 'watch' && operation.attempts > 0) {
    // A server may have accepted an earlier attempt, so the watch has begun.
    return requestOf(kind, requestId, { ...(fields as RequestFields<'watch'>), isFirst: false })
  }
  if (fields !== null) return requestOf(kind, requestId, fields)
  if (kind === 'query') return clientQueryRequest(requestId, operation.consistency, payload)
  const clientId = session?.clientId ?? 0
  const lowestUnanswered = session?.numbers.lowestUnsettled ?? 0
  return clientRequest(requestId, clientId, operation.sequenceNum, lowestUnanswered, payload)
}
