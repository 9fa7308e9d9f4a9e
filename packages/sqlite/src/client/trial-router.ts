/**
 * Sends the statements of one transaction to its member's copy, or to the leader while that copy is
 * behind or busy. A server that lacks the earlier statements asks the transaction for them.
 */
import type { OperationSettings } from 'kontiki'
import { Deadline } from 'kontiki/internal/library'
import type { TrialRequest } from '../engine/requests.ts'
import { repeat } from '../engine/runtime.ts'
import { type CopyLag, stallCheckMs } from './copy-lag.ts'
import { ask, latestIndex, type OwnRequests, type Route } from './route.ts'

/** The share of a statement's timeout that a return to the copy may spend on earlier statements. */
const replayShareMax = 0.25

export class TrialRouter {
  readonly #route: Route
  readonly #lag: CopyLag
  /** The index that the copy must have applied before it runs a statement. */
  #index: number
  #usesLeader = false
  #leaderMs = 0

  constructor(route: Route, lag: CopyLag, index: number) {
    this.#route = route
    this.#lag = lag
    this.#index = index
  }

  /** Makes the next statements see all writes that have been completed. */
  async requireLatest(limits: OperationSettings): Promise<void> {
    if (this.#route.copy?.requests) this.#index = await latestIndex(this.#route, limits)
  }

  readonly send = async (request: TrialRequest, limits: OperationSettings): Promise<unknown> => {
    const route = this.#route
    const own = await this.#usableCopy(request, limits)
    this.#usesLeader = own === null
    if (own !== null) return this.#runInCopy(own, request)
    const sentAt = route.runtime.now()
    const answer = await ask(route, request, limits)
    this.#leaderMs += route.runtime.now() - sentAt
    return answer
  }

  async #usableCopy(
    { timeoutMs }: TrialRequest,
    { signal }: OperationSettings,
  ): Promise<OwnRequests | null> {
    const route = this.#route
    const own = route.copy?.requests
    if (!own || own.isBusyFollower()) return null
    if (this.#usesLeader) {
      if (own.index() < this.#index || this.#leaderMs > replayShareMax * timeoutMs) return null
      // The leader's results can include a write that has gone ahead without the lock.
      await this.requireLatest({ timeoutMs, signal })
    }
    let isCurrent = this.#lag.catchesUp(this.#index)
    if (typeof isCurrent !== 'boolean') {
      const deadline = Deadline.start({ timeoutMs, signal }, route.runtime)
      isCurrent = await deadline.within(isCurrent, 'this server has not applied the latest writes')
    }
    // A repair can have replaced the copy meanwhile.
    return isCurrent ? (route.copy?.requests ?? null) : null
  }

  /** Ends a trial that cannot get the file, so that the transaction sends its request again. */
  #runInCopy(own: OwnRequests, request: TrialRequest): Promise<unknown> {
    const hasFile = request.place === 'copy' || (request.kind === 'step' && request.from > 0)
    if (hasFile) return own.answer(request)
    const stopChecking = repeat(this.#route.runtime, stallCheckMs, () => {
      if (own.isBusyFollower()) own.answer({ kind: 'end', ticket: request.ticket }).catch(() => {})
    })
    return own.answer(request).finally(stopChecking)
  }
}
