/**
 * Attributes the state machine's time to the clients whose commands have used it. A client that has
 * caused little of a backlog need not slow down (client/congestion-window.ts).
 */
import { Fifo } from '../../base/fifo.ts'
import type { Milliseconds } from '../raft/index.ts'

/** The shares of equally busy clients vary by this factor, and all of them must slow down. */
const shareMargin = 4

/** The time in which the state machine has worked on one entry. */
interface Work {
  readonly clientId: number
  readonly startedAt: Milliseconds
  readonly endedAt: Milliseconds
}

export class ClientShares {
  /** The work that the latest entry has waited for, and its sum for each client. */
  readonly #recent = new Fifo<Work>()
  readonly #sums = new Map<number, { entries: number; ms: Milliseconds }>()

  /**
   * Records the work on an entry. Returns the fraction of the backlog that its client must react
   * to: 1, unless the client has had far less than an equal share of the time since `committedAt`.
   */
  charge(work: Work, committedAt: Milliseconds): number {
    while ((this.#recent.first?.endedAt ?? Infinity) <= committedAt) {
      this.#count(this.#recent.shift() as Work, -1)
    }
    this.#recent.push(work)
    const ownMs = this.#count(work, 1)
    const equalShareMs = (work.endedAt - committedAt) / this.#sums.size
    return Math.min(1, (shareMargin * ownMs) / equalShareMs)
  }

  /** Adds work to its client's sum, or subtracts it, and returns the new sum. */
  #count({ clientId, startedAt, endedAt }: Work, sign: 1 | -1): Milliseconds {
    const sum = this.#sums.get(clientId) ?? { entries: 0, ms: 0 }
    sum.entries += sign
    sum.ms += sign * (endedAt - startedAt)
    if (sum.entries === 0) this.#sums.delete(clientId)
    else this.#sums.set(clientId, sum)
    return sum.ms
  }
}
