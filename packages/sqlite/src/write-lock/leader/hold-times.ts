/**
 * How long each client's last transaction has held the write lock. In strict order of arrival, one
 * instance behind a slow link could fill the queue until the transactions of all others time out.
 */
import type { DecodedTicket } from '../protocol/tickets.ts'

/** Transactions are not reordered after a shorter hold, nor for less than this factor in speed. */
const slowHoldMsMin = 50
const speedFactorMin = 2
/** After a slow transaction, faster clients go first for as long as it took, up to this limit. */
const yieldMsMax = 1000
const clientsMax = 1000

export class HoldTimes {
  readonly #lastHolds = new Map<string, { readonly heldMs: number; readonly endedAt: number }>()

  record({ client }: DecodedTicket, heldMs: number, endedAt: number): void {
    this.#lastHolds.delete(client)
    this.#lastHolds.set(client, { heldMs, endedAt })
    const [oldest = ''] = this.#lastHolds.keys()
    if (this.#lastHolds.size > clientsMax) this.#lastHolds.delete(oldest)
  }

  /** Returns the ticket of a faster client that goes ahead of `first`; otherwise `first`. */
  next<Waiter extends DecodedTicket>(
    first: Waiter,
    waiting: Iterable<Waiter>,
    nowMs: number,
  ): Waiter {
    const { heldMs = 0, endedAt = 0 } = this.#lastHolds.get(first.client) ?? {}
    if (heldMs < slowHoldMsMin || nowMs >= endedAt + Math.min(heldMs, yieldMsMax)) return first
    for (const other of waiting) {
      const otherMs = this.#lastHolds.get(other.client)?.heldMs ?? Infinity
      if (speedFactorMin * otherMs < heldMs) return other
    }
    return first
  }
}
