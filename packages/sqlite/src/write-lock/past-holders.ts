/**
 * The holders that have passed the write lock on under an earlier leader: their commit is followed
 * by the next holder's flag. A late `leave` of theirs must not end that holder's reservation.
 */
import { isHoldCommand, ticketOfCommit } from '../engine/commands.ts'
import type { Ticket } from '../engine/requests.ts'

/** A `leave` is rarely later than a few transactions. */
const ticketsMax = 16

export class PastHolders {
  /** The last log index that an earlier leader has written. Infinity while this server follows. */
  inheritedIndex: number = Infinity
  readonly #tickets: Ticket[] = []
  #lastCommit: Ticket | null = null

  has(ticket: Ticket): boolean {
    return this.#tickets.includes(ticket)
  }

  applied(index: number, command: Uint8Array): void {
    if (index > this.inheritedIndex) return
    this.#lastCommit = ticketOfCommit(command) ?? this.#lastCommit
    if (this.#lastCommit === null || !isHoldCommand(command)) return
    if (this.#tickets.push(this.#lastCommit) > ticketsMax) this.#tickets.shift()
    this.#lastCommit = null
  }
}
