/**
 * One request for changes, which several watches can await. It uses callbacks, because promises and
 * an abort signal would take most of the memory of a waiting watch.
 */

import type { WatchDone } from '../../api/calls/index.ts'
import type { Cancel } from '../../consensus/client/index.ts'
import type { ChangesRequest, HistoryPosition, KeyRange } from '../machine/index.ts'
import type { WatchClass } from './change-reader.ts'

/** `catchUp` is a query that does not wait for changes. */
export type RequestClass = WatchClass | 'catchUp'

/** The ways in which a connection gets encoded changes. */
export interface ChangesSource {
  /** Waits for changes. Never calls `done` before it has returned. */
  watch(query: ChangesRequest, watchClass: WatchClass, done: WatchDone): Cancel
  catchUp(query: ChangesRequest, signal: AbortSignal): Promise<Uint8Array>
  /** Gets the changes in another way after a request has failed, or rejects with its error. */
  recover(query: ChangesRequest, error: unknown, signal: AbortSignal): Promise<Uint8Array>
}

/** The feed of a request. After `cancel`, neither method is called. */
export interface RequestOwner<Waiter> {
  readonly keys: KeyRange
  readonly source: ChangesSource
  answered(request: FeedRequest<Waiter>, answer: Uint8Array): void
  failed(request: FeedRequest<Waiter>, error: unknown): void
}

/** One reason for all requests, because a new error would cost a stack trace each time. */
const allWaitersHaveLeft = new Error('no watch waits for the changes')

export class FeedRequest<Waiter> {
  readonly from: HistoryPosition
  readonly requestClass: RequestClass
  /** Most requests have only one waiter, for which a set would be too large. */
  #firstWaiter: Waiter | null = null
  #otherWaiters: Set<Waiter> | null = null
  readonly #owner: RequestOwner<Waiter>
  /** The current step; null after `cancel`. */
  #step: Cancel | null = null

  constructor(owner: RequestOwner<Waiter>, from: HistoryPosition, requestClass: RequestClass) {
    this.#owner = owner
    this.from = from
    this.requestClass = requestClass
    if (requestClass === 'catchUp') this.#catchUp()
    else this.#step = owner.source.watch(this.#query, requestClass, this.#onResult.bind(this))
  }

  get waiterCount(): number {
    return (this.#firstWaiter === null ? 0 : 1) + (this.#otherWaiters?.size ?? 0)
  }

  /** The waiters in the order of their arrival. */
  get waiters(): Waiter[] {
    const others = [...(this.#otherWaiters ?? [])]
    return this.#firstWaiter === null ? others : [this.#firstWaiter, ...others]
  }

  add(waiter: Waiter): void {
    if (this.waiterCount === 0) this.#firstWaiter = waiter
    else this.#otherWaiters = (this.#otherWaiters ?? new Set<Waiter>()).add(waiter)
  }

  /** Returns false if it was not waiting. */
  delete(waiter: Waiter): boolean {
    if (waiter !== this.#firstWaiter) return this.#otherWaiters?.delete(waiter) ?? false
    this.#firstWaiter = null
    return true
  }

  cancel(): void {
    const step = this.#step
    this.#step = null
    step?.cancel()
  }

  get #query(): ChangesRequest {
    return { kind: 'changes', keys: this.#owner.keys, from: this.from }
  }

  #catchUp(): void {
    const { source } = this.#owner
    this.#await((signal) => {
      return source.catchUp(this.#query, signal).catch((error) => {
        return source.recover(this.#query, error, signal)
      })
    })
  }

  #onResult(result: Parameters<WatchDone>[0]): void {
    if (this.#step === null) return
    if (result.error === null) this.#owner.answered(this, result.changes)
    else this.#await((signal) => this.#owner.source.recover(this.#query, result.error, signal))
  }

  #await(fetch: (signal: AbortSignal) => Promise<Uint8Array>): void {
    const cancelled = new AbortController()
    this.#step = { cancel: () => cancelled.abort(allWaitersHaveLeft) }
    fetch(cancelled.signal).then(
      (answer) => {
        if (this.#step !== null) this.#owner.answered(this, answer)
      },
      (error) => {
        if (this.#step !== null) this.#owner.failed(this, error)
      },
    )
  }
}
