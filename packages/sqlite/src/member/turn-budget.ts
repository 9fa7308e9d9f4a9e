/**
 * Limits the time that one kind of work takes in a turn of the event loop, so that heartbeats are
 * sent in time. Work beyond the budget waits for the next turns, in the order of its arrival.
 */
import type { OperationSettings } from 'kontiki'
import { Deadline, onAbort } from 'kontiki/internal/api/calls/index.js'
import type { Runtime } from '../engine/runtime.ts'

/** Less time is carried over into the next turn, which saves a callback in most turns. */
const carriedMsMax = 1

/** Beside other long work, the budget grows to half of that work's time, up to this limit. */
const grownBudgetMsMax = 50

/** The shortest time between two checks of a waiting call's timeout. */
const recheckMsMin = 100

const abortedText = 'the call was aborted'
const lateText = 'the call has waited behind too many other statements; send fewer at once'

export class TurnBudget {
  readonly #budgetMs: number
  readonly #runtime: Runtime
  readonly #waiting = new Set<() => void>()
  #spentMs = 0
  #lastWorkEndedAt = 0
  /** The CPU time of all work that has waited. */
  #backlogCpuMs = 0
  #isNextTurnScheduled = false

  constructor(budgetMs: number, runtime: Runtime) {
    this.#budgetMs = budgetMs
    this.#runtime = runtime
  }

  /** Whether new work would have to wait. */
  get isSpent(): boolean {
    return this.#spentMs >= this.#budgetMs || this.#waiting.size > 0
  }

  /**
   * Runs work at once if it can. Only its synchronous part counts, and `limits` end the wait. The
   * timeout counts only the work ahead, so that a busy program or host does not fail a burst.
   */
  run<Result>(
    work: () => Result | Promise<Result>,
    limits?: OperationSettings,
  ): Result | Promise<Result> {
    return this.isSpent ? this.#runLater(work, limits) : this.#measure(work)
  }

  /** Runs all waiting work now, whatever it takes. */
  runWaiting(): void {
    for (const begin of this.#waiting) begin()
  }

  #runLater<Result>(
    work: () => Result | Promise<Result>,
    limits: OperationSettings | undefined,
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      const deadline = Deadline.start(limits, this.#runtime)
      const { timeoutMs, signal } = deadline
      if (signal?.aborted) throw deadline.error(abortedText)
      const leave = (): void => {
        this.#waiting.delete(begin)
        cancelTimer?.()
        stopListening()
      }
      const giveUp = (): void => {
        leave()
        reject(deadline.error(signal?.aborted ? abortedText : lateText))
      }
      const begin = (): void => {
        leave()
        try {
          resolve(this.#measure(work))
        } catch (error) {
          reject(error)
        }
      }
      const lateAtCpuMs = this.#backlogCpuMs + timeoutMs
      const checkTimeout = (): void => {
        const leftMs = Math.ceil(lateAtCpuMs - this.#backlogCpuMs)
        if (leftMs <= 0) giveUp()
        else cancelTimer = this.#runtime.after(Math.max(leftMs, recheckMsMin), checkTimeout)
      }
      let cancelTimer = timeoutMs < Infinity ? this.#runtime.after(timeoutMs, checkTimeout) : null
      const stopListening = onAbort(signal, giveUp)
      this.#waiting.add(begin)
    })
  }

  #measure<Result>(work: () => Result): Result {
    const startedAt = this.#runtime.now()
    try {
      return work()
    } finally {
      this.#lastWorkEndedAt = this.#runtime.now()
      this.#spentMs += this.#lastWorkEndedAt - startedAt
      if (this.#spentMs > carriedMsMax && !this.#isNextTurnScheduled) {
        this.#isNextTurnScheduled = true
        this.#runtime.soon(() => this.#beginTurn())
      }
    }
  }

  #beginTurn(): void {
    this.#isNextTurnScheduled = false
    this.#spentMs = 0
    if (this.#waiting.size === 0) return
    const otherWorkMs = this.#runtime.now() - this.#lastWorkEndedAt
    const budgetMs = Math.max(this.#budgetMs, Math.min(otherWorkMs / 2, grownBudgetMsMax))
    const cpuMsBefore = this.#runtime.cpuMs()
    for (const begin of this.#waiting) {
      if (this.#spentMs >= budgetMs) break
      begin()
    }
    this.#backlogCpuMs += this.#runtime.cpuMs() - cpuMsBefore
  }
}
