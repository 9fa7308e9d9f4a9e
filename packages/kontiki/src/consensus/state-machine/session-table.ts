/**
 * All open sessions, by client and in the order of their last activity. The least recently active
 * one expires first. The order is kept in a linked list, because finding the first key of a Map
 * becomes slower and slower if first keys are deleted all the time.
 */
import { assert } from '../../base/assert.ts'
import { utf8Length } from '../../base/bytes.ts'
import { NumberRing } from '../../base/number-ring.ts'
import type { Milliseconds } from '../raft/index.ts'
import type { ClientId } from './session-encoding.ts'
import type { Response } from './state-machine.ts'

export class SessionTable {
  readonly #sessions = new Map<ClientId, Session>()
  #oldest: Session | null = null
  #newest: Session | null = null

  get size(): number {
    return this.#sessions.size
  }

  /** Time of the latest activity; 0 if there are no sessions. */
  get newestActiveMs(): Milliseconds {
    return this.#newest?.lastActiveMs ?? 0
  }

  get(clientId: ClientId): Session | undefined {
    return this.#sessions.get(clientId)
  }

  /** Iterates from the least recently active session. */
  *[Symbol.iterator](): Generator<Session> {
    for (let session = this.#oldest; session !== null; session = session.newer) yield session
  }

  open(clientId: ClientId, nowMs: Milliseconds): Session {
    const session = new Session(clientId, nowMs)
    this.add(session)
    return session
  }

  /** Adds a session. Its last activity must not be earlier than that of any other. */
  add(session: Session): void {
    assert(!this.#sessions.has(session.clientId), 'a client has one session')
    this.#sessions.set(session.clientId, session)
    this.#append(session)
  }

  /** Records activity of a session. */
  touch(session: Session, nowMs: Milliseconds): void {
    session.lastActiveMs = nowMs
    if (session === this.#newest) return
    this.#unlink(session)
    this.#append(session)
  }

  close(clientId: ClientId): void {
    const session = this.#sessions.get(clientId)
    if (session === undefined) return
    this.#sessions.delete(clientId)
    this.#unlink(session)
  }

  /** Expires the sessions that were last active before `limitMs`. */
  expireBefore(limitMs: Milliseconds): void {
    while (this.#oldest !== null && this.#oldest.lastActiveMs < limitMs) {
      this.close(this.#oldest.clientId)
    }
  }

  /** Expires the least recently active sessions until at most `count` are left. */
  expireDownTo(count: number): void {
    while (this.#oldest !== null && this.size > count) this.close(this.#oldest.clientId)
  }

  #append(session: Session): void {
    const last = this.#newest
    assert(
      last === null || last.lastActiveMs <= session.lastActiveMs,
      'sessions are in the order of their activity',
    )
    session.older = last
    session.newer = null
    if (last === null) this.#oldest = session
    else last.newer = session
    this.#newest = session
  }

  #unlink(session: Session): void {
    const { older, newer } = session
    if (older === null) this.#oldest = newer
    else older.newer = newer
    if (newer === null) this.#newest = older
    else newer.older = older
    session.older = null
    session.newer = null
  }
}

/*
 * A client's session (§6.3): the responses that the client may request again, by sequence number. A
 * repeat gets the stored response. It is discarded when the client has confirmed it.
 */

export class Session {
  readonly clientId: ClientId
  /** The cluster's time at the session's last entry. */
  lastActiveMs: Milliseconds
  /** The neighbours in the order of activity; updated by the session table. */
  older: Session | null = null
  newer: Session | null = null
  #lowestUnanswered: number
  readonly #responses = new NumberRing<Response>()
  #responsesBytes = 0

  constructor(clientId: ClientId, lastActiveMs: Milliseconds, lowestUnanswered: number = 1) {
    this.clientId = clientId
    this.lastActiveMs = lastActiveMs
    this.#lowestUnanswered = lowestUnanswered
  }

  /** Responses to requests with lower numbers are discarded. */
  get lowestUnanswered(): number {
    return this.#lowestUnanswered
  }

  get responseCount(): number {
    return this.#responses.size
  }

  get responsesBytes(): number {
    return this.#responsesBytes
  }

  /** Returns a new list of the responses, sorted by sequence number. */
  responses(): [number, Response][] {
    return this.#responses.entries().sort(([a], [b]) => a - b)
  }

  /** Returns null if there is no response. */
  response(sequenceNum: number): Response | null {
    return this.#responses.get(sequenceNum)
  }

  keep(sequenceNum: number, response: Response): void {
    assert(sequenceNum >= this.#lowestUnanswered, 'a stored response can still be requested')
    this.#responses.set(sequenceNum, response)
    this.#responsesBytes += sizeOf(response)
  }

  /** Discards the responses below this number, which the client has received. */
  discardBelow(lowestUnanswered: number): void {
    const from = this.#lowestUnanswered
    if (lowestUnanswered <= from) return
    this.#lowestUnanswered = lowestUnanswered
    if (lowestUnanswered - from <= this.#responses.size) {
      for (let number = from; number < lowestUnanswered; number++) this.#discard(number)
    } else {
      for (const [number] of this.#responses.entries()) {
        if (number < lowestUnanswered) this.#discard(number)
      }
    }
  }

  #discard(sequenceNum: number): void {
    const response = this.#responses.get(sequenceNum)
    if (response === null) return
    this.#responses.delete(sequenceNum)
    this.#responsesBytes -= sizeOf(response)
  }
}

/** Maximum length of an exception's text. */
export const failureLengthMax = 1024

/**
 * Returns the size that a response counts for the session's limit. All servers must agree on it,
 * but an exception's text may differ between them, so a failure counts with its maximum length.
 */
function sizeOf(response: Response): number {
  if (response.kind === 'failed') return failureLengthMax
  return response.kind === 'applied' ? response.response.length : utf8Length(response.message)
}
