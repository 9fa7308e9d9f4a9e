/**
 * The queue for the write lock of transactions. Only the leader keeps it, and only in memory. The
 * lock prevents conflicts; safety does not depend on it, because each commit checks its own
 * results.
 */
import type { Ticket } from './requests.ts'

/** The write lock or a place in the queue is lost if its client is silent for this long. */
export const leaseMs = 2000

/** A waiting client asks again after this time, before its request would time out. */
export const askEveryMs = 400

/** The client that has the write lock renews its lease at this interval. */
export const renewEveryMs = 250

/** How long a new leader waits for the client that got the write lock from its predecessor. */
export const reservationMs: number = 2 * askEveryMs

const unknownHolder: Ticket = 'unknown/'

export class WriteLockQueue {
  /** The name of the exclusive transaction that has the write lock; otherwise ''. */
  claim = ''
  #holder: Ticket | null = null
  #expiresAt = 0
  /** The waiting plain writes in arrival order, each with the time of its client's last request. */
  readonly #waitingWrites = new Map<Ticket, number>()
  readonly #waitingTransactions = new Map<Ticket, number>()
  /** A clock that skips this server's pauses, during which no client could renew a lease. */
  #nowMs = 0
  #lastCallAt: number | null = null

  get holder(): Ticket | null {
    return this.#holder
  }

  /**
   * Adds a ticket to the queue, or renews its place. Returns true if the ticket has the write lock.
   */
  take(ticket: Ticket, isWrite: boolean, atMs: number): boolean {
    this.keep(ticket, atMs)
    if (this.#holder === ticket) return true
    if (this.#holder !== null && this.#nowMs >= this.#expiresAt) this.#dropClientOf(this.#holder)
    const queue = isWrite ? this.#waitingWrites : this.#waitingTransactions
    queue.set(ticket, this.#nowMs)
    if (this.#holder === null) this.#grantToNext()
    return this.#holder === ticket
  }

  /** Whether an exclusive transaction has the write lock, and its lease has not ended. */
  isExclusive(atMs: number): boolean {
    this.#advanceClock(atMs)
    return this.claim !== '' && this.#nowMs < this.#expiresAt
  }

  isWaiting(ticket: Ticket): boolean {
    return this.#waitingWrites.has(ticket) || this.#waitingTransactions.has(ticket)
  }

  keep(ticket: Ticket, atMs: number): void {
    this.#advanceClock(atMs)
    if (this.#holder === ticket) this.#expiresAt = this.#nowMs + leaseMs
  }

  /** Keeps the write lock free for a client that may have received it from an earlier leader. */
  reserve(atMs: number): void {
    this.#waitingWrites.clear()
    this.#waitingTransactions.clear()
    this.#advanceClock(atMs)
    this.#grant(unknownHolder, reservationMs)
  }

  endReservation(atMs: number): void {
    this.leave(unknownHolder, atMs)
  }

  /** Grants the lock to a ticket that held it before, unless another ticket holds it now. */
  reclaim(ticket: Ticket, claim: string, atMs: number): void {
    this.#advanceClock(atMs)
    if (this.#holder === null || this.#holder === unknownHolder) this.#grant(ticket, leaseMs)
    if (this.#holder === ticket) this.claim = claim
  }

  leave(ticket: Ticket, atMs: number): void {
    this.#advanceClock(atMs)
    this.#waitingWrites.delete(ticket)
    this.#waitingTransactions.delete(ticket)
    if (this.#holder === ticket) this.#grantToNext()
  }

  #advanceClock(atMs: number): void {
    const passedMs = Math.max(0, atMs - (this.#lastCallAt ?? atMs))
    // Waiting clients poll, so a long gap means that this server was paused: cap the elapsed time.
    const hasWaiters = this.#waitingWrites.size + this.#waitingTransactions.size > 0
    this.#nowMs += hasWaiters ? Math.min(passedMs, 2 * askEveryMs) : passedMs
    this.#lastCallAt = atMs
  }

  /** Drops all tickets of a silent client, since each could block the queue for another lease. */
  #dropClientOf(holder: Ticket): void {
    const client = holder.slice(0, holder.lastIndexOf('/') + 1)
    for (const queue of [this.#waitingWrites, this.#waitingTransactions]) {
      for (const ticket of queue.keys()) if (ticket.startsWith(client)) queue.delete(ticket)
    }
    this.#holder = null
  }

  #grant(ticket: Ticket | null, forMs: number): void {
    this.#holder = ticket
    this.#expiresAt = this.#nowMs + forMs
    this.claim = ''
  }

  #grantToNext(): void {
    this.#grant(null, 0)
    for (const queue of [this.#waitingWrites, this.#waitingTransactions]) {
      for (const [ticket, askedAt] of queue) {
        queue.delete(ticket)
        if (this.#nowMs - askedAt >= leaseMs) continue
        this.#grant(ticket, leaseMs)
        return
      }
    }
  }
}
