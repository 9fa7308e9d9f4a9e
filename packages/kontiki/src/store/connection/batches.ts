/**
 * Calls that begin at the same time share a command. A request, a log entry and a response cost
 * more than a small change itself. Unlike in a transaction, each call has its own revision, and
 * succeeds or fails by itself.
 *
 * There is no timer: a batch is sent in the same turn of the event loop, so a single put does not
 * wait. Only calls with the same timeout and signal share a batch. Otherwise an aborted call would
 * be repeated with the others, and take effect much later.
 *
 * Batching in the core instead would change the log's format and the course's protocol.
 */

import {
  asCheap,
  isMarkedCheap,
  type ProposeSettings,
  proposeOptions,
} from '../../api/calls/index.ts'
import { pick } from '../../api/settings/index.ts'
import { defineLimit } from '../../base/limits.ts'

/** Consecutive calls of one kind that have the same settings. */
export abstract class Batch {
  readonly settings: ProposeSettings

  constructor(settings: ProposeSettings) {
    const known = pick(settings, proposeOptions)
    this.settings = isMarkedCheap(settings) ? asCheap(known) : known
  }

  abstract send(): void
}

/** Once this many batches are waiting, they are sent early, so that the leader can start. */
const waitingBatchesMax = defineLimit('keys.waitingBatchesMax', 8, 1)

/** The batches of a connection that wait for the end of the turn, in the order of their calls. */
export class Batches {
  readonly #schedule: (send: () => void) => void
  /** The unsent batches. Full ones wait too, so that all share network messages and one fsync. */
  readonly #unsentBatches: Batch[] = []
  #isScheduled = false

  /** `soon` defers its callback until the other calls of this turn have been made. */
  constructor(soon: (send: () => void) => void) {
    this.#schedule = soon
  }

  /** Returns the last batch, if a call with these settings may join it. */
  joinableBatch({ timeoutMs, signal, session }: ProposeSettings): Batch | null {
    const last = this.#unsentBatches.at(-1)
    if (last === undefined || last.settings.timeoutMs !== timeoutMs) return null
    return last.settings.signal === signal && last.settings.session === session ? last : null
  }

  add(batch: Batch): void {
    if (this.#unsentBatches.length === waitingBatchesMax()) this.send()
    this.#unsentBatches.push(batch)
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#schedule(() => {
      this.#isScheduled = false
      this.send()
    })
  }

  /** Sends the waiting batches. Call it before any other command, to keep the order of calls. */
  send(): void {
    while (this.#unsentBatches.length > 0) this.#unsentBatches.shift()?.send()
  }
}
