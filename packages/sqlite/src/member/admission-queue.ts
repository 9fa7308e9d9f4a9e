/**
 * Limits how many queries or trials run at once. Further jobs wait in the order of their arrival.
 * In a lasting overload, each job would then begin just before its deadline, and be killed. So once
 * that has happened, the job with the most time left goes first for a while. A burst that fits into
 * its timeout keeps its order, and loses nothing.
 */
import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import { warnOnce } from 'kontiki/internal/api/settings/index.js'

/** This many jobs that have begun too late show an overload. */
const lateStartsMin = 3

/**
 * A late start counts for twice the job's time in the queue, and at least for this long. Loops can
 * keep the queue from emptying after an overload, and their oldest jobs would starve for good.
 */
const lateStartMemoryMsMin = 10_000

/** Explains the timeout of a job that has mostly waited. */
export const overloadText: string =
  'the database is overloaded with slow statements; send fewer at once, or add an index'

/** The place of one job in the queue. */
export interface Turn {
  /** Resolves when the job may begin, or has given up. */
  readonly ready: Promise<void>
  /** Whether the job has waited for longer than it has run. */
  hasMostlyWaited(): boolean
  /** Reports that the job has timed out, or was aborted. */
  giveUp(): void
  /** Must be called after `ready`, when the job has ended. */
  leave(): void
}

interface Job {
  readonly deadline: number
  /** The time at which the job began; Infinity while it waits. */
  beganAt: number
  wake(): void
}

export class AdmissionQueue {
  readonly #runningMax: number
  readonly #clock: CallClock
  readonly #running = new Set<Job>()
  readonly #waiting = new Set<Job>()
  /** For the last jobs that have begun too late: the time until which each one counts. */
  #lateStarts: number[] = []

  constructor(runningMax: number, clock: CallClock) {
    this.#runningMax = runningMax
    this.#clock = clock
  }

  get hasWaitingJobs(): boolean {
    return this.#waiting.size > 0
  }

  join(timeoutMs: number): Turn {
    const joinedAt = this.#clock.now()
    const job: Job = { deadline: joinedAt + timeoutMs, beganAt: Infinity, wake: () => {} }
    const ready = new Promise<void>((resolve) => {
      job.wake = resolve
    })
    if (this.#running.size < this.#runningMax) this.#begin(job, joinedAt)
    else this.#waiting.add(job)
    const hasMostlyWaited = (): boolean => job.beganAt - joinedAt > this.#clock.now() - job.beganAt
    const giveUp = (): void => {
      if (this.#waiting.delete(job)) job.wake()
      else if (hasMostlyWaited()) this.#recordLateStart(joinedAt)
    }
    return { ready, hasMostlyWaited, giveUp, leave: () => this.#leave(job) }
  }

  get #isOverloaded(): boolean {
    const now = this.#clock.now()
    return this.#lateStarts.filter((until) => now < until).length === lateStartsMin
  }

  #recordLateStart(joinedAt: number): void {
    const now = this.#clock.now()
    this.#lateStarts.push(now + Math.max(2 * (now - joinedAt), lateStartMemoryMsMin))
    if (this.#lateStarts.length > lateStartsMin) this.#lateStarts.shift()
    if (this.#isOverloaded) warnOnce('KONTIKI_OVERLOADED', overloadText)
  }

  #begin(job: Job, now: number): void {
    this.#waiting.delete(job)
    this.#running.add(job)
    job.beganAt = now
    job.wake()
  }

  #leave(job: Job): void {
    if (!this.#running.delete(job)) return
    const next = this.#nextJob()
    if (next === undefined) this.#lateStarts = []
    else this.#begin(next, this.#clock.now())
  }

  #nextJob(): Job | undefined {
    let [next] = this.#waiting
    if (next === undefined || !this.#isOverloaded) return next
    for (const job of this.#waiting) if (job.deadline > next.deadline) next = job
    return next
  }
}
