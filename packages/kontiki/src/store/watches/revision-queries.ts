/**
 * Asks for the cluster's revision on behalf of new watches and subscriptions. Those that begin
 * together share a query. It is sent after all their calls, so its answer is current for each.
 */
import { defineLimit } from '../../base/limits.ts'
import type { StoreStats } from '../machine/index.ts'
import { RequestSlots } from './request-slots.ts'
import { SharedCall, type Signals, throwIfAborted } from './shared-call.ts'

/** All callers of a query continue in one turn of the event loop, which must stay short. */
const callersMax = defineLimit('watch.revisionCallersMax', 256, 2)

/** This many queries are sent without waiting, because a watch misses changes until its answer. */
const promptQueriesMax = defineLimit('watch.promptQueriesMax', 512, 2)

/** Beyond those, the cluster is slow, and only this many further queries are sent at a time. */
const furtherQueriesMax = 16

type Ask = (signal: AbortSignal) => Promise<StoreStats>

export class RevisionQueries {
  readonly #ask: Ask
  readonly #slots = new RequestSlots(furtherQueriesMax)
  /** The newest query, as long as it has not been sent. */
  #unsent: SharedCall<StoreStats> | null = null
  #pendingCount = 0

  constructor(ask: Ask) {
    this.#ask = ask
  }

  get pendingSlots(): number {
    return this.#slots.pendingCount
  }

  async ask(signals: Signals): Promise<StoreStats> {
    throwIfAborted(signals)
    const unsent = this.#unsent
    const hasRoom = unsent !== null && unsent.callerCount < callersMax()
    return await (hasRoom ? unsent : this.#newQuery()).join(signals)
  }

  #newQuery(): SharedCall<StoreStats> {
    const isAlone = this.#pendingCount === 0
    const isPrompt = this.#pendingCount < promptQueriesMax()
    const stopJoining = (): void => {
      if (this.#unsent === query) this.#unsent = null
    }
    const sendLater: Ask = async (signal) => {
      // The calls that are made together with this one share its query.
      await null
      const send = (): Promise<StoreStats> => {
        stopJoining()
        return this.#ask(signal)
      }
      return await (isPrompt ? send() : this.#slots.run(signal, send))
    }
    const query = new SharedCall(isAlone ? this.#ask : sendLater, () => {
      this.#pendingCount -= 1
      stopJoining()
    })
    this.#pendingCount += 1
    if (!isAlone) this.#unsent = query
    return query
  }
}
