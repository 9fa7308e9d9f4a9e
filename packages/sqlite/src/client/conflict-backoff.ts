/**
 * Decides whether an optimistic transaction takes the write lock from its start. While most runs of
 * a callback conflict, as on one row, runs without the lock only add work.
 */

/** After a conflict, at most this many runs take the lock before the next try. */
const lockedRunMax = 64

/** A slower callback always tries: a needless run with the lock would hold up all other writes. */
const quickCallbackMsMax = 50

const callbacksMax = 1000

export class ConflictBackoff {
  /** How many runs take the lock after the next conflict, and how many still do now. */
  #lockedRun = 0
  #lockedLeft = 0

  /** Whether the next run should try without the lock. If not, it counts as a run with the lock. */
  shouldTry(): boolean {
    if (this.#lockedLeft === 0) return true
    this.#lockedLeft -= 1
    return false
  }

  recordTry(hasConflict: boolean, callbackMs: number): void {
    const isWasted = hasConflict && callbackMs <= quickCallbackMsMax
    if (isWasted) this.#lockedLeft = this.#lockedRun
    const next = isWasted ? 2 * this.#lockedRun + 1 : Math.floor(this.#lockedRun / 2)
    this.#lockedRun = Math.min(next, lockedRunMax)
  }
}

export class ConflictBackoffs {
  /** By source code, because a callback is usually a new function in each call. */
  readonly #bySource = new Map<string, ConflictBackoff>()

  of(callback: object): ConflictBackoff {
    const source = Function.prototype.toString.call(callback)
    if (this.#bySource.size >= callbacksMax) this.#bySource.clear()
    const backoff = this.#bySource.get(source) ?? new ConflictBackoff()
    this.#bySource.set(source, backoff)
    return backoff
  }
}
