/**
 * Holds back the writes that have the async context of a transaction's callback, but are made on
 * the database or the ORM. Such a write is like one of a second connection to SQLite: it waits
 * until the transaction has ended, and then runs, whatever the outcome. It never joins the
 * transaction, because a shared queue gives that context to other requests' writes too.
 *
 * A callback that awaits such a write would wait for ever. It runs no statements meanwhile, so the
 * write is refused once its transaction has been idle for the write's timeout. A busy transaction
 * may take much longer, or hooks that are not awaited would lose their writes in large batches.
 */
import { KontikiError, type OperationSettings } from 'kontiki'
import { type Deadline, onAbort } from 'kontiki/internal/api/calls/index.js'
import { runningCallback } from 'kontiki/internal/api/runtime/index.js'
import { refusal, SqlError } from '../sql/errors.ts'

interface CallbackRun {
  /** The run of the callback that has begun this transaction, if any. */
  readonly outer: CallbackRun | undefined
  readonly writes: OuterWrites
  /** Stands for the transaction. Its nested callbacks have the same owner. */
  readonly owner: object
  isOpen: () => boolean
}

/** A write, or a second transaction, that has begun in the callbacks of open transactions. */
export interface OuterWrite {
  /** Whether one of those callbacks still runs. */
  mustWait(): boolean
  /** Resolves when those transactions have ended. Rejects if one of them stays idle. */
  wait(settings: OperationSettings): Promise<void>
  /** Records that nothing is written, so that those callbacks may be repeated. */
  withdraw(): void
}

interface Waiter {
  readonly owner: object
  resume(hasEnded: boolean | Promise<boolean>): void
}

/** The longest wait. A write may have no timeout, or a timer may keep its transaction busy. */
const waitMsMax = 300_000

const hasEnded = (): boolean => false

const always = (): boolean => true

const currentRun = () => runningCallback.getStore() as CallbackRun | undefined

/** Counts the callbacks of all databases. */
let runningCount = 0

function outerWriteError(): SqlError {
  const advice =
    "it waits for that transaction, which seems to wait for it; run it on the callback's " +
    'transaction (tx, trx or manager, or the option transaction of Sequelize), or after the ' +
    'transaction. If the callback only pauses, raise timeoutMs. If a shared queue or limiter has ' +
    'started the write for another request, wrap each of its tasks in AsyncResource.bind'
  return refusal('a write outside the transaction whose callback makes it', advice)
}

/** Explains why a conflict has reached the program. */
export function withRetryAdvice(error: unknown): unknown {
  const reason = 'the callback was not run again, because it has written outside of its transaction'
  if (error instanceof SqlError) error.message += `; ${reason}`
  return error
}

/** Takes the lock for a second transaction, even if the first holds it beyond the timeout. */
export async function outlasting<Lock>(
  write: OuterWrite,
  settings: OperationSettings,
  takeLock: () => Promise<Lock>,
): Promise<Lock> {
  try {
    return await takeLock()
  } catch (error) {
    if ((error as KontikiError).code !== 'TIMEOUT') throw error
    await write.wait(settings)
    return await takeLock()
  }
}

export class OuterWrites {
  readonly #waiting = new Set<Waiter>()
  /** The outer writes of each transaction's callbacks, by owner. */
  readonly #writeCounts = new WeakMap<object, number>()
  /** When each transaction has last finished a statement while writes were waiting, by owner. */
  readonly #lastStatementAt = new WeakMap<object, number>()
  readonly #startDeadline: (settings: OperationSettings) => Deadline
  #isClosed = false

  constructor(startDeadline: (settings: OperationSettings) => Deadline) {
    this.#startDeadline = startDeadline
  }

  /** Rejects the writes that wait. Call it when the database closes. */
  close(): void {
    this.#isClosed = true
    for (const waiter of this.#waiting) waiter.resume(false)
  }

  /**
   * Runs a transaction's callback. `isOpen` must be false once the callback has begun a commit or
   * rollback. Pass the same `owner` to `followEnd`.
   */
  async watch<Result>(
    owner: object,
    callback: () => Result | PromiseLike<Result>,
    isOpen: () => boolean = () => true,
  ): Promise<Result> {
    let outer = currentRun()
    while (outer?.isOpen === hasEnded) outer = outer.outer
    const run: CallbackRun = { outer, writes: this, owner, isOpen }
    runningCount += 1
    try {
      return await runningCallback.run(run, callback)
    } finally {
      run.isOpen = hasEnded
      // Before Node 24, an enabled AsyncLocalStorage slows down every promise of the process.
      if (--runningCount === 0) runningCallback.disable()
    }
  }

  /** Lets the writes that wait for a transaction run after its commit or rollback, `ending`. */
  followEnd(owner: object, ending?: Promise<void>): Promise<void> | undefined {
    for (const waiter of this.#waiting) {
      if (waiter.owner === owner) waiter.resume(ending?.then(always, always) ?? true)
    }
    return ending
  }

  /** Whether the caller is part of the callback of an open transaction. */
  get isInCallback(): boolean {
    return this.#firstOpen(currentRun()) !== undefined
  }

  /** Whether a transaction's callback has made an outer write, which a retry would repeat. */
  hasWritesOf(owner: object): boolean {
    return (this.#writeCounts.get(owner) ?? 0) > 0
  }

  /** Records that the caller's transaction has finished a statement. */
  noteStatement(nowMs: number): void {
    const run = this.#waiting.size > 0 ? this.#firstOpen(currentRun()) : undefined
    if (run !== undefined) this.#lastStatementAt.set(run.owner, nowMs)
  }

  /**
   * Returns a function that begins a transaction as if it were called now. An adapter that begins
   * it later, within its callback, would otherwise make the transaction wait for itself.
   */
  asOfNow(): <Result>(begin: () => Result) => Result {
    const run = this.#firstOpen(currentRun())
    return (begin) => {
      const open = this.#firstOpen(run)
      return open === currentRun() ? begin() : runningCallback.run(open, begin)
    }
  }

  /** Registers a write or a transaction of the caller. Returns null outside of callbacks. */
  add(): OuterWrite | null {
    const runs: CallbackRun[] = []
    for (let run = this.#firstOpen(currentRun()); run; run = this.#firstOpen(run.outer))
      runs.unshift(run)
    if (runs.length === 0) return null
    const count = (change: number): void => {
      for (const { owner } of runs)
        this.#writeCounts.set(owner, (this.#writeCounts.get(owner) ?? 0) + change)
    }
    count(1)
    let isWithdrawn = false
    const withdraw = (): void => {
      if (!isWithdrawn) count(-1)
      isWithdrawn = true
    }
    return {
      mustWait: () => runs.some((run) => run.isOpen()),
      wait: (settings) => this.#awaitEnds(runs, settings, withdraw),
      withdraw,
    }
  }

  async #awaitEnds(
    runs: readonly CallbackRun[],
    settings: OperationSettings,
    onFailure: () => void,
  ): Promise<void> {
    try {
      const deadline = this.#startDeadline(settings)
      for (const run of runs) {
        if (!run.isOpen()) continue
        const isOver = !this.#isClosed && (await this.#awaitEnd(run.owner, deadline))
        if (this.#isClosed) throw new KontikiError('CLOSED', 'notApplied', 'the database is closed')
        if (deadline.signal?.aborted) throw deadline.error('the write was aborted')
        if (!isOver && run.isOpen()) throw outerWriteError()
      }
    } catch (error) {
      onFailure()
      throw error
    }
  }

  /** Resolves with true at the transaction's end; with false if it stays idle, or at an abort. */
  async #awaitEnd(owner: object, { clock, timeoutMs, signal }: Deadline): Promise<boolean> {
    const beganAt = clock.now()
    let resume: Waiter['resume'] = () => {}
    const resumed = new Promise<boolean>((resolve) => {
      resume = resolve
    })
    const resumeIfIdle = (): void => {
      const idleSince = Math.max(beganAt, this.#lastStatementAt.get(owner) ?? beganAt)
      const leftMs = Math.min(idleSince + timeoutMs, beganAt + waitMsMax) - clock.now()
      if (leftMs > 0) cancelTimer = clock.after(leftMs, resumeIfIdle)
      else resume(false)
    }
    let cancelTimer = clock.after(Math.min(timeoutMs, waitMsMax), resumeIfIdle)
    const stopListening = onAbort(signal, () => resume(false))
    const waiter = { owner, resume }
    this.#waiting.add(waiter)
    const isOver = await resumed
    cancelTimer()
    stopListening()
    this.#waiting.delete(waiter)
    return isOver
  }

  #firstOpen(from: CallbackRun | undefined): CallbackRun | undefined {
    let run = from
    while (run !== undefined && !(run.writes === this && run.isOpen())) run = run.outer
    return run
  }
}
