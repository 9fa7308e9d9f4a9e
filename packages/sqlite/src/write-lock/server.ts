/**
 * The leader's side of the write lock: answers the clients' requests from its queue, and orders the
 * commands that enter the log. A holder's commit is followed at once by the writes that were parked
 * for it, and by the hold flag of the next holder.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import type { OwnLog, Submit } from 'kontiki/internal/state-machine'
import { ticketOfCommit } from '../engine/commands.ts'
import { decodeParkable } from '../engine/parkable.ts'
import type { TakeRequest, Ticket } from '../engine/requests.ts'
import type { Runtime } from '../engine/runtime.ts'
import { errorCodeOf } from '../engine/values.ts'
import {
  type KeepAnswer,
  type PackedTakeAnswer,
  packTakeAnswer,
  type TakeAnswer,
} from './answers.ts'
import { type Arrival, Parking } from './parking.ts'
import { PastHolders } from './past-holders.ts'
import { WriteLockQueue } from './queue.ts'
import { statsOf } from './status.ts'
import { acceptsEarlyGrant } from './tickets.ts'
import { askEveryMs, parkMsMax } from './timing.ts'
import { Turn } from './turn.ts'

/** What the lock needs from a server's copy of the database. */
interface LockHost {
  readonly runtime: Runtime
  /** Followers answer queries too, but may not grant the write lock. */
  isLeader(): boolean
  /** Whether the copy has the hold flag. Throws if its file cannot be read. */
  isHeld(): boolean
  /** Returns the log index of the last command that the copy has applied. */
  index(): number
  /** Returns the server's log; null for a copy without a server. */
  log(): OwnLog | null
}

/** Writes that take this long are worth a delay of the hand-over. */
const slowWritesMs = 25

export class WriteLockServer {
  readonly #host: LockHost
  readonly #queue = new WriteLockQueue()
  readonly #parking: Parking
  readonly #pastHolders = new PastHolders()
  /** For each waiting `take` request, by ticket: the function that wakes it. */
  readonly #waitingRequests = new Map<Ticket, () => void>()
  /** Null unless a transaction has the write lock. */
  #turn: Turn | null = null
  /** How many turns in a row have been long. */
  #longTurns = 0
  /** The tickets that have passed the lock on, and whose commits have no answer yet. */
  readonly #committing = new Set<Ticket>()

  constructor(host: LockHost) {
    this.#host = host
    this.#parking = new Parking(host.runtime)
  }

  get isExclusive(): boolean {
    return this.#queue.isExclusive(this.#now())
  }

  /** Returns the status of the write lock. It is empty unless this server has granted the lock. */
  describe(): Record<string, string | number> {
    return statsOf(this.#queue.state(this.#now()))
  }

  async take({ ticket, isWrite, claim }: TakeRequest, isReader = false): Promise<PackedTakeAnswer> {
    const hasClaim = claim !== undefined
    if (!this.#host.isLeader()) return packTakeAnswer({ kind: 'notLeader' }, hasClaim)
    const queue = this.#queue
    // Every transaction sets the hold flag. If it is clear, no earlier leader's lock is still held.
    if (!this.#host.isHeld()) queue.endReservation(this.#now())
    // If the holder's flag was refused, its own would be cleared by the writes that go through.
    if (this.#turn?.holder.ticket === ticket) this.#appendFlagIfNeeded(this.#turn)
    const isNew = !queue.isWaiting(ticket)
    const isHolder = queue.take({ ticket, isWrite, claim }, this.#now(), isReader)
    this.#followQueue()
    // Answer a write's first request at once, so one with a short timeout can decide to go ahead.
    const mayWait = isHolder || !isNew || (!isWrite && queue.claim === '')
    if (!this.#mayBegin(ticket) && mayWait) await this.#waitForGrant(ticket)
    return packTakeAnswer(this.#answerTake(ticket, claim ?? ''), hasClaim)
  }

  keep(ticket: Ticket, claim: string | undefined): KeepAnswer {
    if (!this.#host.isLeader()) return 'notLeader'
    if (claim !== undefined && !this.#pastHolders.has(ticket)) {
      this.#queue.reclaim(ticket, claim, this.#now())
    }
    this.#queue.keep(ticket, this.#now())
    this.#followQueue(ticket)
    return this.#queue.isHolder(ticket) && !this.#host.isHeld() ? 'notHeld' : null
  }

  leave(ticket: Ticket, claim: string | undefined): void {
    const wasLastHolder = claim !== undefined && !this.#pastHolders.has(ticket)
    if (wasLastHolder) this.#queue.endReservation(this.#now())
    this.#queue.leave(ticket, this.#now())
    this.#followQueue()
  }

  /** Decides when a client's command enters the log. */
  admit(command: Uint8Array, submit: Submit): void {
    const parkable = decodeParkable(command)
    const turn = this.#turn
    if (parkable !== null) this.#admitParkable({ ...parkable, whole: command, submit })
    else if (turn !== null && this.#endsTurn(command, turn)) this.#commit(turn, command, submit)
    else {
      if (turn !== null) turn.isDisturbed = true
      submit(command)
    }
  }

  /** Must be called with each command that this copy has applied. */
  applied(index: number, command: Uint8Array, result: Uint8Array): void {
    this.#pastHolders.applied(index, command, result)
    this.#releaseAtCommit(command, result)
  }

  /**
   * Passes the write lock on when this copy has applied the commit of a disturbed or long turn,
   * without waiting for the `leave`. The next grant names this copy's index, and so that commit.
   */
  #releaseAtCommit(command: Uint8Array, result: Uint8Array): void {
    // Writes restore the hold flag only for a waiting transaction, so let the holder ask first.
    if (!this.#queue.areTransactionsWaiting) return
    const ticket = ticketOfCommit(command)
    if (ticket === null || !this.#queue.isHolder(ticket)) return
    // After a conflict, the holder may commit again with new counters.
    if (errorCodeOf(result) === null) this.leave(ticket, undefined)
  }

  /** Must be called when the role of this server changes, unless it is the only voter. */
  onRoleChange(lastLogIndex: number = Infinity): void {
    this.#pastHolders.inheritedIndex = this.#host.isLeader() ? lastLogIndex : Infinity
    this.#reserve()
  }

  /** Answers all waiting requests and parked commands now. Their clients ask again. */
  endWaits(): void {
    this.#committing.clear()
    this.#parking.clear()
    for (const wake of this.#waitingRequests.values()) wake()
  }

  /** Keeps the write lock for a holder that the queue does not know. */
  #reserve(): void {
    this.#queue.reserve(this.#now())
    this.endWaits()
    this.#followQueue()
  }

  #admitParkable(arrival: Arrival): void {
    const parking = this.#parking
    const turn = this.#turn
    // Without the flag, as after writes have gone ahead, no write waits for the holder.
    const isGuarded = turn !== null && (turn.awaitsFlag || this.#showsFlag())
    if (this.#queue.isReserved || !parking.isValid(arrival.pass)) parking.refuse(arrival)
    else if (isGuarded && turn.isLong) parking.refuse(arrival)
    else if (turn === null ? !this.#queue.areParkedWritesDue : isGuarded) parking.park(arrival)
    else {
      if (turn !== null) turn.isDisturbed = true
      parking.release()
      parking.letThrough(arrival)
    }
  }

  /** Whether a command is the holder's commit, and the holder will need no second attempt. */
  #endsTurn(command: Uint8Array, { holder, isDisturbed, isLong }: Turn): boolean {
    const { areWritesWaiting, areTransactionsWaiting, lastWritesMs } = this.#queue
    // The commit of a long turn can be slow too, and writes must not enter the log behind it.
    if (isDisturbed || isLong) return false
    // As in `#releaseAtCommit`, let the last holders ask again before such writes get their turn.
    const areWritesCostly = areWritesWaiting || lastWritesMs[0] >= slowWritesMs
    if (areWritesCostly && !areTransactionsWaiting) return false
    return ticketOfCommit(command) === holder.ticket
  }

  /** Submits the holder's commit, and passes the write lock on. */
  #commit({ holder: { ticket } }: Turn, command: Uint8Array, submit: Submit): void {
    this.#committing.add(ticket)
    submit(command, (isApplied) => {
      if (!this.#committing.delete(ticket)) return
      // The client sends a refused commit again, and no other transaction may run before that.
      if (!isApplied && !this.#queue.isHolder(ticket)) this.#reserve()
      else this.#wakeHolders()
    })
    if (this.#committing.has(ticket)) this.leave(ticket, undefined)
  }

  /** Must follow each change of the queue. `renewed` is a ticket that has run before its grant. */
  #followQueue(renewed?: Ticket): void {
    const holder = this.#queue.transaction
    const ended = this.#turn
    if (holder !== (ended?.holder ?? null)) {
      const turn = holder && new Turn(holder, this.#host.runtime)
      this.#turn = turn
      if (ended !== null) this.#longTurns = ended.isLong ? this.#longTurns + 1 : 0
      if (this.#queue.areParkedWritesDue) this.#parking.release()
      if (turn !== null && turn.holder.ticket === renewed) turn.isDisturbed = true
      else if (turn !== null) this.#appendFlagIfNeeded(turn)
    } else if (holder === null && this.#queue.areParkedWritesDue) this.#parking.release()
    this.#wakeHolders()
  }

  #appendFlagIfNeeded(turn: Turn): void {
    const log = this.#host.log()
    if (log === null || turn.awaitsFlag || this.#hasCurrentFlag()) return
    // A user who may not write must not make writes wait. The flag is only renewed for such a one.
    if (turn.holder.isReader !== false && !this.#showsFlag()) return
    const beganAt = this.#now()
    const followsWrites = this.#parking.hasUnansweredCommands
    // After a failover, the `leave` of another kind of holder would end the next one's reservation.
    const mayBeEarly = [turn.holder.ticket, ...this.#committing].every(acceptsEarlyGrant)
    turn.appendFlag(log, mayBeEarly, (backlogMs) => {
      if (followsWrites && backlogMs !== undefined) {
        const writesMs = Math.min(backlogMs, this.#now() - beganAt)
        this.#queue.recordParkedWrites(writesMs, this.#now())
      }
      this.#wakeHolders()
    })
  }

  /** Whether the copy has the hold flag, and all commands that a new holder must see. */
  #hasCurrentFlag(): boolean {
    const isBehind = this.#committing.size > 0 || this.#parking.hasUnansweredCommands
    return !isBehind && this.#showsFlag()
  }

  #showsFlag(): boolean {
    try {
      return this.#host.isHeld()
    } catch {
      // The next query or entry reports the failure.
      return false
    }
  }

  /** Whether a ticket has the write lock, and its client may learn that. */
  #mayBegin(ticket: Ticket): boolean {
    const turn = this.#turn
    if (!this.#queue.isHolder(ticket)) return false
    // The trials of plain writes must see the last commit, which may create their table.
    if (turn === null) return this.#committing.size === 0
    return !turn.awaitsFlag || turn.earlyGrant !== null
  }

  #answerTake(ticket: Ticket, claim: string): TakeAnswer {
    const host = this.#host
    const queue = this.#queue
    if (!this.#mayBegin(ticket)) {
      return { kind: 'wait', behind: queue.claim, state: queue.state(this.#now()) }
    }
    queue.setClaim(ticket, claim)
    const earlyGrant = this.#turn?.earlyGrant
    if (this.#turn !== null) this.#turn.earlyGrant = null
    // While turns or phases are long, a write would be parked in vain, and miss its phase.
    // A single one may have met a checksum or a sync.
    const isSlow = this.#longTurns > 1 || Math.min(...queue.lastWritesMs) >= parkMsMax
    const isParkingUseful = host.log() !== null && !isSlow
    return {
      kind: 'granted',
      index: host.index(),
      dateMs: host.runtime.wallClock(),
      hasHoldFlag: this.#hasCurrentFlag(),
      areTransactionsWaiting: queue.areTransactionsWaiting,
      pass: isParkingUseful ? this.#parking.passFor(ticket) : undefined,
      ...earlyGrant,
    }
  }

  /** Resolves when the ticket may begin, or when its client should ask again. */
  #waitForGrant(ticket: Ticket): Promise<void> {
    this.#waitingRequests.get(ticket)?.()
    assert(!this.#waitingRequests.has(ticket), 'one request waits for each ticket')
    return new Promise((resolve) => {
      const wake = (): void => {
        cancelTimer()
        this.#waitingRequests.delete(ticket)
        resolve()
      }
      const cancelTimer = this.#host.runtime.after(askEveryMs, wake)
      this.#waitingRequests.set(ticket, wake)
    })
  }

  #wakeHolders(): void {
    for (const holder of this.#queue.holders) {
      if (this.#mayBegin(holder)) this.#waitingRequests.get(holder)?.()
    }
  }

  #now(): number {
    return this.#host.runtime.now()
  }
}
