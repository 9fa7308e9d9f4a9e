/**
 * The queue for the write lock of transactions. Only the leader keeps it, and only in memory. The
 * lock prevents conflicts; safety does not depend on it, because each commit checks its own
 * results.
 *
 * A transaction has the lock alone, and the plain writes of all clients share it. While both kinds
 * wait, a phase of writes alternates with a phase of transactions. Urgent writes wait for one
 * transaction at most, because they would soon go ahead without the lock, and cause a conflict.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import type { TakeRequest, Ticket } from '../../engine/requests.ts'
import type { WriteLockState } from '../protocol/status.ts'
import { type DecodedTicket, decodeTicket } from '../protocol/tickets.ts'
import { askEveryMs, leaseMs, reservationMs } from '../protocol/timing.ts'
import { HoldTimes } from './hold-times.ts'

/**
 * After a phase of writes, transactions go first for this multiple of its duration, up to a limit.
 * They need the larger share, because they run one at a time, while writes run together.
 */
const transactionPhaseFactor = 4
export const transactionPhaseMsMax = 100

/** After slow writes, such as a backfill's, transactions get an equal time, up to this limit. */
const equalPhaseMsMax = 1000

/** The multiple after the writes of one client, which may be a loop that awaits each write. */
const loneWriterFactor = 2

/** After this many phases of writes, a waiting transaction no longer lets any write go first. */
export const yieldedPhasesMax = 3

/** Each state ends in `free`, and begins there. Only a change of role interrupts a state. */
type State =
  | { readonly kind: 'free' }
  /** A new leader keeps the lock for a client that may have received it from an earlier leader. */
  | { readonly kind: 'reserved'; readonly expiresAt: number }
  /** `claim` is the name of an exclusive transaction; otherwise ''. */
  | { readonly kind: 'transaction'; claim: string }
  /** The phase began with the tickets `first`. */
  | { readonly kind: 'writes'; readonly beganAt: number; readonly first: readonly Ticket[] }

export interface Holder extends DecodedTicket {
  /** These two are undefined for a ticket that has received the lock from an earlier leader. */
  readonly isExclusive?: boolean
  readonly isReader?: boolean
  readonly grantedAt: number
  expiresAt: number
}

interface Waiter extends DecodedTicket {
  readonly arrivedAt: number
  /** How many phases of writes had begun when the ticket arrived. */
  readonly writePhasesBefore: number
  readonly isExclusive: boolean
  /** Whether the user may only read the database. */
  readonly isReader: boolean
  /** The time of the client's last request. */
  askedAt: number
}

export class WriteLockQueue {
  /** How long the last two phases of writes have taken, the latest first. */
  lastWritesMs: readonly [number, number] = [0, 0]
  #state: State = { kind: 'free' }
  readonly #holders = new Map<Ticket, Holder>()
  /** The waiting tickets, in arrival order. */
  readonly #waitingWrites = new Map<Ticket, Waiter>()
  readonly #waitingTransactions = new Map<Ticket, Waiter>()
  readonly #holdTimes = new HoldTimes()
  #writePhaseCount = 0
  #transactionPhaseEndsAt = -Infinity
  #parkedWritesDueAt = -Infinity
  /** A clock that skips this server's pauses, during which no client could renew a lease. */
  #nowMs = 0
  #lastCallAt: number | null = null

  /** The name of the exclusive transaction that has the write lock; otherwise ''. */
  get claim(): string {
    return this.#state.kind === 'transaction' ? this.#state.claim : ''
  }

  get holders(): Ticket[] {
    return [...this.#holders.keys()]
  }

  /** The transaction that has the write lock; otherwise null. */
  get transaction(): Holder | null {
    return this.#state.kind === 'transaction' ? (this.#holders.values().next().value ?? null) : null
  }

  /**
   * Whether parked writes may enter the log at this change of the holders. They wait until the
   * transactions have had their time, but never for an exclusive transaction.
   */
  get areParkedWritesDue(): boolean {
    if (this.#state.kind !== 'transaction') return !this.areTransactionsWaiting
    const [holder] = this.#holders.values()
    return holder?.isExclusive !== false || this.#nowMs >= this.#parkedWritesDueAt
  }

  get isReserved(): boolean {
    return this.#state.kind === 'reserved'
  }

  get areWritesWaiting(): boolean {
    return this.#waitingWrites.size > 0
  }

  get areTransactionsWaiting(): boolean {
    return this.#waitingTransactions.size > 0
  }

  isHolder(ticket: Ticket): boolean {
    return this.#holders.has(ticket)
  }

  isWaiting(ticket: Ticket): boolean {
    return this.#waitingWrites.has(ticket) || this.#waitingTransactions.has(ticket)
  }

  /** Whether an exclusive transaction has the write lock, and its lease has not ended. */
  isExclusive(atMs: number): boolean {
    this.#advanceClock(atMs)
    const [holder] = this.#holders.values()
    return this.claim !== '' && this.#nowMs < (holder?.expiresAt ?? 0)
  }

  /** Returns null unless a known client has the lock. */
  state(atMs: number): WriteLockState | null {
    const nowMs = this.#nowMs + Math.max(0, atMs - (this.#lastCallAt ?? atMs))
    const holder = [...this.#holders.values()].find(({ expiresAt }) => nowMs < expiresAt)
    if (holder === undefined) return null
    const [write] = this.#waitingWrites.values()
    const [transaction] = this.#waitingTransactions.values()
    const firstArrivedAt = Math.min(write?.arrivedAt ?? nowMs, transaction?.arrivedAt ?? nowMs)
    return {
      holder: holder.instance,
      purpose: this.#state.kind === 'writes' ? 'plain writes' : this.claim || 'a transaction',
      heldMs: Math.round(nowMs - holder.grantedAt),
      waiting: this.#waitingCount,
      longestWaitMs: Math.round(nowMs - firstArrivedAt),
    }
  }

  /**
   * Adds a ticket to the queue, or renews its place. Returns true if the ticket has the write lock.
   */
  take(
    { ticket, isWrite, claim }: Omit<TakeRequest, 'kind'>,
    atMs: number,
    isReader = false,
  ): boolean {
    this.keep(ticket, atMs)
    if (this.isHolder(ticket)) return true
    this.#endExpiredLeases()
    const known = this.#waitingWrites.get(ticket) ?? this.#waitingTransactions.get(ticket)
    if (known === undefined) {
      const queue = isWrite ? this.#waitingWrites : this.#waitingTransactions
      queue.set(ticket, {
        ...decodeTicket(ticket),
        arrivedAt: this.#nowMs,
        writePhasesBefore: this.#writePhaseCount,
        isExclusive: Boolean(claim),
        isReader,
        askedAt: this.#nowMs,
      })
    } else known.askedAt = this.#nowMs
    this.#grantIfPossible()
    return this.isHolder(ticket)
  }

  keep(ticket: Ticket, atMs: number): void {
    this.#advanceClock(atMs)
    const holder = this.#holders.get(ticket)
    if (holder !== undefined) holder.expiresAt = this.#nowMs + leaseMs
  }

  /** Records the name of an exclusive transaction, or '', if that ticket has the lock alone. */
  setClaim(ticket: Ticket, claim: string): void {
    if (this.#state.kind === 'transaction' && this.isHolder(ticket)) this.#state.claim = claim
  }

  leave(ticket: Ticket, atMs: number): void {
    this.#advanceClock(atMs)
    this.#stopWaiting(ticket)
    const holder = this.#holders.get(ticket)
    if (holder !== undefined && this.#state.kind === 'transaction') {
      this.#holdTimes.record(holder, this.#nowMs - holder.grantedAt, this.#nowMs)
    }
    this.#holders.delete(ticket)
    this.#grantIfPossible()
  }

  /** Records that a transaction has waited for writes that needed no ticket. */
  recordParkedWrites(writesMs: number, atMs: number): void {
    this.#advanceClock(atMs)
    const endsAt = this.#transactionPhaseEndsAt
    this.#beginTransactionPhase(writesMs, 0)
    this.#transactionPhaseEndsAt = Math.max(endsAt, this.#transactionPhaseEndsAt)
  }

  /** Keeps the write lock free for a client that may have received it from an earlier leader. */
  reserve(atMs: number): void {
    this.#waitingWrites.clear()
    this.#waitingTransactions.clear()
    this.#holders.clear()
    this.#advanceClock(atMs)
    this.#state = { kind: 'reserved', expiresAt: this.#nowMs + reservationMs }
  }

  endReservation(atMs: number): void {
    this.#advanceClock(atMs)
    if (this.#state.kind === 'reserved') this.#state = { kind: 'free' }
    this.#grantIfPossible()
  }

  /** Grants the lock to a ticket that held it before, unless another ticket holds it now. */
  reclaim(ticket: Ticket, claim: string, atMs: number): void {
    this.#advanceClock(atMs)
    if (this.#state.kind === 'reserved') this.#state = { kind: 'free' }
    if (this.#state.kind === 'free') this.#grantAlone(decodeTicket(ticket))
    this.setClaim(ticket, claim)
    this.#checkInvariants()
  }

  get #waitingCount(): number {
    return this.#waitingWrites.size + this.#waitingTransactions.size
  }

  #advanceClock(atMs: number): void {
    const passedMs = Math.max(0, atMs - (this.#lastCallAt ?? atMs))
    // Waiting clients poll, so a long gap means that this server was paused: cap the elapsed time.
    this.#nowMs += this.#waitingCount > 0 ? Math.min(passedMs, 2 * askEveryMs) : passedMs
    this.#lastCallAt = atMs
  }

  #endExpiredLeases(): void {
    const state = this.#state
    if (state.kind === 'reserved' && this.#nowMs >= state.expiresAt) this.#state = { kind: 'free' }
    for (const holder of this.#holders.values()) {
      if (this.#nowMs >= holder.expiresAt) this.#dropClientOf(holder)
    }
  }

  /** Drops all tickets of a silent client, since each could block the queue for another lease. */
  #dropClientOf(holder: Holder): void {
    for (const queue of [this.#waitingWrites, this.#waitingTransactions]) {
      for (const { ticket, client } of queue.values()) {
        if (client === holder.client) queue.delete(ticket)
      }
    }
    this.#holders.delete(holder.ticket)
  }

  #stopWaiting(ticket: Ticket): void {
    this.#waitingWrites.delete(ticket)
    this.#waitingTransactions.delete(ticket)
  }

  #grantIfPossible(): void {
    if (this.#state.kind !== 'reserved' && this.#holders.size === 0) this.#grantToNext()
    else if (this.#mayWritesJoin()) this.#addWaitingWrites()
    this.#checkInvariants()
  }

  #mayWritesJoin(): boolean {
    if (this.#state.kind !== 'writes') return false
    if (!this.areTransactionsWaiting) return true
    // Only the first writes keep the phase open, or a stream of urgent writes would never end it.
    return this.#hasUrgentWrites() && this.#state.first.some((ticket) => this.isHolder(ticket))
  }

  #hasUrgentWrites(): boolean {
    return [...this.#waitingWrites.values()].some(({ isUrgent }) => isUrgent)
  }

  #grantToNext(): void {
    const ended = this.#state
    this.#state = { kind: 'free' }
    if (ended.kind === 'writes') {
      this.#beginTransactionPhase(this.#nowMs - ended.beganAt, ended.first.length)
    }
    for (const waiter of this.#waitingWrites.values()) {
      if (this.#isSilent(waiter)) this.#waitingWrites.delete(waiter.ticket)
    }
    const areWritesDue =
      this.#nowMs > this.#transactionPhaseEndsAt ||
      (ended.kind !== 'writes' && this.#hasUrgentWrites())
    const hasWrites = this.#waitingWrites.size > 0
    const transaction = areWritesDue && hasWrites ? null : this.#nextTransaction()
    if (transaction !== null) this.#grantAlone(transaction)
    else if (hasWrites) this.#beginWritePhase()
  }

  /** Gives the transactions their time after writes. `writerCount` is 0 after parked writes. */
  #beginTransactionPhase(writesMs: number, writerCount: number): void {
    const equalMs = Math.min(writesMs, equalPhaseMsMax)
    const endOf = (factor: number): number =>
      this.#nowMs + Math.max(Math.min(factor * writesMs, transactionPhaseMsMax), equalMs)
    this.lastWritesMs = [writesMs, this.lastWritesMs[0]]
    this.#transactionPhaseEndsAt = endOf(
      writerCount > 1 ? transactionPhaseFactor : loneWriterFactor,
    )
    // After a phase, the usual factor would keep parked writes until their refusal: another phase.
    this.#parkedWritesDueAt = endOf(writerCount > 0 ? 1 : loneWriterFactor)
  }

  #beginWritePhase(): void {
    this.#begin({ kind: 'writes', beganAt: this.#nowMs, first: [...this.#waitingWrites.keys()] })
    this.#writePhaseCount += 1
    this.#addWaitingWrites()
  }

  #addWaitingWrites(): void {
    for (const waiter of this.#waitingWrites.values()) this.#addHolder(waiter)
  }

  /** Returns the next waiting transaction; null if none waits, or writes must precede it. */
  #nextTransaction(): Waiter | null {
    const waiting = this.#waitingTransactions
    for (let [first] = waiting.values(); first !== undefined; [first] = waiting.values()) {
      const next = this.#holdTimes.next(first, waiting.values(), this.#nowMs)
      if (!this.#isSilent(next)) return this.#yieldsToWrites(next) ? null : next
      waiting.delete(next.ticket)
    }
    return null
  }

  /**
   * Whether a transaction must follow a waiting write: one that its own program has called earlier,
   * or any write if the transaction is exclusive, since it could outlast the write's timeout.
   */
  #yieldsToWrites(transaction: Waiter): boolean {
    if (this.#writePhaseCount - transaction.writePhasesBefore >= yieldedPhasesMax) return false
    const mustPrecede = ({ client, ticketsBefore }: Waiter): boolean =>
      transaction.isExclusive ||
      (client === transaction.client && ticketsBefore < transaction.number)
    return [...this.#waitingWrites.values()].some(mustPrecede)
  }

  #grantAlone(transaction: DecodedTicket): void {
    this.#begin({ kind: 'transaction', claim: '' })
    this.#addHolder(transaction)
  }

  #begin(state: State): void {
    assert(this.#state.kind === 'free', 'the write lock is granted only while it is free')
    this.#state = state
  }

  #addHolder(decoded: DecodedTicket): void {
    const lease = { grantedAt: this.#nowMs, expiresAt: this.#nowMs + leaseMs }
    this.#stopWaiting(decoded.ticket)
    this.#holders.set(decoded.ticket, { ...decoded, ...lease })
  }

  #isSilent({ askedAt }: Waiter): boolean {
    return this.#nowMs - askedAt >= leaseMs
  }

  #checkInvariants(): void {
    const { kind } = this.#state
    const { size } = this.#holders
    if (kind === 'transaction') assert(size === 1, 'a transaction has the write lock alone')
    else if (kind === 'writes') assert(size > 0, 'a phase of writes ends with its last holder')
    else assert(size === 0, 'a free or reserved write lock has no holder')
    assert(kind !== 'free' || this.#waitingCount === 0, 'no ticket waits for a free write lock')
    for (const ticket of this.#holders.keys()) {
      assert(!this.isWaiting(ticket), 'no ticket waits for the write lock that it has')
    }
  }
}
