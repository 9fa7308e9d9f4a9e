/**
 * Finds the writes that the callback of a transaction makes on `db` instead of `tx`. No rollback
 * undoes such a write, so a callback that runs again must not apply the write again.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { createHash, randomUUID } from 'node:crypto'
import { warnOnce } from 'kontiki/internal/library'
import { refusal } from '../engine/errors.ts'

/** The results of a transaction callback's writes on `db`, by the hash of their command. */
export type WriteResults = Map<string, Promise<unknown>[]>

interface CallbackRun {
  readonly written: WriteResults
  /** The results of earlier attempts' writes that this attempt has not repeated yet, if any. */
  readonly earlier: WriteResults | null
  /** In a nested transaction: the run of the enclosing transaction's callback. */
  readonly outer: CallbackRun | undefined
  isOver: boolean
}

const advice = 'run the statement on tx, or after the transaction'

export class OuterWrites {
  readonly #currentRun = new AsyncLocalStorage<CallbackRun>()
  /** The key for `warnOnce`, so that each database warns once. */
  readonly #warningKey = randomUUID()
  #runningCallbacks = 0

  /** Runs one attempt of a transaction's callback. All attempts record writes in `written`. */
  async watch<Result>(
    written: WriteResults,
    callback: () => Result | PromiseLike<Result>,
  ): Promise<Result> {
    const copies = [...written].map(([hash, results]) => [hash, results.toReversed()] as const)
    const earlier = written.size > 0 ? new Map(copies) : null
    const outer = this.#currentRun.getStore()
    const run = { written, earlier, outer: outer?.isOver ? undefined : outer, isOver: false }
    this.#runningCallbacks += 1
    try {
      return await this.#currentRun.run(run, callback)
    } finally {
      run.isOver = true
      // Before Node 24, an enabled AsyncLocalStorage slows down every promise of the process.
      if (--this.#runningCallbacks === 0) this.#currentRun.disable()
    }
  }

  /** Sends a write. If an earlier attempt of the callback sent it, returns that result instead. */
  once(command: Uint8Array, send: () => Promise<unknown>): Promise<unknown> {
    const run = this.#currentRun.getStore()
    if (run?.isOver === false) {
      const problem = 'a write on db inside db.transaction is no part of it, and waits for it'
      warnOnce('KONTIKI_WRITE_OUTSIDE_TRANSACTION', `${problem}: ${advice}`, this.#warningKey)
    }
    return sendOnce(run, command, send)
  }
}

function sendOnce(
  run: CallbackRun | undefined,
  command: Uint8Array,
  send: () => Promise<unknown>,
): Promise<unknown> {
  if (run === undefined || run.isOver) return send()
  const hash = createHash('sha256').update(command).digest('base64')
  if (run.earlier !== null) {
    const reason = `the callback runs again after a conflict, and has already written; ${advice}`
    return run.earlier.get(hash)?.pop() ?? Promise.reject(refusal('another write on db', reason))
  }
  const result = sendOnce(run.outer, command, send)
  if (!run.written.get(hash)?.push(result)) run.written.set(hash, [result])
  return result
}
