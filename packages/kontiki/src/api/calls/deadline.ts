/** The timeout and the signal of one public call, which all its requests and pauses share. */
import { copyError, KontikiError, type Outcome } from '../../base/errors.ts'
import { checkTime } from '../../consensus/client/index.ts'
import { type CallClock, sleep } from './clock.ts'
import { checkSignal, type OperationSettings } from './operations.ts'
import { onAbort } from './signals.ts'

export class Deadline {
  /** The total timeout of the call; Infinity for no limit. */
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
  readonly clock: CallClock
  /** Returns a known cause of a timeout, which `error` adds to its message. */
  causeOfTimeout: (() => string | null) | undefined
  readonly #endMs: number

  /** Starts the timeout of a call. Throws an `OptionError` for an invalid timeout or signal. */
  static start(
    settings: OperationSettings | undefined,
    clock: CallClock,
    defaultTimeoutMs: number = Infinity,
  ): Deadline {
    const { timeoutMs = defaultTimeoutMs, signal } = settings ?? {}
    checkTime('timeoutMs', timeoutMs)
    checkSignal(signal)
    return new Deadline(timeoutMs, signal, clock)
  }

  /** Like `start`, but a `timeoutMs` of null means the default, and 0 means one short attempt. */
  static startLeniently(given: OperationSettings, clock: CallClock, defaultMs: number): Deadline {
    const timeoutMs = given.timeoutMs === 0 ? 1 : (given.timeoutMs ?? defaultMs)
    return Deadline.start({ timeoutMs, signal: given.signal }, clock)
  }

  private constructor(timeoutMs: number, signal: AbortSignal | undefined, clock: CallClock) {
    this.timeoutMs = timeoutMs
    this.signal = signal
    this.clock = clock
    this.#endMs = clock.now() + timeoutMs
  }

  /** The remaining time, rounded up. It is 0 after the deadline. */
  get leftMs(): number {
    return Math.max(0, Math.ceil(Math.min(this.timeoutMs, this.#endMs - this.clock.now())))
  }

  /** Whether the deadline has passed, or the signal has aborted. */
  get isOver(): boolean {
    return this.leftMs === 0 || this.signal?.aborted === true
  }

  /** The settings for the next request of the call. */
  get settings(): { readonly timeoutMs: number; readonly signal: AbortSignal | undefined } {
    return { timeoutMs: Math.max(1, this.leftMs), signal: this.signal }
  }

  /** Returns the error for an expired call: `ABORTED` if the signal has aborted, else `TIMEOUT`. */
  error(problem: string, outcome: Outcome = 'notApplied'): KontikiError {
    const code = this.signal?.aborted ? 'ABORTED' : 'TIMEOUT'
    const cause = code === 'TIMEOUT' && this.causeOfTimeout?.()
    return new KontikiError(
      code,
      outcome,
      cause ? `${problem}; ${cause}` : problem,
      this.signal?.reason,
    )
  }

  /** Rethrows a request's error. The message of a timeout then shows the call's total timeout. */
  rethrow(error: unknown): never {
    if (!(error instanceof KontikiError) || !/^(TIMEOUT|DISK_FULL)$/.test(error.code)) throw error
    throw copyError(error, error.message.replace(/(?<=answered within )\d+/, `${this.timeoutMs}`))
  }

  /** Waits between two attempts. Resolves early if the call times out or is aborted. */
  pause(ms: number): Promise<void> {
    return sleep(this.clock, Math.min(ms, this.leftMs), this.signal).catch(() => {})
  }

  /** Waits for a promise. Rejects with `error(problem)` if a timeout or an abort comes first. */
  within<Result>(promise: Promise<Result>, problem: string, outcome?: Outcome): Promise<Result> {
    const cancellations: (() => void)[] = []
    return new Promise<Result>((resolve, reject) => {
      const giveUp = (): void => reject(this.error(problem, outcome))
      if (this.timeoutMs < Infinity) cancellations.push(this.clock.after(this.leftMs, giveUp))
      cancellations.push(onAbort(this.signal, giveUp))
      promise.then(resolve, reject)
    }).finally(() => {
      for (const cancel of cancellations) cancel()
    })
  }
}
