/**
 * Holds back the writes that have the async context of a transaction's callback, but are made on
 * the database or the ORM. No rollback would undo such a write, so it runs only after the commit.
 * It never joins the transaction: a shared queue gives that context to other requests' writes too.
 *
 * A callback that awaits such a write would wait for ever. It runs no statements meanwhile, so the
 * write is refused once its transaction has been idle for the write's timeout. A busy transaction
 * may take much longer, or hooks that are not awaited would lose their writes in large batches.
 */
import { KontikiError, type OperationSettings } from 'kontiki'
import { type Deadline, onAbort } from 'kontiki/internal/api/calls/index.js'
import { runningCallback } from 'kontiki/internal/api/runtime/index.js'
import { refusal, type SqlError } from '../sql/errors.ts'

interface CallbackRun {
  /** The run of the callback that has begun this transaction, if any. */
  readonly outer: CallbackRun | undefined
  readonly writes: OuterWrites
  /** Stands for the transaction. Its nested callbacks have the same owner. */
  readonly owner: object
  isOpen: () => boolean
}

interface WaitingWrite {
  readonly run: CallbackRun
  settle(hasCommitted: boolean | Promise<boolean>): void
}

/** The longest wait. A write may have no timeout, or a timer may keep its transaction busy. */
const waitMsMax = 300_000

const hasEnded = (): boolean => false

const currentRun = () => runningCallback.getStore() as CallbackRun | undefined

function isWithin(inner: CallbackRun | undefined, run: CallbackRun): boolean {
  return inner !== undefined && (inner === run || isWithin(inner.outer, run))
}

/** Counts the callbacks of all databases. */
let runningCount = 0

function outerWriteError(): SqlError {
  const advice =
    "no rollback would undo it; run it on the callback's transaction (tx, trx or manager, or the " +
    'option transaction of Sequelize), or after the transaction. If the callback does not await ' +
    'the write, the transaction has failed, or has paused too long: raise timeoutMs and holdMs. ' +
    'If a shared queue or limiter has started it for another request, wrap each of its tasks in ' +
    'AsyncResource.bind'
  return refusal('a write outside the transaction whose callback makes it', advice)
}

export class OuterWrites {
  readonly #waiting = new Set<WaitingWrite>()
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
    for (const write of this.#waiting) write.settle(false)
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
    } catch (error) {
      // If this callback is nested, its transaction can still commit the work of the others.
      for (const write of this.#waiting)
        if (write.run.owner === owner && isWithin(write.run, run)) write.settle(false)
      throw error
    } finally {
      run.isOpen = hasEnded
      // Before Node 24, an enabled AsyncLocalStorage slows down every promise of the process.
      if (--runningCount === 0) runningCallback.disable()
    }
  }

  /** Decides on the writes that wait for a transaction. Returns `ending`. */
  followEnd(
    owner: object,
    how: 'commit' | 'rollback',
    ending?: Promise<void>,
  ): Promise<void> | undefined {
    for (const write of this.#waiting) {
      if (write.run.owner !== owner) continue
      const committed = how === 'commit' ? ending?.then(() => true) : undefined
      write.settle(committed?.catch(() => false) ?? false)
    }
    return ending
  }

  /** Whether the caller is part of the callback of an open transaction. */
  get isInCallback(): boolean {
    return this.#openRun !== undefined
  }

  /** Records that the caller's transaction has finished a statement. */
  noteStatement(nowMs: number): void {
    const run = this.#waiting.size > 0 ? this.#openRun : undefined
    if (run !== undefined) this.#lastStatementAt.set(run.owner, nowMs)
  }

  /** Resolves when the caller's transactions have committed. Rejects if one fails or stays idle. */
  async awaitCommit(settings: OperationSettings): Promise<void> {
    const deadline = this.#startDeadline(settings)
    for (let run = this.#openRun; run !== undefined; run = this.#openRun) {
      const hasCommitted = !this.#isClosed && (await this.#awaitEnd(run, deadline))
      if (this.#isClosed) throw new KontikiError('CLOSED', 'notApplied', 'the database is closed')
      if (deadline.signal?.aborted) throw deadline.error('the write was aborted')
      if (!hasCommitted) throw outerWriteError()
    }
  }

  /** Resolves with whether the transaction has committed. */
  async #awaitEnd(run: CallbackRun, { clock, timeoutMs, signal }: Deadline): Promise<boolean> {
    const beganAt = clock.now()
    let settle: WaitingWrite['settle'] = () => {}
    const ended = new Promise<boolean>((resolve) => {
      settle = resolve
    })
    const refuseIfIdle = (): void => {
      const idleSince = Math.max(beganAt, this.#lastStatementAt.get(run.owner) ?? beganAt)
      const leftMs = Math.min(idleSince + timeoutMs, beganAt + waitMsMax) - clock.now()
      if (leftMs > 0) cancelTimer = clock.after(leftMs, refuseIfIdle)
      else settle(false)
    }
    let cancelTimer = clock.after(Math.min(timeoutMs, waitMsMax), refuseIfIdle)
    const stopListening = onAbort(signal, () => settle(false))
    const write = { run, settle }
    this.#waiting.add(write)
    try {
      return await ended
    } finally {
      cancelTimer()
      stopListening()
      this.#waiting.delete(write)
    }
  }

  /** Throws if the caller is part of a callback. For a commit, which cannot wait with its lock. */
  check(): void {
    if (this.isInCallback) throw outerWriteError()
  }

  get #openRun(): CallbackRun | undefined {
    let run = currentRun()
    while (run !== undefined && !(run.writes === this && run.isOpen())) run = run.outer
    return run
  }
}
