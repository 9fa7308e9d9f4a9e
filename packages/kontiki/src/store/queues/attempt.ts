/** One call of a job's handler: its signal, its time limit, and its outcome. */

import type { CallClock } from '../../api/calls/index.ts'
import { withRequestSpans } from '../../api/runtime/index.ts'
import { KontikiError } from '../../base/errors.ts'
import type { Lease } from '../connection/index.ts'
import type { StoreOperation } from '../keys/index.ts'
import { delayOf } from './settings.ts'

/** The end of the message of `WORKER_LOST`. */
export const blockedWorkerAdvice =
  'if it has blocked its event loop, compute in a worker thread, or raise ttl and set thread'

/** What the handler of a job receives beside the input. */
export interface JobRun<Value = unknown> {
  /** The id of the job. Use it as the idempotency key in other systems. */
  readonly id: string
  /** The `name` that the job was added with, if any. */
  readonly name: string | undefined
  /** The number of this attempt, from 1. */
  readonly attempt: number
  /** Push puts and deletions to this list. They are made once, together with the job's success. */
  readonly changes: StoreOperation<Value>[]
  /** A number that increases with each attempt at the job. */
  readonly fencingToken: number
  /**
   * Aborts at the time limit, at a shutdown, when the job is cancelled, and when the worker loses
   * its lease. If a handler reads this property and returns after the abort, the job is not done.
   *
   * Destructuring counts as reading, and so does a call of `isHeld`. A short handler that should
   * always finish can leave both out.
   */
  readonly signal: AbortSignal
  /** Whether this attempt still owns the job. It detects a process pause before `signal` does. */
  readonly isHeld: () => boolean
  /**
   * Sets the job's `progress` to a JSON value of at most 1 KiB, and throws for any other value.
   * Call it as often as you like: the worker stores the latest value at most once a second, and
   * when the attempt ends.
   *
   * With many jobs or large inputs, the worker stores it less often, and in a nearly full store not
   * at all. A crash can lose the last values.
   *
   * The pauses are longer for many jobs or large inputs, and a nearly full store gets no reports. A
   * crash can lose the last ones.
   */
  readonly updateProgress: (progress: unknown) => void
}

/** The parts of a `JobRun` that an attempt receives from its worker. */
type RunFacts = Pick<JobRun, 'id' | 'name' | 'attempt' | 'fencingToken' | 'updateProgress'>

/**
 * A handler throws this error to let its job fail without further attempts.
 *
 * @example
 * ```ts
 * throw new PermanentError('the address does not exist')
 * ```
 */
export class PermanentError extends KontikiError<'PERMANENT'> {
  static override readonly brand: string = 'kontiki.PermanentError'
  override readonly name: 'PermanentError' | (string & {}) = 'PermanentError'
  declare readonly code: 'PERMANENT'

  constructor(message?: string, options?: ErrorOptions) {
    super('PERMANENT', 'notApplied', message ?? '', options?.cause)
  }
}

/**
 * A handler throws this error to postpone its job. The attempt does not count, and `onError` is not
 * called.
 *
 * No warning reports a job that is postponed again and again, so log the reason yourself.
 *
 * @example
 * ```ts
 * throw new RetryLater('30s')
 * ```
 */
export class RetryLater extends KontikiError<'RETRY_LATER'> {
  static override readonly brand: string = 'kontiki.RetryLater'
  override readonly name: 'RetryLater' | (string & {}) = 'RetryLater'
  declare readonly code: 'RETRY_LATER'
  /** When the job is due again: seconds, a text such as `500ms`, or a date. */
  readonly delay: number | string | Date

  constructor(delay: number | string | Date) {
    super('RETRY_LATER', 'notApplied', 'the job is postponed')
    // An invalid delay throws here, where the stack shows the handler.
    delayOf(delay, Date.now())
    this.delay = delay
  }
}

/** Like `instanceof`, for anything that a handler can throw, such as a revoked proxy. */
export function isA<Type>(type: new (...given: never[]) => Type, thrown: unknown): thrown is Type {
  try {
    return thrown instanceof type
  } catch {
    return false
  }
}

/** An unsuccessful attempt. `returned` requeues the job without counting the attempt. */
export interface UnsuccessfulOutcome {
  readonly kind: 'failed' | 'returned'
  readonly error: unknown
}

export type Outcome =
  | { readonly kind: 'done'; readonly result: unknown; readonly changes: unknown }
  | UnsuccessfulOutcome

export class Attempt {
  readonly #lease: Lease
  readonly #stopSignal: AbortSignal
  /** The controller of the handler's signal; null until the handler reads `signal`. */
  #controller: AbortController | null = null
  /** Whether the handler has read `signal` or called `isHeld`, and so may have stopped early. */
  #handlerChecksAbort = false
  #interruption: UnsuccessfulOutcome | null = null
  #resolveOutcome: ((outcome: Outcome) => void) | null = null

  constructor(lease: Lease, stopped: AbortSignal) {
    this.#lease = lease
    this.#stopSignal = stopped
  }

  /** Whether `run` will call the handler. */
  get canStart(): boolean {
    return this.#lease.isValid && this.#interruption === null
  }

  /** Aborts the signal. The outcome is `setback`, unless the handler succeeds unaware of it. */
  interrupt(setback: UnsuccessfulOutcome): void {
    this.#interruption ??= setback
    withRequestSpans(() => this.#controller?.abort(setback.error))
  }

  /** Ends an interrupted attempt without waiting for its handler. */
  abandon(): void {
    if (this.#interruption !== null) this.#resolveOutcome?.(this.#interruption)
  }

  async run(
    handle: (run: JobRun) => unknown,
    facts: RunFacts,
    clock: CallClock,
    timeLimitMs: number | null,
  ): Promise<Outcome> {
    if (!this.canStart) return { kind: 'returned', error: null }
    const exceed = (): void => {
      const problem = `the job has exceeded its time limit of ${timeLimitMs} ms`
      this.interrupt({ kind: 'failed', error: new KontikiError('TIMEOUT', 'unknown', problem) })
      this.abandon()
    }
    const cancel = timeLimitMs === null ? null : clock.after(timeLimitMs, exceed)
    const outcome = await new Promise<Outcome>((resolve) => {
      this.#resolveOutcome = resolve
      void this.#callHandler(handle, this.#createJobRun(facts)).then(resolve)
    })
    this.#resolveOutcome = null
    cancel?.()
    return outcome
  }

  async #callHandler(handle: (run: JobRun) => unknown, run: JobRun): Promise<Outcome> {
    try {
      const result = await withRequestSpans(() => handle(run))
      // A handler that has watched its signal may have returned early, so it has not succeeded.
      if (this.#handlerChecksAbort && this.#interruption) return this.#interruption
      return { kind: 'done', result, changes: run.changes }
    } catch (error) {
      if (isA(RetryLater, error)) return { kind: 'returned', error }
      return this.#interruption ?? { kind: this.#isStop(error) ? 'returned' : 'failed', error }
    }
  }

  /** Whether the worker's signal has caused an error. A handler can use it in place of its own. */
  #isStop(error: unknown): boolean {
    const { aborted, reason } = this.#stopSignal
    if (!aborted || isA(PermanentError, error)) return false
    return error === reason || (isA(Error, error) && error.cause === reason)
  }

  #createJobRun({ id, name, attempt, fencingToken, updateProgress }: RunFacts): JobRun {
    const isHeld = (): boolean => {
      this.#handlerChecksAbort = true
      return this.#lease.isValid && this.#interruption === null && this.#resolveOutcome !== null
    }
    const signalOf = (): AbortSignal => {
      this.#handlerChecksAbort = true
      this.#controller ??= new AbortController()
      if (this.#interruption) this.#controller.abort(this.#interruption.error)
      return this.#controller.signal
    }
    return {
      id,
      name,
      attempt,
      fencingToken,
      changes: [],
      isHeld,
      updateProgress: (progress) => {
        if (this.#resolveOutcome !== null) updateProgress(progress)
      },
      get signal() {
        return signalOf()
      },
    }
  }
}
