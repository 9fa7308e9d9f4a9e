/**
 * Protects a transaction from a program that does not await its statements, such as one written for
 * a synchronous driver. The transaction waits for them. It fails if the program has missed an
 * error. If it writes, it also fails if the program may have taken a promise for its result.
 */
import { type CallClock, sleep } from 'kontiki/internal/api/calls/index.js'
import type { Runtime } from '../engine/runtime.ts'
import { refusal, type SqlError } from '../sql/errors.ts'
import { type Settled, StatementUse } from './statement-use.ts'
import { UnhandledErrors } from './unhandled-errors.ts'

const advice = 'statements are asynchronous, so await each of them, also one that you return'

/** The most statements in a row that a transaction awaits after its callback has ended. */
const lateStatementsMax = 10_000

/** Taken at load, before a test's fake timers can replace it. */
const { nextTick } = process

export class UnawaitedStatements {
  readonly #clock: CallClock
  readonly #onMistake: (error: SqlError) => void
  /** The statements that run, or that `check` must examine. The others would only hold memory. */
  readonly #statements = new Set<StatementUse>()
  readonly #unhandled = new UnhandledErrors()
  readonly #onIdle: (() => void)[] = []
  #startedCount = 0
  #runningCount = 0
  #hasNewFailure = false
  /** Whether the program kept starting statements, as in a loop that waits for the commit. */
  #isEndless = false
  #isClosed = false

  /** `onMistake` throws the error if the transaction writes, and so could commit past a check. */
  constructor(clock: CallClock, onMistake: (error: SqlError) => void) {
    this.#clock = clock
    this.#onMistake = onMistake
  }

  readonly #count = (): number => this.#startedCount

  /** Returns the promise that the program receives from `method` in place of `running`. */
  watch<Value>(running: Promise<Value>, method = '', sql?: unknown): Promise<Value> {
    if (this.#isClosed) return running
    // A second handler on either promise would remove the caller from the stack of an error.
    const promise: Promise<Value> = running.then(
      (value) => {
        this.#settle(use, { value })
        return value
      },
      (error) => {
        if (!use.isAwaited) {
          // The transaction reports this error if the program does not ask for it.
          promise.catch(() => {})
          use.isAwaited = false
        }
        this.#settle(use, { error })
        throw error
      },
    )
    this.#startedCount += 1
    this.#runningCount += 1
    const use = new StatementUse(promise, this.#count, method, sql)
    this.#statements.add(use)
    return promise
  }

  /** Waits for what a callback has returned, and its statements. Throws if it must not commit. */
  async afterCallback<Result>(returned: Result | PromiseLike<Result>): Promise<Result> {
    // Unlike `await`, this does not count as a use of the result by the program.
    const result = await new Promise<Result>((resolve) => resolve(returned))
    await this.drain()
    await this.check()
    this.#statements.clear()
    return result
  }

  /** Waits for the running statements, and for those that the program begins right after them. */
  async drain(): Promise<void> {
    for (let round = 0; !this.#isEndless && (await this.#isBusy()); round++) {
      await this.#idle()
      this.#isEndless ||= round >= lateStatementsMax
    }
  }

  /** Only waits: after a nested callback, the statements may be those of another callback. */
  async drainNested(): Promise<void> {
    for (let round = 0; round <= lateStatementsMax && (await this.#isBusy()); round++) {
      await this.#idle()
    }
  }

  async #isBusy(): Promise<boolean> {
    if (this.#runningCount > 0) return true
    const startedBefore = this.#startedCount
    await afterPendingCalls(this.#clock)
    return this.#startedCount > startedBefore
  }

  /** Throws if the transaction must not commit. */
  async check(): Promise<void> {
    if (this.#isEndless) throw unawaitedError('keeps starting statements after its callback')
    if (this.#runningCount > 0) await this.#idle()
    if (this.#hasNewFailure || this.#unhandled.errors.size > 0) {
      this.#hasNewFailure = false
      // Node reports an unhandled rejection, and its late handler, only at the end of a turn.
      await afterPendingCalls(this.#clock)
      await nextTurn(this.#clock)
    }
    for (const use of this.#statements) {
      if (!use.mayBeMistaken) continue
      this.#onMistake(unawaitedError(`may have taken the promise of ${use.name} for its result`))
      break
    }
    for (const { isAwaited, settled } of this.#statements) {
      if (!isAwaited && settled !== null && 'error' in settled) throw settled.error
    }
    const [unhandled] = this.#unhandled.errors.values()
    if (unhandled !== undefined) throw unhandled
  }

  /** Stops watching. Later statements reject as usual. */
  close(): void {
    this.#isClosed = true
    this.#unhandled.close()
  }

  #settle(use: StatementUse, settled: Settled): void {
    use.settled = settled
    if (use.isAwaited && !use.mayBeMistaken) {
      this.#statements.delete(use)
      use.release()
    }
    if ('error' in settled && !this.#isClosed) {
      this.#unhandled.watch(settled.error)
      this.#hasNewFailure = true
    }
    this.#runningCount -= 1
    if (this.#runningCount > 0 || this.#onIdle.length === 0) return
    for (const resolve of this.#onIdle.splice(0)) resolve()
  }

  async #idle(): Promise<void> {
    if (this.#runningCount > 0) await new Promise<void>((resolve) => this.#onIdle.push(resolve))
  }
}

/** Waits for all pending microtasks, such as those in which an ORM builds its next statement. */
export async function afterPendingCalls(clock: CallClock): Promise<void> {
  // After a long turn of the event loop, results are passed on only in the next one.
  await clock.pace?.()
  await new Promise((resolve) => nextTick(resolve))
}

/** Prefers `soon`, because a timer takes at least a millisecond. */
function nextTurn(clock: CallClock & Partial<Pick<Runtime, 'soon'>>): Promise<void> {
  return clock.soon ? new Promise((resolve) => clock.soon?.(resolve)) : sleep(clock, 0)
}

export function unawaitedError(problem: string): SqlError {
  return refusal('the commit', `the transaction ${problem}, so nothing was changed; ${advice}`)
}
