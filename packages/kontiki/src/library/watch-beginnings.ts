/**
 * Finds the revision at which a watch "from now on" begins, if only the cluster has the present
 * revision. The first answer to this client after the call decides, together with the requests that
 * it has overtaken. So a watch reports the later changes of this client, and everything that its
 * later reads do not contain.
 */
import type { StoreResult } from '../store/index.ts'

export class WatchBeginnings {
  /** Called with the revision from which a watch reports changes, at the next answer. */
  readonly #waiting = new Set<(revision: number) => void>()
  /** The lowest beginning that the requests need which were started after these watches. */
  #lowestNeeded = Promise.resolve(Infinity)

  /** Resolves with the beginning of a watch, `least` or more. `ask` must cause an answer. */
  add(least: number, ask: () => Promise<void>): Promise<number> {
    const first = new Promise<number>((resolve, reject) => {
      const begin = (revision: number): void => resolve(Math.max(revision, least))
      this.#waiting.add(begin)
      ask().catch((error) => {
        this.#waiting.delete(begin)
        reject(error)
      })
    })
    // The changes may never be read.
    first.catch(() => {})
    return first
  }

  /** Call it for each answer, with the first revision that the answer does not cover. */
  answered(nextRevision: number): void {
    if (this.#waiting.size === 0) return
    const waiting = [...this.#waiting]
    this.#waiting.clear()
    void this.#lowestNeeded.then((lowest) => {
      for (const begin of waiting) begin(Math.min(lowest, nextRevision))
    })
    this.#lowestNeeded = Promise.resolve(Infinity)
  }

  /** Watches without a beginning begin at most `offset` after the revision of this request. */
  follow<Result extends StoreResult | { revision: number }>(
    request: Promise<Result>,
    offset: number,
  ): Promise<Result> {
    if (this.#waiting.size === 0) return request
    const needed = request.then(
      (result) => ('revision' in result ? result.revision + offset : Infinity),
      () => Infinity,
    )
    this.#lowestNeeded = Promise.all([this.#lowestNeeded, needed]).then((both) => Math.min(...both))
    return request
  }
}
