/**
 * An operation of a client, from its request to its result, over any number of attempts. This file
 * also has the lists in which operations wait. An operation is in at most one list at a time.
 */

import { assert } from '../../base/assert.ts'
import type { KontikiError, Outcome } from '../../base/errors.ts'
import { isBytes } from '../../base/realms.ts'
import type { Milliseconds } from '../raft/index.ts'
import {
  type ClientMethod,
  type Consistency,
  clientMethods,
  type RequestFields,
  type ResultFields,
} from '../wire/index.ts'
import type { Flight } from './congestion-window.ts'
import type { ServerLink } from './server-link.ts'
import type { ClientSession } from './sessions.ts'
import { Timer } from './timer-wheel.ts'

const membersQuestion = JSON.stringify({ kind: 'members' })

/** The result of an operation: the fields of the response, or an error. */
export type ResultOf<M extends ClientMethod> =
  | ({ readonly error: null } & ResultFields<M>)
  | { readonly error: KontikiError }

/**
 * The result of a command or a query. `index` is the command's log index; 0 if unknown. For a
 * query, the answer reflects at least the entries up to `index`.
 */
export type RequestResult = ResultOf<'command'>

export type Done<M extends ClientMethod = 'command'> = (result: ResultOf<M>) => void

/** Starts an operation of the client itself, such as opening a session. */
export type Submit = <M extends ClientMethod>(
  kind: M,
  session: ClientSession | null,
  timeoutMs: Milliseconds,
  done: Done<M>,
) => ClientOperation

/** The methods of the client that an operation calls. */
export interface OperationOwner {
  /**
   * The operation's timer has fired: for its deadline, for the timeout of the current attempt, or
   * for the next attempt.
   */
  operationRings(operation: ClientOperation): void
  abort(operation: ClientOperation): void
}

export class ClientOperation extends Timer {
  readonly kind: ClientMethod
  /** The encoded command or query; empty for other kinds. */
  readonly payload: Uint8Array
  /** The fields of the request; null for a command or a query. */
  readonly fields: RequestFields<ClientMethod> | null
  /** `stale` if any server can answer the operation. */
  readonly consistency: Consistency
  /** True for a command that must be applied exactly once, even if messages are lost. */
  readonly needsSession: boolean
  /** The number of this operation within the client, for traces. */
  readonly number: number
  readonly startedAt: Milliseconds
  readonly deadline: Milliseconds
  isSettled = false
  /** True if the operation counts towards the client's limit of pending operations. */
  countsTowardLimit = false
  /**
   * True if the response is late and the client keeps waiting for it. The operation then no longer
   * counts as in flight.
   */
  isOverdue = false
  /** The only server that may receive the operation; null if any suitable server may. */
  onlyServer: ServerLink | null = null
  /** For a stale query: the servers that failed to answer it since the last pause. */
  asked: Set<ServerLink> | null = null
  /** The next time to check the operation, before its deadline; Infinity for none. */
  nextCheckAt: Milliseconds = Number.POSITIVE_INFINITY
  /** The number of attempts. */
  attempts = 0
  /** The number of attempts that may have had an effect, or may still have one. */
  openAttempts = 0
  /** The number of attempts that were not answered in time. */
  timeouts = 0
  /** The request id of the current or last attempt. */
  requestId = 0
  /** The request ids of earlier attempts that may still be answered; null if there are none. */
  earlierRequestIds: number[] | null = null
  sentAt: Milliseconds = 0
  /** The server of the last attempt. */
  server: ServerLink | null = null
  session: ClientSession | null = null
  /** The sequence number in the session; 0 if none is assigned. */
  sequenceNum = 0
  /** True if the servers refused the command because its session stores too many responses. */
  foundSessionFull = false
  /** True if the last attempt was sent with the lowest pending sequence number of its session. */
  wasSentAsLowest = false
  /** True for a command that does not wait for the congestion window. */
  isUrgent = false
  /** True for a command whose cost is known to follow from its size. */
  isCheap = false
  /** True for a command whose caller may abort it before its deadline. */
  hasSignal = false
  /** The command's place in the congestion window; null while it has none. */
  flight: Flight | null = null
  list: OperationList | null = null
  previous: ClientOperation | null = null
  next: ClientOperation | null = null

  readonly #owner: OperationOwner
  #onDone: Done<never> | null

  constructor(
    owner: OperationOwner,
    number: number,
    kind: ClientMethod,
    payload: Uint8Array,
    fields: RequestFields<ClientMethod> | null,
    consistency: Consistency,
    needsSession: boolean,
    startedAt: Milliseconds,
    deadline: Milliseconds,
    done: Done<never>,
  ) {
    super()
    this.#owner = owner
    this.number = number
    this.kind = kind
    this.payload = payload
    this.fields = fields
    this.consistency = consistency
    this.needsSession = needsSession
    this.startedAt = startedAt
    this.deadline = deadline
    this.#onDone = done
  }

  /** Aborts the operation if it is pending. It fails with `ABORTED` before this method returns. */
  cancel(): void {
    this.#owner.abort(this)
  }

  /** The name of the operation in error messages. */
  get title(): string {
    return clientMethods[this.kind].title
  }

  /** The size of the payload, or else the total size of the strings and byte arrays in `fields`. */
  get length(): number {
    const { payload, fields } = this
    if (fields === null) return payload.length
    const sizes = Object.values<unknown>(fields).map((value) => {
      return typeof value === 'string' || isBytes(value) ? value.length : 0
    })
    return sizes.reduce((sum, size) => sum + size, 0)
  }

  /** Whether the attempts may have changed the state, as far as the client knows. */
  get outcome(): Outcome {
    const isHarmless = this.#isHarmless || this.openAttempts === 0
    return isHarmless ? 'notApplied' : 'unknown'
  }

  /** True for a stale query or a request to one specific server. Neither needs the leader. */
  get isDirect(): boolean {
    return this.onlyServer !== null || this.consistency === 'stale'
  }

  /**
   * True if the operation can safely be sent again: it only reads, or its session detects the
   * repetition.
   */
  get isRepeatable(): boolean {
    return this.needsSession || this.#isHarmless
  }

  /** Whether a repetition changes nothing. One request of operators only reads. */
  get #isHarmless(): boolean {
    const { kind, fields } = this
    if (clientMethods[kind].isRepeatable) return true
    return fields !== null && 'json' in fields && fields.json === membersQuestion
  }

  /** True if the response has no time limit, so that only a lost connection ends the attempt. */
  get hasNoAttemptTimeout(): boolean {
    return this.kind === 'watch'
  }

  /** True for a watch on which no lock, task or worker depends. A client may have very many. */
  get isOrdinaryWatch(): boolean {
    return this.kind === 'watch' && (this.fields as RequestFields<'watch'>).isUrgent !== true
  }

  /** True if this command has the lowest pending sequence number of its session. */
  get hasLowestSequenceNum(): boolean {
    return this.session !== null && this.sequenceNum === this.session.numbers.lowestUnsettled
  }

  override ring(): void {
    this.#owner.operationRings(this)
  }

  /**
   * Passes the result to the caller, exactly once. All other state of the operation is up to date
   * by then.
   */
  settle(result: ResultOf<ClientMethod>): void {
    const done = this.#onDone
    assert(done !== null, 'an operation is settled once')
    this.#onDone = null
    done(result as never)
  }
}

/** A linked list of operations. Each can be removed in constant time. */
export class OperationList {
  #first: ClientOperation | null = null
  #last: ClientOperation | null = null
  #size = 0

  get first(): ClientOperation | null {
    return this.#first
  }

  get last(): ClientOperation | null {
    return this.#last
  }

  get size(): number {
    return this.#size
  }

  /** Adds an operation at the end. Removes it from its current list first. */
  add(operation: ClientOperation): void {
    operation.list?.remove(operation)
    const last = this.#last
    operation.list = this
    operation.previous = last
    if (last === null) this.#first = operation
    else last.next = operation
    this.#last = operation
    this.#size += 1
  }

  remove(operation: ClientOperation): void {
    assert(operation.list === this, 'an operation is removed from its own list')
    const { previous, next } = operation
    if (previous === null) this.#first = next
    else previous.next = next
    if (next === null) this.#last = previous
    else next.previous = previous
    operation.list = null
    operation.previous = null
    operation.next = null
    this.#size -= 1
  }

  /** Returns a copy, for loops that change the list. */
  toArray(): ClientOperation[] {
    const operations: ClientOperation[] = []
    for (let operation = this.#first; operation !== null; operation = operation.next) {
      operations.push(operation)
    }
    return operations
  }
}
