/**
 * Clients' requests that wait for the log (§6.2). An accepted request waits for the entry at its
 * index. If the entry applied there has another term, it is another leader's entry. Repeats of the
 * same command, with the same session and sequence number, wait together.
 */
import { assert } from '../../base/assert.ts'
import { Fifo } from '../../base/fifo.ts'
import { NumberRing } from '../../base/number-ring.ts'
import type { LogIndex, ProposalId, Term } from '../raft/index.ts'
import type { Caller } from './responses.ts'

/** Called when a proposal has become an entry of the leader's log. */
export type Appended = (index: LogIndex, term: Term) => void

/** A proposal, and the callers that wait for its result. */
export class Waiter {
  readonly proposalId: ProposalId
  /** The session and the command's number in it; both are 0 if repeats cannot be recognized. */
  readonly clientId: number
  readonly sequenceNum: number
  readonly callers: Caller[]
  /** The size of the proposed command in bytes. */
  readonly bytes: number
  /** Index of the entry; 0 until the core answers. */
  index: LogIndex = 0
  term: Term = 0
  appended: Appended | undefined

  constructor(
    proposalId: ProposalId,
    clientId: number,
    sequenceNum: number,
    caller: Caller,
    bytes: number,
  ) {
    this.proposalId = proposalId
    this.clientId = clientId
    this.sequenceNum = sequenceNum
    this.callers = [caller]
    this.bytes = bytes
  }
}

/**
 * An idle session keeps its ring buffer of waiters while there are at most this many sessions,
 * since most sessions soon send another request.
 */
const idleRingsMax = 64

export class Waiters {
  /** Proposals of this turn that the core has not answered yet. It answers them in order. */
  readonly #proposed = new Fifo<Waiter>()
  /** Proposals whose entries are in this leader's log, in log order. */
  readonly #accepted = new Fifo<Waiter>()
  /** The waiters by client id, then by sequence number. */
  readonly #sessions = new Map<number, NumberRing<Waiter>>()
  #bytes = 0

  /** Number of proposals. Several callers may wait for one. */
  get count(): number {
    return this.#proposed.length + this.#accepted.length
  }

  /** Total bytes of the payloads. */
  get bytes(): number {
    return this.#bytes
  }

  /** Returns the waiter for the same command, if there is one. */
  find(clientId: number, sequenceNum: number): Waiter | null {
    return this.#sessions.get(clientId)?.get(sequenceNum) ?? null
  }

  /** Adds a waiter. Its proposalId must be higher than all earlier ones. */
  add(waiter: Waiter): void {
    const { clientId, sequenceNum } = waiter
    this.#proposed.push(waiter)
    if (clientId !== 0) this.#waitersOfClient(clientId).set(sequenceNum, waiter)
    this.#bytes += waiter.bytes
  }

  /** Records the entry of an accepted proposal. Returns false if it was not proposed here. */
  accept(proposalId: ProposalId, index: LogIndex, term: Term): boolean {
    const waiter = this.#proposed.first
    if (waiter?.proposalId !== proposalId) return false
    this.#proposed.shift()
    waiter.index = index
    waiter.term = term
    this.#accepted.push(waiter)
    waiter.appended?.(index, term)
    return true
  }

  /**
   * Removes a proposal that the core refused or will not answer. Returns null if it was not
   * proposed here.
   */
  takeProposed(proposalId: ProposalId): Waiter | null {
    const waiter = this.#proposed.first
    if (waiter?.proposalId !== proposalId) return null
    this.#proposed.shift()
    this.#removeWaiter(waiter)
    return waiter
  }

  /**
   * Removes and returns the waiter at `index`. Its proposal succeeded only if the applied entry has
   * the same term.
   */
  takeApplied(index: LogIndex): Waiter | null {
    const waiter = this.#accepted.first
    if (waiter === undefined || waiter.index > index) return null
    assert(waiter.index === index, 'requests with a lower index were answered')
    this.#accepted.shift()
    this.#removeWaiter(waiter)
    return waiter
  }

  /** Removes and returns all waiters whose entries are in the log, in log order. */
  takeAccepted(): Waiter[] {
    return this.#removeWaiters(this.#accepted.takeAll())
  }

  /** Removes and returns all waiters that the core has not answered. */
  takeAllProposed(): Waiter[] {
    return this.#removeWaiters(this.#proposed.takeAll())
  }

  #waitersOfClient(clientId: number): NumberRing<Waiter> {
    let ring = this.#sessions.get(clientId)
    if (ring === undefined) {
      ring = new NumberRing<Waiter>()
      this.#sessions.set(clientId, ring)
    }
    return ring
  }

  #removeWaiters(waiters: Waiter[]): Waiter[] {
    for (const waiter of waiters) this.#removeWaiter(waiter)
    return waiters
  }

  #removeWaiter({ clientId, sequenceNum, bytes }: Waiter): void {
    this.#bytes -= bytes
    assert(this.#bytes >= 0, 'the size of waiting requests is not negative')
    if (clientId === 0) return
    const ring = this.#sessions.get(clientId)
    const wasThere = ring?.delete(sequenceNum) ?? false
    assert(wasThere, 'a waiting request of a session is found by its number')
    if (ring?.size === 0 && this.#sessions.size > idleRingsMax) this.#sessions.delete(clientId)
  }
}
