/** Runs the function of a periodic task within its time limit, and reports how the run went. */

import { withAnySignal } from '../../api/calls/index.ts'
import { withRequestSpans } from '../../api/runtime/index.ts'
import { quoted } from '../../api/settings/index.ts'
import { KontikiError } from '../../base/errors.ts'
import type { StoreConnection } from '../connection/index.ts'
import type { HeldLock, HeldLocks } from '../locks/index.ts'
import type { Schedule } from './schedule.ts'
import { StatusWriter, taskKeys } from './task-status.ts'

/** One run of a periodic task. No other client of the store executes the same run. */
export interface Slot extends HeldLock {
  /**
   * When the slot began: a multiple of the interval since 1970, or a time of the expression. A run
   * that an operator has requested in the console gets the time of the current slot.
   */
  readonly time: Date
  /** Whether this instance still has the task's lock. The answer is right even after a pause. */
  isHeld(): boolean
}

/** The checked arguments of `every`. */
interface TaskDefinition {
  readonly name: string
  readonly schedule: Schedule
  readonly task: (slot: Slot) => unknown
  readonly onError: (error: unknown) => void
  readonly attempts: number
  readonly timeLimitMs: number | null
}

/** After a run, the lock is kept at most this long while the status of the run is written. */
const statusTimeoutMs = 1000

const hourMs = 3_600_000

export class TaskRunner {
  readonly status: StatusWriter
  readonly #connection: StoreConnection
  readonly #definition: TaskDefinition

  constructor(connection: StoreConnection, definition: TaskDefinition, firstMs: number) {
    this.#connection = connection
    this.#definition = definition
    const { name, schedule } = definition
    this.status = new StatusWriter(connection, taskKeys(name).status, schedule, firstMs, (run) => {
      const instance = quoted(run.instance.member ?? run.instance.host)
      this.#warnOfInterruption(run.slotAt, run.lock, `${instance} has crashed or lost its lock`)
    })
  }

  /** Resolves with whether the function has succeeded. `ended` aborts when the task is stopped. */
  async run(
    slot: Omit<Slot, 'isHeld'>,
    held: HeldLocks,
    isRequested: boolean,
    ended: AbortSignal,
  ): Promise<boolean> {
    const slotAt = +slot.time
    const end = this.status.begin({ lock: held.revision, slotAt, isRequested })
    const cancelWarning = this.#warnIfLong(slotAt)
    let written: Promise<void> | undefined
    const attempt = async (): Promise<unknown> => {
      const isHeld = (): boolean => held.lease.isValid
      const result = await withRequestSpans(() => this.#call({ ...slot, isHeld }))
      // With retries, a return after an abort counts as a failure: the task may have stopped early.
      if (this.#definition.attempts > 1) slot.signal.throwIfAborted()
      return result
    }
    try {
      const { spans } = this.#connection
      const result = await (spans?.task(this.#definition.name, attempt) ?? attempt())
      if (this.#connection.closed.aborted) {
        this.#warnOfInterruption(slotAt, held.revision, 'its store has closed before its end')
      }
      written = end('ok', result)
      return true
    } catch (error) {
      written = end(ended.aborted ? 'stopped' : 'failed', error)
      if (!ended.aborted) this.#definition.onError(error)
      else this.#warnOfInterruption(slotAt, held.revision, 'this instance has stopped the task')
      return false
    } finally {
      cancelWarning()
      // Keep the lock until the status is written, or the run would look interrupted.
      await new Promise<void>((resolve) => {
        const cancel = this.#connection.runtime.after(statusTimeoutMs, resolve)
        void written?.then(cancel).then(resolve)
      })
    }
  }

  /** Warns, at most hourly, that the task waits because its last run is dated in the future. */
  warnOfFutureRun(slotAt: number): void {
    const { runtime } = this.#connection
    const problem = `${this.#describeRun(slotAt)} has begun too early by this instance's clock`
    const text = `${problem}, so no earlier slot runs: keep the clocks of all instances in sync`
    const hour = Math.floor(runtime.wallClock() / hourMs)
    runtime.warn?.('KONTIKI_TASK_CLOCK', text, `clock of ${this.#definition.name} in hour ${hour}`)
  }

  /** Calls the task. Rejects at the time limit, even if the task ignores its signal. */
  #call(slot: Slot): unknown {
    const { task, timeLimitMs } = this.#definition
    if (timeLimitMs === null) return task(slot)
    const title = this.#describeRun(+slot.time)
    const own = new AbortController()
    return withAnySignal([slot.signal, own.signal], async (signal) => {
      let cancel = (): void => {}
      const late = new Promise((_, reject) => {
        cancel = this.#connection.runtime.after(timeLimitMs, () => {
          const problem = `${title} has exceeded its time limit of ${timeLimitMs / 1000} s`
          const error = new KontikiError('TIMEOUT', 'unknown', problem)
          reject(error)
          own.abort(error)
        })
      })
      try {
        const isHeld = (): boolean => !own.signal.aborted && slot.isHeld()
        return await Promise.race([late, task({ ...slot, signal, isHeld })])
      } finally {
        cancel()
        own.abort()
      }
    })
  }

  /** Warns, at most hourly, if a run outlasts its interval. Returns a cancel function. */
  #warnIfLong(slotAt: number): () => void {
    const { runtime } = this.#connection
    const { name, schedule } = this.#definition
    // The delay is capped at a week, because a Node timer overflows after 24.8 days.
    const ms = Math.min(schedule.after(slotAt) - slotAt, 7 * 24 * hourMs)
    return runtime.after(ms, () => {
      const problem = `${this.#describeRun(slotAt)} has not ended after ${ms / 1000} s`
      const text = `${problem}, and later runs wait for it: set timeLimit, or a longer interval`
      const subject = `long run of ${name} in hour ${Math.floor(runtime.wallClock() / hourMs)}`
      runtime.warn?.('KONTIKI_TASK_OVERRUN', text, subject)
    })
  }

  #warnOfInterruption(slotAt: number, lock: number, why: string): void {
    const text = `${this.#describeRun(slotAt)} was interrupted: ${why}`
    const advice = this.#definition.attempts > 1 ? '' : '; set attempts to repeat such a run'
    this.#connection.runtime.warn?.('KONTIKI_TASK_INTERRUPTED', text + advice, `${text} ${lock}`)
  }

  #describeRun(slotAt: number): string {
    return `the run of the task ${quoted(this.#definition.name)} for ${new Date(slotAt).toJSON()}`
  }
}
