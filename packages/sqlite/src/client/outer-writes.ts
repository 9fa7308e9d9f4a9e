/**
 * Finds the writes that the callback of a transaction makes on `db` instead of `tx`. No rollback
 * undoes such a write, so a callback that runs again must not apply the write again.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { createHash, randomUUID } from 'node:crypto'
import { warnOnce } from 'kontiki/internal/library'
import { refusal } from '../engine/errors.ts'

/** The results of the writes of one run of a callback, by the hash of their command. */
export type Written = Map<string, Promise<unknown>[]>

interface Run {
  readonly written: Written
  /** The writes of an earlier run that this run has not repeated yet; null if there were none. */
  readonly earlier: Written | null
  /** The callback that has begun this transaction, if any. */
  readonly outer: Run | undefined
  isOver: boolean
}

const advice = 'run the statement on tx, or after the transaction'

export class OuterWrites {
  readonly #current = new AsyncLocalStorage<Run>()
  /** Each database warns once. */
  readonly #subject = randomUUID()
  #running = 0

  /** Runs the callback of a transaction. All runs of one callback share `written`. */
  async watch<Result>(
    written: Written,
    callback: () => Result | PromiseLike<Result>,
  ): Promise<Result> {
    const copies = [...written].map(([hash, results]) => [hash, results.toReversed()] as const)
    const earlier = written.size > 0 ? new Map(copies) : null
    const outer = this.#current.getStore()
    const run = { written, earlier, outer: outer?.isOver ? undefined : outer, isOver: false }
    this.#running += 1
    try {
      return await this.#current.run(run, callback)
    } finally {
      run.isOver = true
      // Before Node 24, an enabled storage slows down every promise of the process.
      if (--this.#running === 0) this.#current.disable()
    }
  }

  /** Sends a write, unless an earlier run of the calling callback has written. */
  once(command: Uint8Array, send: () => Promise<unknown>): Promise<unknown> {
    const run = this.#current.getStore()
    if (run?.isOver === false) {
      const problem = 'a write on db inside db.transaction is no part of it, and waits for it'
      warnOnce('KONTIKI_WRITE_OUTSIDE_TRANSACTION', `${problem}: ${advice}`, this.#subject)
    }
    return sendOnce(run, command, send)
  }
}

function sendOnce(
  run: Run | undefined,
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
